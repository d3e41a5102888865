// Tests the deletion and replay of dead letters.
#include <gtest/gtest.h>

#include "machine/tests/harness.h"

namespace queen::machine::dlq_test {
namespace {

using namespace testing;
using store::Keyspace;
using Verdict = DeadLetterReplayOutcome::Verdict;

struct DeadLetter {
  Pid pid;
  Uuid id;
};
// Pushes a message and dead-letters it.
DeadLetter make_dead_letter(Node& node, const std::string& transaction_id,
                            const std::string& partition = "p") {
  const Pid pid = node.push(partition, {transaction_id}).pid;
  node.pop();
  AckCommand ack;
  ack.items.push_back(node.ack_item(pid, transaction_id, AckStatus::dlq, node.last_lease));
  const Uuid id = ack.items[0].dlq_id;
  EXPECT_TRUE(node.one<AckOutcome>(ack).items[0].dlq);
  return {pid, id};
}
DeadLetterReplayCommand replay_of(const Uuid& id, const std::string& queue = "q",
                                  const std::string& partition = "p") {
  DeadLetterReplayCommand replay{"q", id, {}};
  replay.copy.batches.push_back(batch_of(queue, partition, {"dlq:" + id.str()}));
  return replay;
}
std::int64_t last_offset(const Node& node, Pid pid) {
  return node.store.partition(pid).value().last_offset;
}

TEST(DeadLetterDelete, RemovesAndCountsExistingIds) {
  Node node;
  const DeadLetter first = make_dead_letter(node, "a");
  const DeadLetter second = make_dead_letter(node, "b");
  const DeadLetterDeleteCommand body{"q", {first.id, numbered_uuid(9'999)}};
  EXPECT_EQ(node.one<DeadLetterDeleteOutcome>(body).removed, 1U);
  EXPECT_EQ(node.dead_letters(), 1U);
  EXPECT_EQ(node.store.rows(Keyspace::dlq_by_pos), 1U);
  EXPECT_EQ(node.counters().dead_letters, 1);
  EXPECT_TRUE(node.store.get(Keyspace::dlq, store::kDlq.key(kTenant, "q", second.id)).has_value());
  // The partition is unchanged.
  EXPECT_EQ(last_offset(node, first.pid), 1);
  // A no-op is not logged.
  const std::size_t entries = node.entries.size();
  EXPECT_EQ(node.one<DeadLetterDeleteOutcome>(body).removed, 0U);
  EXPECT_EQ(node.entries.size(), entries);
}

TEST(DeadLetterDelete, IgnoresOtherTenants) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  const std::string other_tenant = "018f2b3c-0000-7000-8000-0000000000aa";
  const DeadLetterDeleteCommand body{"q", {dead.id}};
  EXPECT_EQ(node.one<DeadLetterDeleteOutcome>(body, other_tenant).removed, 0U);
  EXPECT_EQ(node.one<DeadLetterReplayOutcome>(replay_of(dead.id), other_tenant).verdict, Verdict::gone);
  EXPECT_EQ(node.dead_letters(), 1U);
}

TEST(DeadLetterReplay, AppendsTheCopyAndRemovesTheDeadLetterInOneEntry) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  const std::size_t entries = node.entries.size();
  const auto out = node.one<DeadLetterReplayOutcome>(replay_of(dead.id));
  EXPECT_EQ(out.verdict, Verdict::moved);
  EXPECT_EQ(out.offset, 1U);
  ASSERT_EQ(node.entries.size(), entries + 1);
  const auto& effects = node.entries.back().effects;
  ASSERT_EQ(effects.size(), 2U);
  EXPECT_TRUE(std::holds_alternative<Append>(effects[0]));
  EXPECT_TRUE(std::holds_alternative<DlqDelete>(effects[1]));
  EXPECT_EQ(node.dead_letters(), 0U);
  EXPECT_EQ(node.store.rows(Keyspace::dlq_by_pos), 0U);
  EXPECT_EQ(node.counters().dead_letters, 0);
  const auto again = node.pop();
  ASSERT_EQ(again.claims.size(), 1U);
  EXPECT_EQ(again.claims[0].first, 1U);
}

TEST(DeadLetterReplay, SecondReplayReturnsGone) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  node.one<DeadLetterReplayOutcome>(replay_of(dead.id));
  const std::size_t entries = node.entries.size();
  EXPECT_EQ(node.one<DeadLetterReplayOutcome>(replay_of(dead.id)).verdict, Verdict::gone);
  EXPECT_EQ(node.entries.size(), entries);
  EXPECT_EQ(last_offset(node, dead.pid), 1);
}

// The second command in an entry sees the effects of the first.
TEST(DeadLetterReplay, OnlyOneConcurrentReplaySucceeds) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  const auto out = node.run({node.command(replay_of(dead.id)), node.command(replay_of(dead.id))});
  EXPECT_EQ(std::get<DeadLetterReplayOutcome>(out[0].body).verdict, Verdict::moved);
  EXPECT_EQ(std::get<DeadLetterReplayOutcome>(out[1].body).verdict, Verdict::gone);
  EXPECT_EQ(last_offset(node, dead.pid), 1);
}

// The dead letter is kept.
TEST(DeadLetterReplay, ReturnsDuplicateIfAlreadyAtDestination) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  node.push("p", {"dlq:" + dead.id.str()});
  const std::size_t entries = node.entries.size();
  const auto out = node.one<DeadLetterReplayOutcome>(replay_of(dead.id));
  EXPECT_EQ(out.verdict, Verdict::duplicate);
  EXPECT_EQ(out.offset, 1U);
  EXPECT_EQ(node.dead_letters(), 1U);
  EXPECT_EQ(node.entries.size(), entries);
}

