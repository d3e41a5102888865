// Restored backups, changed settings, deletions and retention: no record is written twice, and `lost` names
// the records that are in no object.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sink/tests/support/manager_fixture.h"

namespace queen::sink::test::task_recovery_test {
namespace {

using ::testing::AllOf;
using ::testing::Contains;
using ::testing::HasSubstr;

void push(TestEnv& env, const std::string& partition, int count) {
  for (int i = 0; i < count; ++i) env.broker.push(kQueue, partition, "1");
}

bool commits(TestEnv& env, std::uint64_t k) {
  return env.run_until([&] { return env.committed_k() == k; });
}

Manifest manifest_of(TestEnv& env, std::uint64_t k) {
  return parse_manifest(env.store.object(manifest_key(env.path(), k)).value()).value();
}

UnitSettings unit_with(Layout layout) {
  UnitSettings unit = quick_unit();
  unit.layout = layout;
  return unit;
}

void crash_at(TestEnv& env, CrashPoint point, const UnitSettings& unit = quick_unit()) {
  NodeSettings settings = quick_node();
  settings.crash_at = point;
  env.run_for(2 * kSecond);
  Node node(env, settings, unit);
  ASSERT_TRUE(env.run_until([&] { return node.ended(); }));
}

template <class Change>
void change_intent(TestEnv& env, const Change& change) {
  const std::string key = intent_key("default", kQueue);
  Intent intent = parse_intent(env.broker.live(key)->value).value();
  change(intent);
  env.broker.force_put(key, encode(intent));
}

void expect_bucket_ahead(TestEnv& env) {
  const auto puts = env.store.puts().size();
  Node node(env);
  env.run_for(100 * kSecond);
  ASSERT_EQ(node.row().state, QueueState::failed);
  EXPECT_THAT(node.row().last_error->message, HasSubstr("the bucket is ahead"));
  EXPECT_EQ(env.store.puts().size(), puts);
}

TEST(BucketAhead, RestoredBackupFailsTheQueue) {
  for (const CrashPoint point :
       {CrashPoint::after_intent, CrashPoint::after_upload, CrashPoint::after_commit}) {
    TestEnv env;
    push(env, "a", 1);
    crash_at(env, point);
    const auto backup = env.broker.rows;
    {
      Node node(env);
      push(env, "a", 2);
      ASSERT_TRUE(commits(env, 2));
    }
    env.broker.rows = backup;
    expect_bucket_ahead(env);
  }
}

TEST(BucketAhead, WithOtherBoundsThanTheIntentFailsTheQueue) {
  TestEnv env;
  push(env, "a", 1);
  crash_at(env, CrashPoint::after_upload);
  change_intent(env, [](Intent& intent) { --intent.bounds.t_end; });
  expect_bucket_ahead(env);
}

TEST(RedoObjects, KeepTheAlignmentOfTheirIntent) {
  TestEnv env;
  push(env, "a", 2);
  push(env, "b", 2);
  crash_at(env, CrashPoint::mid_upload, unit_with(Layout::per_partition));
  UnitSettings daily = quick_unit();
  daily.align = Align::day;
  Node node(env, quick_node(), daily);
  ASSERT_TRUE(commits(env, 1));
  EXPECT_EQ(env.data_objects().size(), 2U);
  for (const auto& [key, body] : env.data_objects()) EXPECT_THAT(key, HasSubstr("/hour="));
}

TEST(RedoObjects, AreKeptIfTheWriterChanged) {
  TestEnv env;
  push(env, "a", 2);
  crash_at(env, CrashPoint::mid_upload);
  change_intent(env, [](Intent& intent) { intent.writer = "queen-s3/0.0.1 jsonl+zstd/1"; });
  Node node(env);
  ASSERT_TRUE(commits(env, 1));
  EXPECT_EQ(env.store.puts().size(), 2U) << "the first attempt's object and the manifest";
  EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
}

TEST(RedoObjects, AreKeptAfterRetentionAndOnlyTheRestIsLost) {
  for (const Layout layout : {Layout::merged, Layout::per_partition}) {
    TestEnv env;
    for (const char* partition : {"a", "b"}) push(env, partition, 4);
    crash_at(env, CrashPoint::mid_upload, unit_with(layout));
    const auto [key, body] = *env.data_objects().begin();
    for (const char* partition : {"a", "b"}) env.broker.at(kQueue).trim(partition, 3);
    Node node(env);
    ASSERT_TRUE(commits(env, 1));
    const Manifest manifest = manifest_of(env, 1);
    EXPECT_EQ(env.store.object(key), body);
    EXPECT_EQ(env.data_objects().size(), manifest.objects.size());
    EXPECT_EQ(manifest.lost, (layout == Layout::merged ? OffsetRanges{} : OffsetRanges{{"b", 0, 2}}));
    EXPECT_EQ(manifest.records + node.row().records_lost, 8U);
  }
}

void fail_listings(TestEnv& env, int status, int count = 1'000'000) {
  s3::S3Error error;
  error.failure = s3::Failure::status;
  error.status = status;
  error.retriable = status >= 500;
  error.throttled = status == 503;
  env.store.fail_next(s3::MemoryObjectStore::Kind::list, count, error);
}

TEST(FailingList, DelaysARunButDoesNotStopIt) {
  for (const int status : {500, 503, 403}) {
    TestEnv env;
    fail_listings(env, status);
    for (std::uint64_t k = 1; k <= 3; ++k) {
      push(env, "a", 1);
      TextLog log;
      Node node(env, quick_node(), quick_unit(), log);
      ASSERT_TRUE(env.run_until([&] { return env.committed_k() == k; }, 90 * kSecond)) << status;
      EXPECT_EQ(log.count("listing_skipped"), 1U);
    }
    EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
  }
}

TEST(FailingList, DoesNotStopTheProbeOfTheSink) {
  TestEnv env;
  push(env, "a", 1);
  fail_listings(env, 500);
  ManagerNode node(env, quick_unit(), "node-1@a");
  EXPECT_TRUE(commits(env, 1));
}

TEST(FailingList, RedoFindsTheObjectsOfTheFirstAttemptByName) {
  for (const Layout layout : {Layout::merged, Layout::per_partition}) {
    TestEnv env;
    for (const char* partition : {"a", "b"}) push(env, partition, 4);
    crash_at(env, CrashPoint::mid_upload, unit_with(layout));
    const auto [key, body] = *env.data_objects().begin();
    for (const char* partition : {"a", "b"}) env.broker.at(kQueue).trim(partition, 3);
    fail_listings(env, 500);
    Node node(env);
    ASSERT_TRUE(commits(env, 1));
    EXPECT_EQ(env.store.object(key), body);
    EXPECT_EQ(env.data_objects().size(), manifest_of(env, 1).objects.size());
    EXPECT_EQ(manifest_of(env, 1).records, layout == Layout::merged ? 8U : 5U);
  }
}

TEST(FailingList, StillFindsAManifestThatIsAhead) {
  TestEnv env;
  push(env, "a", 1);
  crash_at(env, CrashPoint::after_commit);
  env.broker.rows.clear();
  fail_listings(env, 500);
  expect_bucket_ahead(env);
}

// Only a listing finds the object, and the bucket goes down between the check of the manifest and that
// listing.
TEST(FailingList, IsNotSkippedAfterAnOutageOfTheWholeBucket) {
  TestEnv env;
  push(env, "a", 1);
  crash_at(env, CrashPoint::mid_upload);
  env.broker.rows.clear();
  fail_listings(env, 500, 2);
  const auto lists = env.store.calls(s3::MemoryObjectStore::Kind::list);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return env.store.calls(s3::MemoryObjectStore::Kind::list) > lists; }));
  env.store.fail_next(s3::MemoryObjectStore::Kind::head, 6, s3::S3Error());
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::failed; }));
  EXPECT_THAT(node.row().last_error->message, HasSubstr("the bucket is ahead"));
}

