// Restored backups, changed settings, deletions and retention: no record is written twice, and `lost` names
// the records that are in no object.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sink/tests/support/manager_rig.h"

namespace queen::sink::test::task_recovery_test {
namespace {

using ::testing::HasSubstr;

void push(Cell& cell, const std::string& partition, int count) {
  for (int i = 0; i < count; ++i) cell.broker.push(kQueue, partition, "1");
}

bool commits(Cell& cell, std::uint64_t k) {
  return cell.run_until([&] { return cell.committed_k() == k; });
}

Manifest manifest_of(Cell& cell, std::uint64_t k) {
  return parse_manifest(cell.store.object(manifest_key(cell.path(), k)).value()).value();
}

UnitSettings unit_with(Layout layout) {
  UnitSettings unit = quick_unit();
  unit.layout = layout;
  return unit;
}

void crash_at(Cell& cell, CrashPoint point, const UnitSettings& unit = quick_unit()) {
  NodeSettings settings = quick_node();
  settings.crash_at = point;
  cell.run_for(2 * kSecond);
  Node node(cell, settings, unit);
  ASSERT_TRUE(cell.run_until([&] { return node.ended(); }));
}

template <class Change>
void change_intent(Cell& cell, const Change& change) {
  const std::string key = intent_key("default", kQueue);
  Intent intent = parse_intent(cell.broker.live(key)->value).value();
  change(intent);
  cell.broker.put_behind(key, encode(intent));
}

void expect_bucket_ahead(Cell& cell) {
  const auto puts = cell.store.puts().size();
  Node node(cell);
  cell.run_for(100 * kSecond);
  ASSERT_EQ(node.row().state, QueueState::failed);
  EXPECT_THAT(node.row().last_error->message, HasSubstr("the bucket is ahead"));
  EXPECT_EQ(cell.store.puts().size(), puts);
}

TEST(BucketAhead, OfABackupTakenAtAnyStepFailsTheQueue) {
  for (const CrashPoint point :
       {CrashPoint::after_intent, CrashPoint::after_upload, CrashPoint::after_commit}) {
    Cell cell;
    push(cell, "a", 1);
    crash_at(cell, point);
    const auto backup = cell.broker.rows;
    {
      Node node(cell);
      push(cell, "a", 2);
      ASSERT_TRUE(commits(cell, 2));
    }
    cell.broker.rows = backup;
    expect_bucket_ahead(cell);
  }
}

TEST(BucketAhead, WithOtherBoundsThanTheIntentFailsTheQueue) {
  Cell cell;
  push(cell, "a", 1);
  crash_at(cell, CrashPoint::after_upload);
  change_intent(cell, [](Intent& intent) { --intent.bounds.t_end; });
  expect_bucket_ahead(cell);
}

TEST(RedoObjects, AreKeptForAnIntentWithoutAlignment) {
  Cell cell;
  push(cell, "a", 2);
  push(cell, "b", 2);
  crash_at(cell, CrashPoint::mid_upload, unit_with(Layout::per_partition));
  change_intent(cell, [](Intent& intent) { intent.details.reset(); });
  UnitSettings daily = quick_unit();
  daily.align = Align::day;
  Node node(cell, quick_node(), daily);
  ASSERT_TRUE(commits(cell, 1));
  EXPECT_EQ(cell.data_objects().size(), 2U);
  for (const auto& [key, body] : cell.data_objects()) EXPECT_THAT(key, HasSubstr("/hour="));
}

TEST(RedoObjects, OfAnotherWriterAreNotOverwritten) {
  Cell cell;
  push(cell, "a", 2);
  crash_at(cell, CrashPoint::mid_upload);
  change_intent(cell, [](Intent& intent) { intent.writer = "queen-s3/0.0.1 jsonl+zstd/1"; });
  Node node(cell);
  ASSERT_TRUE(commits(cell, 1));
  EXPECT_EQ(cell.store.puts().size(), 2U) << "the first attempt's object and the manifest";
  EXPECT_TRUE(cell.check_lake().right()) << cell.check_lake().text();
}

TEST(RedoObjects, AreKeptAfterRetentionAndOnlyTheRestIsLost) {
  for (const Layout layout : {Layout::merged, Layout::per_partition}) {
    Cell cell;
    for (const char* partition : {"a", "b"}) push(cell, partition, 4);
    crash_at(cell, CrashPoint::mid_upload, unit_with(layout));
    const auto [key, body] = *cell.data_objects().begin();
    for (const char* partition : {"a", "b"}) cell.broker.at(kQueue).trim(partition, 3);
    Node node(cell);
    ASSERT_TRUE(commits(cell, 1));
    const Manifest manifest = manifest_of(cell, 1);
    EXPECT_EQ(cell.store.object(key), body);
    EXPECT_EQ(cell.data_objects().size(), manifest.objects.size());
    EXPECT_EQ(manifest.lost, (layout == Layout::merged ? OffsetRanges{} : OffsetRanges{{"b", 0, 2}}));
    EXPECT_EQ(manifest.records + node.row().records_lost, 8U);
  }
}

TEST(Lost, OfARedoIsCountedInFullWhenTheIntentCannotListIt) {
  Cell cell;
  for (int i = 0; i < 900; ++i) push(cell, "p" + std::to_string(i), 1);
  crash_at(cell, CrashPoint::after_intent);
  cell.broker.queues.erase(kQueue);
  Node node(cell);
  ASSERT_TRUE(commits(cell, 1));
  EXPECT_EQ(node.row().records_lost, 900U);
}

TEST(Lost, ExcludesWindowsCommittedSinceTheCheckpointAndIsCountedOnceWhenDetected) {
  for (const Layout layout : {Layout::merged, Layout::per_partition}) {
    Cell cell;
    {
      Node first(cell, quick_node(), unit_with(layout));
      for (std::uint64_t k = 1; k <= 3; ++k) {
        push(cell, "a", 2);
        ASSERT_TRUE(commits(cell, k));
      }
    }
    push(cell, "a", 3);
    cell.broker.at(kQueue).trim("a", 9);
    Node second(cell);
    cell.run_for(5 * kSecond);
    EXPECT_EQ(second.row().records_lost, 3U);
    cell.store.refuse_puts(403);
    push(cell, "a", 1);
    cell.run_for(150 * kSecond);
    cell.store.refuse_puts(std::nullopt);
    ASSERT_TRUE(commits(cell, 4));
    EXPECT_EQ(manifest_of(cell, 4).lost, (OffsetRanges{{"a", 6, 8}}));
    EXPECT_EQ(second.counters().queues[kQueue].lost, 3U);
  }
}

TEST(Lost, IsDetectedBeforeTheFirstCheckpoint) {
  Cell cell;
  push(cell, "a", 2);
  crash_at(cell, CrashPoint::after_commit);
  push(cell, "a", 3);
  cell.broker.at(kQueue).trim("a", 4);
  Node node(cell);
  ASSERT_TRUE(commits(cell, 2));
  EXPECT_EQ(manifest_of(cell, 2).lost, (OffsetRanges{{"a", 2, 3}}));
}

TEST(DeletedPartition, HasItsBufferedRecordsCommittedAtAStop) {
  Cell cell;
  push(cell, "a", 1);
  Node node(cell);
  ASSERT_TRUE(commits(cell, 1));
  push(cell, "a", 2);
  cell.run_for(2 * kSecond);
  cell.broker.at(kQueue).remake("a");
  cell.run_for(kSecond);
  EXPECT_TRUE(node.stop());
  EXPECT_EQ(node.row().records, 3U);
}

TEST(DeletedQueue, CommitsWhatWasReadAndRecordsTheRestAsLostEvenDuringAStop) {
  for (const int read : {0, 2}) {
    Cell cell;
    NodeSettings settings = quick_node();
    settings.safe_guard_us = 5 * kSecond;
    push(cell, "read", read);
    push(cell, "unread", 3);
    cell.broker.at(kQueue).entry_errors["unread"] = "BUSY";
    Node node(cell, settings);
    cell.run_for(2 * kSecond);
    cell.broker.queues.erase(kQueue);
    cell.run_for(2'500'000);
    EXPECT_TRUE(node.stop());
    ASSERT_EQ(cell.committed_k(), 1U);
    EXPECT_EQ(manifest_of(cell, 1).records, static_cast<std::uint64_t>(read));
    EXPECT_EQ(manifest_of(cell, 1).lost, (OffsetRanges{{"unread", 0, 2}}));
    EXPECT_EQ(node.row().records_lost, 3U);
  }
}

TEST(LongQueueName, StaysUnderTheSegmentThatAnEarlierVersionUsed) {
  Cell cell;
  const LakePath full{"queen", std::string(kDefaultTenant), std::string(300, 'q'), LongNames::full};
  cell.broker.put_behind(committed_key("default", full.queue),
                         encode(Committed{1, kEpoch, manifest_key(full, 1), 0, 0, 0}));
  cell.broker.push(full.queue, "p", "1");
  UnitSettings unit = quick_unit();
  unit.queues = {full.queue};
  Managed node(cell, unit, "node-1@a");
  EXPECT_TRUE(cell.run_until([&] { return cell.store.object(manifest_key(full, 2)).has_value(); }));
}

TEST(PlacementStatus, IsCurrentWithinASecond) {
  Cell cell;
  push(cell, "a", 1);
  NodeSettings settings = quick_node();
  settings.lease_ttl_us = 30 * kSecond;
  Managed node(cell, quick_unit(), "node-1@a", settings);
  ASSERT_TRUE(cell.run_until([&] { return held_by(cell, {kQueue}, "node-1@a") == 1; }));
  cell.run_for(kSecond);
  EXPECT_EQ(node.held(), 1);
}

}  // namespace
}  // namespace queen::sink::test::task_recovery_test
