// The JSON summary served at /metrics.
#include <gtest/gtest.h>

#include "ops/ops.h"

namespace queen::ops::prometheus_test {
namespace {

class FixedMetrics final : public broker::Metrics {
 public:
  broker::OpCounts totals() const override {
    broker::OpCounts out;
    for (std::size_t i = 0; i < broker::kOps; ++i) out.counts[i] = i + 1;
    return out;
  }
  std::int64_t uptime_us() const override { return 61'900'000; }
  broker::LagSum loop_lag() const override { return {}; }
  broker::ReplicaGauges gauges() const override { return {}; }
  broker::ProcessUsage process() const override { return {0, 0, 4096, 8192}; }
  std::vector<broker::ParkedPops> parked() const override { return {}; }
  std::vector<broker::QueueOpsRow> last_rows() const override { return {}; }
  std::optional<std::int64_t> written_until_us() const override { return std::nullopt; }
  std::vector<broker::NodeRow> node_rows(std::int64_t, std::int64_t) const override { return {}; }
  std::vector<broker::QueueOpsRow> queue_rows(const std::string&, std::int64_t, std::int64_t) const override {
    return {};
  }
  std::vector<broker::LagPoint> lag_history(const broker::LagQuery&) const override { return {}; }
  std::shared_ptr<const broker::StateSample> state() const override { return nullptr; }
};

// push, pop and ack requests are counters 1, 3 and 6; their messages 2, 4 and 7 + 8.
TEST(MetricsResponse, ReportsProcessTotals) {
  const FixedMetrics metrics{};
  broker::Health health;
  health.ready = true;
  health.term = 7;
  health.applied = 5;
  health.commit = 6;
  EXPECT_EQ(
      metrics_response({&metrics}, {health}).body,
      R"({"uptime":61,"requests":{"total":10,"rate":0},"messages":{"total":21,"rate":0},"memory":{"rss":4096,"heapTotal":0,"heapUsed":0,"external":0,"arrayBuffers":0},"cpu":{"user":0,"system":0},"engine":"raft","raft":{"role":"leader","leader":true,"term":7,"applied":5,"commit":6,"lag":0,"storageReady":true}})");
  health.stopped_cause = "fsync failed";
  EXPECT_NE(metrics_response({&metrics}, {health}).body.find(R"("role":"stopped","leader":false)"),
            std::string::npos);
}

}  // namespace
}  // namespace queen::ops::prometheus_test
