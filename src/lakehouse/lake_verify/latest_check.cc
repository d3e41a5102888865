// The order of the reads matters beside a running broker. The table comes first, so that history is at least
// as new as its state. The erasures come last, so that they include all that either table has carried out.
#include "lake_verify/latest_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "base/text.h"
#include "lake_verify/latest_comparison.h"
#include "lake_verify/latest_objects.h"
#include "s3/digests.h"
#include "sink_format/file_scan.h"

namespace queen::lake_tools {
namespace {

// The history table's objects that have the messages of a version.
class HistoryOfVersion {
 public:
  using Take = FunctionRef<void(const lake::Record&)>;

  HistoryOfVersion(LakeBucket& bucket, BrokerLog* log, LakeTimeRange range)
      : bucket_(bucket), log_(log), range_(range) {}

  // Errors, also of the others: unavailable; corrupt or not_found if history is damaged.
  Status find_objects() {
    auto found = LakeWindows::find(bucket_);
    if (!found) return found.error();
    LakeWindows& windows = windows_.emplace(*std::move(found));

    if (Status loaded = windows.load_inventory(std::nullopt, range_); !loaded) return loaded;
    if (const auto& summarized = windows.summarized()) {
      range_.from =
          std::max({range_.from, summarized->inventory.expired_before, summarized->inventory.omitted_before});
      for (const sink::TableErasure& erasure : summarized->inventory.erasures)
        running_.before[erasure.partition] = erasure.before;
    }

    const auto first = windows.first_ending_after(range_.from);
    if (!first) return first.error();
    for (std::uint64_t k = *first; k <= windows.last(); ++k) {
      auto window = windows.read(k);
      if (!window) return window.error();
      if (window->bounds.t_start >= range_.to) break;
      for (sink::ManifestObject& object : window->objects) {
        object.statistics.clear();
        if (object.records > 0) objects_.push_back(std::move(object));
      }
    }
    return {};
  }

  Status each_message(Take take) const {
    for (const sink::ManifestObject& object : objects_)
      if (Status scanned = scan(object, take); !scanned) return scanned;
    return {};
  }

  Result<KeptHistory> kept() const {
    auto recorded = windows_->erasures();
    // The latest table carries an erasure out before the bucket has its record.
    const auto newest = log_ != nullptr ? log_->erasures() : LakeErasures();
    if (!recorded || !newest) return recorded ? newest.error() : recorded.error();

    KeptHistory history{.from = range_.from, .erasures = *std::move(recorded), .running = running_};
    for (const LakeErasures* more : {&*newest, &running_})
      for (const auto& [partition, before] : more->before)
        history.erasures.before[partition] = std::max(history.erasures.before[partition], before);
    return history;
  }

 private:
  // Unlike LakeBucket::each_record(), this gives the JSON of decoded keys.
  Status scan(const sink::ManifestObject& object, Take take) const {
    auto content = bucket_.get(object.key, std::min(object.bytes, kObjectBytesMax));
    if (!content) return content.error();
    if (!*content || s3::sha256_hex(**content) != object.sha256)
      return Error{Errc::corrupt, object.key + " is missing, or differs from its manifest"};

    sink::FileScan file(object, UINT64_MAX);
    if (Status opened = file.supply(std::make_shared<const Bytes>(**std::move(content))); !opened)
      return opened;
    while (true) {
      const auto record = file.next();
      if (!record) return record.error();
      if (*record == nullptr) return {};
      if (range_.has((*record)->ts)) take(**record);
    }
  }

  LakeBucket& bucket_;
  BrokerLog* const log_;
  LakeTimeRange range_;
  std::optional<LakeWindows> windows_;
  std::vector<sink::ManifestObject> objects_;
  LakeErasures running_;
};

std::string description_of(const RowDifference& difference) {
  const std::string time = iso_micros(difference.ts);
  switch (difference.kind) {
    case RowDifference::Kind::missing:
      return fmt::format("no row has the key of the message at {}", time);
    case RowDifference::Kind::surplus:
      return fmt::format("history has no row for the key of row {}, which last changed at {}", difference.row,
                         time);
    case RowDifference::Kind::erased:
      return fmt::format("row {} is of a message at {}, which has been erased", difference.row, time);
    case RowDifference::Kind::cells:
      break;
  }
  return fmt::format("row {} has other values than the message at {}", difference.row, time);
}

// One attempt, which the table's changes can make void.
class LatestCheck {
 public:
  LatestCheck(LakeBucket& bucket, BrokerLog* log, const std::string& sink, std::int64_t from,
              LakeFindings findings)
      : bucket_(bucket),
        log_(log),
        sink_(sink),
        from_(from),
        objects_(bucket, log, sink),
        findings_(std::move(findings)) {}

