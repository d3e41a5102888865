#include "machine/plan/partition_start.h"

#include <algorithm>

#include "machine/model/mirrors.h"
#include "machine/plan/consume/appends.h"
#include "machine/plan/time_index.h"

namespace queen::machine::detail {
namespace {

// Returns a time before which the sink has committed every message of the queue.
std::int64_t committed_before_us(const Cycle& cycle, const store::Queue& queue, std::string_view sink) {
  return mirrored_before_us(cycle.view, queue.tenant, queue.name, sink, cycle.now).value_or(0);
}

bool retains_since(const store::Partition& partition, std::int64_t since_us) {
  return partition.log_start <= partition.last_offset && partition.last_created_at >= since_us;
}

// Returns whether the queue may retain a message from `since_us` or later. If it has more partitions than one
// command may visit, the answer is yes.
bool may_retain_since(const View& view, const store::Queue& queue, std::int64_t since_us) {
  const store::QueueCounters counters = view.counters(queue.id);
  if (counters.pushed == 0 || counters.last_push_us < since_us) return false;
  bool found = std::cmp_greater(counters.partitions, kFanOutMax);
  store::each_pid(view, queue.id, {}, [&](Pid pid) {
    found = found || retains_since(view.partition(pid).value(), since_us);
    return !found;
  });
  return found;
}

}  // namespace

Removal removal_of_all(const store::Partition& partition) {
  return {partition.last_offset + 1, static_cast<std::uint64_t>(partition.retained_bytes)};
}

std::optional<Removal> measure_removal(const Cycle& cycle, const ColdData& known, Pid pid, std::int64_t end,
                                       ColdRead& cold_read) {
  const View& view = cycle.view;
  const store::Partition partition = view.partition(pid).value();
  INVARIANT(end <= partition.last_offset + 1, "partition {} ends at {}, before {}", pid.value,
            partition.last_offset, end);
  if (end <= partition.log_start) return Removal{partition.log_start};
  if (end > partition.last_offset) return removal_of_all(partition);

  // Remove at most `removal_messages` messages at once. The scan below also reads the first message that
  // stays, whose timestamp the partition stores as that of its oldest message.
  Removal out{std::min(end, partition.log_start + cycle.bounds.removal_messages), 0,
              partition.oldest_live_at};
  const std::int64_t last_evicted = std::min(out.end, partition.rows_start - 1);
  if (!known.covers(pid, partition.log_start, last_evicted)) {
    cold_read = {.kind = ColdRead::Kind::appends,
                 .pid = pid,
                 .queue_id = view.queue(partition.queue)->hash,
                 .from = partition.log_start,
                 .to = last_evicted,
                 .bytes_max = ColdRead::kAllSizes};
    return std::nullopt;
  }

  for_each_append(view, known, pid, partition.log_start, out.end, [&out](const store::AppendView& append) {
    if (append.end < out.end) out.bytes += append.retained_bytes.value_or(0);
    out.oldest_live_at = append.created_at;
    return true;
  });
  return out;
}

bool advance_start(Cycle& cycle, Pid pid, const StartAdvance& advance) {
  const store::Partition old = cycle.view.partition(pid).value();
  PartitionStartSet start{.pid = pid,
                          .log_start = old.log_start,
                          .oldest_live_at = old.oldest_live_at,
                          .queue_id = cycle.view.queue(old.queue)->hash};

  if (const Removal& removal = advance.messages; removal.end > old.log_start) {
    INVARIANT(removal.end > old.last_offset || removal.oldest_live_at,
              "partition {} keeps offset {} without a timestamp", pid.value, removal.end);
    start.log_start = removal.end;
    start.retained_bytes = removal.bytes;
    start.oldest_live_at = removal.oldest_live_at;
    start.dead_letters_max = advance.dead_letters_max;
    if (!advance.cleaned) {
      trim_base(cycle, pid, removal.end);
      plan_early_removal(cycle, pid, removal);
    }
  }

  start.txns_start = std::max(old.txns_start, std::min(advance.txns_start, start.log_start));
  start.rows_start = std::max({old.rows_start, advance.rows_start, start.txns_start});
  if (start.log_start == old.log_start && start.txns_start == old.txns_start &&
      start.rows_start == old.rows_start)
    return false;

  cycle.dedup.removed(pid, start.rows_start - old.rows_start);
  cycle.emit(start);
  if (start.log_start > old.log_start) trim_time_index(cycle, pid, old.log_start);
  return true;
}

void trim_base(Cycle& cycle, Pid pid, std::int64_t end) {
  auto base = store::kBases.get(cycle.view, pid);
  if (!base || end <= base->start) return;
  base->start = end;
  base->pass = {};
  if (end > base->blocks.last_offset) base->blocks = {};
  if (end >= cycle.view.partition(pid).value().log_start) base.reset();
  cycle.emit(BaseSet{pid, base});
}

std::int64_t base_records(const View& view, Pid pid) {
  return store::kBases.get(view, pid).value_or(store::BaseRow()).blocks.records;
}

std::int64_t mirrored_end(const Cycle& cycle, Pid pid) {
  const store::Partition partition = cycle.view.partition(pid).value();
  const store::Queue& queue = *cycle.view.queue(partition.queue);
  std::int64_t end = partition.last_offset + 1;
  for (const std::string& sink : sinks_mirroring(cycle.view, queue.tenant, queue.name)) {
    const std::int64_t before_us = committed_before_us(cycle, queue, sink);
    if (!retains_since(partition, before_us)) continue;
    const auto found = store::search_timestamp(cycle.view, pid, partition, partition.log_start, before_us);
    end = std::min(end, found.cold ? partition.log_start : found.offset);
  }
  return end;
}

std::optional<std::string> sink_behind(const Cycle& cycle, const store::Queue& queue,
                                       std::optional<Pid> only) {
  for (const std::string& sink : sinks_mirroring(cycle.view, queue.tenant, queue.name)) {
    const std::int64_t before_us = committed_before_us(cycle, queue, sink);
    if (only ? retains_since(cycle.view.partition(*only).value(), before_us)
             : may_retain_since(cycle.view, queue, before_us))
      return sink;
  }
  return std::nullopt;
}

}  // namespace queen::machine::detail
