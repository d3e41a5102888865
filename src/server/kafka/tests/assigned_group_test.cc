#include "kafka/groups/assigned_group.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "support/manual_clock.h"

namespace queen::kafka::assigned_group_test {
namespace {

constexpr Uuid kTopic{{1}}, kOther{{2}};

struct Consumer {
  std::string id;
  std::optional<std::string> instance{};
  std::int32_t epoch = 0;
  std::vector<std::int32_t> owned{};
};

class AssignedGroupTest : public ::testing::Test {
 protected:
  // Sends all fields, and acts on the response.
  Code beat(Consumer& consumer) {
    ConsumerGroupHeartbeatRequest request{"g", consumer.id, consumer.epoch, consumer.instance, {}, 5000};
    request.subscribed_topic_names.emplace(1, "t");
    request.topic_partitions.emplace().push_back({kTopic, consumer.owned});
    const auto find = [this](const TopicSubscription&) {
      return Reply<SubscribedTopics>(SubscribedTopics{{kTopic, {"t", partitions_}}});
    };
    const auto response = group_.heartbeat({request, find, 45'000, 3000});
    consumer.owned.clear();
    consumer.epoch = response ? std::max(response->member_epoch, 0) : 0;
    if (response && response->assignment)
      for (const auto& topic : response->assignment->topic_partitions) consumer.owned = topic.partitions;
    return response ? Code::none : response.error().code;
  }
  Code commit(const Consumer& consumer, std::int32_t number) {
    return group_.check({consumer.id, consumer.instance, consumer.epoch},
                        std::array{TopicPartition{kTopic, number}});
  }

  std::int32_t partitions_ = 2;
  ManualClock clock_;
  store::Store store_;
  broker::HeldMemory held_{store_, {}};
  const std::shared_ptr<broker::HeldAccount> account_ = held_.account("t");
  MemberMemory memory_{*account_};
  AssignedGroup group_{memory_, clock_, Sharing::exclusive, 0};
  Consumer a_{"a"}, b_{"b"};
};

TEST_F(AssignedGroupTest, AnEarlierEpochCommitsOnlyPartitionsThatTheMemberHasKept) {
  beat(a_);
  Consumer earlier = a_;
  for (Consumer* consumer : {&b_, &a_, &a_, &b_}) beat(*consumer);
  EXPECT_EQ(commit(earlier, a_.owned.at(0)), Code::none);
  EXPECT_EQ(commit(earlier, b_.owned.at(0)), Code::stale_member_epoch);
  EXPECT_EQ(beat(earlier), Code::fenced_member_epoch);
}

TEST_F(AssignedGroupTest, AMemberThatDoesNotRevokeInTimeIsRemoved) {
  for (Consumer* consumer : {&a_, &b_, &a_, &b_}) beat(*consumer);
  EXPECT_TRUE(b_.owned.empty());
  clock_.advance(5 * kSecondUs);
  group_.expire();
  beat(b_);
  EXPECT_EQ(b_.owned.size(), 2U);
  EXPECT_EQ(commit(a_, 0), Code::unknown_member_id);
}

TEST_F(AssignedGroupTest, AStaticMemberPassesItsPartitionsToItsSuccessorOnceItHasLeft) {
  a_.instance = "host";
  for (Consumer* consumer : {&a_, &b_, &a_, &a_, &b_}) beat(*consumer);
  const Consumer before = a_;
  Consumer successor{"a2", "host"};
  EXPECT_EQ(beat(successor), Code::unreleased_instance_id);
  a_.epoch = -2;
  for (Consumer* consumer : {&a_, &b_, &successor}) beat(*consumer);
  EXPECT_EQ(successor.owned, before.owned);
  EXPECT_EQ(successor.epoch, before.epoch);
}

TEST_F(AssignedGroupTest, ASubscriptionThatIsTooLargeIsRefused) {
  partitions_ = AssignedGroup::kAssignmentSizeMax;
  EXPECT_EQ(beat(a_), Code::group_max_size_reached);
  EXPECT_EQ(held_.bytes_of("t"), 0);
}

// Members come and go, responses are lost and the topic grows.
TEST_F(AssignedGroupTest, NoPartitionEverHasTwoOwnersAndTheGroupConverges) {
  SeededRandom random(1);
  std::vector<Consumer> consumers{{"a"}, {"b"}, {"c"}, {"d"}, {"e"}};
  for (int step = 1; step <= 5000; ++step) {
    Consumer& consumer = consumers[random.next() % consumers.size()];
    Consumer copy = consumer;
    const auto fate = random.next() % 10;
    if (fate == 0) consumer.epoch = -1;
    beat(fate == 1 ? copy : consumer);
    std::set<std::int32_t> owned;
    for (const Consumer& one : consumers)
      for (const std::int32_t number : one.owned) ASSERT_TRUE(owned.insert(number).second) << step;
    if (step % 275 == 0) ++partitions_;
  }
  for (int round = 0; round < 6; ++round)
    for (Consumer& consumer : consumers) beat(consumer);
  EXPECT_EQ(group_.state(), "Stable");
  for (const Consumer& consumer : consumers) EXPECT_EQ(consumer.owned.size(), 4U);
}

TEST(Assignor, UniformMovesOnlyWhatANewMemberNeeds) {
  auto before =
      assign_uniformly(std::array{AssignableTopic{kTopic, 12, {0, 1}}}, std::vector<PartitionSet>(3));
  const auto after = assign_uniformly(std::array{AssignableTopic{kTopic, 12, {0, 1, 2}}}, before);
  for (const PartitionSet& member : after) EXPECT_EQ(member.size(), 4U);
  for (const int member : {0, 1}) EXPECT_TRUE(std::ranges::includes(before[member], after[member]));
}

TEST(Assignor, UniformBalancesAcrossDifferentSubscriptions) {
  const std::vector<AssignableTopic> topics{{kTopic, 2, {0, 1}}, {kOther, 2, {1}}};
  EXPECT_EQ(assign_uniformly(topics, std::vector<PartitionSet>(2))[0],
            (PartitionSet{{kTopic, 0}, {kTopic, 1}}));
}

TEST(Assignor, RangeCoPartitions) {
  const std::vector<AssignableTopic> topics{{kTopic, 3, {0, 1}}, {kOther, 3, {0, 1}}};
  EXPECT_EQ(assign_ranges(topics, 2)[1], (PartitionSet{{kTopic, 2}, {kOther, 2}}));
}

}  // namespace
}  // namespace queen::kafka::assigned_group_test
