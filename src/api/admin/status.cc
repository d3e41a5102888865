// The routes under /api/v1/status, and /api/v1/stats/refresh, which is a no-op.
#include <algorithm>

#include "api/admin/analytics.h"
#include "api/common/names.h"
#include "api/common/queue_json.h"
#include "api/queues/resources.h"
#include "base/time_units.h"

namespace queen::api {
namespace {

using broker::Gauge;
using broker::Op;

constexpr std::int64_t kWorkerSeenUs = 2 * kMinuteUs;
constexpr std::size_t kTopErrors = 5;

// The data behind one GET /api/v1/status response.
struct StatusReport {
  AnalyticsRange range;
  bool filtered = false;
  StatsByBucket buckets;
  broker::StatusView status;
  std::optional<BucketStats> worker;
  std::optional<std::int64_t> written_until_us;
  std::string node_name;
  std::int64_t now_us = 0;
};

double average(const broker::GaugeSamples& samples, Gauge gauge) {
  return samples.samples == 0
             ? 0
             : static_cast<double>(samples[gauge].sum) / static_cast<double>(samples.samples);
}

// Writes nulls if the bucket has no node samples, which can happen when queues are filtered.
void write_node_signals(JsonWriter& out, const BucketStats& sum) {
  const auto& gauges = sum.gauges;
  const auto gauge = [&](std::string_view name, double value) {
    out.name(name);
    if (gauges.samples == 0)
      out.null();
    else
      out.decimal(value);
  };
  gauge("queenCpuUserPct", average(gauges, Gauge::cpu_user) / 100);
  gauge("queenCpuSysPct", average(gauges, Gauge::cpu_system) / 100);
  gauge("queenRssMb", average(gauges, Gauge::rss_bytes) / (1 << 20));
}

void write_point(JsonWriter& out, std::int64_t bucket, const BucketStats& sum, const StatusReport& report) {
  const broker::OpCounts& ops = sum.ops;
  out.open('{').name("timestamp").instant_s(bucket).name("ingested").number(ops[Op::push_messages]);
  out.name("processed").number(ops.acks()).name("popMessages").number(ops[Op::pop_messages]);
  write_rate(out, "ingestedPerSecond", ops[Op::push_messages], report.range);
  write_rate(out, "processedPerSecond", ops.acks(), report.range);
  write_rate(out, "popPerSecond", ops[Op::pop_messages], report.range);
  write_lag_ms(out, "avgLagMs", "maxLagMs", ops.lag, NoLag::zero);
  write_lag_ms(out, "avgEventLoopLagMs", "maxEventLoopLagMs", sum.loop,
               sum.has_node_row ? NoLag::zero : NoLag::null);
  out.name("minFreeSlots").null().name("dbErrors");
  if (sum.has_node_row)
    out.number(ops[Op::errors]);
  else
    out.null();
  out.name("ackFailed").number(ops[Op::ack_failed]).name("dlqCount").number(ops[Op::dead_letters]);
  write_node_signals(out, sum);
  out.name("dbPoolActive").null().name("dbPoolIdle").null().name("dbPoolSize").null().close('}');
}

void write_efficiency(JsonWriter& out, std::string_view name, std::uint64_t messages,
                      std::uint64_t requests) {
  out.name(name).decimal(requests == 0 ? 0 : static_cast<double>(messages) / static_cast<double>(requests));
}

void write_messages(JsonWriter& out, const broker::MessageStats& totals, const broker::OpCounts& ops) {
  out.name("messages").open('{').name("total").number(totals.total).name("pending").number(totals.unconsumed);
  out.name("processing").number(totals.processing).name("completed").number(totals.completed());
  out.name("failed").number(0).name("deadLetter").number(totals.dead_letter);
  out.name("requests").open('{').name("push").number(ops[Op::push_requests]);
  out.name("pop").number(ops[Op::pop_requests]).name("ack").number(ops[Op::ack_requests]).close('}');
  out.name("batchEfficiency").open('{');
  write_efficiency(out, "push", ops[Op::push_messages], ops[Op::push_requests]);
  write_efficiency(out, "pop", ops[Op::pop_messages], ops[Op::pop_requests]);
  write_efficiency(out, "ack", ops.acks(), ops[Op::ack_requests]);
  out.close('}').close('}');
}

void write_queue_totals(JsonWriter& out, const broker::StatusView& status, const broker::OpCounts& ops) {
  broker::MessageStats totals;
  std::uint64_t leases = 0, leased = 0;
  std::int64_t leased_messages = 0;
  out.name("queues").open('[');
  for (const broker::QueueActivity& queue : status.queues) {
    totals += queue.stats;
    leases += queue.leases;
    leased += queue.leased_partitions;
    leased_messages += queue.leased_messages;
    if (queue.stats.total == 0) continue;
    out.open('{').name("id").uuid(queue.row.uuid).name("name").text(queue.name);
    write_queue_labels(out, queue.row);
    out.name("partitions").number(queue.partitions).name("totalConsumed").number(queue.consumed).close('}');
  }
  out.close(']');
  write_messages(out, totals, ops);
  out.name("leases").open('{').name("active").number(leases).name("partitionsWithLeases").number(leased);
  out.name("totalBatchSize").number(leased_messages).name("totalAcked").number(0).close('}');
  out.name("deadLetterQueue").open('{').name("totalMessages").number(totals.dead_letter);
  out.name("currentMessages").number(totals.dead_letter);
  out.name("affectedPartitions").number(status.dead_partitions).name("topErrors").open('[');
  for (std::size_t i = 0; i < std::min(status.errors.size(), kTopErrors); ++i) {
    const auto& [error, count] = status.errors[i];
    out.open('{')
        .name("error")
        .text(error.empty() ? "unknown" : error)
        .name("count")
        .number(count)
        .close('}');
  }
  out.close(']').close('}');
}

std::string render_status(const StatusReport& report) {
  std::string text;
  JsonWriter out(text);
  out.open('{');
  write_time_range(out, report.range);
  out.name("bucketMinutes").number(report.range.bucket_minutes);
  out.name("pointCount").number(report.buckets.size()).name("throughput").open('[');
  broker::OpCounts sum;
  for (auto at = report.buckets.rbegin(); at != report.buckets.rend(); ++at) {
    write_point(out, at->first, at->second, report);
    sum += at->second.ops;
  }
  out.close(']');
  write_queue_totals(out, report.status, sum);
  out.name("workers").open('[');
  if (report.worker) {
    write_worker(out, report.node_name, *report.worker);
    out.close('}');
  }
  out.close(']').name("errors").open('{').name("dbErrors").number(sum[Op::errors]);
  out.name("ackFailed").number(sum[Op::ack_failed]).name("dlqMessages").number(sum[Op::dead_letters]);
  out.close('}').name("statsAge");
  const std::int64_t age_us = report.now_us - report.written_until_us.value_or(report.now_us);
  out.number(report.written_until_us ? std::max<std::int64_t>(0, age_us) / kSecondUs : -1);
  out.name("engine").text("raft").close('}');
  return text;
}

// Buckets the queue rows, and copies the node's gauges, event loop lag and error count into those buckets.
StatsByBucket queue_buckets(const std::vector<broker::QueueOpsRow>& rows, const StatsByBucket& node_buckets,
                            const AnalyticsRange& range) {
  StatsByBucket out;
  for (const broker::QueueOpsRow& row : rows) out[range.bucket_of(row.from_us)].add(row);
  for (auto& [bucket, sum] : out) {
    const auto node = node_buckets.find(bucket);
    if (node == node_buckets.end()) continue;
    sum.loop = node->second.loop;
    sum.gauges = node->second.gauges;
    sum.ops[Op::errors] = node->second.ops[Op::errors];
    sum.has_node_row = true;
  }
  return out;
}

StatusReport collect_status(const SharedContext& context, const std::string& tenant,
                            const broker::QueueFilter& filter, const AnalyticsRange& range,
                            std::int64_t now) {
  const broker::Metrics& metrics = context->broker.admin().metrics();
  StatusReport out;
  out.range = range;
  out.filtered = filter.queue || filter.namespace_name || filter.task;
  out.status = context->broker.admin().resources().queue_status(tenant, filter);
  out.buckets = buckets_of(metrics.node_rows(range.from_us, range.to_us), range);
  if (out.filtered) {
    QueueCreationTimes creation_times;
    for (const auto& queue : out.status.queues) creation_times.emplace(queue.name, queue.row.created_at);
    out.buckets =
        queue_buckets(drop_stale_rows(metrics.queue_rows(tenant, range.from_us, range.to_us), creation_times),
                      out.buckets, range);
  }
  out.worker = node_stats_since(metrics, now - kWorkerSeenUs);
  out.written_until_us = metrics.written_until_us();
  out.node_name = context->settings.node_name;
  out.now_us = now;
  return out;
}

}  // namespace

void handle_status(const SharedContext& context, Inbound inbound) {
  const Query query([&](std::string_view name) { return inbound.request.query_value(name); });
  const std::int64_t now = context->clock.wall_us();
  const auto range = parse_analytics_range(query, now);
  if (!range) return inbound.reply->send(analytics_error("from and to must be timestamps"));
  broker::QueueFilter filter{query.non_empty("queue"), query.non_empty("namespace"), query.non_empty("task")};
  respond_on_admin_thread(
      context, std::move(inbound.reply),
      [context, now, range = *range, filter = std::move(filter), tenant = std::move(inbound.tenant)] {
        return json_response(200, render_status(collect_status(context, tenant, filter, range, now)));
      });
}

void handle_status_analytics(const SharedContext& context, Inbound inbound) {
  const std::int64_t now = context->clock.wall_us();
  respond_on_admin_thread(
      context, std::move(inbound.reply), [context, now, tenant = std::move(inbound.tenant)] {
        broker::MessageStats totals;
        for (const auto& queue : context->broker.admin().resources().queue_status(tenant, {}).queues)
          totals += queue.stats;
        std::string text;
        JsonWriter out(text);
        out.open('{').name("dataPoints").open('[').open('{').name("timestamp").instant_s(now);
        out.name("messages").number(totals.total).close('}').close(']').name("interval").text("hour");
        out.name("from").instant_s(now - kDayUs).name("to").instant_s(now).close('}');
        return json_response(200, std::move(text));
      });
}

void handle_status_buffers(const SharedContext& context, Inbound inbound) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("pending").number(context->broker.admin().metrics().gauges().inflight);
  out.name("failed").number(0).name("worker").number(0).name("engine").text("raft");
  out.name("spool").boolean(false).close('}');
  inbound.reply->send(json_response(200, std::move(text)));
}

void handle_shared_state(const SharedContext& context, Inbound inbound) {
  respond_on_admin_thread(context, std::move(inbound.reply), [context, tenant = std::move(inbound.tenant)] {
    broker::AdminService& admin = context->broker.admin();
    const broker::NodeGauges now = admin.metrics().gauges();
    std::string text;
    JsonWriter out(text);
    out.open('{').name("enabled").boolean(true).name("reason").text("raft_state_machine");
    out.name("appliedIndex").number(now.applied).name("durableIndex").number(now.durable);
    out.name("queues").number(admin.queues(tenant, broker::QueueDetail::names).queues.size()).close('}');
    return json_response(200, std::move(text));
  });
}

void handle_stats_refresh(const SharedContext&, Inbound inbound) {
  inbound.reply->send(json_response(200, R"({"success":true,"refreshed":false,"engine":"raft"})"));
}

}  // namespace queen::api
