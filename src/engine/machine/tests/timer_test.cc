// Tests the scheduling, cancellation and firing of timers.
#include <gmock/gmock.h>

#include <limits>
#include <map>

#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"
#include "support/store_digest.h"

namespace queen::machine::timer_test {
namespace {

using namespace testing;
using ::testing::ElementsAre;
using Status = TimerOpOutcome::Status;

class Timers : public ::testing::Test {
 protected:
  void TearDown() override {
    FindingList found;
    check_state(node.store, "store", found);
    for (const Finding& finding : found.all) ADD_FAILURE() << finding.what;
  }

  TimerOp schedule_op(const std::string& key, std::int64_t delay_us, const std::string& id = {}) {
    TimerOp op;
    op.queue = "q";
    op.key = key;
    op.transaction_id = id.empty() ? "id of " + key : id;
    op.delay_us = delay_us;
    op.partition = "p";
    op.payload = "1";
    op.message_id = numbered_uuid(node.next_uuid++);
    return op;
  }
  static TimerOp cancel_op(const std::string& key, const std::string& id = {}) {
    TimerOp op;
    op.kind = TimerOp::Kind::cancel;
    op.queue = "q";
    op.key = key;
    op.transaction_id = id;
    return op;
  }
  std::vector<TimerOpOutcome> run(std::vector<TimerOp> ops) {
    return node.one<TimersOutcome>(TimersCommand{std::move(ops)}).ops;
  }
  TimerOpOutcome schedule(const std::string& key, std::int64_t delay_us, const std::string& id = {}) {
    return run({schedule_op(key, delay_us, id)}).at(0);
  }
  std::optional<store::TimerRow> row(const std::string& key) {
    const auto bytes = node.store.get(store::Keyspace::timers, store::kTimers.key(kTenant, "q", key));
    if (!bytes) return std::nullopt;
    return *store::decode_row<store::TimerRow>(*bytes);
  }
  std::size_t due_rows() { return node.store.rows(store::Keyspace::timers_due); }

  // Builds the command that the broker would submit for these timers.
  TimerFireCommand fire_of(const std::vector<std::string>& keys, const std::string& dead_letter = {}) {
    TimerFireCommand fire;
    std::map<std::string, std::size_t> batches;
    for (const std::string& key : keys) {
      const store::TimerRow timer = row(key).value();
      const auto [at, fresh] = batches.try_emplace(timer.partition, batches.size());
      if (fresh) fire.push.batches.emplace_back().partition = timer.partition;
      PushBatch& batch = fire.push.batches[at->second];
      batch.queue = "q";
      TimerFireCommand::Timer one{
          "q", key, timer.message_id, at->second, static_cast<std::uint32_t>(batch.items()), std::nullopt};
      if (!dead_letter.empty()) one.dead_letter_payload = dead_letter;
      fire.timers.push_back(one);
      batch.hashes = batch.hashes.str().append(xxh3_128(timer.transaction_id).view());
      batch.frames = batch.frames.str() + "<" + timer.transaction_id + ">";
      batch.frame_ends.push_back(static_cast<std::uint32_t>(batch.frames.size()));
    }
    return fire;
  }
  TimerFireOutcome fire(const std::vector<std::string>& keys) {
    return node.one<TimerFireOutcome>(fire_of(keys));
  }
  std::optional<Pid> pid_of(const std::string& partition = "p") {
    return store::pid_of(node.store, kTenant, "q", partition);
  }
  std::int64_t last_offset(const std::string& partition = "p") {
    const auto pid = pid_of(partition);
    if (!pid) return -2;
    return node.store.partition(*pid).value().last_offset;
  }
  void pass(std::int64_t us) { node.now += us; }

