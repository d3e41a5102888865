// Tests the retention rules and the moves of partition starts.
#include <gtest/gtest.h>

#include "machine/model/retention_policy.h"
#include "machine/tests/harness.h"

namespace queen::machine::retention_test {
namespace {

using namespace testing;
using store::Keyspace;

constexpr std::int64_t kMinute = 60 * kSecond;

store::QueueRow queue_row_of(std::int32_t retention, std::int32_t completed_after, std::int32_t wait) {
  store::QueueRow row;
  row.retention_enabled = true;
  row.retention_seconds = retention;
  row.completed_retention_seconds = completed_after;
  row.max_wait_time_seconds = wait;
  return row;
}

TEST(Cutoffs, AreRelativeToNowAndOffWhenDisabled) {
  const std::int64_t now = 1'000'000 * kSecond;
  const Cutoffs on = cutoffs_of(queue_row_of(10, 20, 30), now, {}, 900 * kSecond);
  EXPECT_EQ(on.all, now - 10 * kSecond);
  EXPECT_EQ(on.completed, now - 20 * kSecond);
  EXPECT_EQ(on.wait, now - 30 * kSecond);
  store::QueueRow off = queue_row_of(10, 20, 30);
  off.retention_enabled = false;
  const Cutoffs kept = cutoffs_of(off, now, {}, 0);
  EXPECT_EQ(kept.all, Cutoffs::kNever);
  EXPECT_EQ(kept.completed, Cutoffs::kNever);
  EXPECT_EQ(kept.wait, now - 30 * kSecond);
  EXPECT_EQ(cutoffs_of(queue_row_of(0, 0, 0), now, {}, 0).furthest(), Cutoffs::kNever);
}

TEST(Cutoffs, HashesAreKeptForLongestWindow) {
  const std::int64_t now = 1'000'000 * kSecond;
  store::QueueRow row = queue_row_of(1, 50, 0);
  row.dedup_window_seconds = 100;
  EXPECT_EQ(cutoffs_of(row, now, {}, 10 * kSecond).txns, now - 100 * kSecond);
  EXPECT_EQ(cutoffs_of(row, now, {}, 900 * kSecond).txns, now - 900 * kSecond);
  row.dedup_window_seconds = 10;
  EXPECT_EQ(cutoffs_of(row, now, {}, 10 * kSecond).txns, now - 50 * kSecond);
}

TEST(Cutoffs, RowsAreKeptForProcessingDelay) {
  const std::int64_t now = 1'000'000 * kSecond;
  store::QueueRow row;
  row.dedup_window_seconds = 10;
  row.delayed_processing = 3'600;
  const Cutoffs cutoffs = cutoffs_of(row, now, {}, 0);
  EXPECT_EQ(cutoffs.txns, now - 10 * kSecond);
  EXPECT_EQ(cutoffs.rows, now - 3'600 * kSecond);
}

TEST(Cutoffs, SinkHoldKeepsUncommittedMessagesUpToCap) {
  const std::int64_t now = 1'000'000 * kSecond;
  store::QueueRow row = queue_row_of(10, 5, 10);
  row.retention_sink_hold = "default";
  row.retention_sink_hold_max_seconds = 3'600;
  const std::int64_t end = now - 5 * kMinute;
  const Cutoffs held = cutoffs_of(row, now, end, 0);
  EXPECT_EQ(held.all, end);
  EXPECT_EQ(held.completed, end);
  EXPECT_EQ(cutoffs_of(row, now, now, 0).all, now - kMinute);         // for late readers
  EXPECT_EQ(held.wait, now - 10 * kSecond);                           // ignores the hold
  EXPECT_EQ(cutoffs_of(row, now, {}, 0).all, now - 3'600 * kSecond);  // no commit: the cap applies
  EXPECT_EQ(cutoffs_of(row, now, now - 9'999 * kSecond, 0).all, now - 3'600 * kSecond);  // stalled sink
  row.retention_seconds = 7'200;
  EXPECT_EQ(cutoffs_of(row, now, end, 0).all, now - 7'200 * kSecond);  // older than the hold anyway
  row.retention_sink_hold_max_seconds = 0;
  EXPECT_EQ(cutoffs_of(row, now, {}, 0).completed, now - 604'800 * kSecond);
}

// A partition with four appends of three messages each, one minute apart.
class Retention : public ::testing::Test {
 protected:
  void SetUp() override {
    node.configure({{"retentionEnabled", 1}, {"retentionSeconds", 150}, {"dedupWindowSeconds", 200}});
    for (int i = 0; i < 4; ++i) {
      const std::string n = std::to_string(i);
      pid = node.push("p", {"a" + n, "b" + n, "c" + n}).pid;
      timestamps.push_back(partition().last_created_at);
      node.now += kMinute;
    }
  }
  store::Partition partition() const { return node.store.partition(pid).value(); }
  std::int64_t retained() const { return node.counters().retained_bytes; }
  // Returns a proposal to delete the first `n` appends.
  RetentionMove below(std::size_t n) const {
    RetentionMove move;
    move.pid = pid;
    move.log_start_from = partition().log_start;
    move.log_start = move.txns_start = move.rows_start = static_cast<std::int64_t>(3 * n);
    move.log_timestamp = move.txns_timestamp = move.rows_timestamp = timestamps.at(n - 1);
    move.retained_bytes = static_cast<std::uint64_t>(12 * n);
    if (n < timestamps.size()) move.oldest_live_at = timestamps[n];
    return move;
  }
  RetentionOutcome run(RetentionMove move) {
    RetentionCommand command;
    command.moves = {std::move(move)};
    command.cleanup_us = cleanup_us;
    return node.one<RetentionOutcome>(std::move(command));
  }

  Node node;
  Pid pid;
  std::vector<std::int64_t> timestamps;
  std::int64_t cleanup_us = 0;
};

TEST_F(Retention, OnlyTheNamedSinkReleasesHold) {
  ConfigureCommand hold;
  hold.queue = "q";
  hold.texts["retentionSinkHold"] = "lake";
  node.one<ConfigureOutcome>(hold);
  RetentionMove move = below(2);
  move.sink_progress = SinkProgress{"other", node.now};
  EXPECT_EQ(run(move).dropped, 1U);
  move.sink_progress->sink = "lake";
  EXPECT_EQ(run(move).moved, 1U);
}

TEST_F(Retention, TheStartsOfAPartitionAdvanceIndependently) {
  EXPECT_EQ(run(below(2)).moved, 1U);  // the appends are 240 s and 180 s old
  EXPECT_EQ(partition().log_start, 6);
  EXPECT_EQ(partition().txns_start, 0);  // the second is within the dedup window
  EXPECT_EQ(partition().oldest_live_at, timestamps[2]);
  EXPECT_EQ(retained(), 24);
  RetentionMove move = below(1);
  move.log_timestamp = 0;
  EXPECT_EQ(run(move).moved, 1U);
  EXPECT_EQ(partition().txns_start, 3);
  EXPECT_EQ(partition().rows_start, 3);
  EXPECT_EQ(node.store.rows(Keyspace::txns), 3U);
  // The id is still deduplicated after the payload was deleted.
  EXPECT_EQ(node.push("p", {"a1"}).items[0].status, PushItemOutcome::Status::duplicate);
}

TEST_F(Retention, DropsInvalidOrStaleProposals) {
  EXPECT_EQ(run(below(3)).dropped, 1U);  // not due
  RetentionMove inside = below(2);
  inside.log_start = inside.txns_start = inside.rows_start = 5;  // within an append
  EXPECT_EQ(run(inside).dropped, 1U);
  RetentionMove wrong_timestamp = below(2);
  wrong_timestamp.log_timestamp = wrong_timestamp.txns_timestamp = wrong_timestamp.rows_timestamp = 1;
  EXPECT_EQ(run(wrong_timestamp).dropped, 1U);
  EXPECT_EQ(run(below(2)).moved, 1U);
  const auto log_only = [&](std::size_t n) {
    RetentionMove move = below(n);
    move.txns_timestamp = move.rows_timestamp = 0;
    return move;
  };
  EXPECT_EQ(run(log_only(1)).dropped, 1U);  // backwards
  node.now += kMinute;
  RetentionMove stale = log_only(3);
  stale.log_start_from = 0;  // scanned from an outdated log_start
  EXPECT_EQ(run(stale).dropped, 1U);
  EXPECT_EQ(partition().log_start, 6);
  EXPECT_EQ(run(log_only(3)).moved, 1U);
  RetentionMove unknown = below(2);
  unknown.pid = Pid{99};
  EXPECT_EQ(run(unknown).dropped, 1U);
}

TEST_F(Retention, OnePartitionMovesOnceInAnEntry) {
  RetentionCommand command;
  command.moves = {below(1), below(2)};
  command.moves[1].log_start_from = 3;
  const auto out = node.one<RetentionOutcome>(std::move(command));
  EXPECT_EQ(out.moved, 1U);
  EXPECT_EQ(out.dropped, 1U);
}

TEST_F(Retention, DeletesMessagesCompletedByEveryGroup) {
  node.configure({{"retentionSeconds", 0}, {"completedRetentionSeconds", 30}});
  EXPECT_EQ(run(below(2)).dropped, 1U);  // no group: nothing is completed
  PopCommand pop = node.pop_command(6);
  node.consume(pop);
  EXPECT_EQ(run(below(3)).moved, 0U);  // consumed up to 6 only
  const auto read_late = [&](std::uint32_t messages) {
    PopCommand late = node.pop_command(messages);
    late.group = "late";
    late.subscription.mode = Subscription::Mode::all;
    node.consume(late);
  };
  read_late(1);
  EXPECT_EQ(run(below(2)).dropped, 1U);
  read_late(5);
  EXPECT_EQ(run(below(3)).dropped, 1U);
  EXPECT_EQ(run(below(2)).moved, 1U);
  EXPECT_EQ(partition().log_start, 6);
  EXPECT_TRUE(completed({5, {}, 5}, 5, 10));
  EXPECT_FALSE(completed({4, {}, 5}, 5, 10));
  EXPECT_FALSE(completed({5, {}, 4}, 5, 10));
  EXPECT_FALSE(completed({5, 10, 5}, 5, 10));  // a group subscribed from timestamp 10
  EXPECT_TRUE(completed({5, 11, 5}, 5, 10));
  EXPECT_FALSE(completed({}, 5, 10));
}

TEST_F(Retention, AnEmptiedPartitionRetainsNothing) {
  node.now += 10 * kMinute;
  RetentionMove all = below(4);
  all.retained_bytes = 1;  // deliberately too low
  EXPECT_EQ(run(all).moved, 1U);
  EXPECT_EQ(retained(), 0);
  EXPECT_EQ(partition().log_start, 12);
  EXPECT_EQ(partition().rows_start, 12);
  EXPECT_FALSE(partition().oldest_live_at);
  EXPECT_EQ(node.store.rows(Keyspace::txns), 0U);
  EXPECT_TRUE(node.pop().claims.empty());
  EXPECT_FALSE(node.cursor(pid)) << "a pop does not visit an empty partition that its group never read";
  EXPECT_FALSE(node.pending(pid));
  // Offsets and counters continue with the next push.
  EXPECT_EQ(node.push("p", {"z"}).items[0].offset, 12U);
  EXPECT_EQ(retained(), 3);
}

// Controlled by QUEEN_RAFT_ROWS_WINDOW.
TEST_F(Retention, EvictsRowsAfterDedupWindow) {
  node.configure({{"retentionEnabled", 0}});
  node.now += 10 * kMinute;
  RetentionMove move = below(4);
  RetentionCommand off;
  off.moves = {move};
  off.rows_window = false;
  EXPECT_EQ(node.one<RetentionOutcome>(off).dropped, 1U);
  EXPECT_EQ(run(move).moved, 1U);
  EXPECT_EQ(partition().rows_start, 12);
  EXPECT_EQ(partition().txns_start, 0);
  EXPECT_EQ(partition().log_start, 0);
  EXPECT_EQ(node.store.rows(Keyspace::txns), 0U);
}

TEST_F(Retention, KeepsDeadLettersByDefault) {
  const auto out = node.pop(3);
  AckCommand ack;
  for (const char* id : {"a0", "b0"})
    ack.items.push_back(node.ack_item(out.claims[0].pid, id, AckStatus::dlq, node.last_lease));
  node.one<AckOutcome>(ack);
  EXPECT_EQ(node.dead_letters(), 2U);
  EXPECT_EQ(run(below(1)).moved, 1U);
  EXPECT_EQ(node.dead_letters(), 2U);
  RetentionCommand command;
  command.moves = {below(2)};
  command.dead_letters_max = 1;
  node.one<RetentionOutcome>(command);
  EXPECT_EQ(node.dead_letters(), 1U);
  EXPECT_EQ(node.store.rows(Keyspace::dlq_by_pos), 1U);
}

TEST_F(Retention, RemovesOnlyEmptyIdlePartitions) {
  RetentionMove remove;
  remove.pid = pid;
  remove.remove = true;
  EXPECT_EQ(run(remove).dropped, 1U);  // cleanup is disabled
  cleanup_us = 30 * kMinute;
  node.now += 60 * kMinute;
  EXPECT_EQ(run(remove).dropped, 1U);  // retains messages
  node.one<PopOutcome>(node.pop_command(3));
  EXPECT_EQ(run(below(4)).moved, 1U);
  EXPECT_EQ(run(remove).dropped, 1U);  // a cursor was used recently
  node.now += 60 * kMinute;
  EXPECT_EQ(run(remove).removed, 1U);
  for (const Keyspace gone : {Keyspace::partitions, Keyspace::cursors, Keyspace::txns})
    EXPECT_EQ(node.store.rows(gone), 0U) << store::name_of(gone);
  EXPECT_TRUE(node.store.check_indexes().empty());
  EXPECT_EQ(run(remove).dropped, 1U);
  const auto again = node.push("p", {"a0"});
  EXPECT_NE(again.pid, pid);
  EXPECT_EQ(again.items[0].offset, 0U);
}

TEST_F(Retention, APartitionIsNotRemovedUntilItsRateLimitHasItsWholeBurst) {
  node.configure({{"partitionRateLimit.messages", 1},
                  {"partitionRateLimit.seconds", 3'600'000},
                  {"partitionRateLimit.burst", 3}});
  node.consume(node.pop_command(3));
  cleanup_us = 30 * kMinute;
  node.now += 120 * kMinute;
  EXPECT_EQ(run(below(4)).moved, 1U);
  RetentionMove remove;
  remove.pid = pid;
  remove.remove = true;
  EXPECT_EQ(run(remove).dropped, 1U);
  node.now += 61 * kMinute;
  EXPECT_EQ(run(remove).removed, 1U);
}

TEST_F(Retention, APartitionWithADeadLetterIsNotRemoved) {
  const auto out = node.pop(3);
  AckCommand ack;
  ack.items.push_back(node.ack_item(out.claims[0].pid, "a0", AckStatus::dlq, node.last_lease));
  node.one<AckOutcome>(ack);
  cleanup_us = 30 * kMinute;
  node.now += 120 * kMinute;
  EXPECT_EQ(run(below(4)).moved, 1U);
  RetentionMove remove;
  remove.pid = pid;
  remove.remove = true;
  EXPECT_EQ(run(remove).dropped, 1U);
}

}  // namespace
}  // namespace queen::machine::retention_test
