// Tests maxConcurrency, rateLimit and partitionRateLimit in the planner.
#include "store/typed/pacing.h"

#include <gtest/gtest.h>

#include <random>

#include "machine/tests/harness.h"
#include "store/tests/typed_snapshot.h"

namespace queen::machine::pacing_test {
namespace {

using namespace testing;
using Limit = store::Throttle::Limit;

TEST(RateBucket, NoIntervalExceedsTheLimitAndAGreedyTakerGetsTheRate) {
  for (const store::RateLimit limit : {store::RateLimit{3, 1, 4}, {7, 10, 1}, {300, 1, 50}}) {
    std::minstd_rand random(1);
    store::RateBucket bucket{limit};
    std::vector<std::pair<std::int64_t, std::int64_t>> taken;  // time and count
    std::int64_t now = 1, total = 0;
    for (int i = 0; i < 500; ++i) {
      if (bucket.next_at() > now) {
        EXPECT_EQ(bucket.tokens(bucket.next_at() - 1), 0U);
        now = bucket.next_at();
      }
      ASSERT_GT(bucket.tokens(now), 0U);
      const std::uint64_t count = 1 + random() % bucket.tokens(now);
      bucket.empty_at = bucket.after_taking(count, now);
      taken.emplace_back(now, count);
      total += taken.back().second;
    }
    EXPECT_GT(total * limit.period_us(), now * limit.messages * 3 / 4);
    for (auto first = taken.begin(); first != taken.end(); ++first) {
      std::int64_t sum = 0;
      for (auto last = first; last != taken.end(); ++last) {
        sum += last->second;
        ASSERT_LE((sum - limit.burst) * limit.period_us(), (last->first - first->first) * limit.messages);
      }
    }
  }
}

TEST(RateBucket, TheLargestBurstAtTheLowestRateDoesNotOverflow) {
  using store::RateLimit;
  store::RateBucket bucket{{1, RateLimit::kPeriodMsMax, RateLimit::kBurstMax}};
  const std::int64_t now = Node().now;
  bucket.empty_at = bucket.after_taking(1, now);
  EXPECT_EQ(bucket.tokens(now), std::uint64_t{RateLimit::kBurstMax - 1});
  EXPECT_EQ(bucket.full_at(), now + bucket.limit.period_us());
}

class Pacing : public ::testing::Test {
 protected:
  // Also moves the clock past the entries so far, so that the next one has the time `node.now`.
  void limit(const std::string& option, std::int64_t messages, std::int64_t seconds, std::int64_t burst,
             const std::string& group = "") {
    ConfigureCommand configure;
    configure.queue = "q";
    configure.integers = {
        {option + ".messages", messages}, {option + ".seconds", seconds * 1000}, {option + ".burst", burst}};
    configure.group = group;
    node.one<ConfigureOutcome>(configure);
    node.now += 1000;
  }
  std::vector<Pid> fill(int partitions) {
    node.configure({{"retryDelay", 0}, {"leaseTime", 60}});
    std::vector<Pid> pids;
    for (int i = 0; i < partitions; ++i)
      pids.push_back(node.push(std::to_string(i), {"a", "b", "c", "d", "e"}).pid);
    return pids;
  }
  PopCommand wide(const std::string& group = std::string(kQueueMode)) {
    PopCommand pop = node.pop_command();
    pop.partitions_max = 64;
    pop.group = group;
    pop.subscription.mode = Subscription::Mode::all;
    return pop;
  }
  PopCommand pinned(const std::string& partition) {
    PopCommand pop = wide("unregistered");
    pop.partition = partition;
    return pop;
  }
  static std::uint64_t messages_of(const PopOutcome& out) {
    std::uint64_t count = 0;
    for (const PopClaim& claim : out.claims) count += claim.last - claim.deliver_from + 1;
    return count;
  }
  std::uint64_t take(const PopCommand& pop) { return messages_of(node.one<PopOutcome>(pop)); }
  store::Throttle throttle(const store::View& view, Pid pid) const {
    const auto allowance = store::allowance_of(view, *view.find_queue(kTenant, "q"), kQueueMode, node.now);
    return store::throttle_of(allowance, store::cursor_of(view, pid, kQueueMode), node.now);
  }
  void TearDown() override { EXPECT_EQ(node.store.check_indexes(), std::vector<std::string>()); }

