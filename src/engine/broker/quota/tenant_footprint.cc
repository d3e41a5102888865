#include "broker/quota/tenant_footprint.h"

#include "machine/commands/command.h"
#include "query/state/partition_stats.h"
#include "query/store_scan.h"
#include "store/schema/topic_rows.h"

namespace queen::broker {

TenantFootprint measure_footprint(const query::StateReads& state, const std::string& tenant,
                                  NameDetail detail) {
  const store::SharedStore& rows = state.rows();
  TenantFootprint out;
  // Timers and open Kafka transactions are scanned before the queues. If a timer fires or a transaction
  // commits during the scan, its messages are then found in the queue; in the other order both scans could
  // miss them.
  out.bytes = rows.read()->memory_of(tenant);
  query::each_row(rows, store::kTimers, store::kTimers.prefix(tenant),
                  [&](const store::Stored<store::TimerKey, store::TimerRow>& timer) {
                    if (detail == NameDetail::none) return false;
                    auto& partitions = out.names[timer.key().queue];
                    if (detail == NameDetail::partitions) partitions.insert(timer.row().partition);
                    return true;
                  });
  if (detail == NameDetail::partitions)
    query::each_row(rows, store::kStaged, store::kStaged.prefix(tenant), [&](const store::StagedRow& staged) {
      for (const store::StagedAppend& append : staged.appends)
        out.names[staged.topic].insert(append.partition);
    });

  query::each_queue(rows, tenant, [&](const store::View& view, const store::QueueKey& name) {
    out.bytes += std::max<std::int64_t>(query::counters_of(view, tenant, name.queue).retained_bytes, 0);
    if (detail != NameDetail::none) out.names.try_emplace(name.queue);
  });

  // Messages move from their queues to remnants, so those are scanned afterwards.
  query::each_row(rows, store::kRemnantTotals, store::kRemnantTotals.prefix(tenant),
                  [&](const store::RemnantTotals& remnants) { out.bytes += remnants.bytes; });

  if (detail != NameDetail::partitions) return out;
  for (auto& named : out.names) {
    query::each_partition(rows, tenant, named.first,
                          [&](const store::View& view, Pid pid, const store::Partition&) {
                            named.second.emplace(view.partition_name(pid));
                          });
  }
  return out;
}

bool has_group(const query::StateReads& state, std::string_view tenant, std::string_view queue,
               std::string_view group) {
  const auto view = state.rows().read();
  const store::Queue* found = view->find_queue(tenant, queue);
  if (found == nullptr) return false;
  if (group == machine::kQueueMode) return found->row.has_value();
  const store::Group* reader = view->find_group(found->id, group);
  return reader != nullptr && reader->row;
}

std::optional<std::string> streams_query_source(const query::StateReads& state, std::string_view tenant,
                                                std::string_view name) {
  std::optional<std::string> found;
  query::each_row(state.rows(), store::kStreamsQueries, store::kStreamsQueries.prefix(tenant),
                  [&](const store::StreamsQueryRow& row) {
                    if (row.name == name) found = row.source;
                    return !found;
                  });
  return found;
}

}  // namespace queen::broker
