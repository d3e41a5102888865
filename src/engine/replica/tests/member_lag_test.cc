#include "replica/raft/peers/member_lag.h"

#include <gtest/gtest.h>

namespace queen::replica {
namespace {

class MemberLagTest : public testing::Test {
 protected:
  std::int64_t lag_at(std::int64_t now_us, std::uint64_t commit, std::uint64_t matched,
                      NodeId id = NodeId{2}) {
    LeaderView view{1, {}, EntryIndex{commit}, {}, 0, {{id, EntryIndex{matched}, 0}}};
    lag_.measure(view, now_us);
    return view.progress.front().lag_us;
  }
  MemberLag lag_;
};

TEST_F(MemberLagTest, IsTheAgeOfTheOldestEntryThatTheMemberLacks) {
  EXPECT_EQ(lag_at(100, 5, 5), 0);
  EXPECT_EQ(lag_at(900, 5, 5), 0);
  EXPECT_EQ(lag_at(1000, 6, 5), 0) << "the idle time does not count";
  EXPECT_EQ(lag_at(1200, 7, 5), 200);
  EXPECT_EQ(lag_at(1500, 7, 5), 500);
  EXPECT_EQ(lag_at(1600, 8, 0), 600) << "a new leader has not heard from it";
  EXPECT_EQ(lag_at(1700, 8, 6), 500);
  EXPECT_EQ(lag_at(1800, 8, 8), 0);
}

TEST_F(MemberLagTest, ANewMemberLagsFromWhenItWasAdded) {
  lag_at(100, 5, 5);
  lag_at(1000, 6, 0, NodeId{3});
  EXPECT_EQ(lag_at(1200, 7, 0, NodeId{3}), 200);
}

TEST_F(MemberLagTest, AMemberHasNoCopyUntilItAcknowledgesAnEntry) {
  const auto lacks_copy = [this](const MemberProgress& member) {
    LeaderView view{1, {}, EntryIndex{5}, {}, 0, {{NodeId{1}, EntryIndex{5}, 0}, member}};
    lag_.measure(view, 100);
    return view.progress.back().no_copy;
  };
  MemberProgress member{.id = {2}, .matched = {}, .last_ack_us = 0};
  EXPECT_FALSE(lacks_copy(member)) << "nothing is known of a member that was always silent";
  member.live = true;
  EXPECT_TRUE(lacks_copy(member));
  member.matched = EntryIndex{3};
  EXPECT_FALSE(lacks_copy(member));
  member.matched = {};
  EXPECT_FALSE(lacks_copy(member)) << "a new leader has not heard from it";
  member.other_directory = true;
  EXPECT_TRUE(lacks_copy(member));
  EXPECT_TRUE(lacks_copy({.id = {3}, .matched = {}, .last_ack_us = 0})) << "it has just been added";
}

TEST_F(MemberLagTest, StaysWithinATenthAfterALongTime) {
  constexpr std::int64_t kEnd = 100'000;
  for (std::int64_t now = 1; now <= kEnd; ++now) lag_at(now, static_cast<std::uint64_t>(now), 1);
  for (std::int64_t age = 1; age < kEnd - 1; age += 7) {
    const std::int64_t lag = lag_at(kEnd, kEnd, static_cast<std::uint64_t>(kEnd - age - 1));
    ASSERT_GE(lag, age);
    ASSERT_LE(lag, age + age / 10);
  }
}

}  // namespace
}  // namespace queen::replica
