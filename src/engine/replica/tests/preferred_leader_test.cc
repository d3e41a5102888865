#include <gtest/gtest.h>

#include "replica/raft/leadership.h"

namespace queen::replica::preferred_leader_test {
namespace {

constexpr std::int64_t kSecond = 1'000'000;

// Node 1 leads group 4. The voters are 1, 3 and 4, so node 3 is preferred.
class PreferredLeaderTest : public ::testing::Test {
 protected:
  PreferredLeaderTest() {
    for (const std::uint64_t id : {1, 2, 3, 4})
      membership.members.push_back({NodeId{id}, id != 2, "", "", id});
  }
  std::uint64_t target_at(std::int64_t seconds, std::uint64_t term = 1, NodeId self = NodeId{1}) {
    return preferred.next_transfer({self, term, EntryIndex{100}, membership, progress}, seconds * kSecond)
        .value_or(NodeId{})
        .value;
  }

  PreferredLeader preferred{4};
  Membership membership;
  std::vector<MemberProgress> progress{{NodeId{3}, EntryIndex{36}, kSecond, true, false}};
};

TEST_F(PreferredLeaderTest, CountsOnlyVoters) {
  EXPECT_EQ(target_at(0, 1, NodeId{3}), 0U);
  EXPECT_EQ(target_at(0), 3U);
}

TEST_F(PreferredLeaderTest, WaitsUntilTheVoterRespondsAndHasCaughtUp) {
  progress[0].matched = EntryIndex{35};
  EXPECT_EQ(target_at(0), 0U);
  progress[0].matched = EntryIndex{100};
  progress[0].last_ack_us = kSecond + 1;
  EXPECT_EQ(target_at(0), 0U);
}

TEST_F(PreferredLeaderTest, DoesNotReturnLeadershipForAMinute) {
  preferred.on_handed_over(NodeId{3}, 5 * kSecond);
  EXPECT_EQ(target_at(64), 0U);
  EXPECT_EQ(target_at(65), 3U);
}

TEST_F(PreferredLeaderTest, DoublesTheIntervalBetweenAttemptsWithinATerm) {
  std::vector<std::int64_t> attempts;
  for (std::int64_t second = 0; second < 170; ++second)
    if (target_at(second, second < 100 ? 1 : 2) != 0) attempts.push_back(second);
  EXPECT_EQ(attempts, (std::vector<std::int64_t>{0, 10, 30, 70, 150, 160}));
}

}  // namespace
}  // namespace queen::replica::preferred_leader_test
