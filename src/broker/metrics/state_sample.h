// The metrics that take a scan of the store to compute.
#pragma once

#include <cstdint>

#include "broker/metrics/top_series.h"

namespace queen::broker {

// The result of one pass over all tenants. The store changes during a pass, so it is not a snapshot.
struct StateSample {
  explicit StateSample(std::size_t series_max)
      : queues(series_max),
        dead_letters(series_max),
        groups(series_max),
        timers(series_max),
        streams(series_max) {}

  TopSeries queues;        // retained messages and bytes
  TopSeries dead_letters;  // of the queues that have any
  TopSeries groups;        // unacknowledged messages, and the age of the oldest
  TopSeries timers;        // pending timers per queue
  TopSeries streams;       // rows and bytes of state per query
  std::uint64_t queue_count = 0, partitions = 0;
  std::uint64_t timers_due = 0;
  std::int64_t timers_late_us = 0;  // of the timer that has been due longest
  std::int64_t started_mono_us = 0;
};

}  // namespace queen::broker