// Only a listing finds the object of window 2, which the continuation must keep.
TEST(FailingList, DoesNotLetALakeBeContinued) {
  TestEnv env;
  push(env, "a", 1);
  crash_at(env, CrashPoint::after_commit);
  const auto backup = env.broker.rows;
  push(env, "a", 1);
  crash_at(env, CrashPoint::mid_upload);
  env.broker.rows = backup;

  env.broker.force_put(continue_key("default", kQueue), encode(ContinueRequest()));
  const auto puts = env.store.puts().size();
  ManagerNode node(env, quick_unit(), "node-1@a", quick_node(), Link{.stalled_listings = "queen/tenant="});
  ASSERT_TRUE(env.run_until([&] { return node.log.count("queue_failed") > 0; }));
  EXPECT_THAT(node.log.lines, Contains(AllOf(HasSubstr("queue_failed"), HasSubstr("cannot be listed"))));
  EXPECT_EQ(env.store.puts().size(), puts);
}

TEST(ShortPages, DoNotHideAnObjectThatIsAhead) {
  TestEnv env;
  push(env, "a", 1);
  crash_at(env, CrashPoint::mid_upload);
  env.broker.rows.clear();
  env.store.shorten_pages();
  expect_bucket_ahead(env);
}

TEST(Skipped, ExcludesAFirstWindowThatWasUploadedBeforeACrash) {
  for (const CrashPoint point :
       {CrashPoint::after_intent, CrashPoint::mid_upload, CrashPoint::after_upload}) {
    TestEnv env;
    push(env, "a", 3);
    crash_at(env, point);
    Node node(env);
    ASSERT_TRUE(commits(env, 1));
    env.run_for(10 * kSecond);
    EXPECT_EQ(node.row().records_skipped, 0U) << name_of(point);
  }
}

