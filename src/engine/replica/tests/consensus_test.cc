// Tests one Consensus object, node 1, with hand-written messages.
#include "replica/raft/consensus/consensus.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "replica/raft/consensus/doubt.h"
#include "replica/raft/consensus/pending_writes.h"
#include "replica/tests/consensus_cluster.h"

namespace queen::replica::consensus_test {
namespace {

using namespace consensus_testing;
using Kind = RaftMessage::Kind;

struct RecordingHost final : ConsensusHost {
  bool save(const HardState& state) override {
    if (!save_fails) saved = state;
    return !save_fails;
  }
  EntryPtr make_blank(EntryIndex index, std::uint64_t term) override { return make_entry(index.value, term); }
  void write(std::uint64_t number, std::vector<EntryPtr> entries) override {
    last_write = number;
    written = std::move(entries);
  }
  void send(const RaftMessage& message) override { sent.push_back(message); }
  void replicate(const RaftMessage& append, std::uint64_t) override { sent.push_back(append); }
  EntryIndex snapshot_for(NodeId) override { return {}; }
  void offer_snapshot(NodeId) override {}
  void on_membership(const Membership& membership) override {
    EXPECT_EQ(saved.membership_commit, membership.index);
    memberships.push_back(membership);
  }
  void on_read_confirmed(std::uint64_t round) override { confirmed_round = round; }

  bool save_fails = false;
  HardState saved;
  std::uint64_t last_write = 0, confirmed_round = 0;
  std::vector<EntryPtr> written;  // by the last write
  std::vector<RaftMessage> sent;
  std::vector<Membership> memberships;
};

RaftMessage from_node_2(Kind kind, std::uint64_t term, std::uint64_t index = 0, std::uint64_t log_term = 0) {
  RaftMessage message;
  message.kind = kind;
  message.from = {2};
  message.to = {1};
  message.term = term;
  message.index = index;
  message.log_term = log_term;
  return message;
}

// Returns an append of entries that follow entry 1.
RaftMessage append_of(std::uint64_t term, std::vector<EntryPtr> entries, std::uint64_t commit = 0) {
  RaftMessage message = from_node_2(Kind::append, term, 1, 1);
  message.entries = std::move(entries);
  message.commit = commit;
  return message;
}

TestDisk founded(std::uint64_t voters) {
  return TestDisk::from({1, 1, founders(voters)}, {});
}

class ConsensusNode : public ::testing::Test {
 protected:
  ConsensusNode() { start(founded(3)); }

  void start(const TestDisk& disk) {
    host_ = {};
    host_.saved = disk.state;
    node_.emplace(Consensus::Config{{1}, kElectionTicks, kHeartbeatTicks, 1}, disk.recover(), host_);
    node_->flush();
  }
  void receive(const RaftMessage& message) {
    node_->receive(message);
    node_->flush();
  }
  void finish_writes() {
    node_->persisted(host_.last_write);
    node_->flush();
  }
  void tick(std::uint32_t ticks) {
    for (std::uint32_t i = 0; i < ticks; ++i) node_->tick();
    node_->flush();
  }
  // Wins term 2. The blank entry 2 is durable here, but not committed.
  void win_election() {
    tick(2 * kElectionTicks);
    receive(from_node_2(Kind::pre_vote_response, 2));
    receive(from_node_2(Kind::vote_response, 2));
    finish_writes();
    ASSERT_TRUE(node_->status().leads);
  }
  void acknowledge(std::uint64_t index) { receive(from_node_2(Kind::append_response, 2, index)); }
  std::size_t sent(Kind kind) const {
    return static_cast<std::size_t>(std::ranges::count(host_.sent, kind, &RaftMessage::kind));
  }

