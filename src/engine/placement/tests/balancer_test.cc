#include "placement/balancer.h"

#include <gmock/gmock.h>

#include <map>
#include <set>

#include "placement/map_store.h"
#include "placement/reconcile.h"

namespace queen::placement::balancer_test {
namespace {

using ::testing::Each;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using enum ReplicaState;

constexpr std::uint64_t kGiB = 1 << 30;

class Balancing : public ::testing::Test {
 protected:
  Balancing() { view_.map.groups.resize(13); }

  // Adds a node for each letter, which is its zone.
  void add(std::string_view zones, bool standby = false) {
    for (const char zone : zones) {
      const NodeId id{view_.map.nodes.size() + 1};
      view_.map.nodes.push_back({.id = id, .zone = std::string(1, zone), .standby = standby});
      view_.reports.push_back({.id = id, .replicas_max = 12, .disk_room_bytes = 999 * kGiB});
    }
  }
  void drain(std::uint64_t id) { view_.map.nodes[id - 1].draining = true; }
  void kill(std::uint64_t id) {
    std::erase_if(view_.reports, [id](const NodeReport& node) { return node.id.value == id; });
  }

  // Completes the moves of the map, checks their pace and returns their number.
  int finish_moves() {
    std::set<NodeId> receiving;
    for (NodeReport& node : view_.reports) node.replicas.clear();
    for (std::uint32_t group = 1; group < view_.map.groups.size(); ++group) {
      GroupEntry& entry = view_.map.groups[group];
      std::erase_if(entry.replicas, std::not_fn(&Replica::wanted));
      std::set<bool> tiers;
      for (Replica& replica : entry.replicas) {
        if (std::exchange(replica.state, active) == joining && entry.founded) {
          EXPECT_TRUE(receiving.insert(replica.node).second && tiers.insert(replica.voter).second);
        }
        if (NodeReport* node = find_by(view_.reports, &NodeReport::id, replica.node))
          node->replicas.push_back({group, true, true, true, 1, bytes_[group]});
      }
      entry.founded = true;
      entry.cluster_id = group;
    }
    return static_cast<int>(receiving.size());
  }
  int settle() {
    int moves = 0;
    for (int round = 0; round < 100; ++round) {
      const Map next = plan(view_).map;
      if (std::exchange(view_.map, next) == next) return moves;
      moves += finish_moves();
    }
    ADD_FAILURE() << "the moves do not end";
    return moves;
  }

  std::vector<int> counts() const {
    std::vector<int> out(view_.map.nodes.size());
    for (const GroupEntry& group : view_.map.groups)
      for (const Replica& replica : group.replicas) ++out[replica.node.value - 1];
    return out;
  }
  bool zones_are_apart() const {
    return std::ranges::all_of(view_.map.groups, [this](const GroupEntry& group) {
      std::set<std::string> zones;
      for (const Replica& replica : group.replicas) zones.insert(view_.map.node(replica.node)->zone);
      return zones.size() == group.replicas.size();
    });
  }

