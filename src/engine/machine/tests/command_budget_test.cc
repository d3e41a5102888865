// The accounts of memory, and the limits of a planning step.
#include <gmock/gmock.h>

#include "machine/model/system_namespaces.h"
#include "machine/model/topic.h"
#include "machine/tests/harness.h"
#include "support/store_digest.h"

namespace queen::machine::command_budget_test {
namespace {

using namespace testing;
using ::testing::ElementsAre;
using Codes = std::vector<ErrorCode>;

const std::string kGuest = "00000000-0000-0000-0000-0000000000aa";
constexpr ErrorCode kOverQuota = ErrorCode::memory_quota_exceeded;

class Budget : public ::testing::Test {
 protected:
  Budget() {
    node.limits.tenant_bytes_max = [this](std::string_view tenant) { return tenant == kGuest ? limit : 0; };
  }

  ErrorCode code_of(auto body, const std::string& tenant = kGuest) {
    return node.run({node.command(std::move(body), tenant)}).at(0).code;
  }
  static KvCommand kv(KvKind kind, const std::string& key, std::size_t bytes = 0) {
    KvOp op;
    op.kind = kind;
    op.ns = "ns";
    op.key = key;
    op.value = std::string(bytes, '1');
    if (kind == KvKind::put) op.ttl_seconds = 60;
    return {{op}};
  }
  static PushCommand push_to(int partitions, const std::string& id = "m", int first = 0) {
    PushCommand push;
    for (int i = 0; i < partitions; ++i)
      push.batches.push_back(batch_of("q", std::to_string(first + i), {id}));
    return push;
  }
  PopCommand pop(const std::string& group) {
    PopCommand command = node.pop_command(1);
    command.group = group;
    command.subscription.mode = Subscription::Mode::all;
    return command;
  }
  AckCommand ack(const std::string& id, AckStatus status) {
    return {"g", {node.ack_item(Pid{1}, id, status, node.last_lease)}, {}};
  }
  static TransactionCommand new_groups(int count) {
    TransactionCommand transaction;
    for (int i = 0; i < count; ++i)
      transaction.positions.push_back({"q", "0", "g" + std::to_string(i), 0, {}, {}});
    return transaction;
  }
  static TimerOp timer() {
    TimerOp op;
    op.kind = TimerOp::Kind::schedule;
    op.queue = "q";
    op.partition = "1";
    op.key = op.transaction_id = "t";
    op.payload = "1";
    return op;
  }
  std::int64_t used() const { return node.store.memory_of(kGuest); }