TEST(Lost, RedoCountsRecordsThatTheIntentCannotList) {
  TestEnv env;
  for (int i = 0; i < 900; ++i) push(env, "p" + std::to_string(i), 1);
  crash_at(env, CrashPoint::after_intent);
  env.broker.queues.erase(kQueue);
  Node node(env);
  ASSERT_TRUE(commits(env, 1));
  EXPECT_EQ(node.row().records_lost, 900U);
}

TEST(Lost, ExcludesWindowsCommittedSinceTheCheckpointAndIsCountedOnceWhenDetected) {
  for (const Layout layout : {Layout::merged, Layout::per_partition}) {
    TestEnv env;
    {
      Node first(env, quick_node(), unit_with(layout));
      for (std::uint64_t k = 1; k <= 3; ++k) {
        push(env, "a", 2);
        ASSERT_TRUE(commits(env, k));
      }
    }
    push(env, "a", 3);
    env.broker.at(kQueue).trim("a", 9);
    Node second(env);
    env.run_for(5 * kSecond);
    EXPECT_EQ(second.row().records_lost, 3U);
    env.store.reject_puts(403);
    push(env, "a", 1);
    env.run_for(150 * kSecond);
    env.store.reject_puts(std::nullopt);
    ASSERT_TRUE(commits(env, 4));
    EXPECT_EQ(manifest_of(env, 4).lost, (OffsetRanges{{"a", 6, 8}}));
    EXPECT_EQ(second.counters().queues[kQueue].lost, 3U);
  }
}

std::uint64_t lost_total(const TestEnv& env) {
  return parse_loss_count(env.broker.live(loss_total_key("default", kQueue)).value().value).value().records;
}

