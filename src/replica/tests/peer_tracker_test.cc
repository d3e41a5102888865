#include "replica/raft/peers/peer_tracker.h"

#include <gtest/gtest.h>

#include "support/manual_executor.h"

namespace queen::replica {
namespace {

class PeerTrackerTest : public testing::Test, private ConsensusHost {
 protected:
  // Puts in force a membership of node 1 and, unless its `directory_id` is 0, the learner 2.
  void set_membership(std::uint64_t index, std::uint64_t directory_id) {
    Membership membership{EntryIndex{index}, 1, 1, {{NodeId{1}, true, "", "", 1}}};
    if (directory_id != 0) membership.members.push_back({NodeId{2}, false, "", "", directory_id});
    const EntryIndex last = membership.index;
    const RecoveredLog log{{1, {}, last}, last, last, last, {{last, 1}}, membership, {}};
    context_.consensus =
        std::make_unique<Consensus>(Consensus::Config{NodeId{1}}, log, static_cast<ConsensusHost&>(*this));
    peers_.on_membership();
  }

  bool accepts_acknowledgment(std::uint64_t index, std::uint64_t term = 1) const {
    RaftMessage response;
    response.kind = RaftMessage::Kind::append_response;
    response.index = index;
    response.term = term;
    PeerMessage message;
    message.body = response;
    return !peers_.is_from_predecessor(NodeId{2}, message);
  }

 private:
  bool save(const HardState&) override { return true; }
  EntryPtr make_blank(EntryIndex, std::uint64_t) override { return nullptr; }
  void write(std::uint64_t, std::vector<EntryPtr>) override {}
  void send(const RaftMessage&) override {}
  void replicate(const RaftMessage&, std::uint64_t) override {}
  EntryIndex snapshot_for(NodeId) override { return {}; }
  void offer_snapshot(NodeId) override {}
  void on_membership(const Membership&) override {}
  void on_read_confirmed(std::uint64_t) override {}

  RaftSettings settings_;
  ManualClock clock_;
  ManualExecutor thread_{clock_};
  SeededRandom random_{1};
  PeerLinks links_{settings_, clock_};
  RaftContext context_{settings_, thread_, random_, links_, Logger(null_log(), "raft")};
  PeerTracker peers_{context_};
};

// Otherwise the leader would take the empty node for one that has caught up, and promote it.
TEST_F(PeerTrackerTest, IgnoresALateAcknowledgmentOfAReplacedMember) {
  set_membership(10, 7);
  set_membership(46, 0);
  set_membership(48, 9);
  EXPECT_FALSE(accepts_acknowledgment(45));
  EXPECT_TRUE(accepts_acknowledgment(48));
}

// Otherwise that node would never follow a leader again.
TEST_F(PeerTrackerTest, AcceptsTheResponseOfANodeInALaterTerm) {
  set_membership(46, 0);
  set_membership(48, 9);
  EXPECT_TRUE(accepts_acknowledgment(0, 2));
}

TEST_F(PeerTrackerTest, AcceptsAMemberThatIsBehindALaterMembership) {
  set_membership(10, 7);
  EXPECT_TRUE(accepts_acknowledgment(5));
  set_membership(20, 7);
  EXPECT_TRUE(accepts_acknowledgment(5));
}

}  // namespace
}  // namespace queen::replica
