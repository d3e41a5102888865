// Tests counters, periods and history rows, in virtual time on a RAM disk.
#include "broker/metrics/replica_metrics.h"

#include <gtest/gtest.h>

#include "store/schema/tables.h"
#include "support/manual_jobs.h"
#include "support/ram_disk.h"

namespace queen::broker::replica_metrics_test {
namespace {

constexpr std::int64_t kMinute = 60'000'000;
const std::string kTenant{kDefaultTenant};

struct FakeProcess final : ProcessProbe {
  ProcessUsage use() override { return now; }
  ProcessUsage now{0, 0, 1000, 5000};
};

class ReplicaMetricsTest : public ::testing::Test {
 protected:
  ReplicaMetricsTest() {
    make_queue("orders");
    settings_.flush_us = kMinute;
    settings_.process = &process_;
    reopen();
  }
  void make_queue(const std::string& name) {
    store::QueueRow row;
    row.created_at = clock_.wall_us();
    const auto store_lock = store_.write_lock();
    store_.put(store::Keyspace::queues, store::kQueues.key(kTenant, name), store::encode_row(row));
  }
  void reopen() {
    files_.stop();
    timers_.stop();
    metrics_.emplace(
        ReplicaMetrics::Parts{store_, disk_, clock_, files_, [this] { return gauges_; },
                              [this] { return parked_; }, [this] { return gauges_.storage_full; },
                              [] { return std::shared_ptr<const StateSample>(); }},
        "/data", settings_, Logger(null_log(), "rsm"));
    history_.emplace(files_).start(Pace::none, &ReplicaMetrics::write_history, &*metrics_);
    lag_.emplace(timers_).start(Pace::none, &ReplicaMetrics::measure_lag, &*metrics_);
  }
  std::uint64_t pushed(std::int64_t from, std::int64_t to) {
    std::uint64_t out = 0;
    for (const auto& row : metrics_->queue_rows(kTenant, from, to)) out += row.ops[Op::push_messages];
    return out;
  }
  std::uint64_t pushed_ever() { return pushed(0, clock_.wall_us()); }

