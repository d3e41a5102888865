#include "broker/quota/tenant_footprint.h"

#include "broker/query/store_scan.h"
#include "machine/model/commands.h"

namespace queen::broker {
namespace {

// The caller holds the store's read lock.
std::int64_t retained_bytes_of_queue(const store::Store& store, const store::QueueKey& name) {
  const Bytes key = store::counter_key(store::CounterScope::queue, store::counter_id(name.tenant, name.queue),
                                       store::Counter::retained_bytes);
  const auto row = store.get(store::Keyspace::counters, key);
  return row ? std::max<std::int64_t>(store::decode_i64_row(*row).value_or(0), 0) : 0;
}

std::int64_t bytes_of_rows(const store::Store& rows, store::Keyspace keyspace, BytesView prefix) {
  std::int64_t bytes = 0;
  each_row(rows, keyspace, prefix, [&](BytesView key, BytesView value) {
    bytes += std::ssize(key) + std::ssize(value);
    return true;
  });
  return bytes;
}

std::int64_t bytes_of_streams_state(const store::Store& rows, const std::string& tenant) {
  std::vector<Uuid> queries;
  each_row(rows, store::Keyspace::streams_queries, store::streams_queries_prefix(tenant),
           [&](BytesView key, BytesView) {
             const auto query = store::parse_streams_query_key(key);
             INVARIANT(query.has_value(), "a key of streams_queries does not parse");
             queries.push_back(query->query_id);
             return true;
           });
  std::int64_t bytes = 0;
  for (const Uuid& query : queries)
    bytes += bytes_of_rows(rows, store::Keyspace::streams_state, store::streams_state_prefix(query));
  return bytes;
}

// Adds the partitions of a queue, with their cursors.
void measure_partitions(const store::Store& rows, const std::string& tenant, const std::string& queue,
                        NameDetail detail, TenantFootprint& out) {
  std::vector<Pid> pids;
  each_partition(rows, tenant, queue, [&](Pid pid, store::PartitionRow row) {
    pids.push_back(pid);
    if (detail == NameDetail::partitions) out.names[queue].insert(std::move(row.partition));
    return true;
  });
  for (const Pid pid : pids)
    out.bytes += bytes_of_rows(rows, store::Keyspace::cursors, store::cursors_prefix(pid));
}

}  // namespace

TenantFootprint measure_footprint(const StateReads& state, const std::string& tenant, NameDetail detail) {
  const store::Store& rows = state.rows();
  TenantFootprint out;
  // Timers come before queues, so that one which fires during the scan is not missed by both.
  each_row(rows, store::Keyspace::timers, store::timers_prefix(tenant), [&](BytesView key, BytesView value) {
    out.bytes += std::ssize(key) + std::ssize(value);
    if (detail == NameDetail::none) return true;
    const auto name = store::parse_timer_key(key);
    INVARIANT(name.has_value(), "a key of timers does not parse");
    auto& partitions = out.names[name->queue];
    if (detail == NameDetail::partitions) partitions.insert(decode_row<store::TimerRow>(value).partition);
    return true;
  });
  std::vector<std::string> queue_names;
  each_row(rows, store::Keyspace::queues, store::queues_prefix(tenant), [&](BytesView key, BytesView) {
    const auto name = store::parse_queue_key(key);
    INVARIANT(name.has_value(), "a key of queues does not parse");
    out.bytes += retained_bytes_of_queue(rows, *name);
    if (detail != NameDetail::none) out.names.try_emplace(name->queue);
    queue_names.push_back(name->queue);
    return true;
  });
  for (const std::string& queue : queue_names) measure_partitions(rows, tenant, queue, detail, out);
  // The keys of these tables begin with the tenant, as those of queues do.
  using enum store::Keyspace;
  for (const store::Keyspace keyspace : {queues, partitions_by_key, groups, pending, dlq, kv, streams_queries,
                                         eph_config, traces, trace_names})
    out.bytes += bytes_of_rows(rows, keyspace, store::queues_prefix(tenant));
  out.bytes += bytes_of_streams_state(rows, tenant);
  return out;
}

bool has_group(const StateReads& state, std::string_view tenant, std::string_view queue,
               std::string_view group) {
  const store::Store& rows = state.rows();
  const auto store_lock = rows.read_lock();
  if (group == machine::kQueueMode)
    return rows.get(store::Keyspace::queues, store::queue_key(tenant, queue)).has_value();
  return rows.get(store::Keyspace::groups, store::group_key(tenant, queue, group)).has_value();
}

bool has_streams_query(const StateReads& state, std::string_view tenant, std::string_view name) {
  bool found = false;
  each_row(state.rows(), store::Keyspace::streams_queries, store::streams_queries_prefix(tenant),
           [&](BytesView, BytesView value) {
             found = decode_row<store::StreamsQueryRow>(value).name == name;
             return !found;
           });
  return found;
}

}  // namespace queen::broker
