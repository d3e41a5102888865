// Rechecks the retention scanner's proposals and emits those that are still valid. Queue settings, cursors
// and watermarks may have changed since the scan.
#include "machine/commands/retention.h"

#include <algorithm>
#include <map>
#include <unordered_map>
#include <unordered_set>

#include "machine/model/retention_policy.h"
#include "machine/plan/cycle.h"

namespace queen::machine {
namespace detail {
namespace {

struct QueueRetention {
  store::QueueRow row;
  std::vector<RegisteredGroup> groups;
};

class RetentionPlanner {
 public:
  RetentionPlanner(Cycle& cycle, const RetentionCommand& command) : cycle_(cycle), command_(command) {
    for (const Effect& effect : cycle.entry.effects) {
      if (const auto* mark = std::get_if<Watermark>(&effect)) moved_.insert(mark->pid.value);
      if (const auto* gone = std::get_if<PartitionDelete>(&effect)) moved_.insert(gone->pid.value);
    }
  }

  void plan_move(const RetentionMove& move, RetentionOutcome& out) {
    const auto partition = must(partition_row(cycle_.view, move.pid));
    if (!partition || moved_.contains(move.pid.value)) {
      ++out.dropped;
      return;
    }
    if (move.remove) {
      remove(move.pid, *partition, out);
      return;
    }
    const QueueRetention* queue = load_queue(*partition);
    const auto mark = queue == nullptr ? std::nullopt : watermark(move, *partition, *queue);
    if (!mark) {
      ++out.dropped;
      return;
    }
    cycle_.dedup.removed(move.pid, mark->rows_start - partition->rows_start);
    cycle_.emit(*mark);
    moved_.insert(move.pid.value);
    ++out.moved;
  }

  void write_tombstones() {
    for (const auto& [queue, partitions] : removed_) plan_tombstones(cycle_, partitions);
  }

 private:
  Cutoffs cutoffs_for(const RetentionMove& move, const QueueRetention& queue) const {
    std::optional<std::int64_t> sink_end;
    if (move.sink_progress && move.sink_progress->sink == queue.row.retention_sink_hold)
      sink_end = move.sink_progress->end_us;
    return cutoffs_of(queue.row, cycle_.now, sink_end, command_.txn_window_min_us);
  }

  void remove(Pid pid, const store::PartitionRow& partition, RetentionOutcome& out) {
    if (command_.cleanup_us <= 0 ||
        !must(partition_dead(cycle_.view, pid, partition, cycle_.now, command_.cleanup_us))) {
      ++out.dropped;
      return;
    }
    cycle_.emit(PartitionDelete{pid, queue_id(partition.tenant, partition.queue)});
    removed_[store::queue_key(partition.tenant, partition.queue)].push_back(partition);
    moved_.insert(pid.value);
    ++out.removed;
  }

  // Returns null if the queue does not exist.
  const QueueRetention* load_queue(const store::PartitionRow& partition) {
    const Bytes key = store::queue_key(partition.tenant, partition.queue);
    const auto found = queues_.find(key);
    if (found != queues_.end()) return &found->second;
    const auto row = must(queue_row(cycle_.view, partition.tenant, partition.queue));
    if (!row) return nullptr;
    return &queues_
                .emplace(key, QueueRetention{*row, must(registered_groups(cycle_.view, partition.tenant,
                                                                          partition.queue))})
                .first->second;
  }

  // Returns whether an append with this timestamp ends just before `end`. For cold appends it trusts the
  // scanner, which read the log's index.
  bool ends_append(Pid pid, const store::PartitionRow& partition, std::int64_t end,
                   std::int64_t timestamp) const {
    if (end > partition.last_offset + 1) return false;
    if (end <= partition.rows_start) return true;
    const auto append = append_at(cycle_.view, pid, end - 1);
    return append && append->row.end == end - 1 && append->row.created_at == timestamp;
  }