  store::Store store_;
  disk::RamDisk disk_;
  ManualClock clock_{1'700'000'040'000'000};  // a whole minute
  ManualExecutor files_{clock_}, timers_{clock_};
  std::optional<ManualJobs> history_, lag_;
  FakeProcess process_;
  ReplicaGauges gauges_;
  std::vector<ParkedPops> parked_;
  MetricsSettings settings_;
  std::optional<ReplicaMetrics> metrics_;
};

TEST_F(ReplicaMetricsTest, IncludesCurrentPeriod) {
  metrics_->of(kTenant, "orders").add(Op::push_messages, 3);
  EXPECT_EQ(pushed_ever(), 3U);
  const auto rows = metrics_->node_rows(0, clock_.wall_us());
  ASSERT_EQ(rows.size(), 1U);
  EXPECT_EQ(rows[0].ops[Op::push_messages], 3U);
  EXPECT_EQ(metrics_->written_until_us(), std::nullopt);
}

TEST_F(ReplicaMetricsTest, PeriodsAlignWithWallClockMinutes) {
  const std::int64_t first = clock_.wall_us();
  const CounterHandle orders = metrics_->of(kTenant, "orders");
  orders.add(Op::push_messages, 3);
  files_.run_for(kMinute + 1'000'000);
  orders.add(Op::push_messages, 4);
  EXPECT_EQ(pushed(first, first), 3U);
  EXPECT_EQ(pushed(first + kMinute, first + kMinute), 4U);
  files_.run_for(kMinute);
  EXPECT_EQ(pushed(first, first), 3U);
  EXPECT_EQ(pushed(first + kMinute, first + kMinute), 4U);
  EXPECT_EQ(pushed_ever(), 7U);
  EXPECT_EQ(metrics_->totals()[Op::push_messages], 7U);
  EXPECT_EQ(metrics_->written_until_us(), first + 2 * kMinute);
}

TEST_F(ReplicaMetricsTest, AQueueThatIsCreatedBeforeALateFlushIsCountedInTheMinuteOfItsCreation) {
  const std::int64_t second_minute = clock_.wall_us() + kMinute;
  clock_.advance(kMinute + 1000);
  make_queue("new");
  metrics_->of(kTenant, "new").add(Op::push_messages, 3);
  EXPECT_EQ(pushed(second_minute, second_minute), 3U);
  files_.run_ready();
  ASSERT_TRUE(metrics_->written_until_us());
  EXPECT_EQ(pushed(second_minute, second_minute), 3U);
}

TEST_F(ReplicaMetricsTest, RowsOutliveARestartAndTotalsDoNot) {
  metrics_->of(kTenant, "orders").add(Op::push_messages, 3);
  files_.run_for(kMinute + 1);
  metrics_->of(kTenant, "orders").add(Op::push_messages, 4);
  metrics_->finish();
  reopen();
  files_.run_ready();
  EXPECT_EQ(pushed_ever(), 7U);
  EXPECT_EQ(metrics_->totals()[Op::push_messages], 0U);
  EXPECT_TRUE(metrics_->written_until_us());
}

TEST_F(ReplicaMetricsTest, ToleratesInvalidHistoryFiles) {
  ASSERT_TRUE(disk_.make_dirs("/data/metrics"));
  auto file = disk_.open("/data/metrics/node-472222-1.rows", disk::Open::create);
  ASSERT_TRUE((*file)->pwrite(0, "not metrics, but long enough for a header"));
  reopen();
  metrics_->of(kTenant, "orders").add(Op::push_messages, 1);
  files_.run_for(kMinute + 1);
  EXPECT_EQ(pushed_ever(), 1U);
  EXPECT_FALSE(metrics_->node_rows(0, clock_.wall_us()).empty());
}

TEST_F(ReplicaMetricsTest, NonexistentQueuesHaveNoRow) {
  metrics_->of(kTenant, "never made").add(Op::pop_empty, 9);
  files_.run_for(kMinute + 1);
  EXPECT_TRUE(metrics_->last_rows().empty());
  EXPECT_TRUE(metrics_->queue_rows(kTenant, 0, clock_.wall_us()).empty());
  EXPECT_EQ(metrics_->totals()[Op::pop_empty], 9U);
}

TEST_F(ReplicaMetricsTest, OneTenantSeesItsOwnQueues) {
  metrics_->of(kTenant, "orders").add(Op::push_messages, 3);
  EXPECT_TRUE(metrics_->queue_rows("00000000-0000-0000-0000-0000000000aa", 0, clock_.wall_us()).empty());
}

TEST_F(ReplicaMetricsTest, SamplesParkedPopsAtEndOfPeriod) {
  parked_ = {{kTenant, "orders", 5}};
  files_.run_for(kMinute + 1);
  ASSERT_EQ(metrics_->last_rows().size(), 1U);
  EXPECT_EQ(metrics_->last_rows()[0].parked, 5U);
  parked_ = {};
  files_.run_for(kMinute);
  EXPECT_TRUE(metrics_->last_rows().empty());
}

TEST_F(ReplicaMetricsTest, MaxLagResetsEachPeriod) {
  metrics_->of(kTenant, "orders").add(LagSum{1, 9'000, 9'000});
  metrics_->of(kTenant, "orders").add(Op::pop_messages, 1);
  files_.run_for(kMinute + 1);
  metrics_->of(kTenant, "orders").add(LagSum{2, 3'000, 2'000});
  metrics_->of(kTenant, "orders").add(Op::pop_messages, 2);
  ASSERT_EQ(metrics_->last_rows().size(), 1U);
  EXPECT_EQ(metrics_->last_rows()[0].ops.lag.max_us, 9'000U);
  files_.run_for(kMinute);
  EXPECT_EQ(metrics_->last_rows()[0].ops.lag.max_us, 2'000U);
  EXPECT_EQ(metrics_->totals().lag.count, 3U);
}

TEST_F(ReplicaMetricsTest, SamplesGaugesSeveralTimesPerPeriod) {
  gauges_.log_bytes = 100;
  process_.now.cpu_user_us = 0;
  files_.run_for(30'000'000);
  gauges_.log_bytes = 300;
  process_.now.cpu_user_us = 2'500'000;
  files_.run_for(30'000'001);
  const auto rows = metrics_->node_rows(clock_.wall_us() - 2 * kMinute, clock_.wall_us());
  ASSERT_EQ(rows.size(), 2U);  // the written period and the current one
  const GaugeSamples& samples = rows[0].gauges;
  EXPECT_GE(samples.samples, 12U);
  EXPECT_EQ(samples[Gauge::log_bytes].min, 100U);
  EXPECT_EQ(samples[Gauge::log_bytes].max, 300U);
  EXPECT_EQ(samples[Gauge::log_bytes].last, 300U);
  EXPECT_EQ(samples[Gauge::rss_bytes].last, 1000U);
  EXPECT_EQ(samples[Gauge::cpu_user].max, 5'000U);  // 2.5 s of 5 s, in percent times 100
}

TEST_F(ReplicaMetricsTest, FullVolumeWritesOnlyNodeRows) {
  gauges_.storage_full = true;
  metrics_->of(kTenant, "orders").add(Op::push_messages, 3);
  files_.run_for(kMinute + 1);
  EXPECT_EQ(pushed_ever(), 0U);
  EXPECT_EQ(metrics_->last_rows().size(), 1U);  // scraping does not need the disk
  EXPECT_EQ(metrics_->node_rows(0, clock_.wall_us()).size(), 2U);
}

TEST_F(ReplicaMetricsTest, LateTimerCountsAsLoopLag) {
  timers_.run_for(100'000);
  clock_.advance(150'000);  // the next was due 50 ms ago
  timers_.run_for(0);
  const LagSum lag = metrics_->loop_lag();
  EXPECT_EQ(lag.count, 2U);
  EXPECT_EQ(lag.max_us, 50'000U);
}

// Idle counters are removed, but counts added through a retained handle are not lost.
TEST(QueueCounterTable, KeepsReferencedCounters) {
  QueueCounterTable counters;
  const OpCountersPtr held = counters.of(kTenant, "held");
  counters.of(kTenant, "idle");
  EXPECT_TRUE(counters.take().empty());
  held->add(Op::push_messages, 2);
  const auto rows = counters.take();
  ASSERT_EQ(rows.size(), 1U);
  EXPECT_EQ(rows[0].queue, "held");
  EXPECT_EQ(rows[0].ops[Op::push_messages], 2U);
}

TEST(QueueCounterTable, AreBounded) {
  QueueCounterTable counters;
  const auto accepted = [&] {
    std::size_t count = 0;
    for (std::size_t i = 0; i < 2 * QueueCounterTable::kQueuesMax; ++i)
      count += counters.of(kTenant, "queue-" + std::to_string(i)) != nullptr ? 1 : 0;
    return count;
  };
  EXPECT_EQ(accepted(), QueueCounterTable::kSpareQueues);
  counters.expect(QueueCounterTable::kQueuesMax);
  EXPECT_EQ(accepted(), QueueCounterTable::kQueuesMax);
  EXPECT_NE(counters.of(kTenant, "queue-0"), nullptr);
}

}  // namespace
}  // namespace queen::broker::replica_metrics_test
