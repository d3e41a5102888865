// Tests SinkManager: the bucket probe, queue assignment, status and draining.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <simdjson.h>

#include "sink/tests/support/manager_fixture.h"

namespace queen::sink::test::task_manager_test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

TEST(SinkManager, ShipsReportsAndReleasesEverything) {
  TestEnv env;
  env.broker.push(kQueue, "p", "1");
  ManagerNode node(env, quick_unit(), "node-1@a");
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  env.run_for(4 * kSecond);
  const std::string status = node.status();
  simdjson::dom::parser parser;
  simdjson::dom::element json;
  ASSERT_EQ(parser.parse(status).get(json), simdjson::SUCCESS) << status;
  EXPECT_THAT(
      status,
      HasSubstr(R"({"mode":"in-process","phase":"running","threads":1,"controlPlane":{"error":null})"));
  EXPECT_THAT(status, HasSubstr(R"("bucket":{"reachable":true,"error":null,"checkedAt":"2027-)"));
  EXPECT_THAT(
      status,
      HasSubstr(
          R"("health":{"ok":true,"queues":1},"placement":{"nodes":1,"queues":1,"share":1,"held":1,"givingBack":null})"));
  EXPECT_THAT(
      status,
      HasSubstr(R"({"name":"rides","ownedHere":true,"heldBy":null,"state":"filling","k":1,"tEnd":"2027-)"));
  EXPECT_THAT(status, HasSubstr(R"("windowsCommitted":1,"records":1,)"));
  EXPECT_THAT(status, Not(HasSubstr("hush-hush")));
  EXPECT_TRUE(node.manager().healthy());
  EXPECT_TRUE(node.drain(5 * kSecond));
  EXPECT_THAT(node.status(), HasSubstr(R"("phase":"stopped")"));
  EXPECT_FALSE(env.broker.live(lease_key("default", kQueue)));
  EXPECT_FALSE(env.broker.live(presence_key("default", "node-1@a")));
}

TEST(SinkManager, TouchesTheBrokerAndTheBucketOnlyWhileItHasTheDuty) {
  TestEnv env;
  env.broker.push(kQueue, "p", "1");
  ManagerNode node(env, quick_unit(), "node-1@a", quick_node(), {.duty = Duty::standby});
  env.run_for(10 * kSecond);
  EXPECT_EQ(env.broker.kv_calls + node.requests.size(), 0U);
  EXPECT_THAT(node.status(), HasSubstr(R"("phase":"standby")"));
  EXPECT_TRUE(node.manager().lake(kDefaultTenant));
  for (const unsigned k : {1U, 2U}) {
    node.set_duty(Duty::run);
    ASSERT_TRUE(env.run_until([&] { return env.committed_k() == k; }));
    node.set_duty(Duty::none);
    ASSERT_TRUE(env.run_until([&] { return node.link().ports == 0; }, 2 * kSecond));
    EXPECT_FALSE(env.broker.live(lease_key("default", kQueue)));
    EXPECT_FALSE(env.broker.live(presence_key("default", "node-1@a")));
    EXPECT_THAT(node.status(), HasSubstr(R"("sinks":[])"));
    env.broker.push(kQueue, "p", "2");
  }
  EXPECT_EQ(node.log.count("sink_restarted"), 0U);
}

TEST(SinkManager, LetsGoOfABrokerThatHasHaltedOrHasNoLeader) {
  for (const bool halted : {true, false}) {
    TestEnv env;
    env.broker.push(kQueue, "p", "1");
    ManagerNode node(env, quick_unit(), "node-1@a");
    ASSERT_TRUE(env.run_until([&] { return !env.store.puts().empty(); }));
    node.die();
    node.link().final = halted;
    node.set_duty(Duty::none);
    EXPECT_TRUE(env.run_until([&] { return node.link().ports == 0; },
                              halted ? 3 * kSecond : quick_node().shutdown_grace_us + 30 * kSecond))
        << halted;
  }
}

TEST(SinkManager, UnreachableBucketStartsNothingAndRecovers) {
  TestEnv env;
  env.broker.push(kQueue, "p", "1");
  s3::S3Error rejected;
  rejected.failure = s3::Failure::status;
  rejected.status = 403;
  rejected.retriable = false;
  rejected.message = "LIST returned 403 AccessDenied";
  env.store.fail_next(s3::MemoryObjectStore::Kind::list, 4, rejected);
  ManagerNode node(env, quick_unit(), "node-1@a");
  env.run_for(3 * kSecond);
  EXPECT_EQ(env.broker.kv_calls, 1U);  // the registration
  EXPECT_THAT(node.status(), HasSubstr(R"("ok":false)"));
  EXPECT_THAT(node.status(), HasSubstr(R"("reachable":false,"error":"the bucket lake at http://minio:9000)"));
  EXPECT_THAT(node.status(), HasSubstr("QUEEN_S3_PATH_STYLE"));
  EXPECT_TRUE(env.run_until([&] { return env.committed_k() == 1; }, 60 * kSecond));
  EXPECT_TRUE(node.manager().healthy());
}

TEST(SinkManager, StopsPromptlyWhileTheBucketIsUnreachable) {
  TestEnv env;
  s3::S3Error down;
  env.store.fail_next(s3::MemoryObjectStore::Kind::list, 1000, down);
  ManagerNode node(env, quick_unit(), "node-1@a");
  env.run_for(10 * kSecond);
  EXPECT_TRUE(node.drain(2 * kSecond));
  EXPECT_EQ(env.broker.kv_calls, 1U);  // the registration
}

TEST(SinkManager, StarPicksUpAQueueMadeLater) {
  TestEnv env;
  UnitSettings unit = quick_unit();
  unit.queues.clear();
  unit.all_queues = true;
  ManagerNode node(env, unit, "node-1@a");
  env.run_for(7 * kSecond);
  env.broker.push(kQueue, "p", "1");
  EXPECT_TRUE(env.run_until([&] { return env.committed_k() == 1; }, 60 * kSecond));
}

TEST(SinkManager, FirstStartPrecedesEverythingThatHappensBeforeTheSinkRuns) {
  TestEnv env;
  UnitSettings unit = quick_unit();
  unit.start = StartFrom::new_queues;
  const std::int64_t made_at = env.clock.wall_us();
  ManagerNode node(env, unit, "node-1@a");
  env.clock.advance(kSecond);  // the sink's thread has not been scheduled yet
  env.broker.fail_kv = 2;
  ASSERT_TRUE(env.run_until([&] { return env.broker.live(first_start_key("default")).has_value(); }));
  EXPECT_EQ(*parse_start(env.broker.live(first_start_key("default"))->value), made_at);
}

TEST(SinkManager, FirstStartIsInLogTimeIfTheWallClockIsAhead) {
  TestEnv env;
  UnitSettings unit = quick_unit();
  unit.start = StartFrom::new_queues;
  env.broker.log_time_lag_us = 3 * kSecond;
  env.broker.fail_kv = 20;
  const std::int64_t made_at = env.clock.wall_us() - env.broker.log_time_lag_us;
  ManagerNode node(env, unit, "node-1@a");
  ASSERT_TRUE(env.run_until([&] { return env.broker.live(first_start_key("default")).has_value(); }));
  EXPECT_EQ(*parse_start(env.broker.live(first_start_key("default"))->value), made_at);
}

TEST(SinkManager, DrainTimeoutLeavesTheIntent) {
  TestEnv env;
  env.broker.push(kQueue, "p", "1");
  {
    ManagerNode node(env, quick_unit(), "node-1@a");
    ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
    env.broker.push(kQueue, "p", "2");
    env.run_for(kSecond);
    env.store.hang();
    ASSERT_TRUE(env.run_until([&] { return env.store.in_flight() > 0; }));
    EXPECT_FALSE(node.drain(29 * kSecond));
    EXPECT_TRUE(node.drain(2 * kSecond));
    EXPECT_EQ(parse_intent(env.broker.live(intent_key("default", kQueue))->value)->bounds.k, 2U);
    EXPECT_EQ(env.committed_k(), 1U);
    env.store.release();
    env.run_for(5 * kSecond);  // let the abandoned work finish before the node is destroyed
  }
  ManagerNode next(env, quick_unit(), "node-1@a");
  EXPECT_TRUE(env.run_until([&] { return env.committed_k() == 2; }));
}

TEST(SinkManager, ThreeNodesShareSixQueuesAndAStoppedNodesShareMoves) {
  TestEnv env;
  UnitSettings unit = quick_unit();
  unit.queues = {"a", "b", "c", "d", "e", "f"};
  for (const std::string& queue : unit.queues) env.broker.push(queue, "p", "1");
  ManagerNode first(env, unit, "node-1@a");
  env.run_for(30 * kSecond);
  EXPECT_EQ(first.held(), 6) << "a lone node owns everything";
  ManagerNode second(env, unit, "node-2@bb");
  ManagerNode third(env, unit, "node-3@ccc");
  const auto spread = [&] { return first.held() == 2 && second.held() == 2 && third.held() == 2; };
  EXPECT_TRUE(env.run_until(spread, 600 * kSecond));
  env.run_for(180 * kSecond);
  EXPECT_TRUE(spread()) << "a steady state moves nothing";
  EXPECT_TRUE(third.drain(10 * kSecond));
  EXPECT_TRUE(env.run_until([&] { return first.held() == 3 && second.held() == 3; }, 30 * kSecond));
}

}  // namespace
}  // namespace queen::sink::test::task_manager_test
