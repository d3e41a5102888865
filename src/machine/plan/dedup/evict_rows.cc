// Plans the eviction of append rows inside the deduplication window, to keep them within their budget.
#include <algorithm>
#include <map>

#include "machine/model/retention_policy.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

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

EvictRowsOutcome plan_evict_rows(Cycle& cycle, const EvictRowsCommand& command) {
  return EvictionPlanner(cycle, command).run();
}

}  // namespace queen::machine::detail
