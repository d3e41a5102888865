#include "kafka/metrics.h"

#include "base/metrics_page.h"

namespace queen::kafka {

Metrics::Metrics(std::span<const Api> apis) {
  for (const Api& api : apis) apis_.try_emplace(api.info.name);
}

void Metrics::count(const Call& call, std::size_t request_bytes, std::size_t response_bytes,
                    std::int64_t duration_us) {
  OfApi& api = apis_.at(call.api.info.name);
  const auto us = static_cast<std::uint64_t>(duration_us);
  ++api.requests;
  if (call.report.error != Code::none) ++api.errors;
  api.records += call.report.records;
  api.request_bytes += request_bytes;
  api.response_bytes += response_bytes;
  api.duration_us += us;
  ++api.durations.at(
      static_cast<std::size_t>(std::ranges::lower_bound(kDurationBoundsUs, us) - kDurationBoundsUs.begin()));
}

std::string Metrics::text() const {
  using Type = MetricsPage::Type;
  MetricsPage out;
  out.gauge("queen_kafka_connections", "Open connections of Kafka clients.", connections.load());
  out.counter("queen_kafka_login_failures_total", "SASL logins that were rejected.", login_failures.load());
  out.counter(
      "queen_kafka_protocol_errors_total",
      "Connections closed after a request that was malformed, too large, unsupported or without a login.",
      protocol_errors.load());
  const auto by_api = [&](std::string_view family, Counter OfApi::* counter, std::string_view help) {
    out.family(family, Type::Counter, help);
    for (const auto& [name, api] : apis_)
      if (api.requests > 0) out.sample({{"api", std::string(name)}}, (api.*counter).load());
  };
  by_api("queen_kafka_requests_total", &OfApi::requests, "Kafka requests that have ended.");
  by_api("queen_kafka_request_errors_total", &OfApi::errors,
         "Kafka requests that failed in whole or in part.");
  by_api("queen_kafka_records_total", &OfApi::records,
         "Records accepted from or delivered to Kafka clients.");
  by_api("queen_kafka_request_bytes_total", &OfApi::request_bytes, "Bytes of Kafka requests.");
  by_api("queen_kafka_response_bytes_total", &OfApi::response_bytes, "Bytes of Kafka responses.");
  out.family("queen_kafka_request_duration_microseconds", Type::Histogram,
             "Time to handle a Kafka request, including long polls.");
  for (const auto& [name, api] : apis_)
    if (api.requests > 0)
      out.histogram({{"api", std::string(name)}}, kDurationBoundsUs,
                    std::vector<std::uint64_t>(api.durations.begin(), api.durations.end()), api.duration_us);
  return out.text();
}

}  // namespace queen::kafka