TEST(Lost, IsStoredOnceAcrossACrashAtAnyPointAndAddsUp) {
  for (const CrashPoint point : {CrashPoint::after_intent, CrashPoint::mid_upload, CrashPoint::after_upload,
                                 CrashPoint::before_commit, CrashPoint::after_commit}) {
    TestEnv env;
    push(env, "a", 1);
    crash_at(env, CrashPoint::after_commit);
    for (std::uint64_t round = 1; round <= 2; ++round) {
      push(env, "a", 8);
      env.broker.at(kQueue).trim("a", 8 * round);
      crash_at(env, point);
      EXPECT_EQ(lost_total(env), 7 * round) << name_of(point);
      Node node(env);
      ASSERT_TRUE(commits(env, 1 + round));
      env.run_for(30 * kSecond);
      EXPECT_EQ(node.row().records_lost, 7 * round) << name_of(point);
    }
  }
}

// The row says that the next run will find five records again, but it does not.
TEST(Lost, AnUncommittedCountThatIsNeverConfirmedHidesNoLaterLoss) {
  TestEnv env;
  env.broker.force_put(loss_total_key("default", kQueue), encode(LossCount{kQueue, 5, 5, 0}));
  push(env, "a", 1);
  crash_at(env, CrashPoint::after_commit);
  push(env, "a", 3);
  env.broker.at(kQueue).trim("a", 3);
  Node node(env);
  ASSERT_TRUE(commits(env, 2));
  EXPECT_EQ(lost_total(env), 7U);
}

TEST(Lost, IsDetectedBeforeTheFirstCheckpoint) {
  TestEnv env;
  push(env, "a", 2);
  crash_at(env, CrashPoint::after_commit);
  push(env, "a", 3);
  env.broker.at(kQueue).trim("a", 4);
  Node node(env);
  ASSERT_TRUE(commits(env, 2));
  EXPECT_EQ(manifest_of(env, 2).lost, (OffsetRanges{{"a", 2, 3}}));
}

TEST(DeletedPartition, HasItsBufferedRecordsCommittedAtAStop) {
  TestEnv env;
  push(env, "a", 1);
  Node node(env);
  ASSERT_TRUE(commits(env, 1));
  push(env, "a", 2);
  env.run_for(2 * kSecond);
  env.broker.at(kQueue).recreate("a");
  env.run_for(kSecond);
  EXPECT_TRUE(node.stop());
  EXPECT_EQ(node.row().records, 3U);
}

TEST(DeletedQueue, CommitsWhatWasReadAndRecordsTheRestAsLostEvenDuringAStop) {
  for (const int read : {0, 2}) {
    TestEnv env;
    NodeSettings settings = quick_node();
    settings.safe_guard_us = 5 * kSecond;
    push(env, "read", read);
    push(env, "unread", 3);
    env.broker.at(kQueue).damaged.insert("unread");
    Node node(env, settings);
    env.run_for(2 * kSecond);
    env.broker.queues.erase(kQueue);
    env.run_for(2'500'000);
    EXPECT_TRUE(node.stop());
    ASSERT_EQ(env.committed_k(), 1U);
    EXPECT_EQ(manifest_of(env, 1).records, static_cast<std::uint64_t>(read));
    EXPECT_EQ(manifest_of(env, 1).lost, (OffsetRanges{{"unread", 0, 2}}));
    EXPECT_EQ(node.row().records_lost, 3U);
  }
}

TEST(QueueAssignmentStatus, IsCurrentWithinASecond) {
  TestEnv env;
  push(env, "a", 1);
  NodeSettings settings = quick_node();
  settings.lease_ttl_us = 30 * kSecond;
  ManagerNode node(env, quick_unit(), "node-1@a", settings);
  ASSERT_TRUE(env.run_until([&] { return held_by(env, {kQueue}, "node-1@a") == 1; }));
  env.run_for(kSecond);
  EXPECT_EQ(node.held(), 1);
}

UnitSettings tenant_unit(std::vector<std::string> queues = {kQueue}) {
  UnitSettings unit = quick_unit();
  unit.queues = std::move(queues);
  unit.untrusted_endpoint = true;
  return unit;
}

// A tenant's recovery may use 16 MiB.
NodeSettings small_node() {
  NodeSettings node = quick_node();
  node.memory_bytes = 64 * kMiB;
  return node;
}

