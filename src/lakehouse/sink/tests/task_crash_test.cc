// Crashes a task at each point of the commit sequence and checks that a restart produces the same objects. A
// simulated crash ends the task immediately, without releasing its lease.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sink/tests/support/task_fixture.h"

namespace queen::sink::test::task_crash_test {
namespace {

constexpr CrashPoint kPoints[] = {CrashPoint::after_intent, CrashPoint::mid_upload, CrashPoint::after_upload,
                                  CrashPoint::before_commit, CrashPoint::after_commit};

UnitSettings hourly_unit() {
  UnitSettings unit = quick_unit();
  unit.max_window_us =
      2 * kHour;  // only the hour closes windows, so that they do not depend on when a node ran
  return unit;
}

void push_rides(TestEnv& env, int count) {
  for (int i = 0; i < count; ++i)
    env.broker.push(kQueue, "p" + std::to_string(i % 3), "{\"n\": " + std::to_string(i) + ",\n\"x\":1.50}");
}

// Runs a node that crashes at `point` in window 1. Only the KV and bucket state survive.
void run_and_crash(TestEnv& env, CrashPoint point) {
  NodeSettings settings = quick_node();
  settings.crash_at = point;
  Node node(env, settings, hourly_unit());
  ASSERT_TRUE(env.run_until([&] { return node.ended(); }, 2 * kHour));
  EXPECT_EQ(node.crashes(), 1);
  EXPECT_EQ(node.row().state, QueueState::crashed);
  EXPECT_TRUE(env.broker.live(lease_key("default", kQueue))) << "a dead process releases nothing";
}

std::map<std::string, Bytes> two_hours(TestEnv& env, CrashPoint point) {
  push_rides(env, 7);
  if (point != CrashPoint::never) run_and_crash(env, point);
  Node node(env, quick_node(), hourly_unit());
  env.run_for(kEpoch + kHour + 600 * kSecond - env.clock.wall_us());
  push_rides(env, 5);
  env.run_for(kHour);
  EXPECT_EQ(env.committed_k(), 2U) << name_of(point);
  const LakeReport report = env.check_lake();
  EXPECT_TRUE(report.ok()) << name_of(point) << "\n" << report.text();
  return env.data_objects();
}

TEST(QueueTaskCrash, EveryPointEndsInTheSameBytes) {
  TestEnv untouched;
  const auto expected = two_hours(untouched, CrashPoint::never);
  ASSERT_EQ(expected.size(), 2U);
  for (const CrashPoint point : kPoints) {
    TestEnv env;
    EXPECT_EQ(two_hours(env, point), expected) << name_of(point);
  }
}

TEST(QueueTaskCrash, RecoversFromEveryPointWithoutNewRecords) {
  for (const CrashPoint point : kPoints) {
    TestEnv env;
    push_rides(env, 7);
    run_and_crash(env, point);
    Node node(env, quick_node(), hourly_unit());
    EXPECT_TRUE(env.run_until([&] { return env.committed_k() == 1; }, 30 * kSecond)) << name_of(point);
    const LakeReport report = env.check_lake();
    EXPECT_TRUE(report.ok()) << name_of(point) << "\n" << report.text();
  }
}

struct Left {
  CrashPoint point;
  std::uint64_t intent_k, committed_k;
  std::size_t data, manifests;
};
TEST(QueueTaskCrash, EachPointLeavesTheExpectedState) {
  for (const Left& left :
       {Left{CrashPoint::after_intent, 1, 0, 0, 0}, Left{CrashPoint::mid_upload, 1, 0, 1, 0},
        Left{CrashPoint::after_upload, 1, 0, 1, 1}, Left{CrashPoint::before_commit, 1, 0, 1, 1},
        Left{CrashPoint::after_commit, 1, 1, 1, 1}}) {
    TestEnv env;
    push_rides(env, 7);
    run_and_crash(env, left.point);
    EXPECT_EQ(parse_intent(env.broker.live(intent_key("default", kQueue))->value)->bounds.k, left.intent_k);
    EXPECT_EQ(env.committed_k(), left.committed_k) << name_of(left.point);
    EXPECT_EQ(env.data_objects().size(), left.data) << name_of(left.point);
    EXPECT_EQ(env.store.objects().size(), left.data + left.manifests) << name_of(left.point);
  }
}

TEST(QueueTaskCrash, FinishedUploadIsCommittedWithoutReadOrPut) {
  TestEnv env;
  push_rides(env, 7);
  run_and_crash(env, CrashPoint::after_upload);
  const auto puts = env.store.puts().size();
  const auto reads = env.broker.read_calls;
  env.broker.latency_us = kSecond;  // delays the next window's reads until after the assertions
  Node node(env, quick_node(), hourly_unit());
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_EQ(env.store.puts().size(), puts);
  EXPECT_EQ(env.broker.read_calls, reads);
  const auto pointer = parse_committed(env.broker.live(committed_key("default", kQueue))->value);
  const auto manifest = parse_manifest(*env.store.object(manifest_key(env.path(), 1)));
  EXPECT_EQ(pointer->records, manifest->records);
  EXPECT_EQ(pointer->bytes, manifest->bytes);
  EXPECT_EQ(pointer->manifest, manifest_key(env.path(), 1));
}

TEST(QueueTaskCrash, MissingManifestHasTheWindowRebuiltAndUploaded) {
  TestEnv env;
  push_rides(env, 7);
  run_and_crash(env, CrashPoint::after_upload);
  const auto before = env.data_objects();
  env.store.erase(manifest_key(env.path(), 1));
  const auto puts = env.store.puts().size();
  Node node(env, quick_node(), hourly_unit());
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_EQ(env.store.puts().size(), puts + 2) << "the object and its manifest";
  EXPECT_EQ(env.data_objects(), before);
  EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
}

TEST(QueueTaskCrash, ForeignManifestIsReplacedByTheRebuiltOne) {
  for (const bool other_writer : {false, true}) {
    TestEnv env;
    push_rides(env, 7);
    run_and_crash(env, CrashPoint::after_upload);
    const std::string key = manifest_key(env.path(), 1);
    Manifest manifest = *parse_manifest(*env.store.object(key));
    if (other_writer) manifest.writer += "0";
    if (!other_writer) manifest.compression = "gzip";
    env.store.insert(key, encode(manifest));
    const auto puts = env.store.puts().size();
    Node node(env, quick_node(), hourly_unit());
    ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
    EXPECT_EQ(env.store.puts().size(), puts + 2);
    EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
  }
}

TEST(QueueTaskCrash, ManifestThatLandsDuringTheRedoIsTakenBeforeAnyPut) {
  TestEnv env;
  push_rides(env, 7);
  run_and_crash(env, CrashPoint::after_upload);
  const std::string key = manifest_key(env.path(), 1);
  const Bytes manifest = *env.store.object(key);
  env.store.erase(key);
  const auto puts = env.store.puts().size();
  env.broker.latency_us = 1 * kSecond;
  Node node(env, quick_node(), hourly_unit());
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::filling && node.row().redo; }));
  env.store.insert(key, manifest);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_EQ(env.store.puts().size(), puts);
}

