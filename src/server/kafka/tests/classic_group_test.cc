#include "kafka/groups/classic_group.h"

#include <gtest/gtest.h>

#include "support/manual_clock.h"

namespace queen::kafka::classic_group_test {
namespace {

// A member's id is its name. Sessions last 10 s, and rebalances 30 s.
class ClassicGroupTest : public ::testing::Test {
 protected:
  static JoinGroupRequest request(std::string id = "", std::optional<std::string> instance = {}) {
    return {"g", 10'000, 30'000, std::move(id), std::move(instance), "connect", {{"range", "metadata"}}};
  }
  void join(const std::string& name, const JoinGroupRequest& sent = request(), std::int16_t version = 3) {
    joined_.erase(name);
    group_->join(
        {sent, version, name},
        {[this, name](JoinGroupResponse got) { joined_[name] = std::move(got); }, closed_.get_token()});
  }
  void sync(const std::string& name) {
    const SyncGroupRequest sent{.generation_id = joined_.at(name).generation_id,
                                .member_id = name,
                                .assignments = {{"a", "for a"}, {"b", "for b"}}};
    group_->sync(sent, {[this, name](SyncGroupResponse got) { synced_[name] = std::move(got); }});
  }
  Code beat(const std::string& name, std::int32_t generation,
            const std::optional<std::string>& instance = {}) {
    return group_->heartbeat({name, instance, generation});
  }
  // `alive` sends heartbeats meanwhile.
  void pass(int seconds, const std::string& alive = "") {
    for (int i = 0; i < seconds; ++i) {
      beat(alive, 1);
      clock_.advance(kSecondUs);
      group_->expire();
    }
  }
  // Generation 1, led by "a".
  void form(const std::optional<std::string>& instance_of_a = {}) {
    join("a", request("", instance_of_a));
    join("b");
    pass(3);
    sync("a");
    sync("b");
  }

  ManualClock clock_;
  store::Store store_;
  broker::HeldMemory held_{store_, {.consumer_bytes_max = 8 << 20}};
  const std::shared_ptr<broker::HeldAccount> account_ = held_.account("t");
  MemberMemory memory_{*account_, 1 << 20};
  std::stop_source closed_;
  std::map<std::string, JoinGroupResponse> joined_;
  std::map<std::string, SyncGroupResponse> synced_;
  std::optional<ClassicGroup> group_{std::in_place, memory_, clock_, 3 * kSecondUs};
};

TEST_F(ClassicGroupTest, TheFirstRebalanceWaitsForMoreMembersAndFollowersWaitForTheLeader) {
  join("a");
  pass(2);
  join("b");
  pass(2);
  EXPECT_TRUE(joined_.empty());
  pass(1);
  EXPECT_EQ(joined_.at("a").members.size(), 2U);
  EXPECT_TRUE(joined_.at("b").members.empty());
  sync("b");
  EXPECT_TRUE(synced_.empty());
  sync("a");
  EXPECT_EQ(synced_.at("b").assignment, "for b");
}

TEST_F(ClassicGroupTest, ANewerClientFirstGetsAnIdWhichExpiresUnlessItIsUsed) {
  join("a", request(), 4);
  EXPECT_EQ(joined_.at("a").error_code, Code::member_id_required);
  pass(10);
  EXPECT_EQ(held_.bytes_of("t"), 0);
  join("a", request("a"), 4);
  EXPECT_EQ(joined_.at("a").error_code, Code::unknown_member_id);
}

TEST_F(ClassicGroupTest, ASilentMemberIsRemovedAndItsGenerationEnds) {
  form();
  pass(9, "b");
  EXPECT_EQ(beat("b", 1), Code::none);
  pass(1, "b");
  EXPECT_EQ(beat("b", 1), Code::rebalance_in_progress);
  join("b", request("b"));
  EXPECT_EQ(joined_.at("b").leader, "b");
  EXPECT_EQ(beat("b", 1), Code::illegal_generation);
  EXPECT_EQ(beat("a", 2), Code::unknown_member_id);
}

TEST_F(ClassicGroupTest, AMemberThatOnlySendsHeartbeatsDelaysARebalanceUntilItsTimeout) {
  form();
  join("a", request("a"));
  pass(29, "b");
  EXPECT_FALSE(joined_.contains("a"));
  pass(1, "b");
  EXPECT_EQ(joined_.at("a").members.size(), 1U);
}

TEST_F(ClassicGroupTest, ALeaderThatNeverAssignsIsRemoved) {
  join("a");
  join("b");
  pass(3);
  sync("b");
  pass(30, "a");
  EXPECT_EQ(synced_.at("b").error_code, Code::rebalance_in_progress);
  EXPECT_EQ(beat("a", 1), Code::unknown_member_id);
}

TEST_F(ClassicGroupTest, ARestartedStaticLeaderKeepsItsAssignmentAndFencesItsPredecessor) {
  form("host");
  join("a2", request("", "host"), 5);
  EXPECT_NE(joined_.at("a2").leader, "a2");
  join("a3", request("", "host"), 9);
  EXPECT_TRUE(joined_.at("a3").skip_assignment);
  sync("a3");
  EXPECT_EQ(synced_.at("a3").assignment, "for a");
  EXPECT_EQ(beat("b", 1), Code::none);
  EXPECT_EQ(beat("a", 1, "host"), Code::fenced_instance_id);
  EXPECT_EQ(group_->leave("", "host"), Code::none);
  EXPECT_EQ(beat("b", 1), Code::rebalance_in_progress);
}

TEST_F(ClassicGroupTest, ARefusedMemberChangesNothing) {
  form();
  JoinGroupRequest other = request();
  other.protocols = {{"sticky", ""}};
  join("c", other);
  EXPECT_EQ(joined_.at("c").error_code, Code::inconsistent_group_protocol);
  other.protocols = {{"range", Bytes(memory_.bytes_max, 'x')}};
  join("c", other);
  EXPECT_EQ(joined_.at("c").error_code, Code::group_max_size_reached);
  broker::HeldCharge rest(*account_);
  ASSERT_EQ(rest.set((3 << 20) - held_.bytes_of("t")), std::nullopt);
  join("c");
  EXPECT_EQ(joined_.at("c").error_code, Code::coordinator_not_available);
  EXPECT_EQ(group_->describe().members.size(), 2U);
  EXPECT_EQ(group_->state(), "Stable");
}

TEST_F(ClassicGroupTest, MembersRebalanceWhileTheirTenantHasNoMemoryLeft) {
  form();
  broker::HeldCharge rest(*account_);
  ASSERT_EQ(rest.set((3 << 20) - held_.bytes_of("t")), std::nullopt);
  join("a", request("a"));
  join("b", request("b"));
  EXPECT_NE(rest.set(rest.bytes() + 1), std::nullopt);
  sync("a");
  EXPECT_EQ(joined_.at("a").generation_id, 2);
  EXPECT_EQ(synced_.at("a").error_code, Code::none);
  EXPECT_EQ(group_->state(), "Stable");
}

TEST_F(ClassicGroupTest, AWaitEndsWithItsConnectionAndWithTheGroup) {
  join("a");
  std::exchange(closed_, {}).request_stop();
  join("b");
  pass(1);
  EXPECT_EQ(joined_.at("a").error_code, Code::not_coordinator);
  group_.reset();
  EXPECT_EQ(joined_.at("b").error_code, Code::not_coordinator);
  EXPECT_EQ(held_.bytes_of("t"), 0);
}

}  // namespace
}  // namespace queen::kafka::classic_group_test
