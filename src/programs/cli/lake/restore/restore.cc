#include "cli/lake/restore/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/text.h"
#include "cli/framework/json_view.h"
#include "cli/framework/progress.h"
#include "cli/lake/connection.h"
#include "cli/lake/table/files.h"
#include "cli/lake/windows.h"
#include "iceberg/file_names.h"
#include "json/writer.h"
#include "machine/model/system_namespaces.h"

namespace queen::cli {
namespace {

// A longer signature is wrong, and could make the request that checks it too large.
constexpr std::size_t kSignatureBytesMax = 64;

Status check_object_list(const sink::Manifest& manifest) {
  std::set<std::string_view> keys;
  std::uint64_t records = 0;
  for (const sink::ManifestObject& object : manifest.objects) {
    keys.insert(object.key);
    records += object.records;
  }
  if (keys.size() == manifest.objects.size() && records == manifest.records) return {};
  return Error{Errc::corrupt, fmt::format("the manifest of window {} is damaged: it lists an object twice, "
                                          "or its objects do not have its {} records",
                                          manifest.bounds.k, manifest.records)};
}

class LakeRestore {
 public:
  LakeRestore(LakeBucket& bucket, LakeWindows& windows, HttpClient& client, const LakeRestoreOptions& options,
              const Output& out)
      : bucket_(bucket),
        windows_(windows),
        options_(options),
        out_(out),
        client_(client),
        target_(client, options.into, options.on_duplicate),
        report_{.into = options.into, .dry_run = options.dry_run} {}

  Expected<LakeRestoreReport> run() {
    const auto exists = load_cursor();
    if (!exists) return exists.error();
    if (const Status planned = plan(); !planned) return lake_failure(planned.error());
    if (const Outcome checked = check_not_mirrored(); !checked.ok()) return checked;
    if (*exists && needs_encryption() && !target_.is_encrypted()) return would_store_plaintext();
    if (!options_.dry_run)
      if (const Outcome claimed = claim(*exists); !claimed.ok()) return claimed;
    report_.earlier = start_.restored;
    if (const Outcome copied = copy_windows(); !copied.ok()) return copied;
    if (options_.dry_run) return report_;
    if (const Outcome finished = target_.finish(); !finished.ok()) return finished;
    report_.skipped = target_.cursor()->skipped - start_.skipped;
    report_.restored = target_.cursor()->restored - start_.restored;
    return report_;
  }

 private:
  // The bucket and the prefix are not part of a restore's identity, because a lake can move.
  Expected<bool> load_cursor() {
    return target_.load(fmt::format("{} {} {} {}", bucket_.path().tenant, json_string(bucket_.path().queue),
                                    options_.range.from, options_.range.to));
  }

  bool resumes() const { return target_.cursor() && !options_.restart; }

  // Only the broker that writes the lake, or one restored from its backup, can tell a forged record.
  Status load_erasures() {
    auto erasures =
        windows_.erasures([&](const std::string& key, const sink::ErasureRecord& record) -> Status {
          if (options_.trust_erasures) return {};
          const auto reply = client_.send(
              {.path = fmt::format(
                   "/api/v1/lake/queues/{}/signature?bucket={}&key={}&partition={}&before={}&signature={}",
                   percent_encode_name(record.queue), percent_encode_name(options_.bucket_name),
                   percent_encode_name(key), percent_encode_name(record.partition), record.before,
                   percent_encode_name(record.signature)),
               .retry = Retry::idempotent});
          if (!reply || reply->status == 429 || reply->status >= 500)
            return Error{Errc::unavailable,
                         "the broker did not check the signature of an erasure; run this command again"};
          const std::string verdict = reply->ok() ? JsonView(reply->body)["verdict"].text() : "";
          if (verdict == "genuine") return {};
          if (verdict == "forged" || record.signature.size() > kSignatureBytesMax)
            return Error{Errc::corrupt,
                         fmt::format("{} erases partition {}, but the broker that writes this lake did not "
                                     "sign it; delete that object, or apply it with --trust-erasures",
                                     key, json_string(record.partition))};
          unchecked_erasures_[record.partition] = key;
          return {};
        });
    if (!erasures) return erasures.error();
    erasures_ = *std::move(erasures);
    return {};
  }

  void leave_out(const lake::ReadRecord& record) {
    ++report_.erased;
    if (const auto unchecked = unchecked_erasures_.extract(record.partition))
      out_.note(fmt::format(
          "Leaving out records of partition {} because of {}, whose signature this broker cannot check",
          json_string(record.partition), unchecked.mapped()));
  }