TEST(QueueTaskCrash, RedoUsesTheFormatOfTheIntent) {
  TestEnv env;
  push_rides(env, 7);
  run_and_crash(env, CrashPoint::after_intent);
  UnitSettings plain = hourly_unit();
  plain.kind.codec = lake::Codec::none;
  Node node(env, quick_node(), plain);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_TRUE(env.data_objects().begin()->first.ends_with(".jsonl.zst"));
  env.run_for(10 * kSecond);
  push_rides(env, 3);
  env.run_for(kHour);
  EXPECT_TRUE(env.data_objects().rbegin()->first.ends_with(".jsonl"));
  EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
}

TEST(QueueTaskCrash, IntentOfAnotherBuildStopsTheQueueNamingIt) {
  TestEnv env;
  push_rides(env, 7);
  env.broker.force_put(intent_key("default", kQueue),
                       encode(Intent{.bounds = {.k = 1, .t_start = kEpoch, .t_end = kEpoch + kHour},
                                     .format = "orc",
                                     .compression = "zstd",
                                     .layout = "merged",
                                     .writer = "w"}));
  Node node(env, quick_node(), hourly_unit());
  env.run_for(20 * kSecond);
  EXPECT_EQ(node.row().state, QueueState::failed);
  EXPECT_THAT(node.row().last_error->message,
              ::testing::AllOf(::testing::HasSubstr("s3:default:rides:intent"), ::testing::HasSubstr("orc")));
}

