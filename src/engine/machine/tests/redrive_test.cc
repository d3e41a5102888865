// Tests redrives, and the delivery of redriven messages.
#include <gtest/gtest.h>

#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"

namespace queen::machine::redrive_test {
namespace {

using namespace testing;
using store::Keyspace;
using store::RedriveState;
using Range = std::pair<std::uint64_t, std::uint64_t>;

// The default group has dead-lettered offsets 0 to 4, and has not read 5. An id is its offset.
class Redrive : public ::testing::Test {
 protected:
  void SetUp() override {
    node.configure({{"retryLimit", 1}, {"leaseTime", 10}, {"maxDeliveries", 2}});
    pid = node.push("p", {"0", "1", "2", "3", "4", "5"}).pid;
    dead_letter(0, 5);
  }
  void TearDown() override {
    FindingList found;
    check_state(node.store, "store", found);
    for (const Finding& finding : found.all) ADD_FAILURE() << finding.what;
  }

  void dead_letter(std::uint32_t first, std::uint32_t count) {
    node.pop(count);
    AckCommand acks;
    for (std::uint32_t i = first; i < first + count; ++i) {
      acks.items.push_back(node.ack_item(pid, std::to_string(i), AckStatus::dlq, node.last_lease));
      ids.push_back(acks.items.back().dlq_id);
    }
    node.one<AckOutcome>(acks);
  }
  RedriveStartCommand new_redrive(std::uint32_t rate = 10'000) {
    job = numbered_uuid(node.next_uuid++);
    return {"q", job, {}, rate, 1, 0};
  }
  RedriveStepOutcome step(std::vector<Uuid> dead_letters) {
    return node.one<RedriveStepOutcome>(RedriveStepCommand{"q", job, std::move(dead_letters)});
  }
  void redrive(std::vector<Uuid> dead_letters) {
    node.one<RedriveOutcome>(new_redrive());
    node.now += 1000;
    step(std::move(dead_letters));
  }
  // More than one step of a deletion takes.
  void redrive_many() {
    std::vector<std::string> names;
    for (int i = 6; i < 1100; ++i) names.push_back(std::to_string(i));
    node.push("p", names);
    dead_letter(5, 1095);
    for (auto at = ids.begin(); at != ids.end(); at += 100) redrive({at, at + 100});
    ASSERT_EQ(waiting(), 1100U);
  }
  std::optional<Range> pop(std::uint32_t batch = 200) {
    const PopOutcome out = node.pop(batch);
    if (out.claims.empty()) return std::nullopt;
    claim = out.claims.front();
    lease = node.last_lease;
    return Range(claim.deliver_from, claim.last);
  }
  AckItemOutcome ack(int offset, AckStatus status = AckStatus::completed) {
    AckCommand acks;
    acks.items.push_back(node.ack_item(pid, std::to_string(offset), status, lease));
    return node.one<AckOutcome>(acks).items.at(0);
  }
  void delete_group(bool keep_registration = false) {
    GroupDeleteCommand deletion{.queue = "q", .group = group, .keep_registration = keep_registration};
    while (deletion.advance(node.one<GroupDeleteOutcome>(deletion))) {
    }
  }
  std::vector<Uuid> stored_ids() const {
    std::vector<Uuid> found;
    store::kDlq.each(node.store, {}, [&](const store::DlqKey& key) { found.push_back(key.dlq_id); });
    return found;
  }
  void seek_to_start() { node.one<SeekOutcome>(SeekCommand{"q", group, {}, 0, 0, 0, {}}); }
  ErrorCode code_of(auto body) { return node.run({node.command(std::move(body))}).at(0).code; }
  std::size_t waiting() const { return node.store.rows(Keyspace::redriven); }

