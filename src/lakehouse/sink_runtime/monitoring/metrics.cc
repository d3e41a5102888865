#include "sink_runtime/monitoring/metrics.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/ids.h"
#include "base/metrics_page.h"

namespace queen::sink {
namespace {

using Type = MetricsPage::Type;
using Counters = std::map<std::string, TenantCounters>;

// Visits tenants in the order of their Prometheus series. The default tenant has no `tenant` label, so it
// comes first.
template <class Map, class Visit>
void each_tenant(const Map& tenants, const Visit& visit) {
  const std::string first(kDefaultTenant);
  if (const auto found = tenants.find(first); found != tenants.end()) visit(found->first, found->second);
  for (const auto& [tenant, value] : tenants) {
    if (tenant != first) visit(tenant, value);
  }
}

// Adds a Prometheus sample for each queue that this node owns or that is failing here, unless `value` returns
// nullopt for it.
void gauge_of_queues(MetricsPage& out, const SinkQueues& running, const auto& value) {
  each_tenant(running, [&](const std::string& tenant, const auto& queues) {
    for (const auto& [queue, row] : queues) {
      if (!row.owned_here && !row.failing) continue;
      if (const auto found = value(row)) out.sample(tenant_labels(tenant, {{"queue", queue}}), *found);
    }
  });
}

void counter_of_queues(MetricsPage& out, const Counters& counters, std::uint64_t QueueCounters::* value) {
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    for (const auto& [queue, counted] : totals.queues)
      out.sample(tenant_labels(tenant, {{"queue", queue}}), counted.*value);
  });
}

void write_lags(MetricsPage& out, const SinkQueues& running, std::int64_t wall_us) {
  out.family("queen_s3_lag_seconds", Type::Gauge, "How far the lake of a queue is behind the applied log.");
  gauge_of_queues(out, running, [](const QueueRow& row) {
    return row.lag_us ? std::optional(static_cast<double>(*row.lag_us) / 1e6) : std::nullopt;
  });

  out.family("queen_s3_healthy", Type::Gauge,
             "0 if a queue has failed, lags beyond the limit or has an unknown loss, otherwise 1.");
  gauge_of_queues(out, running, [](const QueueRow& row) {
    return row.healthy ? std::optional<std::uint64_t>(*row.healthy ? 1 : 0) : std::nullopt;
  });

  out.family("queen_s3_unacknowledged_lost_records", Type::Gauge,
             "Lost records that no operator has acknowledged; every node reports a number above 0.");
  each_tenant(running, [&](const std::string& tenant, const auto& queues) {
    for (const auto& [queue, row] : queues)
      if (row.owned_here || row.records_lost > 0)
        out.sample(tenant_labels(tenant, {{"queue", queue}}), row.records_lost);
  });

  out.family("queen_s3_unacknowledged_skipped_records", Type::Gauge,
             "Records from before the sink began a queue that it did not copy, until an operator "
             "acknowledges them.");
  gauge_of_queues(out, running, [](const QueueRow& row) {
    return row.unacknowledged_skipped > 0 ? std::optional(row.unacknowledged_skipped) : std::nullopt;
  });

  out.family("queen_s3_safe_lag_seconds", Type::Gauge,
             "How far the applied log is behind the clock of this node.");
  std::optional<std::int64_t> safe;
  for (const auto& [tenant, queues] : running) {
    for (const auto& [queue, row] : queues) {
      if (row.owned_here && row.safe_time) safe = std::max(safe.value_or(*row.safe_time), *row.safe_time);
    }
  }
  if (safe) out.sample({}, static_cast<double>(wall_us - *safe) / 1e6);
}

