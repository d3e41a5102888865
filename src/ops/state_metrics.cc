#include "ops/state_metrics.h"

#include <algorithm>
#include <optional>

#include "broker/metrics/state_sample.h"
#include "broker/query/state/state_reads.h"
#include "ephemeral/engine.h"

namespace queen::ops {
namespace {

using broker::Series;
using broker::StateSample;

double count_of(const Series& series) {
  return static_cast<double>(series.count);
}
double bytes_of(const Series& series) {
  return static_cast<double>(series.bytes);
}
double age_of(const Series& series) {
  return static_cast<double>(series.age_us) / 1e6;
}

struct SeriesFamily {
  std::string_view name, help;
  double (*value)(const Series&);
  std::string name_label = "queue";
};

void write_series(MetricsPage& out, const broker::TopSeries& top, const SeriesFamily& family) {
  out.family(family.name, MetricsPage::Type::Gauge, family.help);
  for (const Series& series : top.largest()) {
    MetricsPage::Labels labels{{family.name_label, series.name}};
    if (!series.group.empty()) labels.push_back({"group", series.group});
    out.sample(tenant_labels(series.tenant, std::move(labels)), family.value(series));
  }
  if (top.overflow()) out.sample({{"overflow", "true"}}, family.value(*top.overflow()));
}

void write_gauge(MetricsPage& out, std::string_view name, std::string_view help, auto value) {
  out.family(name, MetricsPage::Type::Gauge, help);
  out.sample({}, value);
}

void merge_sample(StateSample& sum, const StateSample& other) {
  for (const auto series : {&StateSample::queues, &StateSample::dead_letters, &StateSample::groups,
                            &StateSample::timers, &StateSample::streams})
    (sum.*series).merge(other.*series);
  sum.queue_count += other.queue_count;
  sum.partitions += other.partitions;
  sum.timers_due += other.timers_due;
  sum.timers_late_us = std::max(sum.timers_late_us, other.timers_late_us);
}

void write_sample(MetricsPage& out, const StateSample& sample) {
  write_gauge(out, "queen_queues", "Queues of all tenants.", sample.queue_count);
  write_gauge(out, "queen_partitions", "Partitions of all queues.", sample.partitions);
  write_series(out, sample.queues,
               {"queen_queue_retained_messages", "Messages that a queue retains.", count_of});
  write_series(out, sample.queues,
               {"queen_queue_retained_bytes", "Size of a queue's messages before compression.", bytes_of});
  write_series(out, sample.dead_letters, {"queen_dlq_depth_by_queue", "Dead letters of a queue.", count_of});
  write_series(
      out, sample.groups,
      {"queen_consumer_group_lag_messages", "Messages that a group has not acknowledged.", count_of});
  write_series(out, sample.groups,
               {"queen_consumer_group_lag_seconds",
                "Age of the oldest message that a group has not acknowledged.", age_of});
  write_series(out, sample.timers, {"queen_timers_pending", "Timers that have not fired.", count_of});
  write_gauge(out, "queen_timers_due", "Timers that are due and have not fired.", sample.timers_due);
  write_gauge(out, "queen_timers_oldest_late_seconds", "How long the oldest due timer has been due.",
              static_cast<double>(sample.timers_late_us) / 1e6);
  write_series(out, sample.streams,
               {"queen_stream_state_rows", "State rows of a stream query.", count_of, "query"});
  write_series(out, sample.streams,
               {"queen_stream_state_bytes", "Size of a stream query's state.", bytes_of, "query"});
}

void write_tenant_memory(MetricsPage& out, const std::vector<broker::Broker*>& brokers) {
  constexpr std::size_t kTenantsMax = 100;
  store::MemoryByTenant sum;
  for (broker::Broker* broker : brokers) {
    const store::Store& rows = broker->queries().state().rows();
    const auto store_lock = rows.read_lock();
    for (const auto& [tenant, bytes] : rows.memory_by_tenant()) sum[tenant] += bytes;
  }
  std::vector<std::pair<std::string, std::int64_t>> largest(sum.begin(), sum.end());
  std::ranges::stable_sort(largest, std::greater(), [](const auto& tenant) { return tenant.second; });
  largest.resize(std::min(largest.size(), kTenantsMax));
  out.family("queen_tenant_memory_bytes", MetricsPage::Type::Gauge,
             "Memory of a tenant's rows, for the 100 largest tenants.");
  for (const auto& [tenant, bytes] : largest) out.sample(tenant_labels(tenant, {}), bytes);
  write_gauge(out, "queen_tenant_memory_limit_bytes", "Memory that each tenant but the default one may use.",
              brokers.front()->admin().metrics().gauges().tenant_limit_bytes);
}

MetricsPage engine_page(const ephemeral::Engine& engine, std::int64_t bytes_max) {
  MetricsPage out;
  write_gauge(out, "queen_ephemeral_bytes", "Memory used by ephemeral queues.", engine.bytes());
  write_gauge(out, "queen_ephemeral_limit_bytes", "Memory that ephemeral queues may use.", bytes_max);
  write_gauge(out, "queen_ephemeral_parked_pops", "Waiting long polls of ephemeral queues.", engine.parked());
  const ephemeral::Drops drops = engine.drops();
  out.family("queen_ephemeral_dropped_total", MetricsPage::Type::Counter, "Ephemeral messages dropped.");
  out.sample({{"cause", "bounds"}}, drops.bounds);
  out.sample({{"cause", "ttl"}}, drops.ttl);
  out.sample({{"cause", "retry"}}, drops.retry);
  return out;
}

}  // namespace

void write_state(MetricsPage& out, const std::vector<broker::Broker*>& brokers) {
  std::optional<StateSample> sum;
  for (broker::Broker* broker : brokers) {
    const auto sample = broker->admin().metrics().state();
    if (sample && sum) merge_sample(*sum, *sample);
    if (sample && !sum) sum = *sample;
  }
  if (sum) write_sample(out, *sum);
  write_tenant_memory(out, brokers);
}

std::string ephemeral_metrics(std::span<const ephemeral::Engine* const> engines, std::int64_t bytes_max,
                              std::size_t series_max) {
  MetricsPage out;
  broker::TopSeries queues(series_max);
  std::uint64_t queue_count = 0;
  for (std::size_t group = 0; group < engines.size(); ++group) {
    MetricsPage::Labels labels;
    if (engines.size() > 1) labels.push_back({"group", std::to_string(group)});
    out.merge(engine_page(*engines[group], bytes_max), labels);
    engines[group]->each_size([&](const auto& name, std::uint64_t messages, std::int64_t bytes) {
      ++queue_count;
      if (messages > 0) queues.add({name.tenant, name.queue, {}, static_cast<std::int64_t>(messages), bytes});
    });
  }
  write_gauge(out, "queen_ephemeral_queues", "Ephemeral queues in this node's memory.", queue_count);
  write_series(out, queues, {"queen_ephemeral_queue_messages", "Messages of an ephemeral queue.", count_of});
  write_series(out, queues,
               {"queen_ephemeral_queue_bytes", "Payload bytes of an ephemeral queue.", bytes_of});
  out.drop_empty_families();
  return out.text();
}

}  // namespace queen::ops
