#include "postgres/service/metrics.h"

#include <array>

#include "base/metrics_page.h"

namespace queen::postgres {
namespace {

struct ConnectorMetric {
  enum class Of : std::uint8_t { sources, sinks, both };
  using Value = std::optional<std::uint64_t>;

  std::string_view name;
  MetricsPage::Type type;
  Of of;
  std::string_view help;
  Value (*read)(const Status&);

  Value value_for(const ConnectorReport& report) const {
    const bool applies = of == Of::both || report.is_source == (of == Of::sources);
    return applies ? read(report.status) : std::nullopt;
  }
};

template <std::uint64_t Status::* member>
ConnectorMetric::Value status_count(const Status& status) {
  return status.*member;
}

ConnectorMetric::Value status_slot_lag(const Status& status) {
  return status.slot ? std::optional(status.slot->lag_bytes) : std::nullopt;
}

ConnectorMetric::Value status_failing(const Status& status) {
  return status.error ? 1 : 0;
}

std::array<ConnectorMetric, 9> connector_metric_list() {
  using enum ConnectorMetric::Of;
  using Type = MetricsPage::Type;
  return {{
      {"queen_pg_source_messages_total", Type::Counter, sources,
       "Messages that a PostgreSQL source has pushed.", status_count<&Status::messages>},
      {"queen_pg_source_snapshot_rows_total", Type::Counter, sources, "Rows that a source has copied.",
       status_count<&Status::snapshot_rows>},
      {"queen_pg_source_slot_lag_bytes", Type::Gauge, sources,
       "The WAL after a slot's confirmed position, which the database must keep.", status_slot_lag},
      {"queen_pg_sink_applied_total", Type::Counter, sinks, "Messages that a PostgreSQL sink has written.",
       status_count<&Status::messages>},
      {"queen_pg_sink_skipped_total", Type::Counter, sinks, "Messages that a sink had written before.",
       status_count<&Status::skipped>},
      {"queen_pg_sink_dlq_total", Type::Counter, sinks, "Messages that a sink has made dead letters.",
       status_count<&Status::dead_letters>},
      {"queen_pg_sink_held_partitions", Type::Gauge, sinks,
       "Partitions in which a sink is stopped at a message.", status_count<&Status::held>},
      {"queen_pg_connector_errors_total", Type::Counter, both, "Errors of a connector.",
       status_count<&Status::errors>},
      {"queen_pg_connector_failing", Type::Gauge, both, "1 while the status of a connector has an error.",
       status_failing},
  }};
}

}  // namespace

std::string connector_metrics(const std::vector<ConnectorReport>& reports, std::size_t connectors_max) {
  MetricsPage page;
  for (const ConnectorMetric& metric : connector_metric_list()) {
    page.family(metric.name, metric.type, metric.help);

    ConnectorMetric::Value others;
    for (std::size_t index = 0; index < reports.size(); ++index) {
      const ConnectorReport& report = reports[index];
      const auto value = metric.value_for(report);
      if (!value) continue;

      if (index < connectors_max)
        page.sample(tenant_labels(report.tenant, {{"connector", report.name}}), *value);
      else
        others = others.value_or(0) + *value;
    }
    if (others) page.sample({{"overflow", "true"}}, *others);
  }

  page.drop_empty_families();
  return page.text();
}

}  // namespace queen::postgres