  Status plan() {
    if (auto loaded = load_erasures(); !loaded) return loaded;
    if (auto loaded = load_inventory(); !loaded) return loaded;
    const auto first = windows_.first_ending_after(options_.range.from);
    if (!first) return first.error();
    if (resumes())
      if (auto same = check_same_lake(); !same) return same;
    start_ = resumes() ? *target_.cursor() : RestoreCursor{{*first, 0}};
    if (windows_.summarized()) start_.inventory = windows_.summarized()->key;
    const std::uint64_t last = resumes() ? start_.last_window : windows_.last();
    std::optional<std::int64_t> end_us;  // of the window before end_
    for (end_ = *first; end_ <= last && end_us < options_.range.to; ++end_) {
      const auto manifest = windows_.read(end_);
      if (!manifest) return unreadable(end_, manifest.error());
      if (!resumes()) end_with(*manifest);
      if (manifest->bounds.t_start >= options_.range.to) break;
      if (auto counted = count_window(*manifest); !counted) return counted;
      end_us = manifest->bounds.t_end;
    }
    if (start_.last_window == 0) {  // the range begins after the last window
      const auto manifest = windows_.read(last);
      if (!manifest) return manifest.error();
      end_with(*manifest);
    }
    if (last < windows_.last() && start_.last_end < options_.range.to)
      out_.note(
          fmt::format("The lake has grown since this restore began; --from {} restores the newer windows",
                      iso_micros(start_.last_end)));
    if (last == windows_.last() && start_.last_end < options_.range.to)
      if (auto listed = note_objects_without_manifest(); !listed) return listed;
    return count_older(*first);
  }

  // Such objects are of an upload that has not finished, or of a window whose manifest has been lost.
  Status note_objects_without_manifest() {
    std::string example;
    std::uint64_t objects = 0;
    const Status listed =
        bucket_.each_key(bucket_.data_prefix(), [&](const std::string& key, const s3::ObjectDetails&) {
          if (sink::window_of_key(key) > windows_.last() && objects++ == 0) example = key;
          return Status();
        });
    if (listed && objects > 0)
      out_.note(
          fmt::format("Leaving out {} objects after window {} that have no manifest, such as {}. Either "
                      "their upload has not finished, or a manifest is missing",
                      objects, windows_.last(), example));
    return listed;
  }

  // Finds how many records the sink skipped, if the range begins with the lake's first window.
  Status count_older(std::uint64_t first_window) {
    const auto newest = windows_.read(windows_.last());
    if (!newest && newest.error().code != Errc::corrupt) return newest.error();
    if (newest) report_.older = std::max(report_.older, newest->records_skipped);
    if (report_.older == 0) return {};

    const auto oldest = windows_.first_ending_after(LakeTimeRange().from);
    if (!oldest) return oldest.error();
    if (first_window > *oldest) report_.older = 0;
    return {};
  }

  void end_with(const sink::Manifest& manifest) {
    start_.last_window = manifest.bounds.k;
    start_.last_end = manifest.bounds.t_end;
    start_.last_records = manifest.records;
  }

  Status count_window(const sink::Manifest& manifest) {
    if (auto checked = check_object_list(manifest); !checked) return checked;
    ++report_.windows;
    was_encrypted_ = was_encrypted_ || manifest.queue_encrypted;
    if (manifest.bounds.k >= start_.next.window) records_to_read_ += manifest.records;
    report_.older = std::max(report_.older, manifest.records_skipped);
    report_.lost += sink::count_of(manifest.lost);
    for (const sink::LostRange& range : manifest.lost)
      if (report_.lost_ranges.size() < LakeRestoreReport::kLostRangesMax)
        report_.lost_ranges.push_back(range);
    return {};
  }

  // A restore that resumes reads the same files in the same order, whatever maintenance has done since.
  Status load_inventory() {
    const auto pinned = resumes() ? std::optional(target_.cursor()->inventory) : std::nullopt;
    Status loaded = windows_.load_inventory(pinned, options_.range);
    if (!loaded && pinned && loaded.error().code == Errc::corrupt)
      loaded.error().what +=
          "; maintenance may have replaced the files that this restore began with, so restore --into a new "
          "queue";
    if (const auto& summarized = windows_.summarized(); summarized && summarized->inventory.first_k > 1)
      out_.note(
          fmt::format("The lake has no record of the windows before {}", summarized->inventory.first_k));
    return loaded;
  }

  // Adds the ranges around window `k` that can be restored.
  Error unreadable(std::uint64_t k, Error error) const {
    if (error.code != Errc::corrupt) return error;
    if (const auto next = windows_.next_readable(k); next && *next)
      error.what +=
          fmt::format("; --from {} restores the windows after it", iso_micros((*next)->bounds.t_start));
    if (const auto previous = windows_.read(k - 1))
      error.what +=
          fmt::format("; --to {} restores the windows before it", iso_micros(previous->bounds.t_end));
    return error;
  }