  // Returns false if the table has since replaced an object that seemed to be at fault.
  Result<bool> run() {
    const auto root = objects_.find_root();
    if (!root) return root.error();
    if (root->state)
      if (const Status checked = check_state(*root->state, root->state_name); !checked)
        return checked.error();

    for (LatestFault& fault : objects_.faults()) {
      if (fault.may_be_outdated) suspects_.insert(fault.name);
      add_finding("latestObject", fault.name, std::move(fault.what));
    }
    if (suspects_.empty()) return true;

    const auto now = LatestObjects(bucket_, log_, sink_).find_root();
    if (!now) return now.error();
    return std::ranges::all_of(suspects_, [&now](const std::string& name) { return now->refers_to(name); });
  }

  std::optional<LatestSummary>& summary() { return summary_; }
  LakeFindings& findings() { return findings_; }

 private:
  void add_finding(const char* reason, const std::string& name, std::string what) {
    findings_.add({.reason = reason,
                   .key = objects_.key_of(name),
                   .partition = {},
                   .offset = {},
                   .what = std::move(what)});
  }

  Status check_state(const latest::State& state, const std::string& name) {
    for (const latest::Version* version :
         {state.published(), state.is_published ? nullptr : &state.working}) {
      if (version == nullptr || !version->shape) continue;
      const auto layout = latest::RowLayout::of(*version->shape, lake::Codec::zstd);
      if (!layout) {
        add_finding("latestObject", name, layout.error().what);
      } else if (version == state.published()) {
        if (Status checked = check_published(state, name, *layout); !checked) return checked;
      } else if (const auto checked = objects_.check_files(*version, *layout, {}); !checked) {
        return checked.error();
      }
    }
    return {};
  }

  Status check_published(const latest::State& state, const std::string& name,
                         const latest::RowLayout& layout) {
    if (state.metadata.empty()) {
      add_finding("latestObject", name, "it has a published version without Iceberg files");
      return {};
    }
    const latest::Version& version = *state.published();
    summary_ = {.metadata = objects_.key_of(state.metadata.back()),
                .through = version.through,
                .files = version.files.size(),
                .rows = version.rows()};
    if (Status checked = objects_.check_metadata(state, layout); !checked) return checked;

    LatestComparison comparison(version, layout);
    const auto is_sound =
        objects_.check_files(version, layout, std::bind_front(&LatestComparison::add_file, &comparison));
    if (!is_sound || !*is_sound) return is_sound ? Status() : is_sound.error();

    // Damage to history is found by its own check.
    const auto history = read_history(version, comparison);
    if (!history) return history.error().code == Errc::unavailable ? history.error() : Status();
    summary_->rows_compared = comparison.finish(*history, [&](const RowDifference& difference) {
      if (difference.kind == RowDifference::Kind::erased) suspects_.insert(difference.file->name);
      add_finding("latestRow", difference.file != nullptr ? difference.file->name : name,
                  description_of(difference));
    });
    return {};
  }

  // Up to a gap, the two tables may have different messages; and until it was outdated, different values.
  Result<KeptHistory> read_history(const latest::Version& version, LatestComparison& comparison) const {
    const std::int64_t from =
        std::max({from_, version.definition.from, version.gap ? version.gap->noticed_at : 0,
                  version.outdated ? version.outdated->noticed_at : 0});
    HistoryOfVersion history(bucket_, log_, {.from = from, .to = version.through});

    Status read = history.find_objects();
    if (read)
      read = history.each_message([&](const lake::Record& record) { comparison.add_message(record); });
    if (read && comparison.needs_earlier_values())
      read = history.each_message([&](const lake::Record& record) { comparison.add_message_again(record); });
    return read ? history.kept() : read.error();
  }

  LakeBucket& bucket_;
  BrokerLog* const log_;
  const std::string& sink_;
  const std::int64_t from_;
  LatestObjects objects_;
  LakeFindings findings_;
  std::optional<LatestSummary> summary_;
  std::set<std::string> suspects_;  // the names of objects whose faults may be outdated
};

}  // namespace

Result<std::optional<LatestSummary>> check_latest(LakeBucket& bucket, BrokerLog* log, const std::string& sink,
                                                  std::int64_t from, LakeFindings& findings) {
  constexpr int kAttempts = 5;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    LatestCheck check(bucket, log, sink, from, findings);
    const auto is_valid = check.run();
    if (!is_valid) return is_valid.error();
    if (!*is_valid) continue;

    findings = std::move(check.findings());
    return std::move(check.summary());
  }
  return Error{
      Errc::unavailable,
      fmt::format("files of the latest table were replaced and deleted while they were read, in {} attempts; "
                  "raise QUEEN_S3_DELETE_GRACE_MS",
                  kAttempts)};
}

}  // namespace queen::lake_tools
