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

  void lead() {
    settings_.log_keep = 1;
    set_membership(10, 7);
    commit();
  }
  // A quarter of the hold passes, in which the leader and the learner get that many entries. Returns whether
  // the log is kept for the learner.
  bool holds_log_after(int written, std::uint64_t copied) {
    clock_.advance(settings_.purge_hold_us / 4);
    Consensus& consensus = *context_.consensus;
    for (int i = 0; i < written; ++i, commit())
      consensus.propose(
          {make_blank_entry(EntryIndex{consensus.status().last.value + 1}, consensus.status().term, 0)});
    RaftMessage response;
    response.kind = RaftMessage::Kind::append_response;
    response.from = kLearner;
    response.to = context_.self();
    response.term = consensus.status().term;
    response.index = matched_ += copied;
    consensus.receive(response);
    consensus.flush();
    peers_.track_progress();
    return peers_.purge_floor().value == matched_;
  }

  std::uint64_t matched_ = 10;
  PeerTracker peers_{context_};
};

TEST_F(PeerTrackerTest, KeepsTheLogForALearnerUnlessItFallsEverFurtherBehind) {
  lead();
  EXPECT_TRUE(holds_log_after(100, 1));
  for (int i = 0; i < 8; ++i) EXPECT_TRUE(holds_log_after(2, 3));
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(holds_log_after(3, 2));
  EXPECT_FALSE(holds_log_after(3, 2));
}

TEST_F(PeerTrackerTest, KeepsTheLogDuringATransferUnlessAVoterLacksSpace) {
  lead();
  for (int i = 0; i < 8; ++i, peers_.on_snapshot_progress(kLearner)) EXPECT_TRUE(holds_log_after(2, 0));
  context_.voter_lacks_space = true;
  EXPECT_FALSE(holds_log_after(2, 0));
}

// Otherwise the leader would take the empty node for one that has caught up, and promote it.
TEST_F(PeerTrackerTest, IgnoresALateAcknowledgmentOfAReplacedMember) {
  set_membership(10, 7);
  set_membership(46, 0);
  set_membership(48, 9);
  EXPECT_FALSE(accepts_acknowledgment(45));
  EXPECT_TRUE(accepts_acknowledgment(48));
}

TEST_F(PeerTrackerTest, TheCommonDataVersionIsTheHighestThatEveryLiveMemberReads) {
  settings_.data_version_max = 14;
  set_membership(10, 7);
  EXPECT_EQ(peers_.common_data_version(), 0U) << "the learner has not responded";
  RaftMessage response;
  response.kind = RaftMessage::Kind::heartbeat_response;
  response.term = 1;
  PeerMessage message;
  message.body = response;
  for (const std::uint32_t version : {12U, 13U, 15U}) {
    message.data_version_max = version;
    peers_.heard(kLearner, message);
    EXPECT_EQ(peers_.common_data_version(), std::min(version, 14U));
  }
}

TEST_F(PeerTrackerTest, ANodeFromBeforeTheFirstReleaseIsRefused) {
  PeerMessage message;
  message.data_version_max = 11;
  EXPECT_EQ(links_.accept(kLearner, message).error().code, Errc::invalid);
  message.data_version_max = 12;
  EXPECT_TRUE(links_.accept(kLearner, message));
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
