#include "broker/metrics/state_sample.h"

#include <algorithm>
#include <tuple>

namespace queen::broker {

bool TopSeries::Larger::operator()(const Series& a, const Series& b) const {
  return std::tie(b.count, a.tenant, a.name, a.group, a.limit) <
         std::tie(a.count, b.tenant, b.name, b.group, b.limit);
}

void TopSeries::add(Series series) {
  largest_.insert(std::move(series));
  if (largest_.size() > series_max_) add_to_overflow(largest_.extract(std::prev(largest_.end())).value());
}

void TopSeries::merge(const TopSeries& other) {
  for (const Series& series : other.largest_) add(series);
  if (other.overflow_) add_to_overflow(*other.overflow_);
}

void TopSeries::add_to_overflow(const Series& series) {
  if (!overflow_) overflow_ = Series{};
  overflow_->count += series.count;
  overflow_->bytes += series.bytes;
  overflow_->age_us = std::max(overflow_->age_us, series.age_us);
}

}  // namespace queen::broker