  View view_;
  std::map<std::size_t, std::uint64_t> bytes_;  // by group
};

TEST_F(Balancing, GrowsWithTheFewestMovesAndSpreadsLeaders) {
  add("abc");
  EXPECT_EQ(settle(), 0);
  add("abcabc");
  EXPECT_EQ(settle(), 24);
  EXPECT_THAT(counts(), Each(4));
  EXPECT_TRUE(zones_are_apart());
  for (const NodeEntry& node : view_.map.nodes)
    EXPECT_LE(std::ranges::count(view_.map.groups, node.id, &GroupEntry::preferred_leader), 2);
  EXPECT_EQ(decode_map(encode_map(view_.map), 13), view_.map);
}

TEST_F(Balancing, ReplacesALostZoneOnlyWhenItIsDrainedAndSeparatesZonesAgainLater) {
  add("abcabc");
  settle();
  for (const std::uint64_t id : {3, 6}) kill(id);
  EXPECT_EQ(settle(), 0);
  for (const std::uint64_t id : {3, 6}) {
    EXPECT_EQ(obstacle_to_drain(view_, NodeId{id}), "");
    drain(id);
  }
  settle();
  EXPECT_THAT(counts(), ElementsAre(9, 9, 0, 9, 9, 0));
  add("d");
  settle();
  EXPECT_TRUE(zones_are_apart());
}

TEST_F(Balancing, RefusesADrainThatWouldNotFit) {
  for (std::size_t group = 1; group <= 12; ++group) bytes_[group] = kGiB;
  add("abc");
  settle();
  EXPECT_THAT(obstacle_to_drain(view_, NodeId{1}), HasSubstr("add a node"));
  add("ba");
  EXPECT_EQ(obstacle_to_drain(view_, NodeId{1}), "");
  view_.reports.back().lacks_key = true;
  EXPECT_THAT(obstacle_to_drain(view_, NodeId{1}), HasSubstr("encryption key"));
  view_.reports.back().lacks_key = false;
  view_.reports.back().disk_room_bytes = 12 * kGiB;
  EXPECT_THAT(obstacle_to_drain(view_, NodeId{1}), HasSubstr("bytes of disk"));
  view_.reports.back().replicas_max = 2;
  EXPECT_THAT(obstacle_to_drain(view_, NodeId{1}),
              HasSubstr("QUEEN_RAFT_NODE_REPLICAS_MAX; node 4 is in the zone"));
}

TEST_F(Balancing, TakesBackAMoveToANodeThatIsDrained) {
  add("abc");
  settle();
  add("a");
  view_.map = plan(view_).map;
  ASSERT_THAT(counts(), ElementsAre(12, 12, 12, 1));
  kill(4);
  EXPECT_EQ(obstacle_to_drain(view_, NodeId{4}), "");
  drain(4);
  settle();
  EXPECT_THAT(counts(), ElementsAre(12, 12, 12, 0));
}

TEST_F(Balancing, AFailedMoveIsReportedAndHoldsUpNoOther) {
  add("abc");
  settle();
  add("a");
  view_.map = plan(view_).map;
  EXPECT_EQ(plan(view_).map, view_.map);
  view_.reports.back().replicas.push_back({.group = 1, .failed = true});
  EXPECT_THAT(plan(view_).blocked[1], HasSubstr("on node 4 has failed"));
  EXPECT_NE(plan(view_).map.groups[2].on(NodeId{4}), nullptr);
}

TEST_F(Balancing, EvensOutBytesWhereTheCountsStayEven) {
  view_.map.groups.resize(4);
  add("abca");
  settle();
  ASSERT_THAT(counts(), ElementsAre(2, 3, 3, 1));
  bytes_ = {{1, 10 * kGiB}, {2, kGiB}, {3, 2 * kGiB}};
  finish_moves();
  EXPECT_EQ(settle(), 1);
  EXPECT_NE(view_.map.groups[3].on(NodeId{4}), nullptr);
}

TEST_F(Balancing, GivesEachGroupOneLearnerOnTheStandbys) {
  add("abc");
  add("zz", true);
  settle();
  EXPECT_THAT(counts(), ElementsAre(12, 12, 12, 6, 6));
  EXPECT_NE(obstacle_to_drain(view_, NodeId{1}), "");
  view_.voters = {NodeId{1}, NodeId{2}, NodeId{3}};
  drain(1);
  EXPECT_EQ(next_directory_voter(view_), NodeId{});
  add("ba");
  EXPECT_EQ(next_directory_voter(view_), NodeId{7});
}

TEST(Reconciling, AForcedRecoveryOrphansTheOthersAndTheyCannotUndoIt) {
  const GroupEntry before{true, 7, {{NodeId{1}, true, active}, {NodeId{2}, false, active}}};
  const auto sole_voter = [](NodeId id, std::uint64_t cluster_id) {
    replica::ClusterStatus status;
    status.self = id;
    status.membership = {EntryIndex{9}, cluster_id, 0, {{id, true, "", ""}}};
    return status;
  };
  const GroupEntry after = with_membership(before, sole_voter(NodeId{2}, 8));
  EXPECT_EQ(after, (GroupEntry{true, 8, {{NodeId{1}, true, orphaned}, {NodeId{2}, true, active}}}));
  EXPECT_EQ(with_membership(after, sole_voter(NodeId{1}, 7)), after);
  EXPECT_EQ(with_membership(after, sole_voter(NodeId{3}, 9)), after);
}

}  // namespace
}  // namespace queen::placement::balancer_test