void write_windows(MetricsPage& out, const Counters& counters) {
  out.family("queen_s3_windows_committed_total", Type::Counter, "Windows committed.");
  counter_of_queues(out, counters, &QueueCounters::windows);
  out.family("queen_s3_records_written_total", Type::Counter, "Records in committed windows.");
  counter_of_queues(out, counters, &QueueCounters::records);
  out.family("queen_s3_bytes_written_total", Type::Counter, "Bytes of the objects of committed windows.");
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    for (const auto& [queue, counted] : totals.queues) {
      for (const auto& [format, bytes] : counted.bytes)
        out.sample(tenant_labels(tenant, {{"queue", queue}, {"format", format}}), bytes);
    }
  });

  out.family("queen_s3_records_lost_total", Type::Counter,
             "Records that retention or a deletion removed before they reached the bucket.");
  counter_of_queues(out, counters, &QueueCounters::lost);
  out.family("queen_s3_column_misfits_total", Type::Counter,
             "Values that did not fit the type of their column and were stored as NULL.");
  counter_of_queues(out, counters, &QueueCounters::misfits);
  out.family("queen_s3_undecoded_values_total", Type::Counter,
             "Binary values of a decoded queue that were stored with a NULL payload.");
  counter_of_queues(out, counters, &QueueCounters::undecoded);

  out.family("queen_s3_window_records", Type::Histogram, "Records of a committed window.");
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    out.histogram(tenant_labels(tenant), kWindowRecordBounds, totals.window_records.counts,
                  totals.window_records.sum);
  });
  out.family("queen_s3_window_bytes", Type::Histogram, "Bytes of the objects of a committed window.");
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    out.histogram(tenant_labels(tenant), kWindowByteBounds, totals.window_bytes.counts,
                  totals.window_bytes.sum);
  });
}

void write_reads(MetricsPage& out, const Counters& counters, const SinkQueues& running) {
  out.family("queen_s3_fetch_calls_total", Type::Counter, "Reads of the log.");
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    for (const auto& [queue, counted] : totals.queues) {
      out.sample(tenant_labels(tenant, {{"queue", queue}, {"result", "error"}}), counted.fetch_failed);
      out.sample(tenant_labels(tenant, {{"queue", queue}, {"result", "ok"}}), counted.fetch_ok);
    }
  });

  out.family("queen_s3_discovery_partitions", Type::Gauge, "Partitions known after the last discovery pass.");
  gauge_of_queues(out, running, [](const QueueRow& row) { return row.swept_partitions; });

  out.family("queen_s3_s3_requests_total", Type::Counter, "S3 request attempts; code 0 means no response.");
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    for (const auto& [request, count] : totals.requests) {
      const std::string code = fmt::format("{}", request.second);
      out.sample(tenant_labels(tenant, {{"op", request.first}, {"code", code}}), count);
    }
  });
}

void write_maintenance(MetricsPage& out, const SinkQueues& running) {
  using Count = std::optional<std::uint64_t>;
  out.family("queen_s3_table_files", Type::Gauge, "Data files in the current snapshot of the Iceberg table.");
  gauge_of_queues(out, running, [](const QueueRow& row) { return row.table ? row.table->files : Count(); });
  out.family("queen_s3_table_missing_files", Type::Gauge,
             "Files of the table that were not found in the bucket, up to 10.");
  gauge_of_queues(out, running,
                  [](const QueueRow& row) { return row.table ? row.missing_files.size() : Count(); });

  out.family("queen_s3_glue_failing", Type::Gauge,
             "1 if the last attempt to update the table in Glue failed.");
  gauge_of_queues(out, running,
                  [](const QueueRow& row) { return row.glue ? Count(!row.glue->error.empty()) : Count(); });

  const auto family = [&](const char* name, Type type, const char* help, auto value) {
    out.family(name, type, help);
    gauge_of_queues(out, running, [&](const QueueRow& row) {
      return row.maintenance ? Count(std::invoke(value, *row.maintenance)) : Count();
    });
  };
  family("queen_s3_maintenance_failing", Type::Gauge, "1 if the last pass of maintenance had an error.",
         [](const MaintenanceStatus& status) { return !status.error.empty(); });
  family("queen_s3_maintenance_files_removed_total", Type::Counter,
         "Files that maintenance removed from the table.", &MaintenanceStatus::files_removed);
  family("queen_s3_maintenance_bytes_written_total", Type::Counter,
         "Bytes of the files that maintenance added.", &MaintenanceStatus::bytes_written);
  family("queen_s3_objects_deleted_total", Type::Counter, "Objects that maintenance deleted from the bucket.",
         &MaintenanceStatus::objects_deleted);
}

void write_latest_tables(MetricsPage& out, const SinkQueues& running, std::int64_t wall_us) {
  using Value = std::optional<double>;
  const auto family = [&](const char* name, const char* help, const auto& value) {
    out.family(name, Type::Gauge, help);
    gauge_of_queues(out, running,
                    [&](const QueueRow& row) { return row.latest ? Value(value(*row.latest)) : Value(); });
  };

  family("queen_s3_latest_healthy", "0 if a latest table needs an operator or has failed, otherwise 1.",
         [](const LatestStatus& table) { return table.healthy ? 1.0 : 0.0; });
  // A table whose source is gone falls behind for good, and nothing is wrong with that.
  family(
      "queen_s3_latest_lag_seconds", "The age of the time through which a latest table is complete.",
      [wall_us](const LatestStatus& table) {
        if (!table.complete_through || table.phase == LatestPhase::stopped) return Value();
        return Value(static_cast<double>(std::max<std::int64_t>(wall_us - *table.complete_through, 0)) / 1e6);
      });
  family("queen_s3_latest_interval_seconds", "The expected time between two refreshes of a latest table.",
         [](const LatestStatus& table) { return static_cast<double>(table.interval_us) / 1e6; });
}