  Node node;
};

TEST_F(Timers, ScheduleReturnsEntryTimePlusDelay) {
  const auto out = schedule("k", 900 * kSecond, "x");
  EXPECT_EQ(out.status, Status::scheduled);
  EXPECT_EQ(out.transaction_id, "x");
  EXPECT_EQ(out.deliver_at, node.entries.back().now_us + 900 * kSecond);
  const auto timer = row("k").value();
  EXPECT_EQ(timer.message_id, out.message_id);
  EXPECT_EQ(timer.deliver_at, out.deliver_at);
  EXPECT_EQ(timer.created, node.entries.back().now_us);
  EXPECT_EQ(due_rows(), 1U);
  // Scheduling does not create the queue.
  EXPECT_EQ(node.store.rows(store::Keyspace::queues), 0U);
}

TEST_F(Timers, ExtremeDelaysSaturate) {
  constexpr std::int64_t kFar = std::numeric_limits<std::int64_t>::max();
  EXPECT_EQ(schedule("far", kFar).deliver_at, kFar);
  EXPECT_EQ(schedule("past", -kFar).deliver_at, 0);
  EXPECT_EQ(fire({"past"}).fired, 1U);
}

TEST_F(Timers, RescheduleReplacesAllButCreation) {
  const auto first = schedule("k", kSecond, "x");
  const std::int64_t created = node.entries.back().now_us;
  TimerFireCommand failing = fire_of({"k"});
  failing.push.batch_bytes_max = 1;
  pass(2 * kSecond);
  EXPECT_EQ(node.one<TimerFireOutcome>(failing).failed, 1U);
  EXPECT_EQ(row("k")->attempts, 1U);
  TimerOp op = schedule_op("k", 5 * kSecond, "y");
  op.partition = "other";
  op.payload = "2";
  const auto second = run({op}).at(0);
  EXPECT_EQ(second.status, Status::rescheduled);
  const auto timer = row("k").value();
  EXPECT_EQ(timer.transaction_id, "y");
  EXPECT_EQ(timer.partition, "other");
  EXPECT_EQ(timer.payload, "2");
  EXPECT_NE(timer.message_id, first.message_id);
  EXPECT_EQ(timer.attempts, 0U);
  EXPECT_FALSE(timer.last_error || timer.visible_at);
  EXPECT_EQ(timer.created, created);
  EXPECT_EQ(timer.updated, node.entries.back().now_us);
  EXPECT_EQ(due_rows(), 1U);
}

TEST_F(Timers, CancelReturnsStoredIdOrEchoesRequestId) {
  schedule("k", kSecond, "x");
  const auto out = run({cancel_op("k", "sent"), cancel_op("never", "sent")});
  EXPECT_EQ(out[0].status, Status::cancelled);
  EXPECT_EQ(out[0].transaction_id, "x");
  EXPECT_EQ(out[1].status, Status::absent);
  EXPECT_EQ(out[1].transaction_id, "sent");
  EXPECT_FALSE(row("k"));
  EXPECT_EQ(due_rows(), 0U);
}

TEST_F(Timers, CancellingAbsentTimersIsNotLogged) {
  EXPECT_EQ(run({cancel_op("a"), cancel_op("b")})[1].status, Status::absent);
  EXPECT_TRUE(node.entries.empty());
}

TEST_F(Timers, FireAppendsAndDeletesInOneEntry) {
  schedule("k", kSecond, "x");
  pass(kSecond);
  const std::size_t entries = node.entries.size();
  EXPECT_EQ(fire({"k"}).fired, 1U);
  EXPECT_EQ(node.entries.size(), entries + 1);
  EXPECT_EQ(last_offset(), 0);
  EXPECT_FALSE(row("k"));
  EXPECT_EQ(due_rows(), 0U);
  // Firing creates the queue.
  EXPECT_EQ(node.store.rows(store::Keyspace::queues), 1U);
}

TEST_F(Timers, NeverFireBeforeTheyAreDue) {
  const auto out = schedule("k", kSecond);
  node.now = out.deliver_at - 1;
  EXPECT_EQ(fire({"k"}).skipped, 1U);
  EXPECT_EQ(last_offset(), -2);
  node.now = out.deliver_at;
  EXPECT_EQ(fire({"k"}).fired, 1U);
}

TEST_F(Timers, FireOnceHoweverOftenTheyAreSubmitted) {
  schedule("k", 0, "x");
  pass(1);
  const TimerFireCommand read = fire_of({"k"});
  const std::vector<Outcome> both = node.run({node.command(read), node.command(read)});
  EXPECT_EQ(std::get<TimerFireOutcome>(both[0].body).fired, 1U);
  EXPECT_EQ(std::get<TimerFireOutcome>(both[1].body).skipped, 1U);
  EXPECT_EQ(node.one<TimerFireOutcome>(read).skipped, 1U);
  EXPECT_EQ(last_offset(), 0);
}

TEST_F(Timers, SkipTimersChangedSinceRead) {
  for (const char* key : {"a", "b", "c"}) schedule(key, 0);
  pass(1);
  const TimerFireCommand read = fire_of({"a", "b", "c"});
  // "b" is due again immediately, but with a different message id.
  run({cancel_op("a"), schedule_op("b", -kSecond, "new")});
  const auto out = node.one<TimerFireOutcome>(read);
  EXPECT_EQ(out.fired, 1U);
  EXPECT_EQ(out.skipped, 2U);
  EXPECT_EQ(last_offset(), 0);
  EXPECT_EQ(row("b")->transaction_id, "new");
  EXPECT_FALSE(row("a") || row("c"));
  EXPECT_EQ(fire({"b"}).fired, 1U);
}

TEST_F(Timers, CancelAndFireInOneEntryAreOrdered) {
  schedule("k", 0, "x");
  pass(1);
  const TimerFireCommand read = fire_of({"k"});
  const auto first = node.run({node.command(TimersCommand{{cancel_op("k")}}), node.command(read)});
  EXPECT_EQ(std::get<TimersOutcome>(first[0].body).ops[0].status, Status::cancelled);
  EXPECT_EQ(std::get<TimerFireOutcome>(first[1].body).skipped, 1U);
  EXPECT_EQ(last_offset(), -2);
  schedule("k", 0, "x");
  pass(1);
  const TimerFireCommand again = fire_of({"k"});
  const auto second = node.run({node.command(again), node.command(TimersCommand{{cancel_op("k", "s")}})});
  EXPECT_EQ(std::get<TimerFireOutcome>(second[0].body).fired, 1U);
  EXPECT_EQ(std::get<TimersOutcome>(second[1].body).ops[0].status, Status::absent);
  EXPECT_EQ(last_offset(), 0);
}

TEST_F(Timers, FiredMessageIsDeduplicated) {
  node.push("p", {"x"});
  schedule("k", 0, "x");
  pass(1);
  const auto out = fire({"k"});
  EXPECT_EQ(out.duplicates, 1U);
  EXPECT_EQ(out.fired, 0U);
  EXPECT_FALSE(row("k"));
  EXPECT_EQ(last_offset(), 0);
}

TEST_F(Timers, SameIdInOneCommandIsDeduplicated) {
  schedule("a", 0, "x");
  schedule("b", 0, "x");
  pass(1);
  const auto out = fire({"a", "b"});
  EXPECT_EQ(out.fired, 1U);
  EXPECT_EQ(out.duplicates, 1U);
  EXPECT_EQ(last_offset(), 0);
}

TEST_F(Timers, SameIdFiresTwiceWithoutDedupWindow) {
  node.configure({{"dedupWindowSeconds", 0}});
  schedule("a", 0, "x");
  schedule("b", 0, "x");
  pass(1);
  const auto first = fire({"a", "b"});
  EXPECT_EQ(first.fired, 1U);
  EXPECT_EQ(first.skipped, 1U);
  EXPECT_EQ(fire({"b"}).fired, 1U);
  EXPECT_EQ(last_offset(), 1);
}

TEST_F(Timers, KeepTheirOrderWithinAPartition) {
  schedule("late", 2 * kSecond, "2");
  schedule("early", kSecond, "1");
  pass(3 * kSecond);
  fire({"early", "late"});
  EXPECT_EQ(last_offset(), 1);
  const auto append = store::append_at(node.store, pid_of().value(), 0).value();
  ASSERT_EQ(append.count(), 2U);
  EXPECT_EQ(append.hash_at(0), xxh3_128("1"));
  EXPECT_EQ(append.hash_at(1), xxh3_128("2"));
}

TEST_F(Timers, FailedFireBacksOffExponentially) {
  schedule("k", 0);
  std::vector<std::int64_t> waits;
  for (int i = 0; i < 5; ++i) {
    node.now = std::max(node.now, row("k")->due()) + 1;
    TimerFireCommand failing = fire_of({"k"});
    failing.push.batch_bytes_max = 1;
    failing.attempts_max = 100;
    failing.backoff_min_us = 1'000;
    failing.backoff_max_us = 5'000;
    EXPECT_EQ(node.one<TimerFireOutcome>(failing).failed, 1U);
    waits.push_back(row("k")->due() - node.entries.back().now_us);
    // The timer is skipped until its backoff ends.
    EXPECT_EQ(fire({"k"}).skipped, 1U);
  }
  EXPECT_THAT(waits, ElementsAre(1'000, 2'000, 4'000, 5'000, 5'000));
  EXPECT_EQ(row("k")->attempts, 5U);
  EXPECT_EQ(row("k")->last_error, "the message (313 bytes) exceeds QUEEN_RAFT_ENTRY_MAX_BYTES (1)");
  EXPECT_EQ(due_rows(), 1U);
  EXPECT_EQ(last_offset(), -2);
}

TEST_F(Timers, InBackoffCanBeCancelled) {
  schedule("k", 0, "x");
  pass(1);
  TimerFireCommand failing = fire_of({"k"});
  failing.push.batch_bytes_max = 1;
  node.one<TimerFireOutcome>(failing);
  EXPECT_EQ(run({cancel_op("k")})[0].status, Status::cancelled);
  EXPECT_EQ(due_rows(), 0U);
}

TEST_F(Timers, LastFailureCreatesDeadLetter) {
  schedule("k", 0, "x");
  const Uuid message_id = row("k")->message_id;
  for (int i = 0; i < 3; ++i) {
    node.now = std::max(node.now, row("k")->due()) + 1;
    TimerFireCommand failing = fire_of({"k"}, i < 2 ? "" : "{\"as\":\"dead letter\"}");
    failing.push.batch_bytes_max = 1;
    failing.attempts_max = 3;
    const auto out = node.one<TimerFireOutcome>(failing);
    EXPECT_EQ(out.failed, i < 2 ? 1U : 0U);
    EXPECT_EQ(out.dead_lettered, i < 2 ? 0U : 1U);
  }
  EXPECT_FALSE(row("k"));
  ASSERT_EQ(node.dead_letters(), 1U);
  node.store.scan(store::Keyspace::dlq, {}, {}, [&](BytesView, BytesView value) {
    const auto dead_letter = store::decode_row<store::DeadLetterRow>(value).value();
    EXPECT_EQ(dead_letter.group, "__timer__");
    EXPECT_EQ(dead_letter.offset, -1);
    EXPECT_EQ(dead_letter.message_id, message_id);
    EXPECT_EQ(dead_letter.transaction_id, "x");
    EXPECT_EQ(dead_letter.payload, "{\"as\":\"dead letter\"}");
    EXPECT_EQ(dead_letter.retry_count, 3U);
    return true;
  });
}

TEST_F(Timers, DeadLetterOnlySingleItemBatches) {
  TimerOp other = schedule_op("b", 0);
  other.partition = "p2";
  run({schedule_op("a", 0), other, schedule_op("c", 0)});
  pass(1);
  TimerFireCommand failing = fire_of({"a", "b", "c"}, "1");
  failing.attempts_max = 1;
  failing.push.batch_bytes_max = 1;
  // "a" and "c" share a batch, so the oversized one cannot be identified and both are skipped.
  const auto out = node.one<TimerFireOutcome>(failing);
  EXPECT_EQ(out.dead_lettered, 1U);
  EXPECT_EQ(out.skipped, 2U);
  EXPECT_TRUE(row("a") && row("c"));
  for (const char* key : {"a", "c"}) {
    TimerFireCommand alone = fire_of({key}, "1");
    alone.attempts_max = 1;
    alone.push.batch_bytes_max = 1;
    EXPECT_EQ(node.one<TimerFireOutcome>(alone).dead_lettered, 1U);
  }
  EXPECT_EQ(node.dead_letters(), 3U);
  EXPECT_EQ(last_offset("p2"), -1);
}

// The payload can be missing if another attempt failed after the broker read the timer.
TEST_F(Timers, BackOffWithoutDeadLetterPayload) {
  schedule("k", 0);
  pass(1);
  TimerFireCommand failing = fire_of({"k"});
  failing.push.batch_bytes_max = 1;
  failing.attempts_max = 1;
  EXPECT_EQ(node.one<TimerFireOutcome>(failing).failed, 1U);
  EXPECT_TRUE(row("k"));
}

TEST_F(Timers, EncryptedQueueRejectsPlaintextAndFiresEarlierTimersOnlyEncrypted) {
  schedule("before", 0);
  node.configure({{"encryptionEnabled", 1}});
  const std::size_t entries = node.entries.size();
  const auto failed = node.run({node.command(TimersCommand{{cancel_op("x"), schedule_op("k", 0)}})});
  EXPECT_EQ(failed[0].code, ErrorCode::encryption_required);
  EXPECT_EQ(node.entries.size(), entries);
  TimerOp encrypted = schedule_op("encrypted", 0);
  encrypted.encrypted = true;
  EXPECT_EQ(run({encrypted})[0].status, Status::scheduled);
  pass(1);
  EXPECT_EQ(fire({"before", "encrypted"}).fired, 1U);

  TimerFireCommand again = fire_of({"before"});
  again.push.batches.at(0).encrypted = true;
  EXPECT_EQ(node.one<TimerFireOutcome>(again).fired, 1U);
}

TEST_F(Timers, AreScopedToTenant) {
  schedule("k", 0, "x");
  const std::string other = "00000000-0000-0000-0000-0000000000aa";
  const auto out = node.one<TimersOutcome>(TimersCommand{{schedule_op("k", 0, "y")}}, other);
  EXPECT_EQ(out.ops[0].status, Status::scheduled);
  EXPECT_EQ(run({cancel_op("k")})[0].transaction_id, "x");
  EXPECT_EQ(due_rows(), 1U);
}

TEST_F(Timers, CommitOrRollBackWithTransaction) {
  schedule("pending", 60 * kSecond, "x");
  TransactionCommand lost;
  lost.timers.ops = {cancel_op("pending"), schedule_op("new", kSecond)};
  Position nowhere;
  nowhere.queue = "none";
  nowhere.partition = "p";
  nowhere.group = "g";
  nowhere.offset = 0;
  lost.positions.push_back(nowhere);
  const auto before = digest_of(node.store);
  EXPECT_EQ(node.one<TransactionOutcome>(lost).reason, "queue_not_found");
  EXPECT_EQ(digest_of(node.store), before);
  lost.positions.clear();
  const auto out = node.one<TransactionOutcome>(lost);
  EXPECT_EQ(out.reason, "");
  EXPECT_EQ(out.timers.ops[0].status, Status::cancelled);
  EXPECT_EQ(out.timers.ops[1].status, Status::scheduled);
  EXPECT_FALSE(row("pending"));
  EXPECT_TRUE(row("new"));
}

// A KV failure is reported before a timer failure.
TEST_F(Timers, ArePlannedLastInTransaction) {
  node.configure({{"encryptionEnabled", 1}});
  TransactionCommand command;
  command.timers.ops = {schedule_op("k", 0)};
  KvOp marker;
  marker.kind = KvKind::put;
  marker.ns = "n";
  marker.key = "m";
  marker.value = "1";
  marker.expect = 7;
  marker.required = true;
  command.kv.ops = {marker};
  EXPECT_EQ(node.one<TransactionOutcome>(command).reason, "kv_precondition");
  command.kv.ops.clear();
  EXPECT_EQ(node.one<TransactionOutcome>(command).reason, "encryption_required");
  EXPECT_FALSE(row("k"));
}

TEST_F(Timers, ApplyReportsEarliestDueTime) {
  const std::vector<Command> commands{node.command(
      TimersCommand{{schedule_op("late", 9 * kSecond), schedule_op("soon", kSecond), cancel_op("x")}})};
  const PlannedCycle cycle = node.plan(commands);
  const Applied applied = node.apply(*cycle.entry);
  EXPECT_EQ(applied.timer_due, cycle.entry->now_us + kSecond);
  const std::vector<Command> cancels{node.command(TimersCommand{{cancel_op("late")}})};
  EXPECT_FALSE(node.apply(*node.plan(cancels).entry).timer_due);
}

}  // namespace
}  // namespace queen::machine::timer_test
