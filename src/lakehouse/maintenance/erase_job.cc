#include "maintenance/erase_job.h"

#include <ranges>

#include "base/message_content.h"
#include "maintenance/rewrite.h"
#include "query/state/erasure_reads.h"
#include "sink_format/erased_keys.h"
#include "sink_format/erasure_record.h"
#include "store/schema/tables.h"

namespace queen::sink {
namespace {

using store::LakeErasureState;

// After this long, a scan of a table for records to erase commits its progress, and other queues get their
// turn.
constexpr std::int64_t kErasureSliceUs = 120 * kSecondUs;

// Returns the requests to erase a partition that can now be applied to the table. Such a request is recorded
// in the bucket, and its cutoff time is at most `complete_through`, up to which the sink has copied the
// queue.
std::vector<TableErasure> due_erasures(const QueueContext& context, std::int64_t complete_through) {
  std::vector<TableErasure> due;
  for (const auto stage : {store::ErasureStage::running, store::ErasureStage::kept})
    context.sink.calls.erasures()->each(store::kErasures.prefix(stage, context.sink.tenant, context.queue),
                                        [&](const store::ErasureKey&, store::ErasureRow row) {
                                          if (row.before <= complete_through &&
                                              row.lake.state > LakeErasureState::pending &&
                                              row.lake.state < LakeErasureState::erased)
                                            due.push_back({std::move(row.partition), row.before});
                                          return due.size() < context.sink.node.bounds.table_erasures;
                                        });
  return due;
}

// Tells the broker that an erasure has reached `state`. Returns false if that failed or the task is
// interrupted; a later pass then repeats the report.
Task<bool> report_erasure(QueueContext& context, const TableErasure& erasure, LakeErasureState state) {
  const SinkContext& sink = context.sink;
  if (state == LakeErasureState::erased &&
      sink.calls.erasures()->has_other_lake(sink.tenant, context.queue, sink.unit.sink))
    state = LakeErasureState::incomplete;

  // If this erasure was run again after a restore from a backup, look for a marker object in the bucket. A
  // broker that was restored earlier leaves one if erased data, such as a timer, may have become new messages
  // that can reach the table. The erasure is then reported as incomplete.
  const auto row = sink.calls.erasures()->find(sink.tenant, context.queue, erasure.partition);
  if (state == LakeErasureState::erased && row && row->repeats != 0 && !row->derived_kept) {
    const ErasureRecord record{context.queue, erasure.partition, row->repeats};
    const auto marked = co_await sink.store.head(derived_kept_key(sink.unit.prefix, sink.tenant, record));
    if (!marked.ok() || context.interrupt.any()) co_return false;
    if (marked.value->has_value()) state = LakeErasureState::incomplete;
  }

  machine::ErasureProgressCommand progress{
      context.queue, erasure.partition, erasure.before, {state, erasure.rows, erasure.files}};
  const auto noted = co_await context.sink.calls.erase(std::move(progress));
  co_return noted && !context.interrupt.any();
}

bool may_have_partition(const ManifestObject& object, const std::string& name) {
  if (object.run) return object.run->partition == name;
  const auto column =
      std::ranges::find(object.statistics, lake::kPartitionFieldId, &lake::ColumnStatistics::field_id);
  return column == object.statistics.end() ||
         (column->lower_bound <= name && (!column->upper_bound || name <= *column->upper_bound));
}

bool may_have_keys(const ManifestObject& object, const Committed& pointer) {
  if (object.statistics.empty()) return pointer.message_columns;
  const auto column =
      std::ranges::find(object.statistics, lake::kKeyFieldId, &lake::ColumnStatistics::field_id);
  return column != object.statistics.end() && std::cmp_less(column->null_count, object.records);
}

// Scans a table's files, and removes the rows of erased partitions.
//
// An earlier queue may have kept the entity's records in other partitions (erased_keys.h). Removing those
// would leave holes that no reader of the lake could tell from a loss. So the scan only looks for them, and
// the erasure ends as `incomplete` if there are any, here or in the table of latest rows.
//
// The scan's progress is a time, not a file, so that it stays true when a merge replaces files.
class ErasureScan {
 public:
  explicit ErasureScan(Draft& draft) : draft_(draft), erasures_(draft.inventory.erasures) {}