  Node node;
};

TEST_F(Pacing, WithoutLimitsAClaimWritesNothingNew) {
  fill(1);
  node.pop();
  EXPECT_FALSE(node.pop().paced);
  for (const Effect& effect : node.entries.back().effects)
    EXPECT_LE(data_version_of(effect), kDataVersionMin);
}

TEST_F(Pacing, ConcurrencyCountsLeasesThatAreNotAppliedYet) {
  fill(5);
  node.configure({{"maxConcurrency", 3}});
  const auto outcomes =
      node.run({node.command(node.pop_command()), node.command(wide()), node.command(wide())});
  const auto claims = [&](std::size_t i) { return std::get<PopOutcome>(outcomes[i].body).claims.size(); };
  EXPECT_EQ((std::array{claims(0), claims(1), claims(2)}), (std::array<std::size_t, 3>{1, 2, 0}));
  EXPECT_EQ(node.one<PopOutcome>(wide("other")).claims.size(), 3U);
}

TEST_F(Pacing, AnAckOrAnExpiryFreesAPlace) {
  const auto pids = fill(3);
  node.configure({{"maxConcurrency", 1}});
  node.pop();
  AckCommand ack;
  ack.items.push_back(node.ack_item(pids[0], "e", AckStatus::completed, node.last_lease));
  EXPECT_EQ(node.pop().recheck_at, node.cursor(pids[0])->lease_expires);
  EXPECT_EQ(throttle(node.store, pids[1]).limit, Limit::concurrency);
  // The ack empties its partition, so only the limit makes it a reason to wake pops.
  EXPECT_EQ(node.apply(node.plan({node.command(ack)}).entry.value()).queues.size(), 1U);
  EXPECT_EQ(node.pop().claims.at(0).pid, pids[1]);
  node.now = *node.cursor(pids[1])->lease_expires;
  EXPECT_EQ(node.one<PopOutcome>(wide()).claims.at(0).pid, pids[2]);
  EXPECT_EQ(take(wide()), 0U);
}

TEST_F(Pacing, AStreamsClaimAndAutopilotKeepToTheConcurrency) {
  const auto pids = fill(3);
  const Uuid query = numbered_uuid(node.next_uuid++);
  node.one<StreamsRegisterOutcome>(StreamsRegisterCommand{"s", "q", {}, "h", false, query, {}});
  node.consume(wide("streams.s"));
  node.configure({{"maxConcurrency", 2}});
  StreamsClaimCommand claim;
  claim.query_id = query;
  claim.pids = pids;
  claim.lease_id = numbered_uuid(node.next_uuid++);
  claim.lease_seconds = 60;
  const auto out = node.one<StreamsClaimOutcome>(claim);
  EXPECT_EQ(out.partitions.at(1).status, StreamsClaimOutcome::Status::claimed);
  EXPECT_EQ(out.partitions.at(2).status, StreamsClaimOutcome::Status::busy);
  PopCommand automatic = wide();
  automatic.autopilot_partitions = true;
  EXPECT_EQ(node.one<PopOutcome>(automatic).claims.size(), 1U);
}

TEST_F(Pacing, AGroupRateCutsTheBatchAndGoesRoundThePartitions) {
  const auto pids = fill(4);
  limit("rateLimit", 2, 1, 7);
  EXPECT_EQ(messages_of(node.consume(wide())), 7U);
  const PopOutcome waiting = node.pop();
  EXPECT_TRUE(waiting.paced);
  EXPECT_EQ(waiting.recheck_at, node.now + kSecond / 2);
  EXPECT_EQ(throttle(node.store, pids[3]).limit, Limit::group_rate);
  for (const std::size_t next : {2, 3, 1, 2}) {
    node.now += kSecond;
    const PopOutcome out = node.consume(wide());
    EXPECT_EQ(messages_of(out), 2U);
    EXPECT_EQ(out.claims.at(0).pid, pids[next]);
  }
}

TEST_F(Pacing, PinnedAndDiscoveryPopsShareTheGroupsRate) {
  fill(3);
  node.configure({}, "r");
  node.push("p", {"a"}, "r");
  limit("rateLimit", 1, 10, 6);
  EXPECT_EQ(take(pinned("0")), 5U);
  EXPECT_EQ(take(pinned("1")), 1U);
  EXPECT_TRUE(node.one<PopOutcome>(pinned("2")).throttled);
  EXPECT_FALSE(node.one<PopOutcome>(pinned("1")).throttled);  // it is leased
  PopCommand any = wide("unregistered");
  any.queue.clear();
  any.labels = PopLabels{"", std::nullopt};
  const auto out = node.one<PopOutcome>(any);
  ASSERT_EQ(out.claims.size(), 1U);
  EXPECT_EQ(out.claims[0].queue.view(), "r");
}

TEST_F(Pacing, AConflatedClaimCostsOneToken) {
  fill(3);
  limit("rateLimit", 1, 10, 2);
  PopCommand pop = wide("latest");
  pop.conflation = true;
  const auto out = node.one<PopOutcome>(pop);
  ASSERT_EQ(out.claims.size(), 2U);
  EXPECT_EQ(out.claims[1].deliver_from, 4U);
}

TEST_F(Pacing, AThrottledPartitionDelaysNoOther) {
  const auto pids = fill(1);
  limit("partitionRateLimit", 1, 10, 2);
  EXPECT_EQ(messages_of(node.consume(wide())), 2U);
  EXPECT_EQ(node.pending(pids[0]), node.now + 10 * kSecond);
  EXPECT_EQ(node.pop().recheck_at, node.now + 10 * kSecond);
  EXPECT_EQ(throttle(node.store, pids[0]).limit, Limit::partition_rate);
  EXPECT_TRUE(store::is_idle(*node.cursor(pids[0])));
  const Pid other = node.push("other", {"a"}).pid;
  EXPECT_EQ(node.consume(wide()).claims.at(0).pid, other);
  node.now += 10 * kSecond;
  EXPECT_EQ(take(wide()), 1U);
}

TEST_F(Pacing, NoWayOfEndingALeaseGivesATokenBack) {
  const Pid pid = fill(1)[0];
  limit("partitionRateLimit", 1, 3600, 1);
  const auto ack = [&](AckStatus status) {
    AckCommand command;
    command.items.push_back(node.ack_item(pid, "a", status, node.last_lease));
    EXPECT_TRUE(node.one<AckOutcome>(command).items.at(0).success);
  };
  const std::function<void()> endings[] = {
      [&] { ack(AckStatus::retry); },
      [&] { ack(AckStatus::failed); },
      [&] { node.now += 61 * kSecond; },
      [&] {
        node.one<ReleaseOutcome>(
            ReleaseCommand{std::string(kQueueMode), node.cursor(pid)->worker->uuid, {pid}, {}, {}});
      },
      [&] { node.one<SeekOutcome>(SeekCommand{"q", std::string(kQueueMode), "0", 0, 0, 0, {}}); },
      [&] { ack(AckStatus::completed); },
  };
  for (const auto& end : endings) {
    const std::int64_t next = node.now + 3600 * kSecond;
    ASSERT_EQ(take(wide()), 1U);
    end();
    node.now = next - 10;
    PopCommand by_name = wide();
    by_name.partition = "0";
    EXPECT_EQ(node.one<PopOutcome>(by_name).recheck_at, next);
    EXPECT_EQ(take(wide()), 0U);
    node.now = next;
  }
}

TEST_F(Pacing, AChangedLimitAppliesAtOnce) {
  const Pid pid = fill(1)[0];
  for (const std::string option : {"rateLimit", "partitionRateLimit"}) {
    limit(option, 1, 3600, 1);
    EXPECT_EQ(messages_of(node.consume(wide())), 1U);
    const std::int64_t taken_at = node.now;
    limit(option, 1, 2, 1, std::string(kQueueMode));
    EXPECT_EQ(node.pop().recheck_at, taken_at + 2 * kSecond);
    node.now = taken_at + 2 * kSecond;
    EXPECT_EQ(messages_of(node.consume(wide())), 1U);
    ConfigureCommand off;
    off.queue = "q";
    off.integers = {{option + ".messages", 0}};
    off.group = kQueueMode;
    if (option == "rateLimit") {
      node.one<ConfigureOutcome>(off);
    } else {
      // The pop is planned before the store has the new limit.
      const auto outcomes = node.run({node.command(off), node.command(wide())});
      EXPECT_EQ(messages_of(std::get<PopOutcome>(outcomes[1].body)), 1U);
    }
  }
  EXPECT_EQ(node.cursor(pid)->rate_empty_at, 0);
}

TEST_F(Pacing, ARestartKeepsEveryLimit) {
  const auto pids = fill(2);
  node.configure({{"maxConcurrency", 1}});
  limit("rateLimit", 1, 100, 1);
  limit("partitionRateLimit", 1, 200, 1);
  node.pop();
  store::Store restarted;
  store::reload(node.store, restarted);
  EXPECT_EQ(store::TypedSnapshot::of(restarted), store::TypedSnapshot::of(node.store));
  EXPECT_EQ(
      store::allowance_of(restarted, *restarted.find_queue(kTenant, "q"), kQueueMode, node.now).partitions,
      0U);
  EXPECT_EQ(throttle(restarted, pids[0]).until_us, node.now + 200 * kSecond);
  EXPECT_EQ(throttle(restarted, pids[1]).until_us, node.now + 100 * kSecond);
}

TEST_F(Pacing, TheTimestampOfAGroupIsDeletedWithItOrItsQueue) {
  fill(1);
  limit("rateLimit", 1, 100, 1);
  take(wide("g"));
  take(pinned("0"));
  node.one<GroupDeleteOutcome>(GroupDeleteCommand{"q", "g", true, 0});
  EXPECT_EQ(take(wide("g")), 0U);
  node.one<GroupDeleteOutcome>(GroupDeleteCommand{"q", "g", false, 0});
  EXPECT_EQ(node.store.rows(store::Keyspace::group_rates), 1U);
  node.one<QueueDeleteOutcome>(QueueDeleteCommand{"q", 0});
  EXPECT_EQ(node.store.rows(store::Keyspace::group_rates), 0U);
}

}  // namespace
}  // namespace queen::machine::pacing_test