void write_assignment(MetricsPage& out, const Counters& counters, const SinkQueues& running) {
  out.family("queen_s3_commit_precondition_lost_total", Type::Counter,
             "Intents and commits that lost a precondition, because another node owns the queue.");
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    out.sample(tenant_labels(tenant), totals.precondition_lost);
  });
  out.family("queen_s3_checkpoint_age_windows", Type::Gauge, "Windows committed since the last checkpoint.");
  gauge_of_queues(out, running, [](const QueueRow& row) { return row.checkpoint_age_windows; });
  out.family("queen_s3_queues_given_back_total", Type::Counter, "Queues handed off to other nodes.");
  each_tenant(counters, [&](const std::string& tenant, const TenantCounters& totals) {
    out.sample(tenant_labels(tenant), totals.hand_offs);
  });
}

}  // namespace

void MetricRegistry::begin_tenant(const std::string& tenant) {
  const MutexLock lock(mutex_);
  tenants_.try_emplace(tenant);
}

void MetricRegistry::begin_queue(const std::string& tenant, const std::string& queue, lake::Format format) {
  const MutexLock lock(mutex_);
  tenants_[tenant].queues[queue].bytes.try_emplace(std::string(lake::name_of(format)), 0);
}

void MetricRegistry::count_window(const std::string& tenant, const std::string& queue, lake::Format format,
                                  const CommittedWindow& window) {
  const MutexLock lock(mutex_);
  TenantCounters& totals = tenants_[tenant];
  QueueCounters& counted = totals.queues[queue];
  ++counted.windows;
  counted.records += window.records;
  counted.misfits += window.misfits;
  counted.undecoded += window.undecoded;
  counted.bytes[std::string(lake::name_of(format))] += window.bytes;
  totals.window_records.observe(kWindowRecordBounds, window.records);
  totals.window_bytes.observe(kWindowByteBounds, window.bytes);
}

void MetricRegistry::count_lost(const std::string& tenant, const std::string& queue, std::uint64_t records) {
  const MutexLock lock(mutex_);
  tenants_[tenant].queues[queue].lost += records;
}

void MetricRegistry::count_fetch(const std::string& tenant, const std::string& queue, bool succeeded) {
  const MutexLock lock(mutex_);
  QueueCounters& counted = tenants_[tenant].queues[queue];
  ++(succeeded ? counted.fetch_ok : counted.fetch_failed);
}

void MetricRegistry::count_request(const std::string& tenant, std::string_view op, int status) {
  const MutexLock lock(mutex_);
  ++tenants_[tenant].requests[{std::string(op), status}];
}

void MetricRegistry::count_precondition_lost(const std::string& tenant) {
  const MutexLock lock(mutex_);
  ++tenants_[tenant].precondition_lost;
}

void MetricRegistry::count_hand_off(const std::string& tenant) {
  const MutexLock lock(mutex_);
  ++tenants_[tenant].hand_offs;
}

void MetricRegistry::forget_queue(const std::string& tenant, const std::string& queue) {
  const MutexLock lock(mutex_);
  tenants_[tenant].queues.erase(queue);
}

void MetricRegistry::forget(const std::string& tenant) {
  const MutexLock lock(mutex_);
  tenants_.erase(tenant);
}

std::map<std::string, TenantCounters> MetricRegistry::snapshot() const {
  const MutexLock lock(mutex_);
  return tenants_;
}

std::string metrics_text(const std::map<std::string, TenantCounters>& counters, const SinkQueues& running,
                         std::uint64_t buffered_bytes, std::int64_t wall_us) {
  MetricsPage out;
  write_lags(out, running, wall_us);
  write_windows(out, counters);
  out.family("queen_s3_buffer_bytes", Type::Gauge, "Weight of the buffered records of all sinks.");
  out.sample({}, buffered_bytes);
  write_reads(out, counters, running);
  write_assignment(out, counters, running);
  write_maintenance(out, running);
  write_latest_tables(out, running, wall_us);
  return out.text();
}

}  // namespace queen::sink