  Status check_same_lake() const {
    const RestoreCursor& cursor = *target_.cursor();
    const Error other_lake{Errc::invalid,
                           fmt::format("an earlier restore into queue {} read another lake of this queue; "
                                       "--restart restores this one from its beginning",
                                       options_.into)};
    if (cursor.last_window > windows_.last()) return other_lake;
    const auto last = windows_.read(cursor.last_window);
    if (!last) return last.error();
    if (cursor.last_end != last->bounds.t_end || cursor.last_records != last->records) return other_lake;
    return {};
  }

  // A queue's lake outlives the queue, and the sink appends restored records to it like any others. The
  // broker continues this lake if it has committed the same window, under whatever prefix or bucket.
  Outcome check_not_mirrored() const {
    std::uint64_t k = start_.next.window;
    if (options_.allow_duplicate_rows || options_.into != bucket_.path().queue || k >= end_) return {};
    if (windows_.summarized()) k = std::max(k, windows_.summarized()->inventory.through_k + 1);
    const auto manifest = windows_.read(k);
    if (!manifest) return lake_failure(manifest.error());
    const auto response =
        client_.send({.path = fmt::format("/api/v1/lake/queues/{}/windows?limit=1&before={}",
                                          percent_encode_name(options_.into), k + 1)});
    if (!response) return response.error();
    if (response->status == 404) return check_not_mirrored_earlier(*manifest);  // the tenant has no sink
    if (!response->ok()) return failure_of(*response);
    const JsonView committed(response->body);
    const auto is_same = [&](const JsonView& window) {
      return window["start"].text() == iso_micros(manifest->bounds.t_start) &&
             window["end"].text() == iso_micros(manifest->bounds.t_end);
    };
    // The broker does not show a window that is under an earlier prefix.
    const auto may_be_same = [k](const JsonView& number) { return std::cmp_equal(number.integer(), k); };
    if (std::ranges::none_of(committed["windows"].elements(), is_same) &&
        std::ranges::none_of(committed["unreadable"].elements(), may_be_same))
      return {};
    return already_mirrored(k);
  }

  // A sink that is turned off continues the lake from its commit pointer once it is turned on. `first` is the
  // first window to restore.
  Outcome check_not_mirrored_earlier(const sink::Manifest& first) const {
    const std::string key = sink::committed_key(first.sink, options_.into);
    const auto row = client_.call(
        {.path = fmt::format("/api/v1/kv/{}/{}", machine::kSinkNamespace, percent_encode_name(key))});
    if (!row) return row.error();
    const auto pointer = sink::parse_committed(JsonView(*row)["value"].json());
    if (!pointer || pointer->k < first.bounds.k) return {};

    const auto last = windows_.read(pointer->k);
    if (!last && last.error().code != Errc::corrupt) return lake_failure(last.error());
    return last && last->bounds.t_end == pointer->t_end ? already_mirrored(first.bounds.k) : Outcome();
  }

  Outcome already_mirrored(std::uint64_t k) const {
    return {
        Exit::user,
        fmt::format("the broker's sink has already mirrored window {} of queue {}, so the restored records "
                    "would be in its lake and its table twice. Restore --into another queue, or accept "
                    "that with --allow-duplicate-rows",
                    k, options_.into)};
  }

  // The newest manifest also speaks for the windows that maintenance has summarized.
  bool needs_encryption() const {
    if (options_.allow_plaintext) return false;
    if (was_encrypted_) return true;
    const auto newest = windows_.read(windows_.last());
    return newest && newest->queue_encrypted;
  }

  Outcome would_store_plaintext() const {
    return {
        Exit::user,
        fmt::format("the lake's queue was encrypted and queue {} is not, so the records would be stored as "
                    "plaintext; set its option encryptionEnabled, or accept that with --allow-plaintext",
                    options_.into)};
  }

  Outcome claim(bool queue_exists) {
    const bool resume = resumes();
    if (!queue_exists) {
      if (Outcome created = target_.create_queue(needs_encryption()); !created.ok()) return created;
      const auto loaded = load_cursor();
      if (!loaded) return loaded.error();
      if (!*loaded || target_.cursor())
        return {Exit::user, "another client changed the new queue; run this command again"};
      out_.note(fmt::format("Created queue {} with the default options, {} encryption", options_.into,
                            target_.is_encrypted() ? "and with" : "without"));
    }
    if (Outcome claimed = target_.claim(resume ? std::nullopt : std::optional(start_)); !claimed.ok())
      return claimed;
    if (target_.cursor()->last_end != start_.last_end || target_.cursor()->inventory != start_.inventory)
      return {Exit::user, "another queenctl has restarted this restore"};
    start_ = *target_.cursor();
    return {};
  }

