#include "query/read/sink_scan.h"

#include "store/schema/tables.h"

namespace queen::query {
namespace {

std::optional<store::RemnantRow> remnant_of(const store::View& view, const store::QueueKey& queue, Pid pid) {
  return store::kRemnants.get(view, {queue.tenant, queue.queue, pid});
}

std::optional<store::Partition> with_remnant(std::optional<store::Partition> partition,
                                             const std::optional<store::RemnantRow>& remnant) {
  if (!remnant) return partition;
  if (remnant->deleted()) {
    partition.emplace().uuid = remnant->uuid;
    partition->created_at = remnant->created_at;
    partition->last_write_at = *remnant->last_write_at;
    partition->last_offset = remnant->ranges.back().end - 1;
  }
  if (partition) partition->log_start = remnant->first();
  return partition;
}

}  // namespace

std::optional<store::Partition> partition_for_sink(const store::View& view, const store::QueueKey& queue,
                                                   const store::Queue* live, Pid pid) {
  auto partition = view.partition(pid);
  if (partition && (live == nullptr || partition->queue != live->id)) return std::nullopt;
  return with_remnant(std::move(partition), remnant_of(view, queue, pid));
}

void each_partition_for_sink(const store::SharedStore& store, const store::QueueKey& queue, Pid from,
                             std::int64_t since_us, VisitForSink visit) {
  const Bytes prefix = store::kRemnants.prefix(queue.tenant, queue.queue);
  while (true) {
    const auto view = store.read();
    const store::Queue* live = view->find_queue(queue.tenant, queue.queue);
    const auto totals = store::kRemnantTotals.get(view, queue);
    const bool has_deleted = totals && totals->last_write_at >= since_us;

    for (std::size_t scanned = 0; scanned < store.bounds().scan_partitions; ++scanned) {
      std::optional<Pid> pid;
      if (live != nullptr) pid = view->next_written(live->id, from, since_us);
      if (has_deleted) {
        const auto next =
            store::kRemnants.first(view, prefix, store::kRemnants.key(queue.tenant, queue.queue, from));
        if (next && (!pid || next->pid < *pid)) pid = next->pid;
      }
      if (!pid) return;
      from = Pid{pid->value + 1};

      const auto remnant = totals ? remnant_of(view, queue, *pid) : std::nullopt;
      const auto partition = with_remnant(view->partition(*pid), remnant);
      if (!partition || partition->last_write_at < since_us) continue;
      if (!visit(*pid, remnant ? std::string_view(remnant->partition) : view->partition_name(*pid),
                 *partition))
        return;
    }
  }
}

}  // namespace queen::query