  bool log_moves(const RetentionMove& move, const store::PartitionRow& partition,
                 const QueueRetention& queue) const {
    if (move.log_timestamp == 0 || move.log_start <= partition.log_start) return false;
    if (move.log_start_from != partition.log_start) return false;
    if (!ends_append(move.pid, partition, move.log_start, move.log_timestamp)) return false;
    const Cutoffs cutoffs = cutoffs_for(move, queue);
    Completion completion;
    if (move.log_timestamp < cutoffs.completed)
      completion = must(completion_of(cycle_.view, move.pid, partition.log_start, queue.groups));
    return message_due(cutoffs, completion, move.log_start - 1, move.log_timestamp);
  }

  // Returns the timestamp of the first retained message, if the store or the proposal has it.
  std::optional<std::int64_t> oldest_live(const RetentionMove& move) const {
    if (const auto append = append_at(cycle_.view, move.pid, move.log_start)) return append->row.created_at;
    return move.oldest_live_at;
  }

  std::optional<Watermark> watermark(const RetentionMove& move, const store::PartitionRow& partition,
                                     const QueueRetention& queue) const {
    const Cutoffs cutoffs = cutoffs_for(move, queue);
    Watermark out;
    out.pid = move.pid;
    out.queue_id = queue_id(partition.tenant, partition.queue);
    out.log_start = partition.log_start;
    out.oldest_live_at = partition.oldest_live_at;
    if (log_moves(move, partition, queue)) {
      const auto oldest = oldest_live(move);
      if (oldest || move.log_start > partition.last_offset) {
        out.log_start = move.log_start;
        out.retained_bytes = move.retained_bytes;
        out.oldest_live_at = oldest;
        out.dead_letters_max = command_.dead_letters_max;
      }
    }
    out.txns_start = partition.txns_start;
    if (move.txns_timestamp != 0 && move.txns_timestamp < cutoffs.txns &&
        ends_append(move.pid, partition, move.txns_start, move.txns_timestamp))
      out.txns_start = std::max(out.txns_start, std::min(move.txns_start, out.log_start));
    out.rows_start = partition.rows_start;
    if (command_.rows_window && move.rows_timestamp != 0 && move.rows_timestamp < cutoffs.rows &&
        ends_append(move.pid, partition, move.rows_start, move.rows_timestamp))
      out.rows_start = std::max(out.rows_start, move.rows_start);
    out.rows_start = std::max(out.rows_start, out.txns_start);
    if (out.log_start == partition.log_start && out.txns_start == partition.txns_start &&
        out.rows_start == partition.rows_start)
      return std::nullopt;
    return out;
  }

  Cycle& cycle_;
  const RetentionCommand& command_;
  std::unordered_map<Bytes, QueueRetention> queues_;
  std::map<Bytes, std::vector<store::PartitionRow>> removed_;  // by queue
  std::unordered_set<std::uint64_t> moved_;                    // a partition moves at most once per entry
};

// Plans the eviction of append rows inside the deduplication window, to keep them within their budget.
class EvictionPlanner {
 public:
  EvictionPlanner(Cycle& cycle, const EvictRowsCommand& command)
      : cycle_(cycle),
        command_(command),
        before_(std::min(command.before_us, cycle.now)),
        rows_left_(command.rows_max) {}

  EvictRowsOutcome run() {
    find_watermarks();
    if (!marks_.empty() && before_ > evicted_before_us(cycle_.view))
      cycle_.emit(FlagSet{std::string(kEvictedBeforeFlag), store::encode_i64_row(before_)});
    for (const auto& [mark, messages] : marks_) {
      cycle_.dedup.removed(mark.pid, messages);
      cycle_.emit(mark);
    }
    return out_;
  }

