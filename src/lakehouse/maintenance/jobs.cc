#include "maintenance/jobs.h"

#include <algorithm>
#include <set>
#include <utility>

#include "maintenance/rewrite.h"
#include "sink_runtime/bucket/bucket_calls.h"
#include "table/table_store.h"
#include "table/window_files.h"

namespace queen::sink {
namespace {

// After this long, the merge job commits what it has, and other queues get their turn.
constexpr std::int64_t kMergeSliceUs = 30 * kSecondUs;
// Expired records stay for at most this long until the queue's latest table has them.
constexpr std::int64_t kWaitForLatestUs = 7 * kDayUs;
constexpr std::size_t kMissingFilesShownMax = 10;

using ObjectKeys = std::vector<std::string>;

Task<JobResult<ObjectKeys>> missing_among(QueueContext& context, Lease& lease, std::set<std::string> keys) {
  ObjectKeys missing;
  for (const std::string& key : keys) {
    if (context.interrupt.any()) co_return std::unexpected(RunStop{QueueState::drained, ""});
    const auto bytes = co_await head_object(context, lease, key);
    if (!bytes) co_return std::unexpected(bytes.error());
    if (!*bytes) missing.push_back(key);
  }
  co_return missing;
}

// Goes through a table's files, gathers the consecutive ones of each Iceberg partition (or of each day, if
// they are unpartitioned), and merges them.
class PartitionScan {
 public:
  explicit PartitionScan(Draft& draft) : draft_(draft) {}

  Task<JobResult<void>> run(std::int64_t& merged_before) {
    const std::int64_t until = draft_.context.now_us() + kMergeSliceUs;
    for (std::size_t index = 0; index < draft_.inventory.pages.size(); ++index) {
      if (draft_.inventory.pages[index].max_ts < merged_before) continue;
      auto page = co_await draft_.page(index);
      if (!page) {
        co_await flush();
        unfinished_from_ = std::min(unfinished_from_, merged_before);
        if (result_) result_ = std::unexpected(std::move(page.error()));
        continue;
      }

      for (LiveFile& file : page->files) {
        if (!joins_group(file)) co_await flush();
        if (draft_.stopped() || draft_.full() ||
            (!draft_.removed.empty() && draft_.context.now_us() > until)) {
          merged_before = std::min(unfinished_from_, period_of(file).second);
          co_return result_;
        }
        if (file.parquet() && file.max_ts >= merged_before) group_.push_back(std::move(file));
      }
    }

    co_await flush();
    merged_before = std::min(unfinished_from_, align_floor(Align::day, draft_.complete_through));
    co_return result_;
  }

 private:
  // Returns how the file is partitioned in the Iceberg table, and the start of its hour or day.
  std::pair<iceberg::Partitioning, std::int64_t> period_of(const LiveFile& file) const {
    const auto wanted = partitioning_for(draft_.context.sink.unit.align);
    const auto spec = iceberg::fit_partitioning(wanted, file.min_ts, file.max_ts);
    return {spec,
            align_floor(unit_of(spec), std::clamp<std::int64_t>(file.min_ts, 0, draft_.complete_through))};
  }
  static Align unit_of(iceberg::Partitioning spec) {
    return spec == iceberg::Partitioning::hour ? Align::hour : Align::day;
  }
  bool joins_group(const LiveFile& file) const {
    return !group_.empty() && group_.size() < draft_.bounds().removed_files && file.parquet() &&
           period_of(file) == period_of(group_.front());
  }

