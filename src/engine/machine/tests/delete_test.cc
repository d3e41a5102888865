// Tests queue and group deletion and garbage collection.
#include <gtest/gtest.h>

#include "machine/tests/harness.h"

namespace queen::machine::delete_test {
namespace {

using namespace testing;
using store::Keyspace;

QueueDeleteOutcome delete_queue(Node& node, int* steps = nullptr) {
  QueueDeleteCommand command{"q", 0};
  for (;;) {
    const auto out = node.one<QueueDeleteOutcome>(command);
    if (steps != nullptr) ++*steps;
    if (out.done) return out;
    command.pid_end = out.pid_end;
  }
}

std::vector<std::pair<std::string, std::size_t>> rows_left(const Node& node) {
  std::vector<std::pair<std::string, std::size_t>> out;
  for (const Keyspace keyspace : store::kKeyspaces) {
    if (keyspace != Keyspace::meta && node.store.rows(keyspace) > 0)
      out.emplace_back(store::name_of(keyspace), node.store.rows(keyspace));
  }
  return out;
}

// A queue with messages, two groups, a lease and a dead letter.
void fill(Node& node) {
  for (const char* partition : {"p1", "p2", "p3"}) node.push(partition, {"a", "b", "c"});
  const auto out = node.pop(2);
  AckCommand ack;
  ack.items.push_back(node.ack_item(out.claims[0].pid, "a", AckStatus::dlq, node.last_lease));
  node.one<AckOutcome>(ack);
  PopCommand named = node.pop_command(2);
  named.group = "g";
  named.subscription.mode = Subscription::Mode::all;
  node.one<PopOutcome>(named);
}

TEST(QueueDelete, RemovesQueueAndAllowsRecreation) {
  Node node;
  fill(node);
  const auto out = delete_queue(node);
  EXPECT_TRUE(out.existed);
  for (const Keyspace gone : {Keyspace::queues, Keyspace::groups, Keyspace::partitions, Keyspace::dlq})
    EXPECT_EQ(node.store.rows(gone), 0U) << store::name_of(gone);
  EXPECT_EQ(node.store.find_queue(kTenant, "q"), nullptr);
  EXPECT_TRUE(node.store.check_indexes().empty());
  AckCommand ack;
  ack.items.push_back(node.ack_item(Pid{1}, "b", AckStatus::completed, ""));
  EXPECT_EQ(node.one<AckOutcome>(ack).items[0].error, "no partition 1");
  EXPECT_FALSE(delete_queue(node).existed);
  // A queue recreated before garbage collection sees none of the old state.
  const auto again = node.push("p1", {"a"});
  EXPECT_EQ(again.items[0].status, PushItemOutcome::Status::queued);
  EXPECT_EQ(again.items[0].offset, 0U);
  const auto popped = node.pop();
  ASSERT_EQ(popped.claims.size(), 1U);
  EXPECT_EQ(popped.claims[0].pid, again.pid);
}

TEST(QueueDelete, GarbageCollectionRemovesOnlyItsRows) {
  Node node;
  node.push("other", {"x"}, "kept");
  const auto kept = rows_left(node);
  fill(node);
  delete_queue(node);
  EXPECT_EQ(node.store.rows(Keyspace::garbage), 3U);
  EXPECT_FALSE(node.one<GarbageOutcome>(GarbageCommand{}).more);
  EXPECT_EQ(rows_left(node), kept);
  // A no-op is not logged.
  const std::size_t entries = node.entries.size();
  node.one<GarbageOutcome>(GarbageCommand{});
  EXPECT_EQ(node.entries.size(), entries);
}

TEST(DeleteChunk, RespectsLimitAndResumes) {
  Node node;
  for (int i = 0; i < 2'500; ++i) node.push("p", {"m" + std::to_string(i)});
  delete_queue(node);
  std::size_t before = node.store.rows(Keyspace::txns);
  int chunks = 0;
  bool more = true;
  while (more) {
    more = node.one<GarbageOutcome>(GarbageCommand{}).more;
    ++chunks;
    EXPECT_LE(before - node.store.rows(Keyspace::txns), kDeleteChunkRowsMax);
    before = node.store.rows(Keyspace::txns);
  }
  EXPECT_EQ(chunks, 3);
  EXPECT_TRUE(rows_left(node).empty());
}

TEST(QueueDelete, RunsInBoundedStepsDuringPushes) {
  Node node;
  for (int i = 0; i < 25; ++i) {
    PushCommand push;
    for (int j = 0; j < 100; ++j)
      push.batches.push_back(batch_of("q", "p" + std::to_string(100 * i + j), {"a"}));
    node.one<PushOutcome>(std::move(push));
  }
  QueueDeleteCommand command{"q", 0};
  auto out = node.one<QueueDeleteOutcome>(command);
  EXPECT_FALSE(out.done);
  EXPECT_EQ(node.store.rows(Keyspace::partitions), 1'500U);
  node.push("late", {"a"});
  command.pid_end = out.pid_end;
  out = node.one<QueueDeleteOutcome>(command);
  EXPECT_FALSE(out.done);
  EXPECT_TRUE(node.one<QueueDeleteOutcome>(command).done);
  EXPECT_EQ(node.store.rows(Keyspace::partitions), 0U);
  for (const Entry& entry : node.entries) EXPECT_LE(entry.effects.size(), 1'001U);
  while (node.one<GarbageOutcome>(GarbageCommand{}).more) {
  }
  EXPECT_TRUE(rows_left(node).empty());
}

TEST(QueueDelete, TakesLaterPartitionsInStepsAndThenRefusesNewOnes) {
  Node node;
  int next = 0;
  const auto create = [&](int partitions, const std::string& queue = "q") {
    PushCommand push;
    for (int i = 0; i < partitions; ++i)
      push.batches.push_back(batch_of(queue, std::to_string(next++), {"a"}));
    return node.run({node.command(std::move(push))}).at(0).code;
  };
  QueueDeleteCommand command{"q", 0};
  const auto partitions_after_step = [&] {
    command.advance(node.one<QueueDeleteOutcome>(command));
    return node.counters().partitions;
  };
  ASSERT_EQ(create(1'001), ErrorCode::none);
  EXPECT_EQ(partitions_after_step(), 1);
  ASSERT_EQ(create(2'000), ErrorCode::none);
  EXPECT_EQ(partitions_after_step(), 1'001);
  EXPECT_EQ(create(1), ErrorCode::retry);
  EXPECT_EQ(create(1, "other"), ErrorCode::none);
  node.now += 6 * kSecond;  // as if the deletion had been abandoned
  EXPECT_EQ(create(1), ErrorCode::none);
  EXPECT_EQ(partitions_after_step(), 2);
  EXPECT_EQ(partitions_after_step(), 0);
  EXPECT_EQ(create(1), ErrorCode::none);
}

GroupDeleteOutcome delete_group(Node& node, bool keep_registration) {
  GroupDeleteCommand command;
  command.queue = "q";
  command.group = "g";
  command.keep_registration = keep_registration;
  return node.one<GroupDeleteOutcome>(command);
}

TEST(GroupDelete, RemovesCursorsLeasesAndRegistration) {
  Node node;
  fill(node);
  PopCommand pop = node.pop_command(100);
  pop.group = "g";
  pop.partitions_max = 64;
  node.consume(pop);
  const std::size_t dead_letters = node.dead_letters();
  const auto out = delete_group(node, false);
  EXPECT_TRUE(out.registration_deleted);
  EXPECT_EQ(out.cursors, 3U);
  EXPECT_FALSE(out.resume_from);
  EXPECT_EQ(node.dead_letters(), dead_letters);
  for (std::uint64_t pid = 1; pid <= 3; ++pid) {
    EXPECT_FALSE(node.cursor(Pid{pid}, "g"));
    EXPECT_FALSE(node.pending(Pid{pid}, "g"));
  }
  pop = node.pop_command(100);
  pop.group = "g";
  pop.partitions_max = 64;
  pop.subscription.mode = Subscription::Mode::all;
  EXPECT_EQ(node.one<PopOutcome>(pop).claims.size(), 3U);
}

// This is the API's deleteMetadata=false.
TEST(GroupDelete, AKeptRegistrationStartsEveryPartitionAgain) {
  Node node;
  fill(node);
  PopCommand pop = node.pop_command(100);
  pop.group = "g";
  pop.partitions_max = 64;
  node.consume(pop);
  EXPECT_FALSE(delete_group(node, true).registration_deleted);
  for (std::uint64_t pid = 1; pid <= 3; ++pid) EXPECT_TRUE(node.pending(Pid{pid}, "g"));
  pop = node.pop_command(100);
  pop.group = "g";
  pop.partitions_max = 64;
  EXPECT_EQ(node.one<PopOutcome>(pop).claims.size(), 3U);
}

TEST(Deletions, IgnoreMissingRows) {
  Node node;
  fill(node);
  Entry entry;
  entry.now_us = node.now + kSecond;
  entry.pid_base = 4;
  entry.kv_version_base = 1;
  PartitionStartSet start;
  start.pid = Pid{99};
  start.log_start = 5;
  entry.effects = {start,
                   PartitionDelete{Pid{99}},
                   CursorDelete{Pid{99}, "g"},
                   CursorDelete{Pid{1}, "nobody"},
                   GroupDelete{kTenant, "q", "nobody"},
                   DlqDelete{kTenant, "q", numbered_uuid(12345)},
                   QueueDelete{kTenant, "nothing"},
                   GarbageAdd{numbered_uuid(1), 1, {Pid{99}}},
                   DeleteChunk{10, {Pid{1}, Pid{99}}}};
  entry.commands = {{numbered_uuid(9'000), 0, 9}};
  const auto before = rows_left(node);
  node.apply(entry);
  EXPECT_EQ(rows_left(node), before);
}

}  // namespace
}  // namespace queen::machine::delete_test
