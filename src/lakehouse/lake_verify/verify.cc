#include "lake_verify/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "base/text.h"
#include "lake_reader/windows.h"
#include "lake_verify/log_comparison.h"
#include "lake_verify/object_check.h"
#include "lake_verify/orphans.h"
#include "lake_verify/positions.h"

namespace queen::lake_tools {
namespace {

class LakeVerification {
 public:
  LakeVerification(LakeBucket& bucket, const LakeVerifyOptions& options)
      : bucket_(bucket),
        options_(options),
        objects_(bucket, options.align, report_.findings,
                 std::bind_front(&LakeVerification::add_record, this)),
        positions_(report_.findings, std::bind_front(&LakeVerification::resumes_backup, this)) {
    report_.path = bucket.path();
  }

  Result<LakeReport> run() {
    if (auto checked = load_state_and_check_table(); !checked) return checked.error();
    if (auto found = find_first_window(); !found) return found.error();
    if (auto walked = walk(); !walked) return walked.error();
    check_pointer();
    if (auto checked = check_orphans(bucket_, first_k_, k_, report_.findings); !checked)
      return checked.error();
    if (compare_)
      if (auto done = finish_comparison(); !done) return done.error();
    if (report_.windows == 0 && first_k_ == 1 && !report_.findings.any() && !compare_)
      return Error{Errc::not_found, fmt::format("no windows found for queue {}: {} is not in the bucket",
                                                bucket_.path().queue, sink::manifest_key(bucket_.path(), 1))};
    return std::move(report_);
  }

 private:
  void add_finding(const char* reason, std::uint64_t k, std::string what) {
    report_.findings.add(
        {reason, k, sink::manifest_key(bucket_.path_of(k), k), std::nullopt, std::nullopt, std::move(what)});
  }

  // Reads the hint before the pointer, so that a commit in between cannot put the hint ahead.
  Status load_state_and_check_table() {
    const TableFiles files(bucket_, options_.bucket);
    const auto hinted = files.hinted_metadata();
    if (!hinted && hinted.error().code != Errc::corrupt) return hinted.error();
    if (!hinted) report_.findings.add({"hint", 0, "", std::nullopt, std::nullopt, hinted.error().what});
    TableRoots roots{hinted ? *hinted : std::nullopt, std::nullopt};
    if (options_.log != nullptr) {
      if (auto loaded = load_broker_state(); !loaded) return loaded;
      roots.committed = pointer_ ? files.resolve(pointer_->table) : "";
      if (pointer_ && pointer_->dropped) roots.hinted.reset();  // it stays for the grace period
    }
    auto table = check_table(files, roots, report_.findings);
    if (!table) return table.error();
    report_.table = *std::move(table);
    return {};
  }

  // Reads the pointer first, so that the partition bounds include everything that it covers.
  Status load_broker_state() {
    report_.with_broker = true;
    auto pointer = options_.log->committed(options_.sink);
    if (!pointer) return std::move(pointer).error();
    pointer_ = *std::move(pointer);
    report_.windows_committed = pointer_ ? pointer_->k : 0;
    auto partitions = options_.log->partitions();
    if (!partitions) return std::move(partitions).error();
    compare_.emplace(*options_.log, *std::move(partitions), pointer_.value_or(sink::Committed()).abandoned,
                     report_.findings);
    positions_.on_recreated([this](const std::string& partition) { compare_->recreated(partition); });
    positions_.on_lost_range([this](const lake::ReadRecord& record, std::uint64_t from, std::uint64_t to) {
      if (callback_status_) callback_status_ = compare_->check_lost_range(k_, record, from, to);
    });
    return {};
  }

