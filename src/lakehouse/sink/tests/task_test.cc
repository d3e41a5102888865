// Tests QueueTask end to end against a fake broker and an in-memory bucket, in virtual time.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "sink/tests/support/task_fixture.h"

namespace queen::sink::test::task_test {
namespace {

using ::testing::HasSubstr;

s3::S3Error put_error(int status, bool retriable) {
  s3::S3Error error;
  error.failure = s3::Failure::status;
  error.status = status;
  error.retriable = retriable;
  error.message = "PUT returned " + std::to_string(status);
  return error;
}

void push_some(TestEnv& env, int count) {
  for (int i = 0; i < count; ++i)
    env.broker.push(kQueue, "p" + std::to_string(i % 3), R"({"n":)" + std::to_string(i) + R"(,"km":42.00})");
}

UnitSettings slow_unit() {
  UnitSettings unit = quick_unit();
  unit.max_window_us = 2 * kHour;
  return unit;
}

TEST(QueueTask, ShipsTwoHoursToTheExactKeys) {
  TestEnv env;
  push_some(env, 5);
  env.run_for(kHour);
  push_some(env, 4);
  env.run_for(kHour);
  Node node(env, quick_node(), slow_unit());
  env.run_for(20 * kSecond);
  EXPECT_EQ(env.committed_k(), 2U);
  const auto objects = env.store.objects();
  const std::string data = "queen/tenant=t/queue=rides/dt=2027-01-15/";
  const std::string sidecars = "queen/_queen/tenant=t/queue=rides/";
  std::vector<std::string> keys;
  for (const auto& [key, body] : objects) keys.push_back(key);
  EXPECT_THAT(keys, ::testing::ElementsAre(
                        sidecars + "checkpoint/0000000002.json.zst", sidecars + "windows/0000000001.json",
                        sidecars + "windows/0000000002.json",
                        data + "hour=08/w-0000000001-1800000000000000-1800003600000000.jsonl.zst",
                        data + "hour=09/w-0000000002-1800003600000000-1800007200000000.jsonl.zst"));
  const LakeReport report = env.check_lake();
  EXPECT_TRUE(report.ok()) << report.text();
  EXPECT_EQ(report.records, 9U);
  const QueueRow row = node.row();
  EXPECT_EQ(row.windows_committed, 2U);
  EXPECT_EQ(row.records, 9U);
  EXPECT_EQ(row.state, QueueState::filling);
  EXPECT_TRUE(row.owned_here);
  EXPECT_EQ(row.checkpoint_age_windows, 0U);
}

TEST(QueueTask, ResumesNumberingAtThePointerAfterACleanRestart) {
  TestEnv env;
  push_some(env, 5);
  {
    Node first(env);
    ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
    EXPECT_TRUE(first.stop());
    EXPECT_EQ(first.row().state, QueueState::drained);
  }
  EXPECT_FALSE(env.broker.live(lease_key("default", kQueue))) << "the lease is released";
  push_some(env, 5);
  Node second(env);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 2; }));
  const LakeReport report = env.check_lake();
  EXPECT_TRUE(report.ok()) << report.text();
}

TEST(QueueTask, LatestSkipsExistingRecords) {
  TestEnv env;
  push_some(env, 5);
  UnitSettings unit = quick_unit();
  unit.start = StartFrom::latest;
  Node node(env, quick_node(), unit);
  env.run_for(3 * kSecond);
  push_some(env, 2);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  const LakeReport report = env.check_lake(false);
  EXPECT_TRUE(report.ok()) << report.text();
  EXPECT_EQ(report.records, 2U);
}

TEST(QueueTask, LastWindowBeforeSilenceClosesByAge) {
  TestEnv env;
  push_some(env, 1);
  Node node(env);
  EXPECT_TRUE(env.run_until([&] { return env.committed_k() == 1; }, 30 * kSecond));
}

TEST(QueueTask, DiscoveryGaugeCountsAFullSweep) {
  TestEnv env;
  for (int i = 0; i < 1500; ++i) env.broker.push(kQueue, "p" + std::to_string(i), "1");
  Node node(env, quick_node(), slow_unit());
  std::set<std::uint64_t> observed;
  EXPECT_TRUE(env.run_until([&] {
    if (const auto swept = node.row().swept_partitions) observed.insert(*swept);
    return !observed.empty();
  }));
  env.run_for(5 * kSecond);
  observed.insert(*node.row().swept_partitions);
  EXPECT_EQ(observed, std::set<std::uint64_t>{1500}) << "never a page of it, never an incremental pass";
}

TEST(QueueTask, UnknownQueueIsPolledUntilItExists) {
  TestEnv env;
  Node node(env);
  env.run_for(20 * kSecond);
  EXPECT_EQ(node.row().state, QueueState::missing);
  EXPECT_TRUE(env.store.objects().empty());
  EXPECT_FALSE(env.broker.live(lease_key("default", kQueue)));
  push_some(env, 3);
  EXPECT_TRUE(env.run_until([&] { return env.committed_k() == 1; }, 30 * kSecond));
}