std::ptrdiff_t committed_queues(const TestEnv& env, const UnitSettings& unit) {
  return std::ranges::count_if(unit.queues, [&](const std::string& queue) {
    return env.broker.live(committed_key("default", queue)) ? true : false;
  });
}

void commit_one_window_each(TestEnv& env, const UnitSettings& unit) {
  for (const std::string& queue : unit.queues) env.broker.push(queue, "a", "1");
  ManagerNode node(env, unit, "node-1@a");
  ASSERT_TRUE(env.run_until([&] { return committed_queues(env, unit) == std::ssize(unit.queues); }));
}

// Returns the most manifests that were requested for recovery and not yet committed.
std::ptrdiff_t most_manifests_held(const UnitSettings& unit) {
  TestEnv env;
  commit_one_window_each(env, unit);
  for (const std::string& queue : unit.queues) env.broker.rows.erase(committed_key("default", queue));
  env.store.delay(2 * kSecond);
  ManagerNode node(env, unit, "node-1@b");
  std::ptrdiff_t most = 0;
  EXPECT_TRUE(env.run_until([&] {
    const auto requested = std::ranges::count_if(
        node.requests, [](const StoreRequest& request) { return request.kind == StoreRequest::Kind::get; });
    most = std::max(most, requested - committed_queues(env, unit));
    return committed_queues(env, unit) == std::ssize(unit.queues);
  }));
  EXPECT_EQ(node.log.count("redo_from_finished_upload"), unit.queues.size());
  return most;
}

TEST(TenantRecovery, OneQueueAtATimeHoldsAManifest) {
  UnitSettings unit = tenant_unit({"a", "b", "c", "d"});
  EXPECT_EQ(most_manifests_held(unit), 1);
  unit.untrusted_endpoint = false;
  EXPECT_GT(most_manifests_held(unit), 1);
}

TEST(TenantRecovery, QueuesShareTheLimitForCheckpoints) {
  TestEnv env;
  const UnitSettings unit = tenant_unit({"a", "b", "c"});
  commit_one_window_each(env, unit);
  const Bytes checkpoint = encode_checkpoint({1, 0, {{std::string(3 * kMiB, 'p'), 0, std::nullopt}}});
  for (const std::string& queue : unit.queues)
    env.store.insert(
        checkpoint_key({.prefix = "queen", .tenant = std::string(kDefaultTenant), .queue = queue}, 1),
        checkpoint);
  ManagerNode node(env, unit, "node-1@b", small_node());
  ASSERT_TRUE(env.run_until([&] { return node.log.count("queue_restored") == 3; }));
  EXPECT_THAT(node.log.lines,
              Contains(HasSubstr("the checkpoints of this sink exceed the size limit")).Times(1));
  EXPECT_THAT(node.status(), HasSubstr("is skipped: the checkpoints of this sink exceed"));
}

// The first manifest is too large to download, and the second to parse.
TEST(TenantRecovery, AManifestAboveTheLimitNamesTheSettingThatLetsItsQueueContinue) {
  for (const Bytes& padding : {Bytes(6 * kMiB, ' '), Bytes(kMiB, ',')}) {
    TestEnv env;
    push(env, "a", 1);
    crash_at(env, CrashPoint::after_upload);
    const std::string key = manifest_key(env.path(), 1);
    env.store.insert(key, env.store.object(key)->insert(1, R"("padding":")" + padding + R"(",)"));
    {
      Node node(env, small_node(), tenant_unit());
      ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::failed; }));
      EXPECT_THAT(node.row().last_error->message, AllOf(HasSubstr(key), HasSubstr("QUEEN_S3_MEMORY_MB")));
    }
    Node node(env, quick_node(), tenant_unit());
    ASSERT_TRUE(commits(env, 1));
    EXPECT_TRUE(env.check_lake().ok());
  }
}

}  // namespace
}  // namespace queen::sink::test::task_recovery_test
