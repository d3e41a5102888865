#include "replica/raft/peers/peer_tracker.h"

#include "replica/tests/raft_context_fixture.h"

namespace queen::replica {
namespace {

class PeerTrackerTest : public RaftContextFixture {
 protected:
  void set_membership(std::uint64_t index, std::uint64_t directory_id) {
    restart_with(index, directory_id);
    peers_.on_membership();
  }

  bool accepts_acknowledgment(std::uint64_t index, std::uint64_t term = 1) const {
    RaftMessage response;
    response.kind = RaftMessage::Kind::append_response;
    response.index = index;
    response.term = term;
    PeerMessage message;
    message.body = response;
    return !peers_.is_from_predecessor(kLearner, message);
  }

  bool has_other_directory_after(const NodeInfo& info) {
    PeerMessage message;
    message.body = info;
    peers_.heard(kLearner, message);
    return peers_.own_view().progress.back().other_directory;
  }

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

TEST_F(PeerTrackerTest, OnlyARefusalOfTheCurrentDirectoryMarksItAsLost) {
  set_membership(48, 9);
  commit();
  EXPECT_FALSE(has_other_directory_after({.directory_id = 8, .membership = {}, .responds_to = 7}));
  EXPECT_TRUE(has_other_directory_after({.directory_id = 8, .membership = {}, .responds_to = 9}));
}

}  // namespace
}  // namespace queen::replica
