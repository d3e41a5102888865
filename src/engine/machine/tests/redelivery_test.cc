// Tests retryDelay and maxDeliveries.
#include "machine/tests/harness.h"

namespace queen::machine::redelivery_test {
namespace {

using namespace testing;

class Redelivery : public ::testing::Test {
 protected:
  void start(std::map<std::string, std::optional<std::int64_t>> options) {
    node.configure(std::move(options));
    pid = node.push("p", {"a", "b", "c"}).pid;
    node.pop();
  }
  void ack(const std::string& id, AckStatus status) {
    AckCommand command;
    command.items.push_back(node.ack_item(pid, id, status, node.last_lease));
    ASSERT_TRUE(node.one<AckOutcome>(std::move(command)).items.at(0).success);
  }
  // The next claim as "first..last", with "!" if it is to be dead-lettered.
  std::string next() {
    const PopOutcome out = node.pop();
    if (out.claims.empty()) return "none";
    const PopClaim& claim = out.claims[0];
    return std::to_string(claim.first) + ".." + std::to_string(claim.last) + (claim.exhausted ? "!" : "");
  }
  std::string next_after_expiry() {
    node.now += 1000 * kSecond;
    return next();
  }

  Node node;
  Pid pid;
};

TEST_F(Redelivery, RetryDelayAppliesPerGroup) {
  start({{"retryDelay", 3000}});
  node.now += kSecond;
  ack("a", AckStatus::failed);
  node.push("p", {"d"});
  const std::int64_t due = node.now + 3 * kSecond;
  EXPECT_EQ(node.pop().recheck_at, due);
  PopCommand pinned = node.pop_command();
  pinned.partition = "p";
  EXPECT_TRUE(node.one<PopOutcome>(pinned).claims.empty());
  pinned.group = "other";
  pinned.subscription.mode = Subscription::Mode::all;
  EXPECT_EQ(node.one<PopOutcome>(pinned).claims.size(), 1U);
  node.now = due - 1;
  EXPECT_EQ(next(), "none");
  node.now = due;
  EXPECT_EQ(next(), "0..3");
}

TEST_F(Redelivery, NoDelayAfterRetryExpiryOrDeadLetter) {
  start({{"retryDelay", 2'000'000'000}, {"retryLimit", 0}});
  ack("a", AckStatus::retry);
  EXPECT_EQ(next(), "0..2");
  EXPECT_EQ(next_after_expiry(), "0..2");
  ack("a", AckStatus::failed);
  EXPECT_EQ(next(), "1..2");
}

TEST_F(Redelivery, OnlyTheMessageThatKeepsExpiringIsExhausted) {
  start({{"maxDeliveries", 3}});
  node.push("p", {"d", "e"});
  EXPECT_EQ(next_after_expiry(), "0..0");
  ack("a", AckStatus::completed);
  EXPECT_EQ(next(), "1..1");
  EXPECT_EQ(next_after_expiry(), "1..1");
  EXPECT_EQ(next_after_expiry(), "1..1!");
  ack("b", AckStatus::dlq);
  EXPECT_EQ(next(), "2..2");
  ack("c", AckStatus::completed);
  EXPECT_EQ(next(), "3..4");
}

TEST_F(Redelivery, AMessageMustHaveExpiredAloneToBeExhausted) {
  start({});
  for (int i = 0; i < 3; ++i) EXPECT_EQ(next_after_expiry(), "0..2");
  node.configure({{"maxDeliveries", 1}});
  EXPECT_EQ(next_after_expiry(), "0..0");
  EXPECT_EQ(next_after_expiry(), "0..0!");
}

TEST_F(Redelivery, NacksDoNotCountAsExpiries) {
  start({{"maxDeliveries", 1}});
  for (int i = 0; i < 3; ++i) {
    ack("a", AckStatus::retry);
    EXPECT_EQ(next(), "0..2");
  }
}

}  // namespace
}  // namespace queen::machine::redelivery_test