TEST(QueueTask, RetriesReadKvAndBucketFailures) {
  TestEnv env;
  push_some(env, 20);
  env.broker.fail_kv = 4;
  Node node(env);
  env.run_for(5 * kSecond);
  env.broker.fail_reads = 5;
  env.store.fail_next(s3::MemoryObjectStore::Kind::put, 3, put_error(503, true));
  env.store.fail_next(s3::MemoryObjectStore::Kind::put, 1, put_error(500, true),
                      s3::MemoryObjectStore::Effect::happened);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_TRUE(node.row().last_error.has_value()) << "the last error stays after recovery";
  const LakeReport report = env.check_lake();
  EXPECT_TRUE(report.ok()) << report.text();
}

TEST(QueueTask, RejectedPutFailsTheQueueForAMinute) {
  TestEnv env;
  push_some(env, 3);
  env.store.reject_puts(403);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::failed; }));
  EXPECT_THAT(node.row().last_error->message, HasSubstr("put queen/tenant=t/queue=rides/"));
  EXPECT_FALSE(env.broker.live(lease_key("default", kQueue)));
  env.store.reject_puts(std::nullopt);
  env.run_for(55 * kSecond);
  EXPECT_EQ(env.committed_k(), 0U);
  env.run_for(15 * kSecond);
  EXPECT_EQ(env.committed_k(), 1U);
  EXPECT_TRUE(env.check_lake().ok());
}

TEST(QueueTask, BudgetClosesTheWindowWhenNothingElseCan) {
  for (const std::uint64_t budget : {16ULL << 10, 512ULL << 20}) {
    TestEnv env;
    NodeSettings settings = quick_node();
    settings.memory_bytes = budget;
    Node node(env, settings, slow_unit());
    for (int round = 0; round < 2; ++round) {
      for (int i = 0; i < 1000; ++i) env.broker.push(kQueue, "p" + std::to_string(i), R"({"a":1})");
      env.run_for(10 * kSecond);
    }
    EXPECT_EQ(env.committed_k() >= 2, budget == 16ULL << 10) << budget;
    const LakeReport report = env.check_lake(false);
    EXPECT_TRUE(report.ok()) << report.text();
  }
}

TEST(QueueTask, LostLeaseStopsItBeforeItWrites) {
  TestEnv env;
  push_some(env, 3);
  NodeSettings settings = quick_node();
  settings.lease_ttl_us = 60 * kSecond;  // the refresh comes after the window closes
  Node node(env, settings);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  push_some(env, 3);
  env.run_for(3 * kSecond);
  const auto puts = env.store.puts().size();
  env.broker.force_put(lease_key("default", kQueue),
                       encode(LeaseRow{.instance = "node-2@b", .incarnation = "00", .since_ms = 1}));
  env.run_for(30 * kSecond);
  EXPECT_EQ(env.store.puts().size(), puts);
  EXPECT_EQ(parse_intent(env.broker.live(intent_key("default", kQueue))->value)->bounds.k, 1U);
  EXPECT_EQ(node.row().state, QueueState::fenced);
  EXPECT_EQ(node.counters().precondition_lost, 1U);
  EXPECT_TRUE(env.broker.live(lease_key("default", kQueue))) << "another node's row is left alone";
}

TEST(QueueTask, LostLeaseCancelsTheInFlightPut) {
  TestEnv env;
  push_some(env, 3);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::filling; }));
  env.store.hang();
  ASSERT_TRUE(
      env.run_until([&] { return node.row().state == QueueState::upload && env.store.in_flight() > 0; }));
  env.broker.force_put(lease_key("default", kQueue),
                       encode(LeaseRow{.instance = "node-2@b", .incarnation = "00", .since_ms = 1}));
  env.run_for(4 * kSecond);
  EXPECT_EQ(env.store.in_flight(), 0U);
  EXPECT_EQ(node.row().state, QueueState::fenced);
  const auto calls = env.store.calls(s3::MemoryObjectStore::Kind::put);
  env.run_for(8 * kSecond);
  EXPECT_EQ(env.store.calls(s3::MemoryObjectStore::Kind::put), calls) << "a lost handle starts no request";
}

TEST(QueueTask, AnOwnerThatCannotRefreshItsLeaseCancelsTheInFlightPut) {
  TestEnv env;
  push_some(env, 3);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::filling; }));
  env.store.hang();
  ASSERT_TRUE(
      env.run_until([&] { return node.row().state == QueueState::upload && env.store.in_flight() > 0; }));
  env.broker.fail_kv = 1'000'000;
  env.run_for(quick_node().lease_ttl_us * 3 / 2);
  env.store.release();
  env.run_for(kSecond);
  EXPECT_TRUE(env.data_objects().empty());
  env.broker.fail_kv = 0;
  EXPECT_TRUE(env.run_until([&] { return !env.data_objects().empty(); }));
}

