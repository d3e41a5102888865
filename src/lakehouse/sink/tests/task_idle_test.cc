// Tests that idle queues sleep, what wakes them, and that their leases stay.
#include <gtest/gtest.h>

#include "sink/tests/support/manager_fixture.h"
#include "sink_runtime/io/yielding_lane.h"

namespace queen::sink::test::task_idle_test {
namespace {

constexpr std::int64_t kTtl = 9 * kSecond;  // of quick_node()

struct IdleQueues : testing::Test {
  IdleQueues() {
    env.broker.reports_changes = true;
    UnitSettings unit = quick_unit();
    unit.queues.clear();
    unit.all_queues = true;
    unit.kind.format = lake::Format::parquet;
    unit.kind.codec = lake::Codec::zstd;
    unit.table = TableFormat::iceberg;
    unit.maintenance = true;

    for (int i = 0; i < 12; ++i) env.broker.push(names.emplace_back(fmt::format("q{}", i)), "p", "{}");
    NodeSettings settings = quick_node();
    settings.redo_wait_us = kSecond;
    node.emplace(env, unit, "a", settings);
    env.run_for(60 * kSecond);
  }

  StatusBoard::Snapshot board() { return node->manager().status(kDefaultTenant).value().board; }
  QueueRow row(const std::string& queue) { return board().queues.at(queue); }

  TestEnv env;
  std::vector<std::string> names;
  std::optional<ManagerNode> node;
};

TEST_F(IdleQueues, AreNotLookedAtAndShareTheRenewalsOfTheirLeases) {
  const auto looks = env.broker.changed_calls, kv_calls = env.broker.kv_calls;
  const auto requests = node->requests.size();
  env.run_for(10 * kTtl);

  EXPECT_EQ(env.broker.changed_calls, looks);
  EXPECT_EQ(node->requests.size(), requests);
  EXPECT_LT(env.broker.kv_calls - kv_calls, 30 * names.size())
      << "that many would renew each lease by itself";
  EXPECT_EQ(held_by(env, names, "a"), std::ssize(names));
  EXPECT_EQ(node->log.count("lease_lost"), 0U);
}

TEST_F(IdleQueues, StayHealthyAndCompleteThroughThePresent) {
  env.run_for(10 * kTtl);
  EXPECT_TRUE(board().health.ok);
  const std::int64_t asleep = row("q0").complete_through.value();
  EXPECT_GT(asleep, env.clock.wall_us() - 2 * kSecond);

  const std::int64_t ts = env.broker.push("q0", "p", "{}");
  const auto is_committed = [&] {
    const QueueRow now = row("q0");
    EXPECT_GE(now.complete_through, asleep);
    EXPECT_TRUE(now.k > 1 || now.complete_through <= ts);
    return now.k > 1;
  };
  EXPECT_TRUE(env.run_until(is_committed, 15 * kSecond));
  EXPECT_TRUE(board().health.ok);
  EXPECT_TRUE(row("q1").is_asleep);
}

TEST_F(IdleQueues, WakeForAnOperatorsRequest) {
  env.broker.force_put(columns_key("q3"), "{}");
  EXPECT_TRUE(env.run_until([&] { return !row("q3").is_asleep; }, kSecond));
  EXPECT_TRUE(row("q4").is_asleep);
}

TEST_F(IdleQueues, LoseOnlyTheLeaseWhoseRowHasChanged) {
  env.broker.force_put(lease_key("default", "q5"), encode(LeaseRow{.instance = "b", .incarnation = "01"}));
  env.run_for(kTtl);
  EXPECT_EQ(node->log.count("lease_lost"), 1U);
  EXPECT_FALSE(row("q5").owned_here);
  EXPECT_EQ(held_by(env, names, "a"), std::ssize(names) - 1);
}

TEST(YieldingLane, LetsTheWorkOfItsThreadGoFirstAndKeepsItsOwnInOrder) {
  ManualClock clock(kEpoch);
  ManualExecutor thread(clock);
  YieldingLane lane(thread);
  std::vector<int> done;
  for (int i = 0; i < 1000; ++i) lane.post([&done, i] { done.push_back(i); });

  std::size_t before_urgent = SIZE_MAX;
  thread.post([&] { before_urgent = done.size(); });
  lane.post_after(kSecond, [&done] { done.push_back(1000); });
  thread.run_for(2 * kSecond);

  EXPECT_LT(before_urgent, 20U);
  EXPECT_EQ(done.size(), 1001U);
  EXPECT_TRUE(std::ranges::is_sorted(done));
}

TEST(YieldingLane, YieldsAfterOneLongStep) {
  ManualClock clock(kEpoch);
  ManualExecutor thread(clock);
  YieldingLane lane(thread);
  int done = 0, before_urgent = -1;
  for (int i = 0; i < 10; ++i)
    lane.post([&] {
      clock.advance(kSecond / 10);
      ++done;
    });

  thread.post([&] { before_urgent = done; });
  thread.run_for(2 * kSecond);

  EXPECT_EQ(before_urgent, 1);
  EXPECT_EQ(done, 10);
}

}  // namespace
}  // namespace queen::sink::test::task_idle_test
