// The metrics that take a scan of the store to compute.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace queen::broker {

// The metric values of one queue, consumer group or stream, with the names that label them.
struct Series {
  std::string tenant{}, name{}, group{};
  std::int64_t count = 0, bytes = 0;
  std::int64_t age_us = 0;
  // For a consumer group's backlog that waits for a delivery limit, the name of that limit. It must be a
  // static string.
  std::string_view limit{};
};

// Limits the number of Prometheus series that names chosen by clients can create.
// Keeps the `series_max` series with the highest counts, and combines the others. Not thread-safe.
class TopSeries {
 public:
  // Orders series by descending count. Ties are broken by name, so that the same series are exported as long
  // as the values do not change.
  struct Larger {
    bool operator()(const Series& a, const Series& b) const;
  };
  explicit TopSeries(std::size_t series_max) : series_max_(series_max) {}

  // Adds a series. Its labels must differ from those of every series added before.
  void add(Series series);
  void merge(const TopSeries& other);

  const std::set<Series, Larger>& largest() const { return largest_; }
  // Returns one series without labels that stands for all those beyond the `series_max` largest: the sums of
  // their counts and bytes, and their highest age.
  const std::optional<Series>& overflow() const { return overflow_; }

 private:
  void add_to_overflow(const Series& series);

  std::size_t series_max_;
  std::set<Series, Larger> largest_;
  std::optional<Series> overflow_;
};

// The metrics that one scan of the store has computed for all tenants. The store changes during the scan, so
// they are not a consistent snapshot.
struct StateSample {
  explicit StateSample(std::size_t limit) : series_max(limit) {}

  std::size_t series_max;
  TopSeries queues{series_max};        // the retained messages and bytes of each queue
  TopSeries dead_letters{series_max};  // the number of dead letters of each queue that has any
  TopSeries pauses{series_max};        // the number of pauses in force on each queue that has any
  // The unacknowledged messages of each consumer group, and the age of the oldest.
  TopSeries groups{series_max};
  // The messages whose delivery waits for a limit, for each consumer group and kind of limit.
  TopSeries limited{series_max};
  // For each consumer group that has any, the number of partitions whose delivery has stopped at a message
  // that used up its retries (OnExhausted::hold).
  TopSeries holds{series_max};
  // For each queue with a maxSize, its backlog in `count` and the maxSize in `bytes`.
  TopSeries sizes{series_max};
  TopSeries waiting_timers{series_max};  // The due timers of each queue that is near its maxSize.
  TopSeries timers{series_max};          // pending timers per queue
  TopSeries streams{series_max};         // The rows and bytes of state of each stream-processing query.
  // The dropped messages and the removed dead letters of each queue that has any; see store::QueueCounters.
  TopSeries dropped{series_max}, removed_dead_letters{series_max};
  std::uint64_t queue_count = 0, partitions = 0;
  std::uint64_t timers_due = 0;
  std::int64_t timers_late_us = 0;  // how long the earliest timer that is due has been waiting to fire
  std::int64_t started_mono_us = 0, ended_wall_us = 0;
};

}  // namespace queen::broker
