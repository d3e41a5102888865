// Tests what follows a message's last attempt: a hold or a counted drop, and the bounds on dead letters.
#include <gmock/gmock.h>

#include "machine/model/retention_policy.h"
#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"

namespace queen::machine::holds_test {
namespace {

using namespace testing;
using Action = UnblockCommand::Action;
using Acks = std::vector<std::pair<int, AckStatus>>;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

// The id of a message is its offset. Each has one attempt.
class Holds : public ::testing::Test {
 protected:
  void SetUp() override {
    node.configure({{"retryLimit", 0}, {"retryDelay", 0}, {"leaseTime", 10}});
    on_exhausted("hold");
    pid = node.push("p", {"0", "1", "2", "3", "4"}).pid;
  }
  void TearDown() override {
    EXPECT_THAT(node.store.check_indexes(), IsEmpty());
    FindingList found;
    check_state(node.store, "store", found);
    for (const Finding& finding : found.all) ADD_FAILURE() << finding.what;
  }

  void on_exhausted(const std::string& value) {
    ConfigureCommand configure;
    configure.queue = "q";
    configure.texts["onExhausted"] = value;
    node.one<ConfigureOutcome>(configure);
  }
  AckCommand ack_of(const Acks& acks) {
    AckCommand command;
    for (const auto& [offset, status] : acks) {
      command.items.push_back(node.ack_item(pid, std::to_string(offset), status, node.last_lease));
      command.items.back().error = "error " + std::to_string(offset);
    }
    return command;
  }
  AckItemOutcome ack(const Acks& acks) { return node.one<AckOutcome>(ack_of(acks)).items.at(0); }
  // Returns the first offset that a pop gets, or -1.
  std::int64_t pop() {
    const PopOutcome out = node.pop();
    return out.claims.empty() ? -1 : static_cast<std::int64_t>(out.claims[0].deliver_from);
  }
  // Returns the held offset, or -1.
  std::int64_t held() {
    const store::CursorRow cursor = node.cursor(pid, group).value();
    return cursor.held() ? cursor.held_offset() : -1;
  }
  void hold(int offset) {
    pop();
    ASSERT_TRUE(ack({{offset, AckStatus::failed}}).success);
    ASSERT_EQ(held(), offset);
  }
  Outcome unblock(Action action) {
    UnblockCommand command{"q", "p", group, action};
    command.message = UnblockCommand::Message{pid, held(), std::to_string(held())};
    return node.run({node.command(command)}).at(0);
  }
  std::vector<Uuid> dead_letters() {
    std::vector<Uuid> ids;
    store::kDlq.each(node.store, {}, [&](const store::DlqKey& key) { ids.push_back(key.dlq_id); });
    return ids;
  }
  // With `remaining`, it goes on running.
  Uuid redrive(std::vector<Uuid> ids, std::uint64_t remaining = 0) {
    const Uuid job = numbered_uuid(node.next_uuid++);
    node.one<RedriveOutcome>(RedriveStartCommand{"q", job, {}, 10'000, 1, 0});
    node.now += kSecond;
    node.one<RedriveStepOutcome>(RedriveStepCommand{"q", job, std::move(ids), remaining});
    return job;
  }
  std::uint64_t trim() { return node.one<DeadLetterDeleteOutcome>(DeadLetterTrimCommand{"q"}).removed; }

  std::string group{kQueueMode};
  Node node;
  Pid pid;
};

TEST_F(Holds, TheLastFailureStopsOnlyThatPartitionOfThatGroup) {
  node.configure({{"retryLimit", 1}});
  for (const std::int64_t expected : {-1, 1}) {
    ASSERT_GE(pop(), 0);
    const Acks acks{{0, AckStatus::completed}, {1, AckStatus::failed}, {2, AckStatus::completed}};
    EXPECT_TRUE(ack(acks).success);
    EXPECT_EQ(held(), expected);
  }
  EXPECT_EQ(node.cursor(pid)->failure.value().error, "error 1");
  EXPECT_EQ(node.dead_letters(), 0U);
  node.now += 1'000'000 * kSecond;
  node.push("p", {"5"});
  EXPECT_FALSE(node.pending(pid));
  PopCommand pinned = node.pop_command();
  pinned.partition = "p";
  const auto refused = node.one<PopOutcome>(pinned);
  EXPECT_THAT(refused.claims, IsEmpty());
  EXPECT_FALSE(refused.recheck_at);
  pinned.group = "other";
  pinned.subscription.mode = Subscription::Mode::all;
  EXPECT_EQ(node.one<PopOutcome>(pinned).claims.size(), 1U);
  const Pid other = node.push("other", {"x"}).pid;
  EXPECT_EQ(node.pop().claims.at(0).pid, other);
}

TEST_F(Holds, AnExplicitDeadLetterPassesButAFailureBehindItHolds) {
  pop();
  EXPECT_TRUE(ack({{0, AckStatus::dlq}, {1, AckStatus::failed}, {2, AckStatus::dlq}}).dlq);
  EXPECT_EQ(held(), 1);
  EXPECT_EQ(node.dead_letters(), 1U);
}

TEST_F(Holds, ADeadLetterForUsedUpDeliveriesHoldsAndAReleaseRestoresThem) {
  node.configure({{"maxDeliveries", 1}});
  node.pop(1);
  node.now += 11 * kSecond;
  ASSERT_TRUE(node.pop().claims.at(0).exhausted);
  AckCommand command = ack_of({{0, AckStatus::dlq}});
  command.items[0].exhausted = true;
  EXPECT_FALSE(node.one<AckOutcome>(command).items.at(0).dlq);
  EXPECT_EQ(held(), 0);
  ASSERT_TRUE(unblock(Action::release).ok());
  const PopClaim claim = node.pop().claims.at(0);
  EXPECT_FALSE(claim.exhausted);
  EXPECT_EQ(claim.delivery_attempt, 1U);
}

TEST_F(Holds, AFailedAckInATransactionHolds) {
  pop();
  TransactionCommand transaction;
  transaction.acks.push_back(ack_of({{0, AckStatus::failed}}));
  EXPECT_EQ(node.one<TransactionOutcome>(transaction).reason, "");
  EXPECT_EQ(held(), 0);
}

TEST_F(Holds, FailedStreamCyclesUseUpTheRetries) {
  node.configure({{"retryLimit", 1}});
  StreamsRegisterCommand query;
  query.name = "totals";
  query.source = "q";
  query.config_hash = "v1";
  query.query_id = numbered_uuid(node.next_uuid++);
  StreamsCycleCommand cycle;
  cycle.query_id = node.one<StreamsRegisterOutcome>(query).query_id;
  cycle.pid = pid;
  for (const std::int64_t expected : {-1, 0}) {
    ASSERT_EQ(pop(), 0);
    cycle.ack = StreamsCycleCommand::Ack{node.last_lease, false, 0, true};
    EXPECT_EQ(node.one<StreamsCycleOutcome>(cycle).reason, "");
    EXPECT_EQ(held(), expected);
  }
}

TEST_F(Holds, NoLateAckAndNoChangeOfTheOptionEndsAHold) {
  hold(1);
  EXPECT_FALSE(ack({{4, AckStatus::completed}}).success);
  node.last_lease.clear();
  for (const int offset : {1, 4}) EXPECT_THAT(ack({{offset, AckStatus::completed}}).error, HasSubstr("held"));
  EXPECT_TRUE(ack({{0, AckStatus::completed}}).noop);
  on_exhausted("advance");
  EXPECT_EQ(pop(), -1);
  EXPECT_EQ(held(), 1);
}

TEST_F(Holds, EachControlEndsAHold) {
  hold(0);
  ASSERT_TRUE(unblock(Action::release).ok());
  hold(0);
  ASSERT_TRUE(unblock(Action::skip).ok());
  hold(1);
  ASSERT_TRUE(unblock(Action::dead_letter).ok());
  EXPECT_THAT(store::kDlq.get(node.store, {kTenant, "q", dead_letters().at(0)}).value().error,
              HasSubstr("error 1"));
  hold(2);
  node.one<SeekOutcome>(SeekCommand{"q", group, {}, 0, 0, 0, {}});
  hold(0);
  node.one<GroupDeleteOutcome>(GroupDeleteCommand{"q", group});
  hold(0);
  node.one<PurgeOutcome>(PurgeCommand{"q"});
  node.push("p", {"5"});
  hold(5);
  node.one<EraseOutcome>(EraseCommand{"q", "p"});
  EXPECT_EQ(held(), -1);
  EXPECT_FALSE(node.cursor(pid)->failure);
}

TEST_F(Holds, AHoldOutlastsItsMessageAndKeepsThePartition) {
  hold(0);
  node.configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}});
  node.now += 100'000 * kSecond;
  RetentionMove move;
  move.pid = pid;
  move.log_start = move.txns_start = move.rows_start = 5;
  move.log_timestamp = move.txns_timestamp = move.rows_timestamp = node.store.partition(pid)->last_created_at;
  RetentionCommand retention;
  retention.moves = {move};
  node.one<RetentionOutcome>(retention);
  ASSERT_EQ(node.store.partition(pid)->txns_start, 5);
  EXPECT_FALSE(partition_dead(node.store, pid, *node.store.partition(pid), node.now, kSecond));
  node.push("p", {"5"});
  EXPECT_EQ(pop(), -1);
  EXPECT_THAT(unblock(Action::skip).error, HasSubstr("no longer retained"));
  ASSERT_TRUE(unblock(Action::release).ok());
  EXPECT_EQ(pop(), 5);
}

TEST_F(Holds, RedrivenMessagesWaitBehindAHoldAndCanBeHeldThemselves) {
  pop();
  ack({{0, AckStatus::dlq}, {1, AckStatus::failed}});
  redrive(dead_letters());
  EXPECT_EQ(pop(), -1);
  EXPECT_EQ(std::get<UnblockOutcome>(unblock(Action::skip).body).offset, 1);
  hold(0);
  ASSERT_TRUE(unblock(Action::release).ok());
  hold(0);
  ASSERT_TRUE(unblock(Action::skip).ok());
  EXPECT_EQ(pop(), 2);
}

TEST_F(Holds, AConflatingGroupSkipsOnlyUpToTheHeldMessage) {
  PopCommand conflating = node.pop_command();
  conflating.group = group = "latest";
  conflating.conflation = true;
  conflating.subscription.mode = Subscription::Mode::all;
  node.one<PopOutcome>(conflating);
  AckCommand failure = ack_of({{4, AckStatus::failed}});
  failure.group = group;
  node.one<AckOutcome>(failure);
  node.push("p", {"5"});
  EXPECT_EQ(held(), 4);
  EXPECT_EQ(std::get<UnblockOutcome>(unblock(Action::skip).body).offset, 4);
}

TEST_F(Holds, AConflatedHoldKeepsTheDeadLetterOfAMessageThatWasLeftOut) {
  PopCommand conflating = node.pop_command();
  conflating.group = group = "latest";
  conflating.conflation = true;
  conflating.subscription.mode = Subscription::Mode::all;
  const auto fail = [&](int offset, AckStatus status) {
    conflating.lease_id = numbered_uuid(node.next_uuid++);
    node.last_lease = conflating.lease_id.str();
    node.one<PopOutcome>(conflating);
    AckCommand failure = ack_of({{offset, status}});
    failure.group = group;
    EXPECT_TRUE(node.one<AckOutcome>(failure).items.at(0).success);
  };
  fail(4, AckStatus::dlq);
  node.push("p", {"5"});
  node.one<SeekOutcome>(SeekCommand{"q", group, {}, 0, 0, 0, {}});
  fail(5, AckStatus::failed);
  EXPECT_EQ(held(), 5);
  EXPECT_EQ(node.dead_letters(), 1U);
}

TEST_F(Holds, OnlyMessagesThatLeaveNoDeadLetterCountAsDropped) {
  node.configure({{"deadLetterQueue", 0}, {"dlqAfterMaxRetries", 0}});
  hold(0);
  on_exhausted("advance");
  ASSERT_TRUE(unblock(Action::release).ok());
  pop();
  ack({{0, AckStatus::failed}, {1, AckStatus::dlq}, {2, AckStatus::failed}});
  EXPECT_EQ(node.counters().dropped, 2);
  EXPECT_GE(node.counters().last_drop_us, node.now);
  EXPECT_EQ(pop(), 3);
}

TEST_F(Holds, TheOldestDeadLettersAreRemovedByCountAndByAge) {
  for (int offset = 0; offset < 5; ++offset, node.now += 10 * kSecond) {
    pop();
    ack({{offset, AckStatus::dlq}});
  }
  const std::vector<Uuid> all = dead_letters();
  EXPECT_EQ(trim(), 0U);
  node.configure({{"maxDeadLetters", 4}});
  EXPECT_EQ(trim(), 1U);
  EXPECT_EQ(trim(), 0U);
  node.configure({{"deadLetterRetentionSeconds", 25}});
  EXPECT_EQ(trim(), 2U);
  EXPECT_EQ(dead_letters(), std::vector(all.begin() + 3, all.end()));
  EXPECT_EQ(node.counters().removed_dead_letters, 3);
}

TEST_F(Holds, RemovalTakesBoundedStepsAndWaitsForARedrive) {
  std::vector<std::string> ids;
  Acks acks;
  for (int offset = 0; offset < 300; ++offset) {
    if (offset >= 5) ids.push_back(std::to_string(offset));
    acks.emplace_back(offset, AckStatus::dlq);
  }
  node.push("p", ids);
  node.pop(300);
  ack(acks);
  node.configure({{"maxDeadLetters", 1}});
  const Uuid job = redrive({dead_letters().at(0)}, 299);
  EXPECT_EQ(trim(), 0U);
  node.one<RedriveOutcome>(RedriveCancelCommand{job});
  EXPECT_EQ(trim(), kDefaultBounds.trim_dead_letters.get());
  EXPECT_EQ(trim(), 298 - kDefaultBounds.trim_dead_letters.get());
  EXPECT_EQ(pop(), 0) << "a redriven message is no longer a dead letter";
}

}  // namespace
}  // namespace queen::machine::holds_test