  // walk() reports what is missing or corrupt.
  Status find_first_window() {
    auto windows = LakeWindows::find(bucket_);
    if (!windows) return windows.error().code == Errc::unavailable ? Status(windows.error()) : Status();
    bucket_.set_prefixes(windows->prefixes());
    const auto erasures = windows->erasures();
    if (!erasures && erasures.error().code != Errc::corrupt) return erasures.error();
    if (!erasures)
      report_.findings.add({"erasure", 0, "", std::nullopt, std::nullopt, erasures.error().what});
    const auto newest = windows->read(windows->last());
    if (!newest && newest.error().code != Errc::corrupt) return newest.error();
    if (pointer_ || newest) positions_.set_abandoned(pointer_ ? pointer_->abandoned : newest->abandoned);
    positions_.set_erasures(erasures.value_or(LakeErasures()));
    const auto committed = pointer_ ? std::optional(pointer_->inventory) : std::nullopt;
    if (Status loaded = windows->load_inventory(committed, {.from = options_.from}); !loaded) {
      if (loaded.error().code != Errc::corrupt) return loaded;
      report_.findings.add({"inventory", 0, "", std::nullopt, std::nullopt, loaded.error().what});
      first_k_ = windows->last();
      return {};
    }
    if (options_.from != INT64_MIN) {
      const auto first = windows->first_ending_after(options_.from);
      if (!first) return first.error();
      first_k_ = *first;
    }
    const auto& summarized = windows->summarized();
    return summarized && first_k_ <= summarized->inventory.through_k ? check_summarized(*summarized)
                                                                     : Status();
  }

  Status check_summarized(const SummarizedWindows& summarized) {
    const sink::Manifest whole = summarized.as_window();
    k_ = whole.bounds.k;
    first_k_ = k_ + 1;
    count_window(whole);
    report_.windows = first_k_ - std::min(k_, summarized.inventory.first_k);
    if (options_.from == INT64_MIN && summarized.inventory.expired_before > 0)
      report_.begin = std::min(summarized.inventory.expired_before, whole.bounds.t_end);
    previous_end_ = whole.bounds.t_end;
    positions_.begin_window(whole);
    for (const sink::LiveFile& file : summarized.content.files) {
      if (auto done = objects_.check(k_, file); !done) return done;
      positions_.end_window();
    }
    return {};
  }

  Status walk() {
    for (k_ = first_k_; !options_.log || k_ <= report_.windows_committed; ++k_) {
      auto manifest = bucket_.manifest(k_);
      if (manifest && *manifest) {
        if (auto done = check_window(**manifest); !done) return done;
        continue;
      }
      if (!manifest && manifest.error().code != Errc::corrupt) return manifest.error();
      if (!manifest) {
        add_finding("manifest", k_, manifest.error().what);
        previous_end_.reset();
        continue;
      }
      const auto above = bucket_.window_above(k_);
      if (!above) return above.error();
      if (!*above && !options_.log) return {};
      const std::uint64_t next = std::max(above->value_or(report_.windows_committed + 1), k_ + 1);
      add_finding("numbering", k_, fmt::format("windows {} to {} are missing", k_, next - 1));
      previous_end_.reset();
      k_ = next - 1;
    }
    return {};
  }

  void count_window(const sink::Manifest& manifest) {
    ++report_.windows;
    report_.objects += manifest.objects.size();
    report_.records += manifest.records;
    report_.bytes += manifest.bytes;
    report_.lost += sink::count_of(manifest.lost);
    report_.skipped = std::max(report_.skipped, manifest.records_skipped);
    if (!report_.begin) report_.begin = manifest.bounds.t_start;
    report_.end = std::max(report_.end.value_or(manifest.bounds.t_end), manifest.bounds.t_end);
  }

  Status check_window(const sink::Manifest& manifest) {
    count_window(manifest);
    const sink::LakePath& path = bucket_.path();
    if (manifest.bounds.k != k_ || manifest.sink != options_.sink || manifest.tenant != path.tenant ||
        manifest.queue != path.queue)
      add_finding(
          "names", k_,
          fmt::format("manifest belongs to window {} of sink {}, tenant {}, queue {}", manifest.bounds.k,
                      json_string(manifest.sink), json_string(manifest.tenant), json_string(manifest.queue)));
    check_tiling(manifest.bounds, manifest.operation);
    previous_end_ = manifest.bounds.t_end;
    positions_.begin_window(manifest);
    auto done = objects_.check(manifest);
    positions_.end_window();
    last_ = manifest;
    return done;
  }

