#include "broker/jobs/state_sampler.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "broker/query/state/state_reads.h"
#include "broker/query/stats/partition_stats.h"
#include "broker/query/stats/queue_counter.h"
#include "broker/query/store_scan.h"

namespace queen::broker {
namespace {

// Smaller than kRowsPerStep, because a timer or a row of stream state may be large.
constexpr std::size_t kLargeRowsPerStep = 64;

// Counts one queue and the lag of its consumer groups.
class QueueLagScan {
 public:
  QueueLagScan(const store::SharedStore& store, qlog::QueueLogs& logs, Clock& clock, store::QueueKey name)
      : store_(store),
        name_(std::move(name)),
        reader_(store, logs),
        counter_(store, reader_, clock, name_.tenant, name_.queue) {}

  bool step(StateSample& sample) {
    const auto counts = counter_.step();
    if (counts) add(*counts, sample);
    return !counts;
  }

 private:
  void add(const QueueCounts& counts, StateSample& sample) const {
    const auto& [tenant, queue] = name_;
    ++sample.queue_count;
    sample.partitions += counts.partitions;
    const store::QueueCounters stored = counters_of(store_.read(), tenant, queue);
    sample.queues.add({tenant, queue, {}, counts.retained, stored.retained_bytes});
    if (stored.dead_letters > 0) sample.dead_letters.add({tenant, queue, {}, stored.dead_letters});
    if (const auto pauses = StateReads(store_).pauses(tenant, queue); pauses && !pauses->empty())
      sample.pauses.add({tenant, queue, {}, std::ssize(*pauses)});
    for (const auto& [group, backlog] : counts.groups) {
      const std::int64_t age_us = counts.counted_at - backlog.oldest_at.value_or(counts.counted_at);
      sample.groups.add({tenant, queue, group, backlog.messages, 0, std::max<std::int64_t>(0, age_us)});
    }
  }

  const store::SharedStore& store_;
  const store::QueueKey name_;
  const Reader reader_;
  QueueCounter counter_;
};

// Sums the state rows of one stream query.
class StreamStateScan {
 public:
  StreamStateScan(const store::SharedStore& store, const store::StreamsQueryKey& key, std::string name)
      : rows_(store, store::kStreamsState, store::kStreamsState.prefix(key.query_id), kLargeRowsPerStep),
        stream_{.tenant = key.tenant, .name = std::move(name)} {}

  bool step(StateSample& sample) {
    const bool more =
        rows_.step([this](const store::Stored<store::StreamsStateKey, store::StreamsStateRow>& row) {
          ++stream_.count;
          stream_.bytes += std::ssize(row.encoded_key) + std::ssize(row.value);
        });
    if (!more) sample.streams.add(stream_);
    return more;
  }

 private:
  RowScan<store::StreamsStateKey, store::StreamsStateRow> rows_;
  Series stream_;
};

// For each row of a table, runs the scan that `make(key, row)` returns. `make` runs without the lock.
template <class Key, class Row, class Make>
class NestedScan final : public StateScan {
 public:
  NestedScan(const store::SharedStore& store, const store::Table<Key, Row>& table, Make make)
      : outer_(store, table, {}, 1), make_(std::move(make)) {}

  bool step(StateSample& sample) override {
    if (!inner_) {
      std::optional<std::pair<Key, Row>> next;
      more_ = outer_.step([&next](Key key, Row row) { next.emplace(std::move(key), std::move(row)); });
      if (!next) return false;
      inner_ = make_(next->first, next->second);
    }
    if (!inner_->step(sample)) inner_.reset();
    return inner_ != nullptr || more_;
  }

 private:
  RowScan<Key, Row> outer_;
  Make make_;
  std::invoke_result_t<Make, Key, Row> inner_;
  bool more_ = true;
};

class PendingTimerScan final : public StateScan {
 public:
  explicit PendingTimerScan(const store::SharedStore& store)
      : rows_(store, store::kTimers, {}, kLargeRowsPerStep) {}

  bool step(StateSample& sample) override {
    const bool more = rows_.step([&](const store::TimerKey& name) {
      if (name.tenant != queue_.tenant || name.queue != queue_.name) {
        end_queue(sample);
        queue_ = {.tenant = name.tenant, .name = name.queue};
      }
      ++queue_.count;
    });
    if (!more) end_queue(sample);
    return more;
  }

 private:
  void end_queue(StateSample& sample) const {
    if (queue_.count > 0) sample.timers.add(queue_);
  }

  RowScan<store::TimerKey, store::TimerRow> rows_;
  Series queue_;
};

class DueTimerScan final : public StateScan {
 public:
  DueTimerScan(const store::SharedStore& store, Clock& clock)
      : clock_(clock), rows_(store, store::kTimersDue, {}) {}

  bool step(StateSample& sample) override {
    return rows_.step(
        [&](const store::View& view, const store::Stored<store::TimerDueKey, store::EmptyRow>& row) {
          if (!now_us_) now_us_ = log_time_us(view, clock_);
          const std::int64_t late_us = *now_us_ - store::KeyReader(row.encoded_key).i64();
          if (late_us < 0) return false;
          ++sample.timers_due;
          sample.timers_late_us = std::max(sample.timers_late_us, late_us);
          return true;
        });
  }

 private:
  Clock& clock_;
  RowScan<store::TimerDueKey, store::EmptyRow> rows_;
  std::optional<std::int64_t> now_us_;  // when the scan began
};

}  // namespace

std::shared_ptr<const StateSample> StateSampler::latest() const {
  const MutexLock lock(mutex_);
  return latest_;
}

void StateSampler::publish(std::shared_ptr<const StateSample> sample) {
  const MutexLock lock(mutex_);
  latest_.swap(sample);
}

Task<void> StateSampler::run(Job& job) {
  Clock& clock = job.clock();
  publish(nullptr);
  while (true) {
    co_await job.rest(interval_us_);
    auto sample = std::make_shared<StateSample>(series_max_);
    std::int64_t slice_began_us = sample->started_mono_us = clock.mono_us();
    const auto scans = make_scans_();
    for (const auto& scan : scans) {
      while (scan->step(*sample)) {
        if (clock.mono_us() - slice_began_us < kMsUs) continue;
        co_await job.rest(0);
        slice_began_us = clock.mono_us();
      }
    }
    sample->ended_wall_us = clock.wall_us();
    publish(std::move(sample));
  }
}

std::vector<std::unique_ptr<StateScan>> make_state_scans(const store::SharedStore& store,
                                                         qlog::QueueLogs& logs, Clock& clock) {
  const auto of_queue = [&store, &logs, &clock](const store::QueueKey& name, const store::QueueRow&) {
    return std::make_unique<QueueLagScan>(store, logs, clock, name);
  };
  const auto of_stream = [&store](const store::StreamsQueryKey& query, const store::StreamsQueryRow& row) {
    return std::make_unique<StreamStateScan>(store, query, row.name);
  };
  std::vector<std::unique_ptr<StateScan>> scans;
  scans.emplace_back(new NestedScan(store, store::kQueues, of_queue));
  scans.emplace_back(new NestedScan(store, store::kStreamsQueries, of_stream));
  scans.push_back(std::make_unique<PendingTimerScan>(store));
  scans.push_back(std::make_unique<DueTimerScan>(store, clock));
  return scans;
}

}  // namespace queen::broker
