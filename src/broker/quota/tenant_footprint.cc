#include "broker/quota/tenant_footprint.h"

#include "broker/query/stats/partition_stats.h"
#include "broker/query/store_scan.h"
#include "machine/model/commands.h"
#include "store/schema/topic_rows.h"

namespace queen::broker {

TenantFootprint measure_footprint(const StateReads& state, const std::string& tenant, NameDetail detail) {
  const store::Store& rows = state.rows();
  TenantFootprint out;
  // Timers and open Kafka transactions come before queues, so that one which ends during the scan is not
  // missed by both.
  {
    const auto store_lock = rows.read_lock();
    out.bytes = rows.memory_of(tenant);
  }
  each_row(rows, store::Keyspace::timers, store::kTimers.prefix(tenant), [&](BytesView key, BytesView value) {
    if (detail == NameDetail::none) return false;
    const auto name = intact(store::kTimers.parse(key));
    auto& partitions = out.names[name.queue];
    if (detail == NameDetail::partitions) partitions.insert(decode_row<store::TimerRow>(value).partition);
    return true;
  });
  each_row(rows, store::Keyspace::staged, store::kStaged.prefix(tenant), [&](BytesView, BytesView value) {
    if (detail != NameDetail::partitions) return false;
    const auto staged = decode_row<store::StagedRow>(value);
    for (const store::StagedAppend& append : staged.appends) out.names[staged.topic].insert(append.partition);
    return true;
  });
  each_row(rows, store::Keyspace::queues, store::kQueues.prefix(tenant), [&](BytesView key, BytesView) {
    const auto name = intact(store::kQueues.parse(key));
    out.bytes += std::max<std::int64_t>(counters_of(rows, tenant, name.queue).retained_bytes, 0);
    if (detail != NameDetail::none) out.names.try_emplace(name.queue);
    return true;
  });
  if (detail != NameDetail::partitions) return out;
  for (auto& named : out.names) {
    each_partition(rows, tenant, named.first, [&](Pid pid, const store::Partition&) {
      named.second.emplace(rows.partition_name(pid));
      return true;
    });
  }
  return out;
}

bool has_group(const StateReads& state, std::string_view tenant, std::string_view queue,
               std::string_view group) {
  const store::Store& rows = state.rows();
  const auto store_lock = rows.read_lock();
  const store::Queue* found = rows.find_queue(tenant, queue);
  if (found == nullptr) return false;
  if (group == machine::kQueueMode) return found->row.has_value();
  const store::Group* reader = rows.find_group(found->id, group);
  return reader != nullptr && reader->row;
}

bool has_streams_query(const StateReads& state, std::string_view tenant, std::string_view name) {
  bool found = false;
  each_row(state.rows(), store::Keyspace::streams_queries, store::kStreamsQueries.prefix(tenant),
           [&](BytesView, BytesView value) {
             found = decode_row<store::StreamsQueryRow>(value).name == name;
             return !found;
           });
  return found;
}

}  // namespace queen::broker
