// Tests claims that are delivered only in part because a message is unreadable.
#include <gtest/gtest.h>

#include "machine/tests/harness.h"

namespace queen::machine::partial_delivery_test {
namespace {

using namespace testing;

class PartialDelivery : public ::testing::Test {
 protected:
  PartialDelivery() { pid = node.push("p", {"a", "b", "c", "d", "e"}).pid; }
  PopOutcome pop(bool commit_on_delivery, std::uint32_t batch = 5) {
    PopCommand pop = node.pop_command(batch);
    pop.commit_on_delivery = commit_on_delivery;
    return node.one<PopOutcome>(std::move(pop));
  }
  ReleaseOutcome run(ReleaseCommand back, const Uuid& lease) {
    back.group = kQueueMode;
    back.lease_id = lease;
    return node.one<ReleaseOutcome>(std::move(back));
  }
  ReleaseOutcome settle(std::int64_t delivered, const Uuid& lease) {
    return run({{}, {}, {}, {}, {{pid, delivered}}}, lease);
  }

  Node node;
  Pid pid;
  Uuid lease() const { return *Uuid::parse(node.last_lease); }
};

// The pop itself must not commit, so that a crash before the messages are read redelivers them.
TEST_F(PartialDelivery, CommitOnDeliveryCommitsOnlyAfterRead) {
  pop(true);
  EXPECT_EQ(node.cursor(pid)->committed, -1);
  EXPECT_TRUE(node.cursor(pid)->worker);
  EXPECT_TRUE(settle(4, lease()).lost.empty());
  EXPECT_EQ(node.cursor(pid)->committed, 4);
  EXPECT_EQ(node.cursor(pid)->total_consumed, 5U);
  EXPECT_EQ(node.cursor(pid)->attempt_count, 0U);
  EXPECT_FALSE(node.cursor(pid)->worker);
  EXPECT_FALSE(node.pending(pid));
}

TEST_F(PartialDelivery, UnreadableMessagesAreNotCommitted) {
  pop(true);
  settle(1, lease());
  EXPECT_EQ(node.cursor(pid)->committed, 1);
  EXPECT_EQ(node.cursor(pid)->total_consumed, 2U);
  const auto again = pop(true);
  ASSERT_EQ(again.claims.size(), 1U);
  EXPECT_EQ(again.claims[0].first, 2U);
  EXPECT_EQ(again.claims[0].delivery_attempt, 1U);
}

TEST_F(PartialDelivery, EmptyDeliveryKeepsCursor) {
  pop(true);
  EXPECT_TRUE(settle(-1, lease()).lost.empty());
  EXPECT_EQ(node.cursor(pid)->committed, -1);
  EXPECT_FALSE(node.cursor(pid)->worker);
  EXPECT_EQ(node.cursor(pid)->attempt_count, 0U);
}

TEST_F(PartialDelivery, LostLeaseIsNotCommitted) {
  pop(true, 2);
  const Uuid first = lease();
  node.now += 3600 * kSecond;
  pop(true, 3);
  EXPECT_EQ(settle(1, first).lost, std::vector<Pid>{pid});
  EXPECT_EQ(node.cursor(pid)->committed, -1);
  EXPECT_EQ(node.lease_of(pid), lease().str());
}

TEST_F(PartialDelivery, AckOfDeliveredPartReleasesLease) {
  pop(false);
  const std::string lease_id = node.last_lease;
  run({{}, {}, {}, {{pid, 1}}, {}}, lease());
  EXPECT_EQ(node.cursor(pid)->batch_end, 1);
  AckCommand ack;
  ack.items = {node.ack_item(pid, "b", AckStatus::completed, lease_id)};
  EXPECT_TRUE(node.one<AckOutcome>(std::move(ack)).items[0].lease_released);
  EXPECT_EQ(node.cursor(pid)->committed, 1);
}

}  // namespace
}  // namespace queen::machine::partial_delivery_test
