// Scripted failures of a cluster, for the rules that raft-rs leaves to its caller. Random runs reach most of
// these situations rarely or never.
#include "replica/tests/consensus_cluster.h"

#include <gtest/gtest.h>

namespace queen::replica::consensus_cluster_test {
namespace {

using namespace consensus_testing;
using Kind = RaftMessage::Kind;

// The voters 1 to 3, led by node 1, and the empty nodes 4 and 5.
class ConsensusCluster : public ::testing::Test {
 protected:
  void SetUp() override {
    cluster_.intercept = [](const RaftMessage& message, bool) {
      return message.kind == Kind::pre_vote && message.from != NodeId{1};
    };
    ASSERT_TRUE(cluster_.run_until([&] { return cluster_[1].leads(); }));
    cluster_.intercept = nullptr;
    settle();
  }

  void settle() { cluster_.run(5ULL * kElectionTicks); }

  void change(std::uint64_t member, MemberRole role) {
    ASSERT_TRUE(cluster_[1].propose_role(member, role));
    settle();
    ASSERT_EQ(cluster_[1].raft().membership().index, cluster_[1].status().last);
  }

  // Returns whether some node becomes leader and commits a new entry.
  bool commits() {
    settle();
    const std::uint64_t before = cluster_.history.commit();
    if (cluster_.leader() == nullptr || !cluster_.leader()->propose()) return false;
    return cluster_.run_until([&] { return cluster_.history.commit() > before; });
  }

  bool elects() {
    return cluster_.run_until([&] { return cluster_.leader() != nullptr; });
  }

  // Restarts a node as recovery does after it has removed the last `entries` entries.
  void restart_in_doubt(std::uint64_t id, std::size_t entries, EntryIndex synced = {}) {
    TestReplica& node = cluster_[id];
    node.crash();
    node.disk.log.entries.resize(node.disk.log.entries.size() - entries);
    node.disk.state.doubt = {node.disk.state.term, synced};
    node.start();
  }

  // Commits entries on nodes 1 and 2 only.
  void commit_without_node_3(std::uint64_t entries) {
    cluster_[3].crash();
    ASSERT_TRUE(cluster_[1].propose(entries));
    settle();
    ASSERT_EQ(cluster_.history.commit(), cluster_[1].status().last.value);
  }