  Task<void> report(std::uint64_t swept_k) {
    QueueContext& context = draft_.context;
    const Inventory& lake = draft_.inventory;
    const bool has_unmanaged_files = lake.first_k > 1 || lake.other_prefix;
    bool reporting = true;
    std::vector<TableErasure> earlier = std::exchange(erasures_, {});
    for (TableErasure& erasure : earlier) {
      const auto row =
          context.sink.calls.erasures()->find(context.sink.tenant, context.queue, erasure.partition);
      if (!row || row->before != erasure.before || row->lake.state >= LakeErasureState::erased) continue;

      if (erasure.rewritten() && erasure.k == 0) erasure.k = draft_.pointer.maintained_k;
      const LatestProgress& latest = context.mirroring->latest;
      const bool is_swept = erasure.k <= swept_k && row->index <= latest.erased_index;
      TableErasure reported = erasure;
      if (const auto found = latest.findings.find(erasure_id(erasure.partition, erasure.before));
          found != latest.findings.end()) {
        reported.rows = std::max(reported.rows, found->second.rows);
        if (found->second.key_remains) reported.key_remains = true;
      }

      const auto last = has_unmanaged_files || reported.key_remains ? LakeErasureState::incomplete
                                                                    : LakeErasureState::erased;
      const LakeErasureState state = is_swept ? last : LakeErasureState::deleting;

      // After a restore, the inventory can have the progress that the former broker made with this erasure.
      // That still holds, but a report must not take the erasure past the step that records it in the bucket.
      const bool is_recorded = row->lake.state > LakeErasureState::pending;
      if (reporting && is_recorded && erasure.rewritten() && state != row->lake.state)
        reporting = co_await report_erasure(context, reported, state);
      erasures_.push_back(std::move(erasure));
    }
  }

  // Chooses the erasures that this scan of the table's files serves. If an earlier scan is being resumed, new
  // erasures wait for the next one; a steady stream of them would otherwise keep sending the scan back to the
  // first file.
  void select() {
    const bool resumes = std::ranges::any_of(erasures_, &TableErasure::scanning);
    if (!resumes)
      for (TableErasure& due : due_erasures(draft_.context, draft_.complete_through))
        if (erasures_.size() < draft_.bounds().table_erasures &&
            std::ranges::count(erasures_, due.partition, &TableErasure::partition) == 0)
          erasures_.push_back(std::move(due));

    const SinkContext& sink = draft_.context.sink;
    for (TableErasure& erasure : erasures_) {
      if (resumes ? !erasure.scanning : erasure.rewritten()) continue;
      const auto row = sink.calls.erasures()->find(sink.tenant, draft_.context.queue, erasure.partition);
      targets_.emplace(erasure.partition,
                       Target{.erasure = &erasure,
                              .earlier = {.requested_at = row ? row->requested_at() : erasure.before,
                                          .before = sink.calls.erasures()->keys_elsewhere_before(
                                              sink.tenant, draft_.context.queue, erasure.partition)}});
      has_generated_names_ = has_generated_names_ || is_generated_name(erasure.partition);
    }
  }

  Task<JobResult<void>> run() {
    if (targets_.empty()) co_return result_;
    const std::int64_t reached = co_await scan();

    bool changed = !draft_.removed.empty();
    for (auto& [name, target] : targets_) {
      TableErasure& erasure = *target.erasure;
      const TableErasure earlier = erasure;
      erasure.clean_before =
          std::max(erasure.clean_before, std::min({reached, target.unreadable_from, erasure.before}));
      erasure.scanning = !erasure.rewritten() && target.unreadable_from == INT64_MAX;
      if (target.key_remains) erasure.key_remains = true;
      changed = changed || erasure != earlier;
    }

    // Mark the commit as an `erase` even if the table's current files had no record to erase. The files of
    // older Iceberg snapshots may have some, and only an `erase` commit drops those snapshots.
    if (changed) draft_.operation = Operation::erase;
    co_return result_;
  }

 private:
  struct Target {
    TableErasure* erasure;
    EarlierQueues earlier = {};
    bool key_remains = false;
    std::int64_t unreadable_from = INT64_MAX;
    std::uint64_t dropped = 0;  // rows that were erased from the file that is being rewritten

    bool overlaps(const auto& part) const {
      return part.max_ts >= erasure->clean_before && part.min_ts < erasure->before;
    }
  };

  // Rewrites the table's files that may have records to erase, oldest first, until the time limit or the
  // limit on files per commit is reached. Returns the earliest record timestamp in the files that it has not
  // reached.
  Task<std::int64_t> scan() {
    const std::int64_t until = draft_.context.now_us() + kErasureSliceUs;
    const std::vector<PageEntry>& pages = draft_.inventory.pages;
    for (std::size_t index = 0; index < pages.size(); ++index) {
      const auto concerned = [&](const Target& target) { return target.overlaps(pages[index]); };
      if (std::ranges::none_of(std::views::values(targets_), concerned)) continue;

      const auto page = co_await draft_.page(index);
      if (!page) hold_up(concerned, pages[index].min_ts, page.error());
      for (auto files = page ? std::span(page->files) : std::span<const LiveFile>(); !files.empty();
           files = files.subspan(1)) {
        std::int64_t rest = INT64_MAX;
        for (const LiveFile& file : files) rest = std::min(rest, file.min_ts);
        for (const PageEntry& later : std::span(pages).subspan(index + 1))
          rest = std::min(rest, later.min_ts);

        // The scan resumes from a record timestamp, not from a file. So it may stop for lack of time only
        // once that timestamp is past the end of a file that it has read; otherwise the next scan would
        // reread the same files for ever.
        const bool advanced = rest > earliest_end_;
        if (draft_.stopped() || draft_.full() || (advanced && draft_.context.now_us() > until))
          co_return rest;
        co_await rewrite(files.front());
      }
    }
    co_return INT64_MAX;
  }

