#include "machine/tests/harness.h"

namespace queen::machine::testing::kafka_groups_test {
namespace {

class KafkaGroupsTest : public ::testing::Test, protected Node {
 protected:
  void SetUp() override { push("0", {"a", "b"}); }

  ErrorCode code_of(auto body) { return run({command(std::move(body))}).at(0).code; }
  ErrorCode commit(std::int64_t offset) {
    TransactionCommand body;
    body.positions.push_back(kafka_position("q", 0, "g", offset, ""));
    return code_of(body);
  }
  PopCommand share_pop() {
    PopCommand body = pop_command();
    body.group = "g";
    body.share = true;
    body.partitions_max = body.batch;
    body.subscription.mode = Subscription::Mode::all;
    body.queue_uuid = store.find_queue(kTenant, "q")->row->uuid;
    return body;
  }
  std::vector<PopClaim> limited_pop(std::uint32_t limit) {
    PopCommand body = share_pop();
    body.delivery_limit = limit;
    return one<PopOutcome>(body).claims;
  }
  // Returns whether the message "a" has become a dead letter.
  bool limited_ack(const PopClaim& claim, AckStatus status) {
    const AckCommand body{"g", {ack_item(claim.pid, "a", status, last_lease)}, {}, true};
    const AckItemOutcome item = one<AckOutcome>(body).items.at(0);
    EXPECT_TRUE(item.success);
    return item.dlq;
  }
};

TEST_F(KafkaGroupsTest, AGroupEitherCommitsOffsetsOrPops) {
  EXPECT_EQ(commit(1), ErrorCode::none);
  EXPECT_EQ(data_version_of(entries.back().effects.front()), 12U);
  EXPECT_EQ(code_of(share_pop()), ErrorCode::conflict);
  EXPECT_EQ(commit(-1), ErrorCode::none);
  EXPECT_EQ(code_of(share_pop()), ErrorCode::none);
  EXPECT_EQ(commit(1), ErrorCode::conflict);
}

TEST_F(KafkaGroupsTest, ASharePopLeasesOneMessageOfEachOfManyPartitions) {
  for (int i = 1; i < 100; ++i) push(std::to_string(i), {"a", "b"});
  const auto claims = one<PopOutcome>(share_pop()).claims;
  ASSERT_EQ(claims.size(), 100U);
  for (const PopClaim& claim : claims) EXPECT_EQ(claim.last, 0U);

  EXPECT_EQ(one<RenewOutcome>(RenewCommand{last_lease, 600, {claims[7].pid}}).renewed, 1U);
  now += 100 * kSecond;
  EXPECT_EQ(one<PopOutcome>(share_pop()).claims.size(), 99U);
}

TEST_F(KafkaGroupsTest, WithMaxDeliveriesASharePopDeliversAnExpiredMessageAlone) {
  configure({{"maxDeliveries", 3}});
  push("1", {"a"});
  EXPECT_EQ(one<PopOutcome>(share_pop()).claims.size(), 2U);
  now += 1000 * kSecond;
  push("2", {"a"});
  for (int i = 0; i < 3; ++i) EXPECT_EQ(one<PopOutcome>(share_pop()).claims.size(), 1U);
}

TEST_F(KafkaGroupsTest, ADeliveryLimitCountsEveryDeliveryThatWasSent) {
  configure({{"retryDelay", 0}});
  limited_ack(limited_pop(3).at(0), AckStatus::retry);
  limited_ack(limited_pop(3).at(0), AckStatus::failed);
  const Pid unsent = limited_pop(3).at(0).pid;
  one<ReleaseOutcome>(ReleaseCommand{"g", Uuid::parse(last_lease).value(), {unsent}, {}, {}});
  const PopClaim last = limited_pop(3).at(0);
  EXPECT_EQ(last.delivery_attempt, 3U);
  EXPECT_FALSE(last.exhausted);
  now += 1000 * kSecond;
  EXPECT_TRUE(limited_pop(3).at(0).exhausted);
}

TEST_F(KafkaGroupsTest, TheLastDeliveryIsAloneUnlessItIsTheFirst) {
  push("1", {"a"});
  EXPECT_EQ(limited_pop(1).size(), 2U);
  now += 1000 * kSecond;
  EXPECT_EQ(limited_pop(3).size(), 2U);
  now += 1000 * kSecond;
  for (int i = 0; i < 2; ++i) EXPECT_EQ(limited_pop(3).size(), 1U);
}

TEST_F(KafkaGroupsTest, ADeliveryLimitReplacesOnlyTheDefaultRetryLimitAndDropsNothing) {
  configure({{"retryDelay", 0}, {"deadLetterQueue", 0}, {"dlqAfterMaxRetries", 0}});
  for (int i = 0; i < 6; ++i) EXPECT_FALSE(limited_ack(limited_pop(10).at(0), AckStatus::failed));
  configure({{"retryLimit", 6}});
  EXPECT_TRUE(limited_ack(limited_pop(10).at(0), AckStatus::failed));
}

TEST_F(KafkaGroupsTest, AValidSeekRegistersAShareGroupButDoesNotMoveAConsumerGroup) {
  SeekCommand seek{"q", "g", "0", {}, 0, 0, {}, 3, Subscription()};
  EXPECT_EQ(code_of(seek), ErrorCode::bad_request);
  EXPECT_EQ(commit(2), ErrorCode::none);
  seek.offset = 1;
  EXPECT_EQ(code_of(seek), ErrorCode::conflict);
  EXPECT_EQ(commit(-1), ErrorCode::none);
  EXPECT_EQ(code_of(seek), ErrorCode::none);
  EXPECT_EQ(commit(2), ErrorCode::conflict);
  EXPECT_EQ(limited_pop(5).at(0).first, 1U);
}

TEST_F(KafkaGroupsTest, ASharePopNeitherCreatesATopicNorReadsItsSuccessor) {
  PopCommand body = share_pop();
  body.queue_uuid = {};
  EXPECT_EQ(code_of(body), ErrorCode::not_found);
  body.queue = "deleted";
  EXPECT_EQ(code_of(body), ErrorCode::not_found);
}

}  // namespace
}  // namespace queen::machine::testing::kafka_groups_test