TEST(DeadLetterReplay, CreatesDestinationQueueAndPartition) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  const auto out = node.one<DeadLetterReplayOutcome>(replay_of(dead.id, "other", "x"));
  EXPECT_EQ(out.verdict, Verdict::moved);
  EXPECT_EQ(out.offset, 0U);
  EXPECT_TRUE(node.store.get(Keyspace::queues, store::kQueues.key(kTenant, "other")).has_value());
  EXPECT_EQ(node.dead_letters(), 0U);
  EXPECT_EQ(last_offset(node, dead.pid), 0);
}

TEST(DeadLetterReplay, FailsIfPushFails) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  node.configure({{"encryptionEnabled", 1}}, "secret");
  const std::size_t entries = node.entries.size();
  auto out = node.run({node.command(replay_of(dead.id, "secret"))});
  EXPECT_EQ(out[0].code, ErrorCode::encryption_required);
  DeadLetterReplayCommand large = replay_of(dead.id);
  large.copy.batch_bytes_max = 16;
  out = node.run({node.command(std::move(large))});
  EXPECT_EQ(out[0].code, ErrorCode::too_large);
  EXPECT_EQ(node.dead_letters(), 1U);
  EXPECT_EQ(node.entries.size(), entries);
}

TEST(DeadLetterReplay, HandlesTwoDeadLettersAtOneOffset) {
  Node node;
  const DeadLetter dead = make_dead_letter(node, "a");
  store::DeadLetterRow row = *store::decode_row<store::DeadLetterRow>(
      *node.store.get(Keyspace::dlq, store::kDlq.key(kTenant, "q", dead.id)));
  Entry twin;
  twin.now_us = node.now + 60 * kSecond;
  twin.pid_base = 2;
  twin.kv_version_base = 1;
  twin.commands.push_back({numbered_uuid(7'000), 0, 1});
  twin.effects.emplace_back(DlqInsert{numbered_uuid(7'001), kTenant, "q", row});
  node.apply(twin);
  ASSERT_EQ(node.dead_letters(), 2U);
  EXPECT_EQ(node.one<DeadLetterReplayOutcome>(replay_of(dead.id)).verdict, Verdict::moved);
  EXPECT_EQ(node.dead_letters(), 1U);
  EXPECT_EQ(node.one<DeadLetterReplayOutcome>(replay_of(numbered_uuid(7'001))).verdict, Verdict::moved);
  EXPECT_EQ(last_offset(node, dead.pid), 2);
}

}  // namespace
}  // namespace queen::machine::dlq_test
