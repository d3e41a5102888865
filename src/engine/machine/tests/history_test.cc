// Planning for a queue that is read beyond retention. The tests supply what the broker would read.
#include "base/time_units.h"
#include "machine/model/retention_policy.h"
#include "machine/tests/harness.h"

namespace queen::machine::testing::history_test {
namespace {

class BeyondRetention : public ::testing::Test, public Node {
 protected:
  // Offsets 0 to 2 have left the log.
  BeyondRetention() {
    configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}, {"dedupWindowSeconds", 0}});
    push("p", {"a", "b", "c"});
    RetentionCommand retention;
    RetentionMove& move = retention.moves.emplace_back();
    move.pid = kPid;
    move.log_start = move.txns_start = 3;
    move.log_timestamp = move.txns_timestamp = store.partition(kPid)->last_created_at;
    now += 3600 * kSecondUs;
    EXPECT_EQ(one<RetentionOutcome>(retention).moved, 1U);
    EXPECT_TRUE(pop().claims.empty());  // registers the group, for which nothing is ready
    ConfigureCommand change;
    change.queue = "q";
    change.integers["readBeyondRetention"] = 1;
    change.texts["retentionSinkHold"] = "lake";
    options_ = one<ConfigureOutcome>(change).row;
  }

  static ColdData from_lake(std::int64_t first) {
    ColdData cold;
    cold.covered.push_back({kPid, first, 2});
    ColdAppend& append = cold.appends[{kPid, first}];
    append.end = 2;
    for (const char id : std::string("abc").substr(static_cast<std::size_t>(first)))
      append.hashes += xxh3_128(std::string(1, id)).view();
    cold.set_history_start(kPid, first);
    return cold;
  }
  PopOutcome pop_with(ColdData cold) {
    PopCommand body = pop_command();
    body.cold = std::move(cold);
    return one<PopOutcome>(body);
  }

  // Dead-letters offset 0 with a copy, and returns whether a redrive takes it.
  bool redrive_a_copy() {
    pop_with(from_lake(0));
    AckCommand ack{.items = {ack_item(kPid, "a", AckStatus::dlq, last_lease)}, .cold = from_lake(0)};
    EXPECT_TRUE(one<AckOutcome>(ack).items[0].dlq);
    const Uuid job = numbered_uuid(next_uuid++);
    one<RedriveOutcome>(RedriveStartCommand{"q", job, {}, 1000, 1, 0});
    now += 3600 * kSecondUs;  // ends the lease
    return one<RedriveStepOutcome>(RedriveStepCommand{"q", job, {ack.items[0].dlq_id}}).redriven == 1;
  }
  Bytes last_dead_letter() const { return std::get<DlqInsert>(entries.back().effects.front()).row.payload; }

  static constexpr Pid kPid{1};
  store::QueueRow options_;
};

TEST_F(BeyondRetention, AClaimStartsWhereTheLakeDoesAndEndsAtTheLog) {
  EXPECT_EQ(pop(1).cold_reads.size(), 1U);
  push("p", {"d"});
  const PopClaim claim = pop_with(from_lake(1)).claims.at(0);
  EXPECT_EQ(claim.first, 1U);
  EXPECT_EQ(claim.last, 2U);
}

TEST_F(BeyondRetention, AnUnreadablePartitionKeepsItsPlaceAndBlocksNoOther) {
  push("other", {"x"});
  ColdData cold;
  cold.set_unreadable(kPid);
  EXPECT_EQ(pop_with(cold).claims.at(0).partition, "other");
  EXPECT_EQ(pop().cold_reads.at(0).from, 0);
}

TEST_F(BeyondRetention, ADeadLetterNeedsACopy) {
  pop_with(from_lake(0));
  AckCommand body;
  body.items = {ack_item(kPid, "a", AckStatus::dlq, last_lease)};
  const auto copy = std::exchange(body.items[0].payload, std::nullopt);
  const ColdRead read = one<AckOutcome>(body).cold_reads.at(0);
  EXPECT_TRUE(read.wants_copies());

  body.cold.set_copied(read);
  const auto without_copy = one<AckOutcome>(body);
  EXPECT_TRUE(without_copy.cold_reads.empty());
  EXPECT_FALSE(without_copy.items[0].success);

  body.items[0].payload = copy;
  EXPECT_TRUE(one<AckOutcome>(body).items[0].dlq);
  EXPECT_EQ(std::get<DlqInsert>(entries.back().effects.front()).row.payload, *copy);
}