 private:
  void find_watermarks() {
    std::uint32_t partitions_left = command_.rows_max;
    const Bytes first = store::partition_key(Pid{command_.from_pid});
    cycle_.view.scan(Keyspace::partitions, {}, first, [&](BytesView key, BytesView value) {
      const Pid pid = *store::parse_partition_key(key);
      const bool finished = partitions_left-- > 0 && examine(pid, must(store::PartitionRow::decode(value)));
      if (!finished) out_.resume_from = pid.value;
      return finished;
    });
  }

  // Returns false if the step is full and the partition has more rows to evict.
  bool examine(Pid pid, const store::PartitionRow& partition) {
    if (partition.rows_start > partition.last_offset || partition.created_at >= before_) return true;
    const auto needed_from = needed_from_of(partition);
    if (!needed_from || cycle_.view.get(Keyspace::garbage, store::garbage_key(pid))) return true;
    std::int64_t rows_start = partition.rows_start;
    bool finished = true;
    cycle_.view.scan(Keyspace::txns, store::txns_prefix(pid), {}, [&](BytesView, BytesView value) {
      const auto row = must(store::AppendRowView::decode(value));
      if (row.created_at >= before_) return false;
      const bool held = row.created_at >= *needed_from;
      out_.held = out_.held || held;
      finished = held || rows_left_ > 0;
      if (held || !finished) return false;
      --rows_left_;
      rows_start = row.end + 1;
      return true;
    });
    if (rows_start > partition.rows_start)
      marks_.emplace_back(watermark(pid, partition, rows_start), rows_start - partition.rows_start);
    return finished;
  }

  static Watermark watermark(Pid pid, const store::PartitionRow& partition, std::int64_t rows_start) {
    Watermark out;
    out.pid = pid;
    out.log_start = partition.log_start;
    out.txns_start = partition.txns_start;
    out.rows_start = rows_start;
    out.oldest_live_at = partition.oldest_live_at;
    out.queue_id = queue_id(partition.tenant, partition.queue);
    return out;
  }

  // Returns nullopt if the queue does not exist.
  std::optional<std::int64_t> needed_from_of(const store::PartitionRow& partition) {
    const auto [known, fresh] = needed_from_.try_emplace(store::queue_key(partition.tenant, partition.queue));
    if (!fresh) return known->second;
    if (const auto queue = must(queue_row(cycle_.view, partition.tenant, partition.queue)))
      known->second = rows_needed_from(*queue, cycle_.now);
    return known->second;
  }

  Cycle& cycle_;
  const EvictRowsCommand& command_;
  const std::int64_t before_;
  std::uint32_t rows_left_;
  std::map<Bytes, std::optional<std::int64_t>> needed_from_;  // by queue
  std::vector<std::pair<Watermark, std::int64_t>> marks_;     // with the number of messages evicted
  EvictRowsOutcome out_;
};

}  // namespace

RetentionOutcome plan(Cycle& cycle, const Command&, const RetentionCommand& command) {
  INVARIANT(command.moves.size() <= RetentionCommand::kMovesMax, "{} moves in one command",
            command.moves.size());
  RetentionOutcome out;
  RetentionPlanner planner(cycle, command);
  for (const RetentionMove& move : command.moves) planner.plan_move(move, out);
  planner.write_tombstones();
  return out;
}

EvictRowsOutcome plan(Cycle& cycle, const Command&, const EvictRowsCommand& command) {
  return EvictionPlanner(cycle, command).run();
}

}  // namespace detail

void RetentionCommand::check(CommandRules& rules) const {
  rules.require(moves.size() <= kMovesMax, "too many retention moves");
  rules.within("txn_window_min_us", txn_window_min_us, 0);
  rules.within("cleanup_us", cleanup_us, 0);
  for (const RetentionMove& move : moves) {
    rules.within("retained_bytes", static_cast<std::int64_t>(move.retained_bytes), 0);
    if (move.sink_progress)
      rules.require(move.sink_progress->end_us >= -CommandRules::kMagnitudeMax, "end_us is too low");
  }
}

}  // namespace queen::machine
