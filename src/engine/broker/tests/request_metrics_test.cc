// Tests the request counters of a broker on real files.
#include <gtest/gtest.h>

#include "broker/metrics.h"
#include "broker/tests/test_broker.h"

namespace queen::broker::testing::request_metrics_test {
namespace {

class RequestMetricsTest : public ::testing::Test {
 protected:
  OpCounts of(const std::string& queue, const std::string& tenant = kTenant) {
    OpCounts out;
    for (const auto& row : node_.broker().admin().metrics().queue_rows(tenant, 0, node_.wall()))
      if (row.queue == queue) out += row.ops;
    return out;
  }
  OpCounts node() { return node_.broker().admin().metrics().totals(); }
  TestBroker node_;
};

TEST_F(RequestMetricsTest, PushCountsStoredMessages) {
  node_.push("orders", "a", {"1", "2", "3"});
  node_.push("orders", "b", {"4"});
  node_.push("orders", "a", {"1", "5"});  // the first is a duplicate
  EXPECT_EQ(of("orders")[Op::push_requests], 3U);
  EXPECT_EQ(of("orders")[Op::push_messages], 5U);
  EXPECT_EQ(of("orders")[Op::partitions_created], 2U);
  EXPECT_EQ(node()[Op::push_requests], 3U);
  EXPECT_EQ(node()[Op::push_messages], 5U);
}

TEST_F(RequestMetricsTest, QueuesAndTenantsAreCountedApart) {
  node_.push("orders", "a", {"1"});
  node_.push("bills", "a", {"1", "2"});
  node_.push("orders", "a", {"1", "2", "3"}, kOther);
  EXPECT_EQ(of("orders")[Op::push_messages], 1U);
  EXPECT_EQ(of("bills")[Op::push_messages], 2U);
  EXPECT_EQ(of("orders", kOther)[Op::push_messages], 3U);
  EXPECT_EQ(node()[Op::push_messages], 6U);
}

TEST_F(RequestMetricsTest, APopCountsItsMessagesAndTheirDelay) {
  node_.push("orders", "a", {"1", "2"});
  node_.shift(5);
  node_.pop("orders", "g");
  node_.pop("orders", "g");  // empty: the partition is leased
  EXPECT_EQ(of("orders")[Op::pop_requests], 2U);
  EXPECT_EQ(of("orders")[Op::pop_messages], 2U);
  EXPECT_EQ(of("orders")[Op::pop_empty], 1U);
  EXPECT_EQ(of("orders").lag.count, 2U);
  EXPECT_GE(of("orders").lag.max_us, 5U * kSecond);
  EXPECT_LT(of("orders").lag.max_us, 60U * kSecond);
}

TEST_F(RequestMetricsTest, AckCountsSuccessesAndFailures) {
  node_.configure("orders", {{"retryLimit", 0}});
  node_.push("orders", "a", {"1", "2"});
  node_.push("orders", "b", {"3"});
  auto popped = node_.pop("orders", "g");
  node_.ack("g", popped);
  EXPECT_EQ(of("orders")[Op::ack_requests], 1U);
  EXPECT_EQ(of("orders")[Op::ack_success], 3U);
  EXPECT_EQ(of("orders")[Op::ack_failed], 0U);
  node_.push("orders", "a", {"4"});
  popped = node_.pop("orders", "g");
  node_.ack("g", popped, machine::AckStatus::dlq);
  EXPECT_EQ(of("orders")[Op::ack_failed], 1U);
  EXPECT_EQ(of("orders")[Op::dead_letters], 1U);
  EXPECT_EQ(node()[Op::ack_requests], 2U);
  EXPECT_EQ(node().acks(), 4U);
}

TEST_F(RequestMetricsTest, AckOfUnknownPartitionCountsInNodeTotals) {
  machine::AckCommand body;
  for (const char* id : {"", "x", "999999"}) {
    machine::AckItem item;
    item.partition_id = id;
    item.transaction_id = "t";
    body.items.push_back(item);
  }
  ResultWaiter<RequestResult<machine::Outcome>> waiting;
  queen::start(node_.broker().writes().submit({kTenant, Uuid{}, std::move(body)}), waiting.callback());
  ASSERT_TRUE(waiting.get());
  EXPECT_EQ(node()[Op::ack_requests], 1U);
  EXPECT_EQ(node()[Op::ack_failed], 3U);
}

TEST_F(RequestMetricsTest, QueueStatusReflectsCursors) {
  node_.push("orders", "a", {"1", "2", "3"});
  node_.push("orders", "b", {"4"});
  node_.push("bills", "a", {"5"});
  const auto popped = node_.pop("orders", "g");
  auto queue_status = node_.resources().queue_status(kTenant, {});
  ASSERT_EQ(queue_status.queues.size(), 2U);
  EXPECT_EQ(queue_status.queues[0].name, "bills");
  const query::QueueActivity& orders = queue_status.queues[1];
  EXPECT_EQ(orders.partitions, 2U);
  EXPECT_EQ(orders.stats.total, 4);
  EXPECT_EQ(orders.stats.unconsumed, 4);
  EXPECT_EQ(orders.stats.processing, 4);
  EXPECT_EQ(orders.leases, 2U);
  EXPECT_EQ(orders.leased_partitions, 2U);
  EXPECT_EQ(orders.leased_messages, 4);
  node_.ack("g", popped, machine::AckStatus::dlq);
  queue_status = node_.resources().queue_status(kTenant, {"orders", {}, {}});
  ASSERT_EQ(queue_status.queues.size(), 1U);
  EXPECT_EQ(queue_status.queues[0].stats.dead_letter, 4);
  EXPECT_EQ(queue_status.dead_partitions, 2U);
  ASSERT_EQ(queue_status.errors.size(), 1U);
  EXPECT_EQ(queue_status.errors[0], (std::pair<std::string, std::uint64_t>{"because", 4}));
  EXPECT_TRUE(node_.resources().queue_status(kTenant, {"none", {}, {}}).queues.empty());
}

// Each thread keeps a few frames for itself, so it takes some requests until enough are in circulation.
TEST_F(RequestMetricsTest, SteadyRequestsAllocateNoFrames) {
  if (!kFramesAreReused) GTEST_SKIP() << "AddressSanitizer is on";
  int without_allocation = 0;
  for (int i = 0; i < 2'000 && without_allocation < 50; ++i) {
    const std::uint64_t before = frame_heap_allocations();
    node_.push("orders", "a", {std::to_string(i)});
    node_.ack("g", node_.pop("orders", "g"));
    without_allocation = frame_heap_allocations() == before ? without_allocation + 1 : 0;
  }
  EXPECT_EQ(without_allocation, 50);
}

TEST_F(RequestMetricsTest, GaugesAreCurrent) {
  node_.push("orders", "a", {"1"});
  const ReplicaGauges now = node_.broker().admin().metrics().gauges();
  EXPECT_GE(now.applied, 1U);
  EXPECT_GE(now.committed, now.applied);
  EXPECT_GE(now.log_index, now.committed);
  EXPECT_GE(now.log_files, 1U);
  EXPECT_GT(now.log_bytes, 0U);
  EXPECT_FALSE(now.storage_full);
}

}  // namespace
}  // namespace queen::broker::testing::request_metrics_test
