#include "query/stats/stalls.h"

#include "broker/tests/test_broker.h"

namespace queen::broker::stalls_test {
namespace {

// The lease covers the first of `messages`.
bool is_held(std::int64_t messages, std::int64_t held_s, std::int64_t left_s) {
  store::Partition partition;
  partition.last_offset = messages - 1;
  store::CursorRow row;
  query::CursorState cursor;
  row.worker.emplace();
  row.batch_end = cursor.leased_to = 0;
  row.lease_acquired = 0;
  row.lease_expires = cursor.lease_expires = (held_s + left_s) * kSecondUs;
  return query::find_stall(partition, cursor, row, held_s * kSecondUs).has_value();
}

TEST(Stalls, ALeaseIsReportedSoonerTheMoreItDelays) {
  EXPECT_FALSE(is_held(1, 299, 3600));
  EXPECT_TRUE(is_held(1, 300, 1));
  EXPECT_FALSE(is_held(2, 59, 600));
  EXPECT_TRUE(is_held(2, 60, 1));
  EXPECT_FALSE(is_held(2, 1, 3600));
  EXPECT_TRUE(is_held(2, 2, 3600));
}

// Release 0.2 left the cursor behind the removed messages, and then refused every ack.
TEST(Stalls, TheExpiriesOfALeaseFarFromItsCursorAreNotBlamedOnTheMessage) {
  store::Partition partition;
  partition.log_start = partition.last_offset = 2'000'000;
  store::CursorRow row;
  row.worker.emplace();
  row.lease_expires = 0;
  row.attempt_offset = row.batch_end = partition.log_start;
  row.expiries = store::LeaseExpiries{.first = partition.log_start, .last = partition.log_start, .count = 5};
  EXPECT_FALSE(query::find_stall(partition, {}, row, kSecondUs));

  row.committed = partition.log_start - 1;
  EXPECT_EQ(query::find_stall(partition, {}, row, kSecondUs).value().cause,
            query::StallCause::expired_leases);
}

TEST(Stalls, ASecondExpiryMovesAPartitionOutOfTheConsumersBacklog) {
  testing::TestBroker node;
  node.push("q", "a", {"1"});
  node.push("q", "b", {"2", "3"});
  const auto after_crash = [&] {
    node.pop("q", "g");
    node.shift(61);
    return node.resources().summaries(testing::kTenant, "q").at(0).counts.value().flows.at("g");
  };
  EXPECT_EQ(after_crash().backlog.messages, 3);
  const query::GroupFlow flow = after_crash();
  EXPECT_EQ(flow.backlog.messages, 0);
  ASSERT_EQ(flow.stalls.size(), 1U);
  EXPECT_EQ(flow.stalls[0].cause, query::StallCause::expired_leases);
  EXPECT_EQ(flow.stalls[0].partitions, 2U);
  EXPECT_EQ(flow.stalls[0].partition, "b");
}

std::int64_t limited_of(testing::TestBroker& node) {
  return node.depth("q", "g").limited;
}

TEST(Limits, ARateIsReachedUntilHalfOfItsBurstIsAvailable) {
  testing::TestBroker node;
  node.configure("q", {{"rateLimit.messages", 1}, {"rateLimit.seconds", 1'000'000}, {"rateLimit.burst", 4}});
  node.push("q", "a", {"1", "2", "3", "4", "5"});
  EXPECT_EQ(limited_of(node), 0);
  node.ack("g", node.pop("q", "g"));
  node.push("q", "b", {"6", "7"});
  node.shift(1'500);
  EXPECT_EQ(limited_of(node), 3);
  const query::GroupFlow flow =
      node.resources().summaries(testing::kTenant, "q").at(0).counts.value().flows.at("g");
  EXPECT_EQ(flow.backlog.messages, 0);
  EXPECT_EQ(flow.limited.at(query::Limit::group_rate).partitions, 2U);
  node.shift(501);
  EXPECT_EQ(limited_of(node), 0);
}

TEST(Limits, APartitionsRateExplainsOnlyThatPartitionAndNotADelay) {
  testing::TestBroker node;
  node.configure("q", {{"partitionRateLimit.messages", 1}, {"partitionRateLimit.seconds", 1'000'000}});
  node.push("q", "a", {"1", "2"});
  node.ack("g", node.pop("q", "g"));
  node.push("q", "b", {"3", "4"});
  EXPECT_EQ(limited_of(node), 1);
  node.configure("q", {{"delayedProcessing", 500}});
  EXPECT_EQ(limited_of(node), 0);
  node.shift(1'100);
  EXPECT_EQ(limited_of(node), 1);
  node.shift(200);
  EXPECT_EQ(limited_of(node), 0);
}

}  // namespace
}  // namespace queen::broker::stalls_test