  const std::string group{kQueueMode};
  Node node;
  Pid pid;
  std::vector<Uuid> ids;
  Uuid job;
  PopClaim claim;
  std::string lease;
};

TEST_F(Redrive, DeliversRunsInOffsetOrderBeforeUnreadMessages) {
  const store::CursorRow before = node.cursor(pid).value();
  redrive({ids[3], ids[0], ids[1]});
  EXPECT_EQ(node.dead_letters(), 2U);
  EXPECT_EQ(pop(), Range(0, 1));
  EXPECT_FALSE(ack(3).success);
  EXPECT_FALSE(ack(0).lease_released);
  EXPECT_EQ(pop(), std::nullopt);
  EXPECT_TRUE(ack(1).lease_released);
  EXPECT_TRUE(ack(1).success);
  EXPECT_EQ(pop(), Range(3, 3));
  ack(3);
  EXPECT_TRUE(store::is_idle(node.cursor(pid).value()));
  EXPECT_EQ(node.cursor(pid).value().total_consumed, before.total_consumed);
  EXPECT_EQ(pop(), Range(5, 5));
}

TEST_F(Redrive, WaitsForTheHolderAndKeepsTheRetriesOfTheUnreadMessage) {
  pop();
  redrive({ids[2]});
  EXPECT_EQ(pop(), std::nullopt);
  ack(5, AckStatus::failed);
  node.now += 2 * kSecond;
  EXPECT_EQ(pop(), Range(2, 2));
  EXPECT_EQ(claim.delivery_attempt, 1U);
  ack(2);
  EXPECT_EQ(pop(), Range(5, 5));
  EXPECT_EQ(claim.delivery_attempt, 2U);
  EXPECT_TRUE(ack(5, AckStatus::failed).dlq);
}

TEST_F(Redrive, KeepsAnOlderMessageThatArrivesDuringALease) {
  redrive({ids[3], ids[4]});
  pop();
  redrive({ids[2]});
  EXPECT_TRUE(ack(4).lease_released);
  EXPECT_EQ(pop(), Range(2, 2));
}

TEST_F(Redrive, RetriesAndDeadLettersAgain) {
  redrive({ids[1]});
  pop();
  EXPECT_FALSE(ack(1, AckStatus::failed).dlq);
  EXPECT_EQ(pop(), std::nullopt);
  node.now += 2 * kSecond;
  EXPECT_EQ(pop(), Range(1, 1));
  EXPECT_TRUE(ack(1, AckStatus::failed).dlq);
  EXPECT_EQ(node.dead_letters(), 5U);
  EXPECT_EQ(waiting(), 0U);
}

TEST_F(Redrive, CountsExpiriesTowardsMaxDeliveries) {
  redrive(ids);
  EXPECT_EQ(pop(3), Range(0, 2));
  for (const bool exhausted : {false, true}) {
    node.now += 11 * kSecond;
    EXPECT_FALSE(ack(0).success);
    EXPECT_EQ(pop(), Range(0, 0));
    EXPECT_EQ(claim.exhausted, exhausted);
  }
}

TEST_F(Redrive, IsSettledByCommitOnDeliveryAndSkipButNotBySeek) {
  redrive(ids);
  node.consume(node.pop_command(2));
  EXPECT_EQ(node.one<UnblockOutcome>(UnblockCommand{"q", "p", group, UnblockCommand::Action::skip}).offset,
            2);
  pop();
  SeekCommand to_end;
  to_end.queue = "q";
  to_end.group = group;
  node.one<SeekOutcome>(to_end);
  EXPECT_FALSE(ack(3).success);
  EXPECT_EQ(pop(), Range(3, 4));
  ack(4);
  EXPECT_EQ(node.pending(pid), std::nullopt);
}

TEST_F(Redrive, DoesNotRepeatWhatTheGroupCompletedAfterASeek) {
  seek_to_start();
  node.consume(node.pop_command(1));
  EXPECT_EQ(pop(2), Range(1, 2));
  redrive({ids[2]});
  ack(2);
  EXPECT_EQ(node.dead_letters(), 2U);
  redrive(ids);
  EXPECT_EQ(pop(), Range(3, 4));
}

TEST_F(Redrive, AnAckDeletesAllTheDeadLettersThatItPassesOrFails) {
  std::vector<std::string> names;
  for (int i = 6; i < 10'005; ++i) names.push_back(std::to_string(i));
  node.push("p", names);
  dead_letter(5, 10'000);
  seek_to_start();
  EXPECT_FALSE(ack(10'004).success);
  EXPECT_EQ(node.dead_letters(), 10'005U);
  EXPECT_TRUE(ack(4).success);
  EXPECT_TRUE(ack(10'004).success);
  EXPECT_EQ(node.dead_letters(), 0U);
}

TEST_F(Redrive, CompletionDeletesTheOtherDeadLetterOfAMessage) {
  seek_to_start();
  dead_letter(0, 1);
  EXPECT_EQ(node.dead_letters(), 6U);
  redrive({ids[0]});
  pop();
  ack(0);
  EXPECT_EQ(node.dead_letters(), 4U);
}

TEST_F(Redrive, AnAckWithAnUnknownFailureKeepsTheDeadLettersThatItPasses) {
  seek_to_start();
  node.pop(2);
  AckCommand acks;
  for (const char* id : {"expired", "1"})
    acks.items.push_back(node.ack_item(pid, id, AckStatus::dlq, node.last_lease));
  node.one<AckOutcome>(acks);
  EXPECT_EQ(node.dead_letters(), 6U);
}

TEST_F(Redrive, KeepsItsRateAndStopsWhenCancelled) {
  node.one<RedriveOutcome>(new_redrive(2));
  node.now += 60 * kSecond;  // idle time allows no burst
  const RedriveStepOutcome first = step(ids);
  EXPECT_EQ(first.taken, 1U);
  EXPECT_EQ(first.wait_us, 400'000);
  EXPECT_EQ(step(ids).taken, 0U);
  node.now += first.wait_us;
  EXPECT_EQ(step(ids).taken, 1U);  // the same one again
  const auto cancelled = node.one<RedriveOutcome>(RedriveCancelCommand{job});
  EXPECT_EQ(cancelled.key.state, RedriveState::cancelled);
  EXPECT_EQ(cancelled.row.redriven, 1U);
  EXPECT_EQ(code_of(RedriveStepCommand{"q", job, ids}), ErrorCode::not_found);
  EXPECT_EQ(waiting(), 1U);
}

TEST_F(Redrive, BoundsTheRedrivesOfATenant) {
  for (std::size_t i = 1; i < RedriveStartCommand::kRunningMax; ++i) node.one<RedriveOutcome>(new_redrive());
  for (std::size_t i = 0; i < RedriveStartCommand::kKeptMax; ++i) redrive({});
  EXPECT_EQ(code_of(new_redrive()), ErrorCode::none);
  EXPECT_EQ(code_of(new_redrive()), ErrorCode::conflict);
  EXPECT_EQ(node.store.rows(Keyspace::redrives), RedriveStartCommand::kKeptMax);
}

TEST_F(Redrive, GroupDeletionTurnsTheMessagesIntoDeadLettersInSteps) {
  redrive_many();
  GroupDeleteCommand deletion;
  deletion.queue = "q";
  deletion.group = group;
  deletion.from_pid = node.one<GroupDeleteOutcome>(deletion).resume_from.value();
  EXPECT_EQ(waiting(), 100U);
  EXPECT_EQ(node.one<GroupDeleteOutcome>(deletion).cursors, 1U);
  EXPECT_EQ(waiting(), 0U);
  EXPECT_EQ(node.dead_letters(), 1100U);
}

TEST_F(Redrive, ANewGroupOfTheSameNameDoesNotGetTheDeadLetters) {
  delete_group();
  ASSERT_EQ(pop(1), Range(0, 0));

  redrive(ids);
  EXPECT_EQ(waiting(), 0U);
  EXPECT_EQ(node.dead_letters(), 5U);
}

TEST_F(Redrive, ANewGroupOfTheSameNameDoesNotDeleteTheDeadLettersThatItCompletes) {
  delete_group();
  ASSERT_EQ(pop(), Range(0, 5));

  ASSERT_TRUE(ack(5).success);
  EXPECT_EQ(node.dead_letters(), 5U);
}

TEST_F(Redrive, AGroupThatKeepsItsRegistrationKeepsItsDeadLetters) {
  delete_group(/*keep_registration=*/true);
  ASSERT_EQ(pop(1), Range(0, 0));

  redrive(ids);
  EXPECT_EQ(waiting(), 5U);
}

TEST_F(Redrive, MessagesReturnedByADeletionAreNotThoseOfAGroupThatTheSameEntryCreates) {
  redrive(ids);
  node.run(
      {node.command(GroupDeleteCommand{.queue = "q", .group = group}), node.command(node.pop_command(1))});
  ASSERT_TRUE(store::cursor_of(node.store, pid, group));

  redrive(stored_ids());
  EXPECT_EQ(waiting(), 0U);
  EXPECT_EQ(node.dead_letters(), 5U);
}

// Log time cannot tell these two groups apart.
TEST_F(Redrive, AKafkaGroupGetsNoDeadLetterOfTheEntryThatCreatesIt) {
  PopCommand first_pop = node.pop_command(1);
  first_pop.group = "g";
  first_pop.subscription.mode = Subscription::Mode::all;
  ASSERT_EQ(node.one<PopOutcome>(first_pop).claims.size(), 1U);
  const AckCommand failure{"g", {node.ack_item(pid, "0", AckStatus::dlq, node.last_lease)}, {}};
  TransactionCommand commit;
  commit.positions.push_back(kafka_position("q", 0, "g", 1, ""));
  commit.positions.back().partition = "p";
  node.run({node.command(failure), node.command(GroupDeleteCommand{.queue = "q", .group = "g"}),
            node.command(commit)});
  ASSERT_TRUE(store::group_of(node.store, kTenant, "q", "g")->commits_offsets());

  redrive({failure.items[0].dlq_id});
  EXPECT_EQ(waiting(), 0U);
  EXPECT_EQ(node.dead_letters(), 6U);
}

// The group `g` pops only the partition `p`, and has redriven its first `count` messages.
class RedriveOfOnePartition : public Redrive {
 protected:
  void fail_and_redrive(std::uint32_t count) {
    PopCommand pinned = node.pop_command(count);
    pinned.group = "g";
    pinned.partition = "p";
    pinned.subscription.mode = Subscription::Mode::all;
    node.one<PopOutcome>(pinned);

    AckCommand acks{"g", {}, {}};
    std::vector<Uuid> failed;
    for (std::uint32_t i = 0; i < count; ++i) {
      acks.items.push_back(node.ack_item(pid, std::to_string(i), AckStatus::dlq, node.last_lease));
      failed.push_back(acks.items.back().dlq_id);
    }
    node.one<AckOutcome>(acks);
    redrive(failed);
    ASSERT_EQ(node.dead_letters(), 5U);
  }
  void commit_as_kafka_group() {
    TransactionCommand commit;
    commit.positions.push_back(kafka_position("q", 0, "g", 0, ""));
    node.run({node.command(commit)});
  }
  bool is_kafka_group() { return store::group_of(node.store, kTenant, "q", "g")->commits_offsets(); }
};

TEST_F(RedriveOfOnePartition, AKafkaGroupThatTakesTheNameMakesThemDeadLettersAgain) {
  fail_and_redrive(3);
  commit_as_kafka_group();
  EXPECT_TRUE(is_kafka_group());
  EXPECT_FALSE(store::cursor_of(node.store, pid, "g")->redrive);
  EXPECT_EQ(node.dead_letters(), 8U);
}

TEST_F(RedriveOfOnePartition, AKafkaGroupIsRefusedIfTheyAreTooManyForOneCommand) {
  fail_and_redrive(3);
  node.bounds.deletion_rows.shrink_to(2);
  commit_as_kafka_group();
  EXPECT_FALSE(is_kafka_group());
  EXPECT_EQ(waiting(), 3U);
  EXPECT_EQ(node.dead_letters(), 5U);
}

TEST_F(Redrive, PurgeDropsTheMessagesInSteps) {
  redrive_many();
  EXPECT_EQ(pop(2000), Range(0, 999));
  for (const bool done : {false, false, true})
    EXPECT_EQ(node.one<PurgeOutcome>(PurgeCommand{"q"}).done, done);
  EXPECT_FALSE(ack(0).success);
  EXPECT_EQ(waiting(), 0U);
}

TEST_F(Redrive, QueueDeletionLeavesNoRow) {
  redrive_many();
  node.one<QueueDeleteOutcome>(QueueDeleteCommand{"q", 0});
  while (node.one<GarbageOutcome>(GarbageCommand{}).more) {
  }
  EXPECT_EQ(waiting() + node.store.rows(Keyspace::redrives), 0U);
}

}  // namespace
}  // namespace queen::machine::redrive_test
