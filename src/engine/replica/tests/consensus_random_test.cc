// Runs clusters under random faults. The fixture checks safety at every step; this file checks that the
// cluster recovers once the faults end.
#include <gtest/gtest.h>

#include <algorithm>

#include "replica/tests/consensus_cluster.h"

namespace queen::replica::consensus_random_test {
namespace {

using namespace consensus_testing;

constexpr std::uint64_t kSeeds = 20, kFaultTicks = 3000, kSpares = 2;

TestReplica& any_node(TestCluster& cluster) {
  return cluster[cluster.random(1, cluster.nodes().size())];
}

void partition(TestCluster& cluster) {
  cluster.heal();
  if (cluster.chance(40)) return;
  if (cluster.chance(50)) {
    cluster.isolate((cluster.leader() != nullptr ? *cluster.leader() : any_node(cluster)).id.value);
    return;
  }
  for (const TestReplica& from : cluster.nodes())
    for (const TestReplica& to : cluster.nodes())
      if (cluster.chance(30)) cluster.cut(from.id.value, to.id.value);
}

// A write may reach the disk just before the crash, without the node acting on it.
void crash(TestCluster& cluster, TestReplica& node) {
  while (node.up() && cluster.chance(50) && node.finish_write()) {
  }
  node.crash();
}

void change_membership(TestCluster& cluster, TestReplica& leader) {
  const NodeId id = any_node(cluster).id;
  const Membership& membership = leader.raft().membership();
  MemberRole role = MemberRole::learner;
  if (membership.is_voter(id)) {
    if (cluster.chance(60)) return;
    if (cluster.chance(50)) role = MemberRole::none;
  } else if (membership.find(id) != nullptr) {
    // A learner without data cannot vote, so promoting it could leave the cluster without a majority.
    role = leader.raft().matched(id).value != 0 && cluster.chance(90) ? MemberRole::voter : MemberRole::none;
  }
  leader.propose_role(id.value, role);
}

void act_as_leader(TestCluster& cluster, TestReplica& node) {
  if (node.status().last.value < node.status().commit.value + 60 && cluster.chance(30))
    node.propose(cluster.chance(10) ? cluster.random(10, 30) : cluster.random(1, 3));
  if (cluster.chance(15)) node.read();
  if (cluster.chance(8)) change_membership(cluster, node);
  if (cluster.chance(1)) node.raft().transfer_to(any_node(cluster).id);
  if (cluster.chance(2)) node.raft().unreachable(any_node(cluster).id);
  if (cluster.random(1, 500) == 1) node.raft().step_down();
}

void disturb(TestCluster& cluster) {
  if (cluster.chance(2)) partition(cluster);
  if (cluster.chance(2)) crash(cluster, any_node(cluster));
  const bool power_failure = cluster.random(1, 1000) == 1;
  for (TestReplica& node : cluster.nodes()) {
    if (power_failure) crash(cluster, node);
    if (cluster.chance(5)) node.start();
    if (!node.up()) continue;
    if (cluster.chance(node.disk_stalled ? 10 : 1)) node.disk_stalled = !node.disk_stalled;
    if (cluster.chance(1)) node.raft().set_abstains(cluster.chance(15));
    if (cluster.chance(1)) node.checkpoint(cluster.random(0, 30));
    if (node.leads()) act_as_leader(cluster, node);
  }
}

void expect_recovery(TestCluster& cluster) {
  cluster.faults = {};
  cluster.heal();
  for (TestReplica& node : cluster.nodes()) {
    node.disk_stalled = false;
    node.start();
    node.raft().set_abstains(false);
  }
  const std::uint64_t before = cluster.history.commit();
  EXPECT_TRUE(cluster.run_until([&] {
    if (cluster.leader() != nullptr) cluster.leader()->propose();
    return cluster.history.commit() > before + 100;
  })) << "commits did not resume";
  EXPECT_TRUE(cluster.run_until([&] {
    return std::ranges::all_of(cluster.history.membership().members, [&](const Member& member) {
      return cluster[member.id.value].applied() == cluster.history.commit();
    });
  })) << "a member did not catch up";
  for (const TestReplica& node : cluster.nodes()) EXPECT_EQ(node.lost_entries_reports, 0U);
}

struct Outcome {
  std::uint64_t digest = 0, elections = 0, reads = 0, snapshots = 0;
};

Outcome run_with_faults(std::uint64_t voters, std::uint64_t seed) {
  SCOPED_TRACE(::testing::Message() << voters << " voters, seed " << seed);
  TestCluster cluster(voters, kSpares, seed);
  cluster.faults = {.loss_percent = 4,
                    .duplicate_percent = 2,
                    .delay_percent = 4,
                    .slow_disk_percent = 40,
                    .batch_percent = 30};
  for (std::uint64_t tick = 0; tick < kFaultTicks && !::testing::Test::HasFailure(); ++tick) {
    disturb(cluster);
    cluster.run(1);
  }
  expect_recovery(cluster);
  EXPECT_GT(cluster.history.membership().index.value, 1U) << "the membership never changed";
  Outcome outcome{.digest = cluster.digest(), .elections = cluster.history.elections()};
  for (const TestReplica& node : cluster.nodes()) {
    outcome.reads += node.reads_confirmed;
    outcome.snapshots += node.snapshots_loaded;
  }
  return outcome;
}

class ConsensusUnderFaults : public ::testing::TestWithParam<std::uint64_t> {};

TEST_P(ConsensusUnderFaults, StaysSafeAndRecovers) {
  Outcome total;
  for (std::uint64_t seed = 1; seed <= kSeeds && !HasFailure(); ++seed) {
    const Outcome outcome = run_with_faults(GetParam(), seed);
    total.elections += outcome.elections;
    total.reads += outcome.reads;
    total.snapshots += outcome.snapshots;
  }
  // Faults so heavy that nothing happens would pass every other check.
  EXPECT_GT(total.elections, 10 * kSeeds);
  EXPECT_GT(total.reads, 50 * kSeeds);
  EXPECT_GT(total.snapshots, 5 * kSeeds);
}

TEST_P(ConsensusUnderFaults, SameSeedGivesTheSameRun) {
  const std::uint64_t digest = run_with_faults(GetParam(), 1).digest;
  EXPECT_EQ(run_with_faults(GetParam(), 1).digest, digest);
  EXPECT_NE(run_with_faults(GetParam(), 2).digest, digest);
}

INSTANTIATE_TEST_SUITE_P(Voters, ConsensusUnderFaults, ::testing::Values(3, 5),
                         ::testing::PrintToStringParamName());

}  // namespace
}  // namespace queen::replica::consensus_random_test
