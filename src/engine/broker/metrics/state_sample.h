// The metrics that take a scan of the store to compute.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace queen::broker {

// The values of one queue, consumer group or stream.
struct Series {
  std::string tenant{}, name{}, group{};
  std::int64_t count = 0, bytes = 0;
  std::int64_t age_us = 0;
  std::string_view limit{};  // a static name, if a group has a series for each limit
};

// Limits the number of Prometheus series that names chosen by clients can create.
// Keeps the `series_max` series with the highest counts, and combines the others. Not thread-safe.
class TopSeries {
 public:
  // Ties are broken by name, so that the selection does not change while the values do not.
  struct Larger {
    bool operator()(const Series& a, const Series& b) const;
  };
  explicit TopSeries(std::size_t series_max) : series_max_(series_max) {}

  // No two series may have the same names.
  void add(Series series);
  void merge(const TopSeries& other);

  const std::set<Series, Larger>& largest() const { return largest_; }
  // The sums of the counts and bytes of the other series, and their highest age. It has no names.
  const std::optional<Series>& overflow() const { return overflow_; }

 private:
  void add_to_overflow(const Series& series);

  std::size_t series_max_;
  std::set<Series, Larger> largest_;
  std::optional<Series> overflow_;
};

// The result of one pass over all tenants. The store changes during a pass, so it is not a snapshot.
struct StateSample {
  explicit StateSample(std::size_t limit) : series_max(limit) {}

  std::size_t series_max;
  TopSeries queues{series_max};          // retained messages and bytes
  TopSeries dead_letters{series_max};    // dead letters, of the queues that have any
  TopSeries pauses{series_max};          // pauses, of the queues that have any
  TopSeries groups{series_max};          // unacknowledged messages, and the age of the oldest
  TopSeries limited{series_max};         // messages that wait for a limit, by group and limit
  TopSeries holds{series_max};           // held partitions, of the groups that have any
  TopSeries sizes{series_max};           // of queues with a maxSize: the backlog, and in `bytes` the maxSize
  TopSeries waiting_timers{series_max};  // due timers of queues that are nearly full
  TopSeries timers{series_max};          // pending timers per queue
  TopSeries streams{series_max};         // rows and bytes of state per query
  // Dropped messages and removed dead letters, of the queues that have any; see store::QueueCounters.
  TopSeries dropped{series_max}, removed_dead_letters{series_max};
  std::uint64_t queue_count = 0, partitions = 0;
  std::uint64_t timers_due = 0;
  std::int64_t timers_late_us = 0;  // of the timer that has been due longest
  std::int64_t started_mono_us = 0, ended_wall_us = 0;
};

}  // namespace queen::broker