  Outcome copy_windows() {
    Progress progress(out_, "restore", Unit::none);
    std::uint64_t records_read = 0;
    for (std::uint64_t k = start_.next.window; k < end_; ++k) {
      const auto manifest = windows_.read(k);
      if (!manifest) return lake_failure(manifest.error());
      LakePosition position{k, 0};
      const auto show = [&](std::uint64_t index) { progress.update(records_read + index, records_to_read_); };
      for (const sink::ManifestObject& object : manifest->objects) {
        if (Outcome copied = copy_object(object, position, show); !copied.ok()) return copied;
        position.record += object.records;
      }
      records_read += manifest->records;
    }
    return {};
  }

  // `first` is the position of the object's first record.
  Outcome copy_object(const sink::ManifestObject& object, LakePosition first,
                      const std::function<void(std::uint64_t)>& show) {
    if (LakePosition{first.window, first.record + object.records} <= start_.next) return {};
    Outcome outcome;
    const auto read = bucket_.each_record(object, [&, at = first](const lake::ReadRecord& record) mutable {
      if (at >= start_.next && options_.range.has(record.ts)) {
        if (erasures_.covers(record.partition, record.ts))
          leave_out(record);
        else if (options_.dry_run)
          ++report_.restored;
        else
          outcome = target_.add(at, record);
      }
      show(++at.record);
      return outcome.ok();
    });
    return read ? outcome : lake_failure(read.error());
  }

  LakeBucket& bucket_;
  LakeWindows& windows_;
  const LakeRestoreOptions& options_;
  const Output& out_;
  HttpClient& client_;
  TargetQueue target_;
  LakeRestoreReport report_;
  LakeErasures erasures_;
  std::map<std::string, std::string> unchecked_erasures_;  // keys by partition, until they are reported
  RestoreCursor start_;                                    // where this run began
  std::uint64_t end_ = 0;                                  // the first window after the range
  std::uint64_t records_to_read_ = 0;
  bool was_encrypted_ = false;  // in a window of the range
};

}  // namespace

Expected<LakeRestoreReport> restore_lake(LakeBucket& bucket, HttpClient& client,
                                         const LakeRestoreOptions& options, const Output& out) {
  // A version hint is written after its window's manifest, so it is read before the manifests are listed.
  const auto hinted = TableFiles(bucket, options.bucket_name).hinted_metadata();
  if (!hinted && hinted.error().code == Errc::unavailable) return lake_failure(hinted.error());
  auto windows = LakeWindows::find(bucket);
  if (!windows) return lake_failure(windows.error());
  if (hinted && *hinted) windows->expect(iceberg::snapshot_of(**hinted).value_or(0));
  if (bucket.is_copy())
    out.note("This lake is a copy from another prefix; erasures since it was copied are not applied");
  for (const auto& [k, prefix] : windows->prefixes())
    if (prefix != bucket.path().prefix)
      out.note(
          fmt::format("From window {}, the lake was under the earlier prefix {}", k, json_string(prefix)));
  return LakeRestore(bucket, *windows, client, options, out).run();
}

std::string LakeRestoreReport::as_text() const {
  std::string text = fmt::format("{} {} records from {} windows into queue {}",
                                 dry_run ? "Would restore" : "Restored", restored, windows, into);
  if (earlier > 0) text += fmt::format("; {} were restored earlier", earlier);
  if (skipped > 0) text += fmt::format("; {} were skipped as duplicates", skipped);
  if (erased > 0) text += fmt::format("; {} were left out as erased", erased);
  if (older > 0)
    text += fmt::format(
        "\nThe lake lacks {} older records, which the sink skipped when it began the queue: they were "
        "compacted, or preceded its starting point. Only a backup can restore them",
        older);
  if (lost > 0) text += fmt::format("\n{} records never reached the lake, including:", lost);
  for (const sink::LostRange& range : lost_ranges)
    text +=
        fmt::format("\n  partition {}, offsets {} to {}", json_string(range.partition), range.from, range.to);
  return text;
}

std::string LakeRestoreReport::as_json() const {
  std::string json;
  JsonWriter out(json);
  out.open('{').name("queue").text(into).name("dryRun").boolean(dry_run).name("windows").number(windows);
  out.name("restored").number(restored).name("restoredEarlier").number(earlier);
  if (erased > 0) out.name("erased").number(erased);
  if (older > 0) out.name("recordsSkipped").number(older);
  out.name("skipped").number(skipped).name("recordsLost").number(lost).name("lost").open('[');
  for (const sink::LostRange& range : lost_ranges) {
    out.open('{').name("partition").text(range.partition);
    out.name("from").number(range.from).name("to").number(range.to).close('}');
  }
  out.close(']').close('}');
  return json;
}

}  // namespace queen::cli
