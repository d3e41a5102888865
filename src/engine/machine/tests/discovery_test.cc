// Tests discovery pops, which select queues by label.
#include <gtest/gtest.h>

#include <set>

#include "machine/tests/harness.h"

namespace queen::machine::discovery_test {
namespace {

using namespace testing;

class Discovery : public ::testing::Test {
 protected:
  PopCommand by(std::optional<std::string> space, std::optional<std::string> task = std::nullopt,
                std::uint32_t batch = 200, std::uint32_t partitions = 1) {
    PopCommand pop = node.pop_command(batch);
    pop.queue.clear();
    pop.labels = PopLabels{std::move(space), std::move(task)};
    pop.partitions_max = partitions;
    return pop;
  }
  PopOutcome run(PopCommand pop) { return node.one<PopOutcome>(std::move(pop)); }
  static std::multiset<std::string> queues_of(const PopOutcome& out) {
    std::multiset<std::string> names;
    for (const PopClaim& claim : out.claims) names.insert(claim.queue.str());
    return names;
  }
  // Gives the queue `partitions` partitions with `messages` messages each.
  void fill(const std::string& queue, std::int64_t priority, int partitions, int messages = 1) {
    ConfigureCommand configure;
    configure.queue = queue;
    configure.texts["namespace"] = queue.substr(0, queue.find('.'));
    configure.integers["priority"] = priority;
    configure.queue_uuid = numbered_uuid(node.next_uuid++);
    node.one<ConfigureOutcome>(std::move(configure));
    for (int i = 0; i < partitions; ++i) {
      const std::string partition = std::to_string(next_partition++);
      for (int n = 0; n < messages; ++n) node.push(partition, {std::to_string(n)}, queue);
    }
  }
  // Returns the last letter of the queue of each claim, in their order.
  std::string served(int pops, const PopCommand& pop) {
    std::string out;
    for (int i = 0; i < pops; ++i)
      for (const PopClaim& claim : run(pop).claims) out += claim.queue.view().back();
    return out;
  }
  Node node;
  int next_partition = 0;
};

TEST_F(Discovery, SelectsQueuesMatchingAllLabels) {
  node.push("p", {"a"}, "acme.bill.x");
  node.push("p", {"b"}, "acme.ship.x");
  node.push("p", {"c"}, "other.bill.x");
  node.push("p", {"d"}, "acme");
  EXPECT_EQ(queues_of(run(by("acme", "bill", 200, 64))), (std::multiset<std::string>{"acme.bill.x"}));
  EXPECT_EQ(queues_of(run(by(std::nullopt, "bill", 200, 64))), (std::multiset<std::string>{"other.bill.x"}));
  EXPECT_EQ(queues_of(run(by("acme", std::nullopt, 200, 64))),
            (std::multiset<std::string>{"acme", "acme.ship.x"}));
  EXPECT_TRUE(run(by("nobody")).claims.empty());
}

TEST_F(Discovery, SharesBatchAndPartitionsAndOneLease) {
  for (const char* queue : {"ns.a", "ns.b", "ns.c"}) node.push("p", {"1", "2", "3"}, queue);
  const auto two = run(by("ns", std::nullopt, 5, 3));
  ASSERT_EQ(two.claims.size(), 2U);
  EXPECT_EQ(two.claims[0].last + two.claims[1].last, 3U);  // three and two messages
  for (const PopClaim& claim : two.claims) EXPECT_EQ(node.lease_of(claim.pid), node.last_lease);
  EXPECT_EQ(run(by("ns", std::nullopt, 200, 1)).claims.size(), 1U);
}

TEST_F(Discovery, ServesQueuesRoundRobin) {
  for (const char* queue : {"ns.a", "ns.b", "ns.c"})
    for (const char* partition : {"p", "q", "r"}) node.push(partition, {"1"}, queue);
  std::multiset<std::string> seen;
  for (int i = 0; i < 3; ++i) seen.merge(queues_of(run(by("ns"))));
  EXPECT_EQ(seen, (std::multiset<std::string>{"ns.a", "ns.b", "ns.c"}));
}

TEST_F(Discovery, ServesHigherPrioritiesFirst) {
  fill("ns.a", -1, 1);
  fill("ns.b", 0, 2);
  fill("ns.c", 5, 2);
  fill("ns.d", 5, 2);
  fill("ns.e", 9, 0);
  EXPECT_EQ(served(3, by("ns")), "cdc");
  EXPECT_EQ(served(1, by("ns", std::nullopt, 200, 64)), "dbba");
}

TEST_F(Discovery, AHigherPriorityDoesNotResetTheTurnOfLowerOnes) {
  fill("ns.a", 0, 3);
  fill("ns.b", 0, 3);
  std::string order;
  for (int i = 0; i < 4; ++i) {
    fill("ns.z", 1, 1);
    order += served(2, by("ns"));
  }
  EXPECT_EQ(order, "zazbzazb");
}

TEST_F(Discovery, AQueueWithTooManyGroupsIsAnErrorOnlyIfTheOthersAreEmpty) {
  fill("n.a", 1, 1);
  fill("n.b", 0, 1);
  node.limits.groups_max = 1;
  PopCommand other = node.pop_command();
  other.queue = "n.a";
  other.group = "other";
  run(other);

  EXPECT_EQ(served(1, by("n")), "b");
  EXPECT_EQ(node.run({node.command(by("n"))}).at(0).code, ErrorCode::too_many_groups);
}

TEST_F(Discovery, AQueueWhoseNameLeavesNoRoomForTheGroupStopsNoOther) {
  fill("n." + std::string(400, 'a'), 1, 1);
  fill("n.b", 0, 1);
  PopCommand pop = by("n");
  pop.group = std::string(200, 'g');
  pop.subscription.mode = Subscription::Mode::all;

  EXPECT_EQ(served(1, pop), "b");
  EXPECT_EQ(node.run({node.command(pop)}).at(0).code, ErrorCode::name_too_long);
}

TEST_F(Discovery, PopsWithOtherLabelsDoNotResetTheTurn) {
  for (const char* queue : {"ns.a", "ns.b", "other.z"}) fill(queue, 0, 2);
  std::string order;
  for (const char* space : {"ns", "other", "ns", "other"}) order += served(1, by(space));
  EXPECT_EQ(order, "azbz");
}

TEST_F(Discovery, TheRestOfABatchIsNotATurn) {
  fill("ns.a", 0, 1, 3);
  fill("ns.b", 0, 3, 4);
  EXPECT_EQ(served(1, by("ns", std::nullopt, 4, 64)), "ab");
  fill("ns.a", 0, 1, 4);
  EXPECT_EQ(served(1, by("ns", std::nullopt, 4, 64)), "b");
}

TEST_F(Discovery, AThrottledQueueDoesNotBlockLowerPriorities) {
  fill("ns.a", 0, 2);
  fill("ns.b", 1, 2);
  fill("ns.c", 2, 2);
  node.configure({{"maxConcurrency", 1}}, "ns.b");
  node.configure({{"rateLimit.messages", 1}, {"rateLimit.seconds", 3'600'000}}, "ns.c");
  EXPECT_EQ(served(1, by("ns", std::nullopt, 200, 3)), "cba");
  EXPECT_EQ(served(2, by("ns")), "a");
}

TEST_F(Discovery, AQueueThatTheNodeCannotReadIsServedLast) {
  fill("ns.a", 1, 1);
  fill("ns.b", -1, 1);
  PopCommand pop = by("ns");
  pop.unreadable_queues = {node.store.find_queue(kTenant, "ns.a")->hash};
  EXPECT_EQ(served(2, pop), "ba");
}

// This includes queues reached after the pop is full, so that later pushes to them are not missed.
TEST_F(Discovery, RegistersTheGroupInEveryMatchingQueueAndCreatesNone) {
  for (const char* queue : {"ns.a", "ns.b"}) node.push("p", {"1"}, queue);
  PopCommand all = by("ns", std::nullopt, 1);
  all.group = "g";
  all.subscription.mode = Subscription::Mode::all;
  EXPECT_EQ(run(std::move(all)).claims.size(), 1U);
  EXPECT_EQ(node.store.rows(store::Keyspace::groups), 2U);
  EXPECT_EQ(node.store.rows(store::Keyspace::queues), 2U);
  std::set<std::string> ids;
  node.store.scan(store::Keyspace::groups, {}, {}, [&](BytesView, BytesView value) {
    ids.insert(store::decode_row<store::GroupRow>(value)->uuid.str());
    return true;
  });
  EXPECT_EQ(ids.size(), 2U);
  const std::uint64_t before = node.next_index;
  EXPECT_TRUE(run(by("nobody")).claims.empty());
  EXPECT_EQ(node.next_index, before);
}

TEST_F(Discovery, NewGroupReceivesLaterPushesToAnyMatchingQueue) {
  for (const char* queue : {"ns.a", "ns.b"}) node.push("p", {"1"}, queue);
  PopCommand fresh = by("ns", std::nullopt, 1);
  fresh.group = "g";
  EXPECT_TRUE(run(fresh).claims.empty());
  node.push("p", {"2"}, "ns.b");
  const auto out = run(fresh);
  ASSERT_EQ(out.claims.size(), 1U);
  EXPECT_EQ(out.claims[0].queue, "ns.b");
  EXPECT_EQ(out.claims[0].first, 1U);
}

TEST_F(Discovery, LeasesForTheQueuesLeaseTimeByDefault) {
  node.configure({{"leaseTime", 5}}, "q");
  ConfigureCommand label;
  label.queue = "q";
  label.texts["namespace"] = "ns";
  label.queue_uuid = numbered_uuid(node.next_uuid++);
  node.one<ConfigureOutcome>(std::move(label));
  const Pid pid = node.push("p", {"a"}).pid;
  run(by("ns"));
  EXPECT_EQ(*node.cursor(pid)->lease_expires - *node.cursor(pid)->lease_acquired, 5 * kSecond);
  node.now += 61 * kSecond;
  PopCommand longer = by("ns");
  longer.lease_seconds = 7;
  run(std::move(longer));
  EXPECT_EQ(*node.cursor(pid)->lease_expires - *node.cursor(pid)->lease_acquired, 7 * kSecond);
}

TEST_F(Discovery, EachQueueKeepsItsOwnConflation) {
  for (const char* queue : {"ns.a", "ns.b"}) node.push("p", {"1", "2"}, queue);
  PopCommand registers = node.pop_command();
  registers.queue = "ns.a";
  registers.group = "g";
  registers.subscription.mode = Subscription::Mode::all;
  registers.conflation = true;
  node.one<PopOutcome>(std::move(registers));
  node.now += 61 * kSecond;
  PopCommand both = by("ns", std::nullopt, 200, 64);
  both.group = "g";
  both.subscription.mode = Subscription::Mode::all;
  const auto out = run(std::move(both));
  ASSERT_EQ(out.claims.size(), 2U);
  for (const PopClaim& claim : out.claims)
    EXPECT_EQ(claim.deliver_from, claim.queue == "ns.a" ? 1U : 0U) << claim.queue.view();
  EXPECT_TRUE(out.conflation);
}

TEST_F(Discovery, OtherTenantsQueuesAreNotSeen) {
  node.push("p", {"a"}, "ns.q");
  PopCommand pop = by("ns");
  EXPECT_TRUE(node.one<PopOutcome>(std::move(pop), "018f2b3c-0000-7000-8000-0000000000aa").claims.empty());
}

}  // namespace
}  // namespace queen::machine::discovery_test