TEST(QueueTask, HungBucketStopsNothingButTheUpload) {
  TestEnv env;
  push_some(env, 3);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::filling; }));
  env.store.hang();
  env.run_for(300 * kSecond);
  EXPECT_EQ(node.row().state, QueueState::upload);
  EXPECT_TRUE(env.broker.live(lease_key("default", kQueue))) << "the lease is refreshed beside a hung upload";
  EXPECT_FALSE(node.snapshot().health.ok);
  env.store.release();
  EXPECT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_TRUE(env.check_lake().ok());
}

TEST(QueueTask, FailsIfTheBucketIsAheadOfTheKv) {
  TestEnv env;
  push_some(env, 3);
  {
    Node first(env);
    ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  }
  const auto before = env.store.objects();
  env.broker.rows.clear();
  Node second(env);
  env.run_for(20 * kSecond);
  EXPECT_EQ(second.row().state, QueueState::failed);
  EXPECT_THAT(
      second.row().last_error->message,
      ::testing::AllOf(HasSubstr("prefix queen"), HasSubstr("QUEEN_S3_PREFIX"), HasSubstr("data directory")));
  EXPECT_EQ(env.store.objects(), before);
}

TEST(QueueTask, UnreadablePointerStopsTheQueueNamingTheKey) {
  TestEnv env;
  push_some(env, 3);
  env.broker.force_put(committed_key("default", kQueue), "{\"k\":");
  Node node(env);
  env.run_for(20 * kSecond);
  EXPECT_EQ(node.row().state, QueueState::failed);
  EXPECT_THAT(node.row().last_error->message, HasSubstr("s3:default:rides:committed"));
  EXPECT_TRUE(env.store.objects().empty());
}

TEST(QueueTask, LossByRetentionIsRecordedAndCounted) {
  TestEnv env;
  push_some(env, 9);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  push_some(env, 9);
  env.broker.queues[kQueue].trim("p0", 5);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 2; }));
  const auto manifest = parse_manifest(*env.store.object(manifest_key(env.path(), 2)));
  ASSERT_TRUE(manifest);
  EXPECT_EQ(manifest->lost, (std::vector<LostRange>{{.partition = "p0", .from = 3, .to = 4}}));
  EXPECT_EQ(node.row().records_lost, 2U);
}

// ---- drain ----

// Commits the first window, which closes early under `earliest`, then keeps a second one open for `us`.
void hold_a_window(TestEnv& env, std::int64_t us) {
  push_some(env, 1);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  env.run_for(2 * kSecond);
  push_some(env, 5);
  env.run_for(us);
  ASSERT_EQ(env.committed_k(), 1U);
}

TEST(QueueTaskDrain, CommitsAWindowWorthFinishing) {
  TestEnv env;
  Node node(env, quick_node(), slow_unit());
  hold_a_window(env, 15 * kSecond);
  EXPECT_TRUE(node.stop(5 * kSecond));
  EXPECT_EQ(env.committed_k(), 2U);
  EXPECT_EQ(node.row().state, QueueState::drained);
  EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
}

TEST(QueueTaskDrain, LeavesAYoungSmallWindowToTheNextRun) {
  TestEnv env;
  {
    Node first(env, quick_node(), slow_unit());
    hold_a_window(env, 3 * kSecond);
    const auto puts = env.store.puts().size();
    EXPECT_TRUE(first.stop(3 * kSecond));
    EXPECT_EQ(env.committed_k(), 1U);
    EXPECT_EQ(env.store.puts().size(), puts);
  }
  Node second(env);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 2; }));
  EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
}

TEST(QueueTaskDrain, FinishesAWindowInFlight) {
  TestEnv env;
  push_some(env, 5);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::filling; }));
  env.store.hang();
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::upload; }));
  node.task().stop();
  env.run_for(3 * kSecond);
  EXPECT_FALSE(node.ended());
  env.store.release();
  EXPECT_TRUE(env.run_until([&] { return node.ended(); }, 5 * kSecond));
  EXPECT_EQ(env.committed_k(), 1U);
}

TEST(QueueTaskDrain, CommitsThroughSixFailedKvCalls) {
  TestEnv env;
  Node node(env, quick_node(), slow_unit());
  hold_a_window(env, 15 * kSecond);
  env.broker.fail_kv = 6;
  EXPECT_TRUE(node.stop(10 * kSecond));
  EXPECT_EQ(env.broker.fail_kv, 0);
  EXPECT_EQ(env.committed_k(), 2U);
  EXPECT_FALSE(env.broker.live(lease_key("default", kQueue)));
}

TEST(QueueTaskDrain, HandOffReleasesAndWaitsTwoTtlsBeforeItClaimsAgain) {
  TestEnv env;
  push_some(env, 3);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  node.task().hand_off();
  ASSERT_TRUE(env.run_until([&] { return !env.broker.live(lease_key("default", kQueue)); }, 5 * kSecond));
  env.run_for(17 * kSecond);
  EXPECT_FALSE(node.row().owned_here);
  env.run_for(3 * kSecond);
  EXPECT_TRUE(node.row().owned_here);
  EXPECT_EQ(node.counters().hand_offs, 1U);
}

}  // namespace
}  // namespace queen::sink::test::task_test
