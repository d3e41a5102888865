#include "cli/lake/verify.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "cli/lake/compare.h"
#include "cli/lake/objects.h"
#include "cli/lake/positions.h"
#include "cli/lake/windows.h"

namespace queen::cli {
namespace {

class LakeVerification {
 public:
  LakeVerification(LakeBucket& bucket, const LakeVerifyOptions& options)
      : bucket_(bucket),
        options_(options),
        objects_(bucket, options.align, report_.findings),
        positions_(report_.findings) {
    report_.path = bucket.path();
  }

  Result<LakeReport> run() {
    if (auto checked = load_state_and_check_table(); !checked) return checked.error();
    if (auto found = find_earlier_prefixes(); !found) return found.error();
    if (auto walked = walk(); !walked) return walked.error();
    check_pointer();
    if (auto checked = check_orphans(); !checked) return checked.error();
    if (compare_ && report_.begin)
      if (auto done = compare_->finish(positions_, *report_.begin, *report_.end); !done) return done.error();
    if (compare_) report_.compared = compare_->compared();
    if (report_.windows == 0 && !report_.findings.any() && !compare_)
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
      roots.committed = pointer_ ? pointer_->table : "";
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
    compare_.emplace(*options_.log, *std::move(partitions), report_.findings);
    positions_.on_recreated([this](const std::string& partition) { compare_->recreated(partition); });
    positions_.on_lost_range([this](const lake::ReadRecord& record, std::uint64_t from, std::uint64_t to) {
      if (lost_range_status_) lost_range_status_ = compare_->check_lost_range(k_, record, from, to);
    });
    return {};
  }

  // walk() reports what is missing or corrupt.
  Status find_earlier_prefixes() {
    const auto windows = LakeWindows::find(bucket_);
    if (!windows && windows.error().code == Errc::unavailable) return windows.error();
    if (windows) bucket_.set_prefixes(windows->prefixes());
    return {};
  }

  Status walk() {
    for (k_ = 1; !options_.log || k_ <= report_.windows_committed; ++k_) {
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

  Status check_window(const sink::Manifest& manifest) {
    ++report_.windows;
    report_.objects += manifest.objects.size();
    report_.records += manifest.records;
    report_.bytes += manifest.bytes;
    report_.lost += sink::count_of(manifest.lost);
    if (!report_.begin) report_.begin = manifest.bounds.t_start;
    report_.end = std::max(report_.end.value_or(manifest.bounds.t_end), manifest.bounds.t_end);
    const sink::LakePath& path = bucket_.path();
    if (manifest.bounds.k != k_ || manifest.sink != options_.sink || manifest.tenant != path.tenant ||
        manifest.queue != path.queue)
      add_finding(
          "names", k_,
          fmt::format("manifest belongs to window {} of sink {}, tenant {}, queue {}", manifest.bounds.k,
                      json_string(manifest.sink), json_string(manifest.tenant), json_string(manifest.queue)));
    check_tiling(manifest.bounds);
    previous_end_ = manifest.bounds.t_end;
    positions_.begin_window(manifest);
    auto done =
        objects_.check(manifest, [this](const lake::ReadRecord& record) { return add_record(record); });
    positions_.end_window();
    last_ = manifest;
    return done;
  }

  Status add_record(const lake::ReadRecord& record) {
    positions_.add_record(record);
    if (!lost_range_status_) return lost_range_status_;
    return compare_ ? compare_->add_record(k_, record) : Status{};
  }

  void check_tiling(const sink::WindowBounds& bounds) {
    if (bounds.t_start >= bounds.t_end)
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
        pointer_->manifest != sink::manifest_key(bucket_.path_of(pointer_->k), pointer_->k))
      add_finding("pointer", pointer_->k, "the broker's commit pointer does not match the manifest");
  }

  // Rereads manifests in key order to avoid keeping every key in memory. Objects past the last checked window
  // may belong to an upload in progress and are ignored.
  Status check_orphans() {
    std::optional<sink::Manifest> manifest;
    return bucket_.each_key(bucket_.data_prefix(), [&](const std::string& key, const s3::ObjectDetails&) {
      return check_referenced(key, manifest);
    });
  }

  Status check_referenced(const std::string& key, std::optional<sink::Manifest>& manifest) {
    const auto k = window_of_key(key);
    if (k && *k >= k_) return {};
    if (k && (!manifest || manifest->bounds.k != *k)) {
      auto read = bucket_.manifest(*k);
      if (!read && read.error().code != Errc::corrupt) return std::move(read).error();
      if (!read) return {};  // already reported
      manifest = *std::move(read);
    }
    const bool named = k && manifest && std::ranges::any_of(manifest->objects, [&](const auto& object) {
                         return object.key == key;
                       });
    if (!named)
      report_.findings.add(
          {"orphan", k.value_or(0), key, std::nullopt, std::nullopt, "no manifest references this object"});
    return {};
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
  std::uint64_t k_ = 1;  // current window; after walk(), the first unchecked one
  Status lost_range_status_;
};

}  // namespace

Result<LakeReport> verify_lake(LakeBucket& bucket, const LakeVerifyOptions& options) {
  return LakeVerification(bucket, options).run();
}

}  // namespace queen::cli