  Task<void> flush() {
    if (group_.empty()) co_return;
    const auto period = period_of(group_.front());
    const bool asked =
        group_[group_.size() > 1 ? 1 : 0].min_ts < draft_.policy.compact_before ||
        std::ranges::any_of(group_, [this](const LiveFile& file) { return is_rewrite_due(draft_, file); });
    const bool over = *next_boundary(unit_of(period.first), period.second) <= draft_.complete_through;

    const std::size_t removed = draft_.removed.size();
    auto done = co_await merge_group(draft_, group_, over || asked);
    if (done && !done->empty()) done = std::unexpected(RunStop{QueueState::failed, *done});
    if (!done || draft_.removed.size() > removed)
      unfinished_from_ = std::min(unfinished_from_, period.second);
    if (result_ && !done) result_ = std::unexpected(std::move(done.error()));
    group_.clear();
  }

  Draft& draft_;
  std::vector<LiveFile> group_;
  std::int64_t unfinished_from_ = INT64_MAX;
  JobResult<void> result_;  // the first error that merging has met
};

// Rewrites the files that have records of a dropped table beside those of a later queue of its name, as one
// window can. Returns false if some are left for the next commit.
Task<JobResult<bool>> cut_dropped_records(Draft& draft) {
  const std::int64_t drop_before = draft.policy.drop_before;
  const auto is_dropped = [drop_before](const lake::Record& record) { return record.ts < drop_before; };

  for (std::size_t index = 0; index < draft.inventory.pages.size(); ++index) {
    if (draft.inventory.pages[index].min_ts >= drop_before) continue;
    const auto page = co_await draft.page(index);
    if (!page) co_return std::unexpected(page.error());

    for (const LiveFile& file : page->files) {
      if (file.min_ts >= drop_before) continue;
      if (draft.full() || draft.stopped()) co_return false;
      const auto dropped = co_await rewrite_without(draft, file, is_dropped);
      if (!dropped) co_return std::unexpected(dropped.error());
      if (*dropped > 0) draft.operation = Operation::erase;
    }
  }
  co_return true;
}

}  // namespace

// Only the oldest files expire, up to the first that must stay, so that no partition gets a gap between its
// records.
Task<JobResult<void>> expire_files(Draft& draft) {
  const TablePolicy& policy = draft.policy;
  std::int64_t& expired_before = draft.inventory.expired_before;
  const bool drops = policy.drop_before > expired_before && policy.drop_before <= draft.complete_through;
  std::int64_t cutoff = drops ? policy.drop_before : 0;
  if (policy.retention_seconds > 0) {
    const std::int64_t due = draft.complete_through - policy.retention_seconds * kSecondUs;
    const std::int64_t needed_from = draft.context.mirroring->latest.needs_history_from;
    cutoff = std::max(cutoff, std::clamp(needed_from, due - kWaitForLatestUs, due));
  }

  bool emptied = cutoff > 0;
  for (std::size_t index = 0; index < draft.inventory.pages.size() && emptied; ++index) {
    if (draft.full()) co_return JobResult<void>();
    auto page = co_await draft.page(index);
    if (!page) co_return std::unexpected(std::move(page.error()));

    const std::size_t entries = page->size();
    auto kept = page->files.begin();
    for (; kept != page->files.end() && kept->max_ts < cutoff; ++kept) {
      expired_before = std::max(expired_before, kept->max_ts + 1);
      draft.removed.push_back(std::move(*kept));
    }
    page->files.erase(page->files.begin(), kept);
    emptied = page->files.empty();
    if (draft.inventory.pages[index].max_ts < cutoff) page->lost.clear();

    if (page->size() == entries) continue;
    draft.set_page(index, std::move(*page));
    draft.operation = Operation::expire;
  }

  if (!drops) co_return JobResult<void>();

  if (!emptied) {
    const auto cut = co_await cut_dropped_records(draft);
    if (!cut) co_return std::unexpected(cut.error());
    if (!*cut) co_return JobResult<void>();
  }
  expired_before = std::max(expired_before, policy.drop_before);
  if (draft.operation != Operation::erase) draft.operation = emptied ? Operation::drop : Operation::expire;
  co_return JobResult<void>();
}

Task<JobResult<void>> remove_missing_files(Draft& draft) {
  for (std::size_t index = 0; index < draft.inventory.pages.size() && !draft.full(); ++index) {
    auto page = co_await draft.page(index);
    if (!page) co_return std::unexpected(std::move(page.error()));
    std::set<std::string> keys;
    for (const LiveFile& file : page->files) keys.insert(file.object.key);
    const auto missing = co_await missing_among(draft.context, draft.lease, std::move(keys));
    if (!missing) co_return std::unexpected(missing.error());

    std::erase_if(page->files, [&](const LiveFile& file) {
      return !std::ranges::binary_search(*missing, file.object.key);
    });
    const auto replaced = co_await draft.replace(std::move(page->files), std::vector<LiveFile>());
    if (!replaced) co_return replaced;
  }
  if (!draft.removed.empty()) draft.operation = Operation::repair;
  co_return JobResult<void>();
}

Task<JobResult<void>> merge_files(Draft& draft, MaintenanceSchedule& schedule) {
  // If the user-defined columns, the stored schemas, readBeyondRetention or the request to decode have
  // changed, old files may need rewriting too, so merging starts again from the oldest.
  const std::uint32_t columns_hash =
      hash_of(draft.pointer.columns) + (draft.decodes ? 2 * (draft.pointer.decoding.schema_row + 1) : 0) +
      (draft.context.sink.calls.reads_beyond_retention(draft.context.queue) ? 1 : 0) +
      static_cast<std::uint32_t>(draft.policy.decode_at);
  if (std::exchange(schedule.columns_hash, columns_hash) != columns_hash || draft.fill)
    schedule.merged_before = 0;

  PartitionScan scan(draft);
  auto done = co_await scan.run(schedule.merged_before);
  if (!draft.removed.empty()) draft.operation = Operation::compact;
  co_return done;
}

Task<JobResult<std::uint64_t>> measure_files(Draft& draft, std::function<bool(const LiveFile&)> counts) {
  std::uint64_t bytes = 0;
  for (std::size_t index = 0; index < draft.inventory.pages.size(); ++index) {
    auto page = co_await draft.page(index);
    if (!page) co_return std::unexpected(std::move(page.error()));
    for (const LiveFile& file : page->files)
      if (counts(file)) bytes += std::max<std::uint64_t>(file.object.bytes, 1);
  }
  co_return bytes;
}

Task<JobResult<ObjectKeys>> find_missing_files(QueueContext& context, Lease& lease,
                                               const iceberg::Table& table, ObjectKeys known,
                                               MaintenanceSchedule& schedule) {
  std::vector<iceberg::ManifestFile> manifests = table.manifests;
  std::erase_if(manifests, [](const iceberg::ManifestFile& manifest) { return manifest.files() == 0; });
  std::ranges::stable_sort(manifests, {}, &iceberg::ManifestFile::oldest_snapshot_id);

  TableStore store(context, lease);
  std::set<std::string> chosen(known.begin(), known.end());
  const std::uint64_t from = schedule.files_checked, to = from + context.sink.node.bounds.checked_files;
  std::uint64_t end = 0;
  for (const iceberg::ManifestFile& manifest : manifests) {
    std::uint64_t position = std::exchange(end, end + manifest.files());
    if (position > 0 && (end <= from || position >= to)) continue;
    auto objects = co_await store.objects_in(manifest);
    if (!objects) co_return std::unexpected(std::move(objects.error().stop));
    std::ranges::sort(*objects, {}, &ManifestObject::key);
    for (const ManifestObject& object : *objects) {
      if (position == 0 || (position >= from && position < to)) chosen.insert(object.key);
      ++position;
    }
  }

  schedule.files_checked = to < end ? to : 0;
  auto missing = co_await missing_among(context, lease, std::move(chosen));
  if (missing && missing->size() > kMissingFilesShownMax) missing->resize(kMissingFilesShownMax);
  co_return missing;
}

}  // namespace queen::sink
