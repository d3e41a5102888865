#include "base/metrics_page.h"

#include <prometheus/text_serializer.h>

#include <algorithm>
#include <charconv>

#include "base/ids.h"
#include "base/invariant.h"

namespace queen {

void MetricsPage::family(std::string_view name, Type type, std::string_view help) {
  families_.push_back({std::string(name), std::string(help), type, {}});
}

void MetricsPage::sample(Labels labels, double value) {
  auto& metric = families_.back().metric.emplace_back();
  metric.label = std::move(labels);
  metric.counter.value = metric.gauge.value = value;  // the family's type selects one
}

void MetricsPage::histogram(Labels labels, std::span<const std::uint64_t> bounds,
                            std::span<const std::uint64_t> counts, std::uint64_t sum) {
  INVARIANT(counts.size() == bounds.size() + 1, "{} bounds but {} counts", bounds.size(), counts.size());
  auto& metric = families_.back().metric.emplace_back();
  metric.label = std::move(labels);
  auto& series = metric.histogram;
  series.sample_sum = static_cast<double>(sum);
  for (std::size_t i = 0; i < counts.size(); ++i) {
    series.sample_count += counts[i];
    if (i < bounds.size()) series.bucket.push_back({series.sample_count, static_cast<double>(bounds[i])});
  }
}

void MetricsPage::merge(MetricsPage other, const Labels& labels) {
  for (prometheus::MetricFamily& added : other.families_) {
    auto own = std::ranges::find(families_, added.name, &prometheus::MetricFamily::name);
    if (own == families_.end()) own = families_.insert(own, {added.name, added.help, added.type, {}});
    for (prometheus::ClientMetric& metric : added.metric) {
      metric.label.insert(metric.label.begin(), labels.begin(), labels.end());
      own->metric.push_back(std::move(metric));
    }
  }
}

void MetricsPage::drop_empty_families() {
  std::erase_if(families_, [](const auto& entry) { return entry.metric.empty(); });
}

std::string MetricsPage::text() const {
  std::string out = prometheus::TextSerializer().Serialize(families_);
  // The library writes the bound 100000 as le="1e+05". Queries match labels as text, so use plain digits.
  for (const std::string_view label : {"{le=\"", ",le=\""}) {
    for (std::size_t at = out.find(label); at != std::string::npos; at = out.find(label, at)) {
      at += label.size();
      double bound = 0;
      const auto [end, error] = std::from_chars(&out[at], out.data() + out.size(), bound);
      if (error == std::errc{}) out.replace(at, end - &out[at], fmt::format("{}", bound));
    }
  }
  return out;
}

MetricsPage::Labels tenant_labels(const std::string& tenant, MetricsPage::Labels labels) {
  if (tenant != kDefaultTenant) labels.insert(labels.begin(), {"tenant", tenant});
  return labels;
}

}  // namespace queen