  RecordingHost host_;
  std::optional<Consensus> node_;
};

TEST_F(ConsensusNode, OnlyVoterLeadsAfterTheFirstFlush) {
  start(founded(1));
  EXPECT_TRUE(node_->status().leads);
  EXPECT_EQ(host_.saved.term, 2U);
  EXPECT_EQ(node_->status().commit.value, 1U);
  finish_writes();
  EXPECT_EQ(node_->status().durable_commit.value, 2U);
}

TEST_F(ConsensusNode, OnlyVoterIgnoresTimeoutNowWhileAWriteIsPending) {
  start(founded(1));
  node_->step_down();
  receive(from_node_2(Kind::timeout_now, 2));
  EXPECT_FALSE(node_->status().leads);
}

// As after a forced recovery.
TEST_F(ConsensusNode, StartsWithASavedMembershipThatChangesSeveralMembers) {
  TestDisk disk = founded(5);
  disk.log.write({make_entry(2, 1), make_entry(3, 2, founders(1))});
  disk.state = {2, {}, {3}};
  start(disk);
  EXPECT_TRUE(node_->status().leads);
  EXPECT_EQ(node_->status().durable_commit.value, 3U);
  EXPECT_EQ(node_->membership().index.value, 3U);
  EXPECT_TRUE(host_.memberships.empty());
}

// The last entry may be truncated later, and a second restart could then no longer tell.
TEST_F(ConsensusNode, SavesThatTheSecondToLastMembershipIsCommitted) {
  TestDisk disk = founded(3);
  disk.log.write({make_entry(2, 1, founders(4)), make_entry(3, 1, founders(5))});
  start(disk);
  EXPECT_EQ(node_->status().commit.value, 2U);
  EXPECT_EQ(host_.saved.membership_commit.value, 2U);
}

TEST_F(ConsensusNode, ReportsALeaderThatContradictsACommittedEntry) {
  TestDisk disk = TestDisk::from({5, 2, founders(3)}, {2, {}, {1}});
  disk.log.write({make_entry(6, 2)});
  disk.checkpoint.index = 6;
  start(disk);
  for (const std::uint64_t index : {3, 6})  // purged, and not purged
    EXPECT_EQ(node_->receive(from_node_2(Kind::append, 3, index, 3)), Consensus::Received::contradicted);
  EXPECT_EQ(node_->receive(from_node_2(Kind::append, 3, 3, 1)), Consensus::Received::ok);
  EXPECT_EQ(node_->receive(from_node_2(Kind::append, 3, 7, 3)), Consensus::Received::ok);
}

// The node had acknowledged the leader's entry 2, and was then restored from a copy that has an overruled
// one.
TEST_F(ConsensusNode, DoesNotCommitAnotherEntryThanTheHeartbeatMeans) {
  TestDisk disk = founded(3);
  disk.log.write({make_entry(2, 2)});
  start(disk);
  RaftMessage heartbeat = from_node_2(Kind::heartbeat, 3);
  heartbeat.commit = 2;
  heartbeat.commit_term = 3;
  EXPECT_EQ(node_->receive(heartbeat), Consensus::Received::lost_entries);
  EXPECT_EQ(node_->status().commit.value, 1U);
}

TEST_F(ConsensusNode, RestartedNodeIgnoresCandidatesForOneElectionTimeout) {
  tick(kElectionTicks - 1);
  receive(from_node_2(Kind::pre_vote, 2, 1, 1));
  receive(from_node_2(Kind::vote, 2, 1, 1));
  EXPECT_TRUE(host_.sent.empty());
  tick(1);
  receive(from_node_2(Kind::vote, 2, 1, 1));
  EXPECT_EQ(sent(Kind::vote_response), 1U);
  EXPECT_EQ(host_.saved.vote.value, 2U);
}

TEST_F(ConsensusNode, EmptyNodeRespondsToALeaderButNeverVotes) {
  start({});
  tick(3 * kElectionTicks);
  RaftMessage request = from_node_2(Kind::vote, 2, 1, 1);
  request.transfer = true;
  receive(request);
  ASSERT_EQ(host_.sent.size(), 1U);
  EXPECT_TRUE(std::exchange(host_.sent, {})[0].reject);

  receive(from_node_2(Kind::heartbeat, 2));
  receive(append_of(2, {make_entry(2, 2)}));
  ASSERT_EQ(host_.sent.size(), 2U);
  EXPECT_EQ(host_.sent[0].kind, Kind::heartbeat_response);
  EXPECT_TRUE(host_.sent[1].reject);
}

TEST_F(ConsensusNode, AcknowledgesAndAppliesEntriesOnlyOnceTheyAreDurable) {
  receive(append_of(2, {make_entry(2, 2)}, 2));
  receive(append_of(2, {make_entry(2, 2)}, 2));  // nothing to write, but it must still wait
  receive(from_node_2(Kind::heartbeat, 2));
  EXPECT_EQ(sent(Kind::heartbeat_response), 1U);
  EXPECT_EQ(sent(Kind::append_response), 0U);
  EXPECT_EQ(node_->status().durable_commit.value, 1U);
  finish_writes();
  EXPECT_EQ(sent(Kind::append_response), 2U);
  EXPECT_EQ(node_->status().durable_commit.value, 2U);
}

TEST_F(ConsensusNode, HoldsABoundedNumberOfMessagesForAStalledDisk) {
  const RaftMessage append = append_of(2, {make_entry(2, 2)});
  for (std::size_t i = 0; i < PendingWrites::kHeldMessagesMax + 10; ++i) receive(append);
  finish_writes();
  EXPECT_EQ(host_.sent.size(), PendingWrites::kHeldMessagesMax);
}

TEST_F(ConsensusNode, RestoredEntryIsNotDurableWhileTheWriteThatReplacesItIsPending) {
  const EntryPtr entry = make_entry(2, 2);
  receive(append_of(2, {entry}));
  const std::uint64_t first_write = host_.last_write;
  receive(append_of(3, {make_entry(2, 3)}));
  receive(append_of(4, {entry}, 2));
  node_->persisted(first_write);
  node_->flush();
  EXPECT_EQ(node_->status().durable_commit.value, 1U);
  finish_writes();
  EXPECT_EQ(node_->status().durable_commit.value, 2U);
}

TEST_F(ConsensusNode, PassesEntriesToTheHostAndKeepsNone) {
  const EntryPtr entry = make_entry(2, 2);
  receive(append_of(2, {entry}));
  EXPECT_EQ(std::exchange(host_.written, {}), std::vector{entry});
  EXPECT_EQ(entry.use_count(), 1);
}

TEST_F(ConsensusNode, DoesNothingAfterASaveFails) {
  host_.save_fails = true;
  receive(append_of(2, {make_entry(2, 2)}));
  host_.save_fails = false;
  receive(from_node_2(Kind::heartbeat, 2));
  tick(3 * kElectionTicks);
  EXPECT_TRUE(host_.written.empty());
  EXPECT_TRUE(host_.sent.empty());
}

TEST_F(ConsensusNode, RefusesProposalsThatDoNotContinueItsOwnLog) {
  receive(from_node_2(Kind::heartbeat, 1));
  EXPECT_FALSE(node_->propose({make_entry(2, 1)}));
  win_election();
  EXPECT_FALSE(node_->propose({}));
  EXPECT_FALSE(node_->propose({make_entry(3, 1)}));
  EXPECT_FALSE(node_->propose({make_entry(3, 2), make_entry(5, 2)}));
  EXPECT_TRUE(node_->propose({make_entry(3, 2), make_entry(4, 2)}));
}

TEST_F(ConsensusNode, ChangesOneMemberAtATimeAfterCommittingInItsTerm) {
  win_election();
  EXPECT_FALSE(node_->propose({make_entry(3, 2, founders(4))}));
  acknowledge(2);
  EXPECT_FALSE(node_->propose({make_entry(3, 2, founders(5))}));
  EXPECT_FALSE(node_->propose({make_entry(3, 2, founders(4)), make_entry(4, 2)}));
  EXPECT_TRUE(node_->propose({make_entry(3, 2, founders(4))}));
  EXPECT_FALSE(node_->propose({make_entry(4, 2, founders(2))}));
  EXPECT_EQ(node_->status().last.value, 3U);
}

TEST_F(ConsensusNode, ReportsAMembershipEntryThatChangesNoMember) {
  win_election();
  acknowledge(2);
  Membership upgraded = founders(3);
  upgraded.data_version = 2;
  ASSERT_TRUE(node_->propose({make_entry(3, 2, upgraded)}));
  node_->flush();
  finish_writes();
  EXPECT_TRUE(host_.memberships.empty());
  acknowledge(3);
  ASSERT_EQ(host_.memberships.size(), 1U);
  EXPECT_EQ(node_->membership().data_version, 2U);
}

TEST_F(ConsensusNode, ConfirmsOnlyReadRoundsThatItStartedAfterCommittingInItsTerm) {
  win_election();
  RaftMessage response = from_node_2(Kind::heartbeat_response, 2);
  node_->read_round(1);
  acknowledge(2);
  node_->read_round(2);
  for (const std::uint64_t round : {0, 1, 3}) {
    response.read_round = round;
    receive(response);
  }
  EXPECT_EQ(host_.confirmed_round, 0U);
  response.read_round = 2;
  receive(response);
  EXPECT_EQ(host_.confirmed_round, 2U);
}

TEST_F(ConsensusNode, SendsNoQueuedAppendAfterLosingLeadership) {
  win_election();
  acknowledge(2);
  host_.sent.clear();
  ASSERT_TRUE(node_->propose({make_entry(3, 2)}));
  receive(from_node_2(Kind::heartbeat, 3));
  finish_writes();
  EXPECT_EQ(sent(Kind::append), 0U);
}

TEST_F(ConsensusNode, KeepsTheTermAtThePurgePoint) {
  receive(append_of(4, {make_entry(2, 2), make_entry(3, 2), make_entry(4, 4)}, 4));
  finish_writes();
  node_->purge({3});
  std::vector<std::uint64_t> terms;
  for (std::uint64_t index = 2; index <= 5; ++index) terms.push_back(node_->term_at({index}));
  EXPECT_EQ(terms, (std::vector<std::uint64_t>{0, 2, 4, 0}));
}

TEST_F(ConsensusNode, LeaderDropsAnAcknowledgementBeyondItsLog) {
  win_election();
  acknowledge(3);
  EXPECT_EQ(node_->matched({2}).value, 0U);
}

TEST_F(ConsensusNode, FollowerDropsImpossibleAppends) {
  receive(append_of(2, {make_entry(2, 2)}, 2));
  finish_writes();
  const EntryPtr kept = make_entry(2, 2);
  std::vector<RaftMessage> impossible = {
      append_of(3, {make_entry(2, 3)}),                        // replaces a committed entry
      append_of(3, {kept, make_entry(4, 3)}),                  // skips an index
      append_of(3, {kept, make_entry(3, 1)}),                  // goes back in term
      append_of(3, {kept, make_entry(3, 4)}),                  // is ahead of its leader's term
      append_of(3, {kept, make_entry(3, 3, Membership{})}),    // leaves no voter
      append_of(~std::uint64_t{0}, {kept, make_entry(3, 3)}),  // leaves no next term
      from_node_2(Kind::append, 3, 9, 0),                      // follows an entry without a term
  };
  impossible.emplace_back(append_of(3, {kept})).from = {1};
  impossible.emplace_back(append_of(3, {kept})).to = {3};
  host_.sent.clear();
  for (std::size_t i = 0; i < impossible.size(); ++i) {
    receive(impossible[i]);
    ASSERT_EQ(node_->status().term, 2U) << i;
    ASSERT_TRUE(host_.sent.empty()) << i;
  }
}

// Fields are close to the node's own state, so that most messages pass the library's first checks.
RaftMessage arbitrary_message(SeededRandom& random, const Consensus& node) {
  static constexpr Kind kKinds[] = {Kind::append,        Kind::append_response,   Kind::vote,
                                    Kind::vote_response, Kind::heartbeat,         Kind::heartbeat_response,
                                    Kind::pre_vote,      Kind::pre_vote_response, Kind::timeout_now};
  const auto below = [&](std::uint64_t limit) { return random.next() % limit; };
  const auto near = [&](std::uint64_t value) {
    if (below(2) == 0) return value;
    return below(10) == 0 ? 0 : value + below(5) - 3;  // may wrap around
  };
  const Consensus::Status own = node.status();
  RaftMessage message = from_node_2(kKinds[below(std::size(kKinds))], near(own.term), near(own.last.value));
  message.from = {below(6)};
  message.log_term = near(node.term_at({message.index}));
  message.commit = near(own.commit.value + below(3));
  message.commit_term = near(node.term_at({message.commit}));
  message.reject = below(4) == 0;
  message.reject_hint = near(own.last.value);
  message.transfer = below(8) == 0;
  message.read_round = below(4);
  while (message.kind == Kind::append && below(3) != 0) {
    std::optional<Membership> membership;
    if (below(8) == 0)
      membership = with_role(founders(below(5)), below(6), static_cast<MemberRole>(below(3)));
    message.entries.push_back(
        make_entry(message.index + message.entries.size() + 1, message.term, membership));
  }
  return message;
}

// A panic of the library or a failed invariant aborts the test program.
TEST_F(ConsensusNode, SurvivesArbitraryMessages) {
  SeededRandom random(1);
  std::uint64_t steps_as_leader = 0, memberships = 0;
  for (int run = 0; run < 200; ++run) {
    start(run % 10 == 0 ? TestDisk{} : founded(1 + random.next() % 3));
    for (std::uint64_t step = 1; step <= 500; ++step) {
      node_->receive(arbitrary_message(random, *node_));
      const Consensus::Status own = node_->status();
      const std::uint64_t action = random.next() % 20;
      if (action < 4) node_->persisted(host_.last_write);
      if (action == 4) tick(kElectionTicks);
      if (action == 5) node_->propose({make_entry(own.last.value + 1, own.term)});
      if (action == 6) node_->purge(own.durable_commit);
      if (action == 7) node_->read_round(step);
      if (action >= 12) node_->flush();
      steps_as_leader += own.leads ? 1 : 0;
    }
    memberships += host_.memberships.size();
  }
  EXPECT_GT(steps_as_leader, 1000U);
  EXPECT_GT(memberships, 100U);
}

TEST(RecoveredLogCheck, RejectsPartsThatContradictEachOther) {
  TestDisk disk = founded(3);
  disk.log.write({make_entry(2, 2, founders(4)), make_entry(3, 3)});
  ASSERT_TRUE(check_recovered_log(disk.recover()));
  ASSERT_TRUE(check_recovered_log({}));
  const std::vector<void (*)(RecoveredLog&)> damages = {
      [](RecoveredLog& log) { log.state.membership_commit = {4}; },
      [](RecoveredLog& log) { log.checkpoint = {4}; },
      [](RecoveredLog& log) { log.purged = {2}; },
      [](RecoveredLog& log) { log.purged = {0}; },
      [](RecoveredLog& log) { log.terms.clear(); },
      [](RecoveredLog& log) { log.terms.back().term = 1; },
      [](RecoveredLog& log) { log.membership = {}; },
      [](RecoveredLog& log) { log.memberships.front().index = {1}; },
  };
  for (std::size_t i = 0; i < damages.size(); ++i) {
    RecoveredLog log = disk.recover();
    damages[i](log);
    const Status checked = check_recovered_log(log);
    EXPECT_TRUE(!checked && checked.error().code == Errc::corrupt) << i;
  }
}

TEST_F(ConsensusNode, RestoredEntriesAreAcknowledgedToNoneAndEndTheDoubtOnceDurable) {
  TestDisk disk = founded(3);
  disk.state.term = 2;
  disk.state.doubt = {2, {}};
  start(disk);
  EXPECT_FALSE(node_->restore({make_entry(3, 1)}));
  ASSERT_TRUE(node_->restore({make_entry(2, 1), make_entry(3, 2)}));
  node_->set_tail({.end = {3}, .end_term = 2});
  node_->flush();
  EXPECT_TRUE(node_->status().in_doubt);
  node_->persisted(host_.last_write);
  node_->flush();
  EXPECT_EQ(host_.saved.doubt, Doubt{});
  EXPECT_EQ(node_->status().durable.value, 3U);
  EXPECT_EQ(node_->status().commit.value, 1U);
  EXPECT_EQ(node_->status().leader, NodeId{});
  EXPECT_TRUE(host_.sent.empty());
}

TEST_F(ConsensusNode, AnotherEntryAtTheSyncedIndexLeavesTheVoteDamaged) {
  TestDisk disk = founded(3);
  disk.state.term = 4;
  disk.state.doubt = {4, {2}};
  start(disk);
  ASSERT_TRUE(node_->restore({make_entry(2, 3)}));
  node_->flush();
  node_->persisted(host_.last_write);
  for (std::uint32_t i = 0; i < kElectionTicks; ++i) node_->tick();
  for (const std::uint64_t synced_term : {4U, 3U}) {
    node_->set_tail({.synced_term = synced_term});
    node_->receive(from_node_2(Kind::pre_vote, 5, 2, 3));
    node_->flush();
    ASSERT_EQ(host_.sent.back().kind, Kind::pre_vote_response);
    EXPECT_EQ(vote_in(host_.sent.back()).value().ballot,
              synced_term == 4 ? Ballot::damaged : Ballot::in_doubt);
  }
}

TEST_F(ConsensusNode, SendsNoVoteInDoubtWhileItsTailIsBeingRepaired) {
  TestDisk disk = founded(3);
  disk.state.doubt = {1, {}};
  start(disk);
  for (std::uint32_t i = 0; i < kElectionTicks; ++i) node_->tick();
  for (const bool pending : {true, false}) {
    node_->set_tail({.pending = pending});
    node_->receive(from_node_2(Kind::pre_vote, 2, 1, 1));
    node_->flush();
    EXPECT_EQ(std::ranges::count(host_.sent, Kind::pre_vote_response, &RaftMessage::kind), pending ? 0 : 1);
  }
}

}  // namespace
}  // namespace queen::replica::consensus_test