  // Expiry or `from` can hide that a partition was recreated in `span`. What remains looks exactly like a
  // real gap, so the log or the skipped windows must show that it is none.
  bool resumes_backup(const lake::ReadRecord& record, const sink::AbandonedSpan& span) {
    if (compare_) {
      const auto in_backup = compare_->reached_before(record.partition, record.offset - 1, span.from);
      if (!in_backup) callback_status_ = in_backup.error();
      if (in_backup.value_or(false)) return true;
    }
    if (!restored_ && options_.from != INT64_MIN) {
      const LakeVerifyOptions all{options_.sink, options_.align, options_.log, options_.bucket};
      LakeVerification whole(bucket_, all);
      if (const auto report = whole.run(); !report) callback_status_ = report.error();
      restored_ = whole.positions_.restored();
    }
    return restored_ && restored_->contains({record.partition, record.ts});
  }

  Status finish_comparison() {
    if (report_.begin)
      if (auto done = compare_->finish(*report_.begin, *report_.end); !done) return done;
    report_.compared = compare_->compared();

    const auto lost = options_.log->counted(options_.sink, sink::Loss::removed);
    const auto skipped = options_.log->counted(options_.sink, sink::Loss::skipped);
    if (!lost || !skipped) return lost ? skipped.error() : lost.error();
    report_.counted_lost = *lost;

    // Log records older than the lake count as skipped only if all rows were seen. With `from` or expiry,
    // they may be in files that were not read, or have expired.
    const bool saw_all_rows = options_.from == INT64_MIN && pointer_ && pointer_->expired_before == 0;
    report_.skipped = std::max({report_.skipped, *skipped, saw_all_rows ? compare_->older() : 0});
    return {};
  }

  Status add_record(const lake::ReadRecord& record) {
    positions_.add_record(record);
    if (!callback_status_) return callback_status_;
    return compare_ ? compare_->add_record(k_, record) : Status{};
  }

  void check_tiling(const sink::WindowBounds& bounds, sink::Operation operation) {
    if (operation == sink::Operation::append ? bounds.t_start >= bounds.t_end
                                             : bounds.t_start != bounds.t_end)
      add_finding("tiling", k_,
                  fmt::format("window starts at {} and ends at {}", bounds.t_start, bounds.t_end));
    const auto boundary = sink::next_boundary(options_.align.value_or(sink::Align::none), bounds.t_start);
    if (boundary && bounds.t_end > *boundary)
      add_finding("tiling", k_, fmt::format("window crosses the boundary at {}", iso_micros(*boundary)));
    if (!previous_end_ || *previous_end_ == bounds.t_start) return;
    // Default to hours, because every day boundary is also an hour boundary.
    const sink::Align align = options_.align.value_or(sink::Align::hour);
    const bool stepped_over = bounds.t_start > *previous_end_ && align != sink::Align::none &&
                              sink::align_floor(align, bounds.t_start) == bounds.t_start;
    if (!stepped_over)
      add_finding("tiling", k_,
                  fmt::format("window starts at {}, but the previous one ended at {}",
                              iso_micros(bounds.t_start), iso_micros(*previous_end_)));
  }

  void check_pointer() {
    if (!pointer_ || !last_ || last_->bounds.k != pointer_->k) return;
    if (pointer_->t_end != last_->bounds.t_end || pointer_->records != last_->records ||
        pointer_->bytes != last_->bytes ||
        bucket_.resolve(pointer_->manifest) != sink::manifest_key(bucket_.path_of(pointer_->k), pointer_->k))
      add_finding("pointer", pointer_->k, "the broker's commit pointer does not match the manifest");
  }

  LakeBucket& bucket_;
  const LakeVerifyOptions& options_;
  LakeReport report_;
  LakeObjectChecker objects_;
  LakePositions positions_;
  std::optional<LakeComparator> compare_;
  std::optional<sink::Committed> pointer_;
  std::optional<sink::Manifest> last_;
  std::optional<std::int64_t> previous_end_;
  std::uint64_t first_k_ = 1;                       // of the manifests to check
  std::uint64_t k_ = 1;                             // current window; after walk(), the first unchecked one
  std::optional<LakePositions::Records> restored_;  // in the whole lake; read when first needed
  Status callback_status_;
};

}  // namespace

Result<LakeReport> verify_lake(LakeBucket& bucket, const LakeVerifyOptions& options) {
  auto report = LakeVerification(bucket, options).run();
  if (!report) return report;

  auto latest = check_latest(bucket, options.log, options.sink, options.from, report->findings);
  if (!latest) return std::move(latest).error();
  report->latest = *std::move(latest);
  return report;
}

}  // namespace queen::lake_tools
