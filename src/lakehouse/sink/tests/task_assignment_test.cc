// Tests queue assignment across nodes, and that moving a queue neither loses nor duplicates records.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <numeric>

#include "sink/tests/support/manager_fixture.h"

namespace queen::sink::test::task_assignment_test {
namespace {

constexpr std::int64_t kTtl = 9 * kSecond;  // of quick_node()
const std::vector<std::string> kSix = {"a", "b", "c", "d", "e", "f"};
const std::vector<std::string> kSeven = {"a", "b", "c", "d", "e", "f", "g"};

UnitSettings unit_of(const std::vector<std::string>& queues) {
  UnitSettings unit = quick_unit();
  unit.queues = queues;
  return unit;
}
void push_to_all(TestEnv& env, const std::vector<std::string>& queues) {
  for (const std::string& queue : queues) env.broker.push(queue, "p", R"({"n":1})");
}
std::size_t hand_offs(const std::vector<const ManagerNode*>& nodes) {
  std::size_t count = 0;
  for (const ManagerNode* node : nodes) count += node->log.count("queue_handed_off");
  return count;
}
std::string instance_of(int node) {
  return "node-" + std::to_string(node) + "@h";
}
// How many queues each of the nodes holds, most first.
std::vector<int> spread(const TestEnv& env, const std::vector<std::string>& queues, int nodes) {
  std::vector<int> out;
  for (int node = 1; node <= nodes; ++node) out.push_back(held_by(env, queues, instance_of(node)));
  std::sort(out.rbegin(), out.rend());
  return out;
}
// Returns true if every queue is held and every node holds between one queue and its share.
bool is_spread(const TestEnv& env, const std::vector<std::string>& queues, int nodes) {
  const std::vector<int> held = spread(env, queues, nodes);
  const auto share = static_cast<int>(fair_share(queues.size(), static_cast<std::size_t>(nodes)));
  return held.front() <= share && held.back() >= 1 &&
         static_cast<std::size_t>(std::accumulate(held.begin(), held.end(), 0)) == queues.size();
}
void expect_lake_correct(TestEnv& env, const std::string& queue) {
  const LakePath path{.prefix = "queen", .tenant = std::string(kDefaultTenant), .queue = queue};
  std::map<std::string, Bytes> own;
  for (auto& [key, body] : env.store.objects())
    if (key.find("/queue=" + queue + "/") != std::string::npos) own.emplace(key, body);
  const LakeReport report = check(own, path, "default", Align::hour, env.broker.queues[queue], true);
  EXPECT_TRUE(report.ok()) << queue << "\n" << report.text();
}

TEST(Nodes, ALoneNodeOwnsEverythingMovesNothingAndLeavesNoRow) {
  TestEnv env;
  push_to_all(env, kSix);
  ManagerNode node(env, unit_of(kSix), instance_of(1));
  ASSERT_TRUE(env.run_until([&] { return held_by(env, kSix, instance_of(1)) == 6; }, 60 * kSecond));
  for (int i = 0; i < 200; ++i) {
    env.run_for(kTtl / 10);
    ASSERT_EQ(held_by(env, kSix, instance_of(1)), 6);
  }
  EXPECT_EQ(hand_offs({&node}), 0U);
  EXPECT_TRUE(env.broker.live(presence_key("default", instance_of(1))));
  EXPECT_TRUE(node.drain(10 * kSecond));
  EXPECT_FALSE(env.broker.live(presence_key("default", instance_of(1))));
  EXPECT_EQ(held_by(env, kSix, instance_of(1)), 0);
}

// The first node has all six when the others come, one after the other.
TEST(Nodes, AStaggeredStartEndsEvenByMovingExactlyTheExcessOneAtATime) {
  TestEnv env;
  push_to_all(env, kSix);
  ManagerNode first(env, unit_of(kSix), instance_of(1));
  ASSERT_TRUE(env.run_until([&] { return held_by(env, kSix, instance_of(1)) == 6; }, 60 * kSecond));
  env.run_for(2 * kTtl);
  std::size_t fewest_owned = 6;
  const auto watched = [&] {
    fewest_owned = std::min(fewest_owned, owners(env, kSix).size());
    return spread(env, kSix, 3) == std::vector<int>{2, 2, 2};
  };
  ManagerNode second(env, unit_of(kSix), instance_of(2));
  for (int i = 0; i < 1500; ++i) {  // fifteen seconds
    env.run_for(10'000);
    watched();
  }
  ManagerNode third(env, unit_of(kSix), instance_of(3));
  EXPECT_TRUE(env.run_until(watched, 600 * kSecond));
  EXPECT_EQ(fewest_owned, 5U) << "never more than one queue is free";
  const std::vector<const ManagerNode*> nodes = {&first, &second, &third};
  EXPECT_EQ(hand_offs(nodes), 4U);
  const auto settled = owners(env, kSix);
  for (int i = 0; i < 200; ++i) {
    env.run_for(kTtl / 10);
    ASSERT_EQ(owners(env, kSix), settled) << "an even state moves nothing";
  }
  EXPECT_EQ(hand_offs(nodes), 4U);
}

TEST(Nodes, FailsOverWithinThreeTtlsAndRebalancesWithinTwo) {
  TestEnv env;
  push_to_all(env, kSix);
  ManagerNode first(env, unit_of(kSix), instance_of(1));
  ManagerNode second(env, unit_of(kSix), instance_of(2));
  ManagerNode third(env, unit_of(kSix), instance_of(3));
  const auto even = [&] { return spread(env, kSix, 3) == std::vector<int>{2, 2, 2}; };
  ASSERT_TRUE(env.run_until(even, 600 * kSecond));
  third.die();
  const auto moved = [&] {
    return held_by(env, kSix, instance_of(1)) == 3 && held_by(env, kSix, instance_of(2)) == 3;
  };
  EXPECT_TRUE(env.run_until(moved, 3 * kTtl));
  env.run_for(4 * kTtl);
  ManagerNode again(env, unit_of(kSix), instance_of(3));
  const std::int64_t back_at = env.clock.mono_us();
  EXPECT_TRUE(env.run_until(even, 600 * kSecond));
  // The others notice at their next heartbeat, wait one TTL and hand off one queue each.
  EXPECT_LE(env.clock.mono_us() - back_at, 2 * kTtl);
}

// Three nodes with two queues each.
struct ThreeNodes {
  ThreeNodes() {
    push_to_all(env, kSix);
    for (int node = 1; node <= 3; ++node)
      nodes.push_back(std::make_unique<ManagerNode>(env, unit_of(kSix), instance_of(node)));
    EXPECT_TRUE(env.run_until([&] { return even(); }));
    env.run_for(4 * kTtl);
  }
  bool even() const { return spread(env, kSix, 3) == std::vector<int>{2, 2, 2}; }
  std::size_t claims() const {
    std::size_t count = 0;
    for (const auto& node : nodes) count += node->log.count("queue_owned");
    return count;
  }
  void set_bucket(Link::Bucket bucket) {
    for (const auto& node : nodes) node->set_bucket(bucket);
  }
  void expect_lakes_correct() {
    for (const std::string& queue : kSix) expect_lake_correct(env, queue);
  }

  TestEnv env;
  std::vector<std::unique_ptr<ManagerNode>> nodes;
};

TEST(BucketOutage, OfOneNodeMovesItsQueuesUntilItEnds) {
  for (const Link::Bucket fault : {Link::Bucket::down, Link::Bucket::rejects_puts}) {
    ThreeNodes three;
    ManagerNode& cut_off = *three.nodes[0];
    cut_off.set_bucket(fault);
    push_to_all(three.env, kSix);
    const auto moved = [&] {
      return spread(three.env, kSix, 3) == std::vector<int>{3, 3, 0} && cut_off.held() == 0;
    };
    ASSERT_TRUE(three.env.run_until(moved, 10 * kTtl));
    const std::size_t claims = three.claims();
    three.env.run_for(10 * kTtl);
    three.expect_lakes_correct();
    EXPECT_EQ(three.claims(), claims);
    EXPECT_EQ(cut_off.log.count("queues_yielded"), 1U);
    EXPECT_FALSE(cut_off.manager().healthy());

    cut_off.set_bucket(Link::Bucket::up);
    EXPECT_TRUE(
        three.env.run_until([&] { return three.even(); }, (fault == Link::Bucket::down ? 6 : 70) * kTtl));
    EXPECT_TRUE(cut_off.manager().healthy());
  }
}

// One queue has records, so two nodes send no request of their own accord.
TEST(BucketOutage, OfAllNodesMovesNothing) {
  ThreeNodes three;
  const std::size_t claims = three.claims();
  three.set_bucket(Link::Bucket::down);
  three.env.broker.push("a", "p", "1");
  three.env.run_for(60 * kTtl);
  three.set_bucket(Link::Bucket::up);
  three.env.run_for(20 * kTtl);
  EXPECT_EQ(three.claims(), claims);
  three.expect_lakes_correct();
  for (const auto& node : three.nodes) EXPECT_TRUE(node->manager().healthy());
}

TEST(BucketOutage, OfAllUploadsMovesNothingOnceEveryNodeHasFailed) {
  ThreeNodes three;
  const std::size_t claims = three.claims();
  three.set_bucket(Link::Bucket::rejects_puts);
  push_to_all(three.env, kSix);
  three.env.run_for(60 * kTtl);
  three.set_bucket(Link::Bucket::up);
  three.env.run_for(20 * kTtl);
  EXPECT_EQ(three.claims(), claims);
  three.expect_lakes_correct();
}

// Nodes come and go while records keep arriving.
TEST(Nodes, QueuesMoveUnderTrafficAndEveryRecordArrivesOnce) {
  TestEnv env;
  push_to_all(env, kSix);
  UnitSettings unit = unit_of(kSix);
  unit.max_window_us = 3 * kSecond;
  auto first = std::make_unique<ManagerNode>(env, unit, instance_of(1));
  std::unique_ptr<ManagerNode> second, third;
  for (int step = 0; step < 200; ++step) {
    for (const std::string& queue : kSix) {
      env.broker.push(queue, "p" + std::to_string(step % 4), "{\"n\":" + std::to_string(step) + "}");
    }
    env.run_for(kSecond);
    if (step == 10) second = std::make_unique<ManagerNode>(env, unit, instance_of(2));
    if (step == 20) third = std::make_unique<ManagerNode>(env, unit, instance_of(3));
    if (step == 80) first.reset();  // drains
    if (step == 110) third->die();
    if (step == 150) first = std::make_unique<ManagerNode>(env, unit, instance_of(1));
  }
  const auto all_committed = [&] {
    return std::all_of(kSix.begin(), kSix.end(), [&](const std::string& queue) {
      const auto row = env.broker.live(committed_key("default", queue));
      const auto& log = env.broker.queues[queue];
      std::int64_t last = 0;
      for (const auto& [name, partition] : log.partitions) last = std::max(last, partition.written_at);
      return row && parse_committed(row->value)->t_end > last;
    });
  };
  EXPECT_TRUE(env.run_until(all_committed, 120 * kSecond));
  for (const std::string& queue : kSix) expect_lake_correct(env, queue);
}

TEST(Nodes, ANodeThatComesAndGoesWithinSecondsMovesNothing) {
  TestEnv env;
  push_to_all(env, kSix);
  ManagerNode first(env, unit_of(kSix), instance_of(1));
  ASSERT_TRUE(env.run_until([&] { return held_by(env, kSix, instance_of(1)) == 6; }, 60 * kSecond));
  env.run_for(2 * kTtl);
  {
    ManagerNode passer(env, unit_of(kSix), instance_of(2));
    env.run_for(4 * kSecond);
    EXPECT_TRUE(passer.drain(5 * kSecond));
  }
  env.run_for(5 * kTtl);
  EXPECT_EQ(held_by(env, kSix, instance_of(1)), 6);
  EXPECT_EQ(hand_offs({&first}), 0U);
}

TEST(Nodes, SevenQueuesSpreadOverThreeNodesAndFailOverWithinATtlOfACleanStop) {
  TestEnv env;
  push_to_all(env, kSeven);
  ManagerNode first(env, unit_of(kSeven), instance_of(1));
  ManagerNode second(env, unit_of(kSeven), instance_of(2));
  ManagerNode third(env, unit_of(kSeven), instance_of(3));
  EXPECT_TRUE(env.run_until([&] { return is_spread(env, kSeven, 3); }, 30 * kSecond));
  ASSERT_TRUE(third.drain(10 * kSecond));
  EXPECT_TRUE(env.run_until([&] { return spread(env, kSeven, 2) == std::vector<int>{4, 3}; }, kTtl));
}

TEST(Nodes, BalanceWithinTenSecondsDespiteFailedReads) {
  TestEnv env;
  push_to_all(env, kSeven);
  const Link shaky{.fail_first_reads = 5};
  ManagerNode first(env, unit_of(kSeven), instance_of(1), quick_node(), shaky);
  ManagerNode second(env, unit_of(kSeven), instance_of(2), quick_node(), shaky);
  ManagerNode third(env, unit_of(kSeven), instance_of(3), quick_node(), shaky);
  EXPECT_TRUE(env.run_until([&] { return is_spread(env, kSeven, 3); }, 10 * kSecond));
}

TEST(Nodes, ReleasesALeaseDespiteFiveFailedCalls) {
  TestEnv env;
  push_to_all(env, {"a"});
  ManagerNode node(env, unit_of({"a"}), instance_of(1));
  ASSERT_TRUE(env.run_until([&] { return held_by(env, {"a"}, instance_of(1)) == 1; }, 60 * kSecond));
  env.run_for(kSecond);
  env.broker.fail_kv = 5;
  EXPECT_TRUE(node.drain(10 * kSecond));
  EXPECT_EQ(env.broker.fail_kv, 0);
  EXPECT_FALSE(env.broker.live(lease_key("default", "a")));
  EXPECT_FALSE(env.broker.live(presence_key("default", instance_of(1))));
}

TEST(Nodes, AQueueHeldElsewhereIsLeftAloneAlsoAtTheStop) {
  TestEnv env;
  push_to_all(env, {"a"});
  const std::string row = encode(LeaseRow{.instance = "node-9@x", .incarnation = "0a", .since_ms = 1});
  env.broker.force_put(lease_key("default", "a"), row);
  const std::uint64_t version = env.broker.live(lease_key("default", "a"))->version;
  ManagerNode node(env, unit_of({"a"}), instance_of(1));
  env.run_for(5 * kTtl);
  EXPECT_THAT(node.status(), ::testing::HasSubstr(R"("ownedHere":false,"heldBy":"node-9@x","state":"held")"));
  EXPECT_TRUE(node.drain(5 * kSecond));
  EXPECT_EQ(env.broker.live(lease_key("default", "a"))->value, row);
  EXPECT_EQ(env.broker.live(lease_key("default", "a"))->version, version);
  EXPECT_TRUE(env.store.objects().empty());
}

// With two existing and four nonexistent queues, each of two nodes holds one existing queue.
TEST(Nodes, QueuesThatDoNotExistAreInNoShare) {
  TestEnv env;
  push_to_all(env, {"a", "b"});
  ManagerNode first(env, unit_of(kSix), instance_of(1));
  env.run_for(5 * kTtl);
  EXPECT_EQ(first.number("queues"), 2);
  EXPECT_EQ(first.number("share"), 2);
  ASSERT_EQ(held_by(env, {"a", "b"}, instance_of(1)), 2);
  ManagerNode second(env, unit_of(kSix), instance_of(2));
  const auto even = [&] { return spread(env, {"a", "b"}, 2) == std::vector<int>{1, 1}; };
  EXPECT_TRUE(env.run_until(even, 10 * kTtl));
  env.run_for(10 * kTtl);
  EXPECT_TRUE(even());
  push_to_all(env, {"c", "d", "e", "f"});
  EXPECT_TRUE(env.run_until([&] { return spread(env, kSix, 2) == std::vector<int>{3, 3}; }, 60 * kTtl));
  EXPECT_TRUE(env.run_until([&] { return first.number("queues") == 6; }, 10 * kTtl));
}

}  // namespace
}  // namespace queen::sink::test::task_assignment_test