TEST(QueueTaskCrash, SecondOwnerFencesTheFirstAtItsIntent) {
  TestEnv env;
  push_rides(env, 7);
  NodeSettings slow = quick_node();
  slow.lease_ttl_us = 60 * kSecond;
  slow.checkpoint_every = 20;
  Node first(env, slow);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  push_rides(env, 7);
  env.run_for(3 * kSecond);
  env.broker.rows.erase(lease_key("default", kQueue));
  NodeSettings other = slow;
  other.instance = "node-2@b";
  Node second(env, other);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() >= 2; }));
  env.run_for(5 * kSecond);
  EXPECT_EQ(first.row().state, QueueState::fenced);
  EXPECT_GE(first.counters().precondition_lost, 1U);
  EXPECT_EQ(first.row().windows_committed, 1U);
  EXPECT_EQ(second.row().windows_committed, 1U);
  EXPECT_TRUE(second.row().owned_here);
  EXPECT_EQ(env.store.puts().size(), 4U) << "one object and its manifest for each window";
  EXPECT_TRUE(env.check_lake().ok()) << env.check_lake().text();
}

TEST(QueueTaskCrash, LeaseLostBetweenWindowsLeavesThePointer) {
  TestEnv env;
  push_rides(env, 7);
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  env.broker.force_put(lease_key("default", kQueue),
                       encode(LeaseRow{.instance = "node-2@b", .incarnation = "00", .since_ms = 1}));
  push_rides(env, 7);
  env.run_for(60 * kSecond);
  EXPECT_EQ(env.committed_k(), 1U);
  EXPECT_FALSE(env.store.object(manifest_key(env.path(), 2)));
  EXPECT_EQ(node.row().held_by, "node-2@b");
}

TEST(QueueTaskCrash, UnreadableIntentIsIgnoredButItsVersionIsNot) {
  TestEnv env;
  push_rides(env, 7);
  env.broker.force_put(intent_key("default", kQueue), "{\"k\":");
  Node node(env);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_EQ(node.counters().precondition_lost, 0U);
  EXPECT_TRUE(env.check_lake().ok());
}

TEST(QueueTaskCrash, RefreshesNeverFenceTheirOwnNode) {
  TestEnv env;
  env.broker.kv_latency_us = 40'000;
  NodeSettings settings = quick_node();
  settings.lease_ttl_us = 1 * kSecond;
  settings.discovery_interval_us = 50'000;
  settings.safe_guard_us = 0;
  UnitSettings unit = quick_unit();
  unit.max_window_us = 100'000;
  env.broker.at(kQueue);
  Node node(env, settings, unit);
  for (int i = 0; i < 400 && env.committed_k() < 20; ++i) {
    push_rides(env, 2);
    env.run_for(100'000);
  }
  EXPECT_GE(env.committed_k(), 20U);
  EXPECT_EQ(node.counters().precondition_lost, 0U);
  EXPECT_TRUE(node.row().owned_here);
  env.broker.force_put(lease_key("default", kQueue),
                       encode(LeaseRow{.instance = "node-2@b", .incarnation = "00", .since_ms = 1}));
  env.run_for(500'000);
  EXPECT_FALSE(node.row().owned_here);
}

TEST(QueueTaskCrash, RedoWaitsUntilThisNodeHasAppliedTheWindow) {
  TestEnv env;
  push_rides(env, 7);
  run_and_crash(env, CrashPoint::mid_upload);
  const auto before = env.data_objects();
  const auto puts = env.store.puts().size();
  // The safe time is one guard interval too early for the redo.
  env.broker.pinned_safe = parse_intent(env.broker.live(intent_key("default", kQueue))->value)->bounds.t_end;
  Node node(env, quick_node(), hourly_unit());
  env.run_for(60 * kSecond);
  EXPECT_EQ(env.store.puts().size(), puts);
  EXPECT_TRUE(node.row().redo);
  env.broker.pinned_safe.reset();
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 1; }));
  EXPECT_EQ(env.data_objects(), before);
}

}  // namespace
}  // namespace queen::sink::test::task_crash_test