TEST_F(BeyondRetention, ALeaseFromTheLakeHasOneMessageOnceTheTenantHasSpentItsMemory) {
  ASSERT_EQ(pop_with(from_lake(0)).claims.at(0).last, 2U);
  now += 3600 * kSecondUs;  // ends the lease
  limits.tenant_bytes_max = [](std::string_view) { return std::int64_t{1}; };

  EXPECT_EQ(pop_with(from_lake(0)).claims.at(0).last, 0U);
  EXPECT_EQ(cursor(kPid)->delivered.size(), 1U);
}

TEST_F(BeyondRetention, AnAckNeedsNoLakeUnlessItMakesADeadLetter) {
  pop_with(from_lake(0));
  const auto ack = [this](const std::string& id, AckStatus status) {
    AckCommand body{.items = {ack_item(kPid, id, status, last_lease)}, .cold = {}};
    body.items[0].payload.reset();
    return one<AckOutcome>(body).items.at(0);
  };

  EXPECT_TRUE(ack("b", AckStatus::completed).success);
  EXPECT_TRUE(ack("a", AckStatus::completed).noop);
  EXPECT_TRUE(ack("c", AckStatus::failed).lease_released);
  EXPECT_EQ(cursor(kPid)->committed, 1);
}

TEST_F(BeyondRetention, AMessageThatExpiresDuringItsLeaseLeavesNoDeadLetter) {
  pop_with(from_lake(0));
  AckCommand body{.items = {ack_item(kPid, "a", AckStatus::dlq, last_lease)}, .cold = {}};
  body.items[0].payload.reset();
  body.cold = from_lake(1);
  body.cold.set_copied(one<AckOutcome>(body).cold_reads.at(0));

  EXPECT_TRUE(one<AckOutcome>(body).items[0].success);
  EXPECT_EQ(cursor(kPid)->committed, 0);
  EXPECT_EQ(dead_letters(), 0U);
}

TEST_F(BeyondRetention, ARedrivenMessageKeepsItsCopyForItsNextDeadLetter) {
  ASSERT_TRUE(redrive_a_copy());
  EXPECT_EQ(pop().claims.at(0).last, 0U);
  AckCommand again;
  again.items = {ack_item(kPid, "a", AckStatus::dlq, last_lease)};
  again.items[0].payload.reset();
  EXPECT_TRUE(one<AckOutcome>(again).items[0].dlq);
  EXPECT_EQ(last_dead_letter(), "payload of a");
}

TEST_F(BeyondRetention, AnOperatorDeadLettersARedrivenCopyWithoutTheLake) {
  ASSERT_TRUE(redrive_a_copy());
  EXPECT_TRUE(one<UnblockOutcome>(
                  UnblockCommand{"q", "p", std::string(kQueueMode), UnblockCommand::Action::dead_letter})
                  .changed);
  EXPECT_EQ(last_dead_letter(), "payload of a");
}

TEST_F(BeyondRetention, WhatWasReadFromTheLakeBeforeAnErasureIsNotLeased) {
  ASSERT_TRUE(one<EraseOutcome>(EraseCommand{"q", "p"}).row);
  push("p", {"d"});

  const PopOutcome popped = pop_with(from_lake(0));
  ASSERT_EQ(popped.claims.size(), 1U);
  EXPECT_EQ(popped.claims[0].first, 3U);
}

TEST_F(BeyondRetention, NeitherTheHoldNorThePartitionEnds) {
  const std::int64_t later = now + 400 * 86'400 * kSecondUs;
  EXPECT_EQ(cutoffs_of(options_, later, now, 0).all, now);
  EXPECT_EQ(cutoffs_of(options_, later, std::nullopt, 0).all, Cutoffs::kNever);
  EXPECT_FALSE(partition_dead(store, kPid, *store.partition(kPid), later, kSecondUs));
  EXPECT_EQ(store::decode_row<store::QueueRow>(store::encode_row(options_)).value(), options_);
  configure({{"readBeyondRetention", 0}});
  EXPECT_TRUE(partition_dead(store, kPid, *store.partition(kPid), later, kSecondUs));
  EXPECT_FALSE(pending(kPid));
}

}  // namespace
}  // namespace queen::machine::testing::history_test