  TestCluster cluster_{3, 2};
};

TEST_F(ConsensusCluster, AllVotersApplyAProposal) {
  ASSERT_TRUE(cluster_[1].propose(3));
  settle();
  for (const std::uint64_t id : {1, 2, 3}) EXPECT_EQ(cluster_[id].applied(), 5U);  // founding, blank, 3
  EXPECT_EQ(cluster_[1].raft().matched({2}).value, 5U);
}

// Node 2 stores two promotions and crashes before it acts on either. If it came back with the voters 1 to 3,
// nodes 2 and 3 would be a majority for it, while nodes 1, 4 and 5 are one for the leader.
TEST_F(ConsensusCluster, NodeRestartsAtMostOneMembershipChangeBehindItsLog) {
  change(4, MemberRole::learner);
  change(5, MemberRole::learner);
  cluster_[2].disk_stalled = true;
  change(4, MemberRole::voter);
  change(5, MemberRole::voter);
  while (cluster_[2].finish_write()) {
  }
  cluster_[2].crash();
  cluster_[2].disk_stalled = false;
  cluster_.separate({2, 3}, {1, 4, 5});
  ASSERT_TRUE(commits());

  cluster_[2].start();
  EXPECT_FALSE(cluster_.run_until([&] { return cluster_[2].leads(); }));
}

TEST_F(ConsensusCluster, ShrunkenClusterRestartsWithoutItsRemovedVoters) {
  change(3, MemberRole::none);
  change(2, MemberRole::none);
  for (TestReplica& node : cluster_.nodes()) node.crash();
  cluster_[1].start();
  EXPECT_TRUE(commits());
}

TEST_F(ConsensusCluster, LeaderThatInheritsItsOwnRemovalStepsDown) {
  cluster_.isolate(3);
  cluster_.cut(2, 1);
  ASSERT_TRUE(cluster_[1].propose_role(2, MemberRole::none));
  cluster_.run(3);
  cluster_[1].crash();
  cluster_.heal();
  ASSERT_TRUE(cluster_.run_until([&] { return cluster_[2].leads(); }));

  ASSERT_TRUE(cluster_.run_until([&] { return !cluster_[2].raft().membership().is_voter({2}); }));
  EXPECT_FALSE(cluster_[2].propose());
  EXPECT_FALSE(cluster_[2].leads());
  cluster_[1].start();
  EXPECT_TRUE(commits());
}

TEST_F(ConsensusCluster, OnlyVoterCampaignsAgainOnceItsWritesAreDurable) {
  change(3, MemberRole::none);
  change(2, MemberRole::none);
  cluster_[1].disk_stalled = true;
  ASSERT_TRUE(cluster_[1].propose());
  cluster_[1].raft().step_down();
  settle();
  EXPECT_FALSE(cluster_[1].leads());

  cluster_[1].disk_stalled = false;
  EXPECT_TRUE(commits());
}

// Nodes 1 and 2 have the committed entry. With the vote of an emptied node 2, node 3 would overwrite it.
TEST_F(ConsensusCluster, VoterThatLostItsDataDoesNotElectAStaleNode) {
  cluster_.isolate(3);
  ASSERT_TRUE(commits());
  cluster_[1].crash();
  cluster_[2].crash();
  cluster_[2].disk = {};
  cluster_[2].start();
  cluster_.heal();
  EXPECT_FALSE(cluster_.run_until([&] { return cluster_[3].leads(); }));
}

TEST_F(ConsensusCluster, VoterThatLostItsDataReportsIt) {
  cluster_[3].crash();
  cluster_[3].disk = {};
  cluster_[3].start();
  EXPECT_TRUE(commits());
  EXPECT_GT(cluster_[3].lost_entries_reports, 0U);
}

TEST_F(ConsensusCluster, SnapshotIsOfferedAgainUntilTheMemberLoadsIt) {
  int offers = 0;
  cluster_.intercept = [&](const RaftMessage&, bool is_snapshot) { return is_snapshot && ++offers <= 3; };
  change(4, MemberRole::learner);
  ASSERT_TRUE(commits());
  settle();
  EXPECT_EQ(cluster_[4].snapshots_loaded, 1U);
  EXPECT_EQ(cluster_[4].applied(), cluster_.history.commit());
}

TEST_F(ConsensusCluster, TransferMovesLeadershipWithinAnElectionTimeout) {
  ASSERT_TRUE(cluster_[1].propose(20));
  cluster_[1].raft().transfer_to({3});
  EXPECT_TRUE(cluster_[1].status().transferring);
  EXPECT_FALSE(cluster_[1].propose());
  cluster_.run(kElectionTicks / 2);
  EXPECT_TRUE(cluster_[3].leads());
}

// A timeout-now makes its receiver campaign at once, and the others vote although their leader is alive.
TEST_F(ConsensusCluster, LateTimeoutNowCausesNoStaleRead) {
  RaftMessage late;
  cluster_.intercept = [&](const RaftMessage& message, bool) {
    if (message.kind == Kind::timeout_now) late = message;
    return message.kind == Kind::timeout_now;
  };
  cluster_[1].raft().transfer_to({2});
  cluster_.run(kElectionTicks + 1);
  ASSERT_FALSE(cluster_[1].status().transferring);
  ASSERT_TRUE(cluster_[1].leads());
  cluster_[1].read();
  ASSERT_TRUE(cluster_.run_until([&] { return cluster_[1].reads_confirmed == 1; }));

  cluster_.isolate(1);
  cluster_[2].raft().receive(late);
  ASSERT_TRUE(cluster_.run_until([&] { return cluster_.history.commit() > cluster_[1].applied(); }));
  ASSERT_TRUE(cluster_[1].leads());
  cluster_[1].read();
  cluster_.heal();
  settle();
  EXPECT_EQ(cluster_[1].reads_confirmed, 1U);
}

TEST_F(ConsensusCluster, AbstainingNodeNeitherVotesNorCampaigns) {
  cluster_[2].raft().set_abstains(true);
  cluster_[1].raft().transfer_to({2});
  cluster_.run(3);
  cluster_[1].crash();
  EXPECT_FALSE(elects());
  cluster_[2].raft().set_abstains(false);
  EXPECT_TRUE(elects());
}

// The history reports a leader that lacks a committed entry.
TEST_F(ConsensusCluster, NodeInDoubtAndALaggardWaitForTheNodeThatHasTheEntries) {
  commit_without_node_3(8);
  cluster_[1].crash();
  restart_in_doubt(2, 6);
  cluster_[3].start();
  EXPECT_FALSE(elects());
  cluster_[1].start();
  EXPECT_TRUE(commits());
  settle();
  EXPECT_FALSE(cluster_[2].status().in_doubt);
  EXPECT_EQ(cluster_[2].disk.state.doubt, Doubt{});
}

TEST_F(ConsensusCluster, LeaderSendsTheLostEntriesAgainWithoutAnElection) {
  commit_without_node_3(8);
  restart_in_doubt(2, 6);
  EXPECT_TRUE(commits());
  EXPECT_EQ(cluster_.history.elections(), 1U);
  EXPECT_EQ(cluster_[2].lost_entries_reports, 0U);
  EXPECT_FALSE(cluster_[2].status().in_doubt);
}

TEST_F(ConsensusCluster, DoubtLastsUntilTheLeadersEntriesAreDurable) {
  commit_without_node_3(8);
  restart_in_doubt(2, 6);
  cluster_[2].disk_stalled = true;
  settle();
  EXPECT_TRUE(cluster_[2].status().in_doubt);
}

TEST_F(ConsensusCluster, ElectsALeaderWhenEveryNodeIsInDoubtAndAllAreBack) {
  for (const std::uint64_t id : {1, 2, 3}) restart_in_doubt(id, 0);
  cluster_[3].crash();
  EXPECT_FALSE(elects());
  cluster_[3].start();
  EXPECT_TRUE(commits());
}

// A power cut that also destroys one disk.
TEST_F(ConsensusCluster, WipedVoterCompletesTheResponsesThatNodesInDoubtNeed) {
  for (const std::uint64_t id : {1, 2}) restart_in_doubt(id, 0);
  cluster_[3].crash();
  cluster_[3].disk = {};
  cluster_[3].start();
  EXPECT_TRUE(commits());
}

TEST_F(ConsensusCluster, NodeInDoubtVotesForALogOfALaterTerm) {
  cluster_[3].crash();
  cluster_[1].raft().transfer_to({2});
  ASSERT_TRUE(commits());
  cluster_[2].crash();
  restart_in_doubt(3, 0);
  settle();
  EXPECT_TRUE(commits());
}

TEST_F(ConsensusCluster, ElectsNobodyIfAMajorityIsKnownToHaveLostEntries) {
  commit_without_node_3(8);
  const EntryIndex last = cluster_[1].status().last;
  for (const std::uint64_t id : {1, 2}) restart_in_doubt(id, 6, last);
  cluster_[3].start();
  EXPECT_FALSE(elects());
}

TEST_F(ConsensusCluster, LeaderWithoutAMajorityStepsDown) {
  cluster_.isolate(1);
  cluster_.run(2ULL * kElectionTicks + 1);
  EXPECT_FALSE(cluster_[1].leads());
}

TEST_F(ConsensusCluster, LeaderKeepsItsRoleWhileTheDisksOfItsFollowersAreStalled) {
  const std::uint64_t term = cluster_[1].status().term, commit = cluster_.history.commit();
  cluster_[2].disk_stalled = cluster_[3].disk_stalled = true;
  ASSERT_TRUE(cluster_[1].propose());
  settle();
  EXPECT_EQ(cluster_.history.commit(), commit);
  EXPECT_TRUE(cluster_[1].leads());
  EXPECT_EQ(cluster_[1].status().term, term);
}

}  // namespace
}  // namespace queen::replica::consensus_cluster_test
