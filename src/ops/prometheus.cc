#include "ops/prometheus.h"

#include <map>

#include "base/metrics_page.h"

namespace queen::ops {
namespace {

using broker::Op;
using Type = MetricsPage::Type;

void write_process(MetricsPage& out, const broker::Metrics& metrics) {
  out.family("queen_uptime_seconds", Type::Gauge, "Seconds since the process began to serve.");
  out.sample({}, static_cast<std::uint64_t>(metrics.uptime_us() / 1'000'000));
  out.family("queen_process_resident_memory_bytes", Type::Gauge, "Resident memory of the process.");
  out.sample({}, metrics.process().rss_bytes);
  const broker::OpCounts total = metrics.totals();
  const auto counter = [&](std::string_view name, std::string_view help, std::uint64_t value) {
    out.family(name, Type::Counter, help);
    out.sample({}, value);
  };
  counter("queen_process_push_requests_total", "Push requests completed.", total[Op::push_requests]);
  counter("queen_process_pop_requests_total", "Pop requests completed.", total[Op::pop_requests]);
  counter("queen_process_ack_requests_total", "Ack requests completed.", total[Op::ack_requests]);
  counter("queen_process_push_messages_total", "Messages stored.", total[Op::push_messages]);
  counter("queen_process_pop_messages_total", "Messages delivered.", total[Op::pop_messages]);
  counter("queen_process_ack_messages_total", "Messages acknowledged.", total.acks());
  std::map<std::string, std::uint64_t> parked;
  for (const auto& pops : metrics.parked()) parked[pops.queue] += pops.count;
  out.family("queen_parked_long_polls", Type::Gauge, "Waiting long polls across all tenants.");
  for (const auto& [queue, count] : parked) out.sample({{"queue", queue}}, count);
  const broker::LagSum loop = metrics.loop_lag();
  const double average =
      loop.count == 0 ? 0 : static_cast<double>(loop.sum_us) / static_cast<double>(loop.count) / 1000;
  out.family("queen_event_loop_lag_avg_milliseconds", Type::Gauge,
             "Average lateness of a 100 ms timer since startup.");
  out.sample({}, average);
}

void write_log(MetricsPage& out, const broker::NodeGauges& now, const broker::Health& health) {
  out.family("queen_raft_index", Type::Gauge, "Last log index at each stage.");
  out.sample({{"kind", "log"}}, now.log_index);
  out.sample({{"kind", "committed"}}, now.committed);
  out.sample({{"kind", "applied"}}, now.applied);
  out.sample({{"kind", "durable"}}, now.durable);
  out.family("queen_raft_inflight", Type::Gauge, "Entries proposed or committed and not applied.");
  out.sample({}, now.inflight);
  out.family("queen_raft_log_storage", Type::Gauge, "Number and total size of the log files.");
  out.sample({{"kind", "files"}}, now.log_files);
  out.sample({{"kind", "bytes"}}, now.log_bytes);
  out.family("queen_raft_storage_full", Type::Gauge, "1 while writes are rejected for lack of disk space.");
  out.sample({}, std::uint64_t{now.storage_full ? 1U : 0U});
  out.family("queen_consume_cold_claims_total", Type::Counter,
             "Claims whose first message had been evicted from the in-memory index.");
  out.sample({}, health.cold_claims);
  out.family("queen_clock_lead_milliseconds", Type::Gauge, "How far log time is ahead of the wall clock.");
  out.sample({}, static_cast<double>(health.clock_lead_us) / 1000);
}

void write_queues(MetricsPage& out, broker::Broker& broker, const broker::Health& health) {
  const auto rows = broker.admin().metrics().last_rows();
  out.family("queen_queue_pop_lag_milliseconds", Type::Gauge,
             "Time from message creation to delivery in the last metrics interval.");
  for (const auto& row : rows) {
    const broker::LagSum& lag = row.ops.lag;
    if (lag.count == 0) continue;
    const double average = static_cast<double>(lag.sum_us) / static_cast<double>(lag.count) / 1000;
    const double most = static_cast<double>(lag.max_us) / 1000;
    out.sample(tenant_labels(row.tenant, {{"queue", row.queue}, {"stat", "avg"}}), average);
    out.sample(tenant_labels(row.tenant, {{"queue", row.queue}, {"stat", "max"}}), most);
  }
  out.family("queen_dlq_depth_by_queue", Type::Gauge, "Dead letters of a queue.");
  for (const auto& depth : broker.admin().metrics().dead_letters())
    out.sample(tenant_labels(depth.tenant, {{"queue", depth.queue}}), depth.count);
  out.family("queen_queue_conflated_per_minute", Type::Gauge,
             "Messages skipped by conflation in the last metrics interval.");
  for (const auto& row : rows)
    if (row.ops[Op::conflated] > 0)
      out.sample(tenant_labels(row.tenant, {{"queue", row.queue}}), row.ops[Op::conflated]);
  out.family("queen_retention_hold_bytes", Type::Gauge,
             "Approximate bytes kept only by a sink's retention hold, as of the last retention scan.");
  for (const auto& hold : health.retention_holds)
    out.sample(tenant_labels(hold.tenant, {{"queue", hold.queue}}), hold.bytes);
  const auto of_group = [&out](const broker::Health::ExpiredLeases& of, std::uint64_t value) {
    out.sample(tenant_labels(of.tenant, {{"queue", of.queue}, {"group", of.group}}), value);
  };
  out.family("queen_expired_leases", Type::Gauge, "Leases expired since startup, per group.");
  for (const auto& expired : health.expired_leases) of_group(expired, expired.count);
  out.family("queen_repeated_lease_expiries_total", Type::Counter,
             "Expired leases whose first message had expired before.");
  for (const auto& expired : health.expired_leases) of_group(expired, expired.repeated);
}

}  // namespace

http::Response prometheus_response(broker::Broker& broker, std::string_view more) {
  const broker::Health health = broker.admin().health();
  MetricsPage out;
  write_process(out, broker.admin().metrics());
  write_log(out, broker.admin().metrics().gauges(), health);
  write_queues(out, broker, health);
  out.drop_empty_families();
  http::Response response;
  response.content_type = "text/plain; version=0.0.4";
  response.body = out.text();
  response.body += more;
  return response;
}

}  // namespace queen::ops