  Task<void> rewrite(const LiveFile& file) {
    const bool has_keys = may_have_keys(file.object, draft_.pointer);
    const auto concerned = [&](const Target& target) {
      return target.overlaps(file) && (may_have_partition(file.object, target.erasure->partition) ||
                                       (has_keys && may_be_elsewhere(target, file.min_ts, file.max_ts)));
    };
    if (std::ranges::none_of(std::views::values(targets_), concerned)) co_return;
    earliest_end_ = std::min(earliest_end_, file.max_ts);

    const auto drops = [this](const lake::Record& record) {
      const bool erased = take_erased(record);
      if (!erased) note_key(record);
      return erased;
    };
    const auto done = co_await rewrite_without(draft_, file, drops);
    if (!done) hold_up(concerned, file.min_ts, done.error());
    for (auto& [name, target] : targets_) {
      const std::uint64_t rows = std::exchange(target.dropped, 0);
      if (!done || rows == 0) continue;
      target.erasure->rows += rows;
      ++target.erasure->files;
    }
  }

  // Returns whether an erasure covers the record, and if so counts it as dropped from the current file.
  bool take_erased(const lake::Record& record) {
    const auto target = targets_.find(record.partition);
    if (target == targets_.end() || record.ts >= target->second.erasure->before) return false;
    // When an erasure is run again after a restore from a backup, its cutoff may be later than the original
    // request, to catch messages that the restored broker made from erased timers or dead letters. Keep a
    // record that is newer than the request but was written before the restore: it cannot be one of those.
    if (record.ts >= target->second.earlier.requested_at && is_abandoned(draft_.pointer.abandoned, record.ts))
      return false;
    ++target->second.dropped;
    return true;
  }

  bool may_be_elsewhere(const Target& target, std::int64_t first, std::int64_t last) const {
    return target.earlier.may_have(first, last, draft_.pointer.abandoned);
  }

  // Checks whether a record that stays in the table has the name of an erased partition as its message key,
  // and may come from an earlier queue of this name. It may then hold data that should have been erased, so
  // that erasure is reported as incomplete.
  void note_key(const lake::Record& record) {
    const std::optional<BytesView> key = MessageContent::of(record.payload).key;
    if (!key) return;
    const auto note = [&](std::string_view name) {
      const auto target = targets_.find(name);
      if (target != targets_.end() && may_be_elsewhere(target->second, record.ts, record.ts))
        target->second.key_remains = true;
    };

    each_name_of_key(*key, has_generated_names_, note);
  }

  // Called when a file with records from the time `from` on cannot be read. Saves the error, and keeps the
  // erasures that `concerned` selects from counting the table as clean beyond that time.
  void hold_up(FunctionRef<bool(const Target&)> concerned, std::int64_t from, const RunStop& why) {
    if (result_) result_ = std::unexpected(why);
    for (auto& [name, target] : targets_)
      if (concerned(target)) target.unreadable_from = std::min(target.unreadable_from, from);
  }

  Draft& draft_;
  std::vector<TableErasure>& erasures_;
  std::map<std::string_view, Target> targets_;  // the erasures that this scan serves, by partition name
  // Of the files that this scan has read, the earliest timestamp at which one's records end.
  std::int64_t earliest_end_ = INT64_MAX;
  bool has_generated_names_ = false;
  JobResult<void> result_;  // the first error that the scan of the files has met
};

}  // namespace

Task<void> report_erasures(Draft& draft, std::uint64_t swept_k) {
  ErasureScan scan(draft);
  if (draft.context.sink.calls.erasures() != nullptr) co_await scan.report(swept_k);
}

Task<JobResult<void>> erase_records(Draft& draft) {
  if (draft.context.sink.calls.erasures() == nullptr) co_return JobResult<void>();
  ErasureScan scan(draft);
  scan.select();
  co_return co_await scan.run();
}

bool has_due_erasures(const QueueContext& context, std::int64_t complete_through) {
  return context.sink.calls.erasures() != nullptr && !due_erasures(context, complete_through).empty();
}

Task<void> erase_from_empty_lake(QueueContext& context, std::int64_t complete_through) {
  if (context.sink.calls.erasures() == nullptr) co_return;
  const std::vector<TableErasure> due = due_erasures(context, complete_through);
  for (const TableErasure& erasure : due) {
    const bool reported = co_await report_erasure(context, erasure, LakeErasureState::erased);
    if (!reported) co_return;
  }
}

}  // namespace queen::sink