  Node node;
  std::int64_t limit = 1 << 30;
};

TEST_F(Budget, EveryRowOfATenantIsChargedToItUntilItIsPurged) {
  ASSERT_EQ(code_of(kv(KvKind::put, "of the operator"), kTenant), ErrorCode::none);
  // Otherwise the guest's first push would set this flag, which is the operator's.
  store::kFlags.put(node.store, kTimeIndexFlag, store::encode_i64_row(node.now));
  const std::int64_t others = node.store.memory_of(kTenant);
  TraceCommand trace{std::nullopt, "m", {}};
  trace.row.event_type = "info";
  trace.row.names = {"name"};
  EXPECT_EQ(code_of(push_to(3)), ErrorCode::none);
  EXPECT_EQ(code_of(kv(KvKind::put, "k", 100)), ErrorCode::none);
  EXPECT_EQ(code_of(trace), ErrorCode::none);
  EXPECT_EQ(code_of(TimersCommand{{timer()}}), ErrorCode::none);
  EXPECT_EQ(code_of(pop("g")), ErrorCode::none);
  EXPECT_EQ(code_of(ack("m", AckStatus::dlq)), ErrorCode::none);
  EXPECT_EQ(code_of(pop("g")), ErrorCode::none);
  EXPECT_EQ(node.dead_letters(), 1U);
  EXPECT_EQ(node.store.memory_of(kTenant), others);
  EXPECT_EQ(node.store.memory_by_tenant(), node.store.count_memory());

  while (!node.one<TenantPurgeOutcome>(TenantPurgeCommand{}, kGuest).done)
    EXPECT_EQ(node.store.memory_of(kTenant), others);
  EXPECT_EQ(node.store.memory_by_tenant(), (store::MemoryByTenant{{kTenant, others}}));
}

TEST_F(Budget, EntriesInFlightCountAgainstTheLimit) {
  limit = 25'000;
  const auto put = [&](const char* key) { return node.command(kv(KvKind::put, key, 10'000), kGuest); };
  const Command a = put("a"), b = put("b"), c = put("c");
  EXPECT_EQ(node.planner.plan(std::array{&a}, EntryIndex{1}, node.now, node.limits).outcomes.at(0).code,
            ErrorCode::none);
  const auto second = node.planner.plan(std::array{&b, &c}, EntryIndex{2}, node.now, node.limits);
  EXPECT_EQ((Codes{second.outcomes.at(0).code, second.outcomes.at(1).code}),
            (Codes{ErrorCode::none, kOverQuota}));
  node.planner.reset();
  EXPECT_EQ(node.run({c}).at(0).code, ErrorCode::none);
}

TEST_F(Budget, WhatTheNodeHoldsForATenantCountsAgainstItsLimit) {
  limit = 25'000;
  std::int64_t held = 20'000;
  node.limits.held_bytes = [&](std::string_view) { return held; };
  EXPECT_EQ(code_of(kv(KvKind::put, "k", 10'000)), kOverQuota);
  held = 10'000;
  EXPECT_EQ(code_of(kv(KvKind::put, "k", 10'000)), ErrorCode::none);
}

TEST_F(Budget, AtTheLimitOnlyNewDataIsRejected) {
  ASSERT_EQ(code_of(push_to(1)), ErrorCode::none);
  ASSERT_EQ(code_of(kv(KvKind::put, "k", 10'000)), ErrorCode::none);
  limit = used();
  const auto digest = digest_of(node.store);
  EXPECT_EQ(code_of(push_to(1, "more")), kOverQuota);
  EXPECT_EQ(code_of(TimersCommand{{timer()}}), kOverQuota);
  EXPECT_EQ(digest_of(node.store), digest);
  EXPECT_EQ(code_of(kv(KvKind::put, "large", 100'000), kTenant), ErrorCode::none);
  EXPECT_EQ(code_of(kv(KvKind::put, "k", 10'000)), ErrorCode::none);
  EXPECT_EQ(code_of(pop("g")), ErrorCode::none);
  EXPECT_EQ(code_of(ack("m", AckStatus::dlq)), ErrorCode::none);
  EXPECT_EQ(code_of(kv(KvKind::del, "k")), ErrorCode::none);
  EXPECT_EQ(code_of(push_to(1, "more")), ErrorCode::none);
}

TEST_F(Budget, BeyondTheReserveExistingCursorsStillMove) {
  ASSERT_EQ(code_of(push_to(1)), ErrorCode::none);
  ASSERT_EQ(code_of(pop("g")), ErrorCode::none);
  ASSERT_EQ(code_of(ack("m", AckStatus::completed)), ErrorCode::none);
  ASSERT_EQ(code_of(push_to(1, "n")), ErrorCode::none);
  limit = 1;
  EXPECT_EQ(code_of(pop("new")), kOverQuota);
  EXPECT_EQ(node.one<PopOutcome>(pop("g"), kGuest).claims.size(), 1U);
  EXPECT_EQ(code_of(ack("n", AckStatus::dlq)), kOverQuota);
  EXPECT_TRUE(node.one<AckOutcome>(ack("n", AckStatus::completed), kGuest).items.at(0).success);
  EXPECT_EQ(code_of(QueueDeleteCommand{"q", 0}), ErrorCode::none);
}

TEST_F(Budget, BeyondTheReserveOnlyTheSinkItselfWritesItsNamespace) {
  limit = 1;
  KvCommand put = kv(KvKind::put, "k", 100);
  put.ops[0].ns = kSinkNamespace;
  EXPECT_EQ(code_of(put), kOverQuota);

  put.by_broker = true;
  EXPECT_EQ(code_of(put), ErrorCode::none);
}

TEST_F(Budget, BeyondTheReserveARedriveStarts) {
  ASSERT_EQ(code_of(push_to(1)), ErrorCode::none);
  ASSERT_EQ(code_of(pop("g")), ErrorCode::none);
  ASSERT_EQ(code_of(ack("m", AckStatus::dlq)), ErrorCode::none);

  limit = 1;
  const RedriveStartCommand start{.queue = "q", .id = numbered_uuid(77), .filter = {}, .remaining = 1};
  EXPECT_EQ(code_of(start), ErrorCode::none);
}

TEST_F(Budget, BeyondTheReserveATimerThatWouldAddAPartitionIsPostponed) {
  ASSERT_EQ(code_of(push_to(1)), ErrorCode::none);
  ASSERT_EQ(code_of(TimersCommand{{timer()}}), ErrorCode::none);
  ASSERT_EQ(code_of(new_groups(10)), ErrorCode::none);
  TimerFireCommand fire;
  fire.push = push_to(1, "t", 1);
  fire.timers.emplace_back().queue = "q";
  fire.timers[0].key = "t";
  fire.backoff_max_us = kSecond;
  limit = 1;
  EXPECT_EQ(node.one<TimerFireOutcome>(fire, kGuest).failed, 1U);
  limit = used();
  node.now += 2 * kSecond;
  EXPECT_EQ(node.one<TimerFireOutcome>(fire, kGuest).fired, 1U);
}

TEST_F(Budget, ALargeCommandOfAnyTenantMustFitInTheNodesMemory) {
  for (const int first : {0, 6'000}) ASSERT_EQ(code_of(push_to(6'000, "m", first), kTenant), ErrorCode::none);
  node.limits.free_bytes = 1 << 20;
  EXPECT_EQ(code_of(pop("g"), kTenant), ErrorCode::memory_pressure);
  EXPECT_EQ(code_of(kv(KvKind::put, "k", 300'000), kTenant), ErrorCode::memory_pressure);
  node.limits.free_bytes = 4 << 20;
  EXPECT_EQ(code_of(pop("g"), kTenant), ErrorCode::none);
  node.limits.free_bytes = 0;
  EXPECT_EQ(code_of(pop("g"), kTenant), ErrorCode::none);
}

TEST_F(Budget, EachStepOfASeekNeedsRoomForTheCursorsOfAllLaterOnes) {
  ASSERT_EQ(code_of(push_to(4'000)), ErrorCode::none);
  const std::int64_t step_bytes = 1'000 * store::charged_bytes(store::CursorRow{});
  SeekCommand first;
  first.queue = "q";
  first.group = "g";
  limit = (used() + 2 * step_bytes) * 2 / 3;  // the reserve has room for two steps
  EXPECT_EQ(code_of(first), kOverQuota);
  limit = 0;
  node.limits.free_bytes = 4 * step_bytes - 1;
  EXPECT_EQ(code_of(first), ErrorCode::memory_pressure);
  ++node.limits.free_bytes;
  SeekCommand seek = first;
  ASSERT_TRUE(seek.advance(node.one<SeekOutcome>(seek, kGuest)));
  node.limits.free_bytes = 3 * step_bytes - 1;
  EXPECT_EQ(code_of(seek), ErrorCode::memory_pressure);
  ++node.limits.free_bytes;
  while (seek.advance(node.one<SeekOutcome>(seek, kGuest))) {
  }
  node.limits.free_bytes = 0;
  first.since_us = 0;
  EXPECT_EQ(code_of(first), ErrorCode::none) << "the cursors exist";
}

TEST_F(Budget, AQueueHasALimitedNumberOfGroups) {
  node.limits.groups_max = 3;
  ASSERT_EQ(code_of(push_to(1)), ErrorCode::none);
  EXPECT_EQ(code_of(new_groups(4)), ErrorCode::too_many_groups);
  EXPECT_EQ(node.store.rows(store::Keyspace::groups), 0U);
  EXPECT_EQ(code_of(new_groups(3)), ErrorCode::none);
  EXPECT_EQ(code_of(pop("new")), ErrorCode::too_many_groups);
  EXPECT_EQ(code_of(pop("g0")), ErrorCode::none);
}

TEST_F(Budget, OneCommandUpdatesALimitedNumberOfReadyEntries) {
  ASSERT_EQ(code_of(push_to(101)), ErrorCode::none);
  EXPECT_EQ(code_of(new_groups(500)), ErrorCode::too_large);
  ASSERT_EQ(code_of(new_groups(400)), ErrorCode::none);
  ASSERT_EQ(code_of(new_groups(500)), ErrorCode::none);
  EXPECT_EQ(code_of(push_to(101, "n")), ErrorCode::too_large);
  EXPECT_EQ(code_of(push_to(100, "n")), ErrorCode::none);
  EXPECT_FALSE(node.one<QueueDeleteOutcome>(QueueDeleteCommand{"q", 0}, kGuest).done);
}

TEST_F(Budget, OneCommandSearchesALimitedNumberOfIds) {
  std::vector<std::string> ids;
  for (int i = 0; i < 50'000; ++i) ids.push_back(std::to_string(i));
  ASSERT_EQ(code_of(PushCommand{{batch_of("q", "0", ids)}}), ErrorCode::none);
  ASSERT_EQ(code_of(new_groups(100)), ErrorCode::none);
  TransactionCommand transaction;
  for (int i = 0; i < 100; ++i)
    transaction.acks.push_back(
        {"g" + std::to_string(i), {node.ack_item(Pid{1}, ids.back(), AckStatus::completed, "")}, {}});
  EXPECT_THAT(node.one<TransactionOutcome>(transaction, kGuest).error,
              ::testing::HasSubstr("a smaller request"));
  transaction.acks.resize(50);
  EXPECT_EQ(node.one<TransactionOutcome>(transaction, kGuest).error, "");
}

TEST_F(Budget, AStepEndsAfterTheCommandThatExceedsItsWork) {
  node.limits.work_max = 200;
  const PlannedCycle cycle =
      node.plan({node.command(push_to(1)), node.command(push_to(100)), node.command(push_to(1, "n"))});
  EXPECT_EQ(cycle.outcomes.size(), 2U);
  EXPECT_THAT(cycle.work, ElementsAre(::testing::Lt(200U), ::testing::Gt(200U)));
}

}  // namespace
}  // namespace queen::machine::command_budget_test
