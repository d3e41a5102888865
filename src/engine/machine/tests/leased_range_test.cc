// Tests that an ack under a live lease succeeds, wherever the start of its partition was or moves.
#include "machine/model/leased_range.h"

#include "machine/tests/harness.h"

namespace queen::machine::testing::leased_range_test {
namespace {

// The default group has completed offset 0 of ten, each an append of its own. An id is its offset.
class Lease : public ::testing::Test, public Node {
 protected:
  Lease() {
    configure({{"dedupWindowSeconds", 0}, {"retryDelay", 0}, {"leaseTime", 60}});
    for (int offset = 0; offset < 10; ++offset) push("p", {std::to_string(offset)});
    pop(1);
    EXPECT_TRUE(ack(0).success);
  }

  // Removes the messages before `start` by count, and forgets their ids.
  void remove_before(std::int64_t start) {
    configure({{"retentionMessages", 10 - start}});
    RetentionCommand retention;
    RetentionMove& move = retention.moves.emplace_back();
    move.pid = kPid;
    move.log_start_from = store.partition(kPid)->log_start;
    move.log_start = move.txns_start = start;
    move.log_timestamp = move.txns_timestamp = store::append_at(store, kPid, start - 1)->created_at;
    now += kSecond;
    one<RetentionOutcome>(retention);
    EXPECT_EQ(store.partition(kPid)->txns_start, start);
  }

  AckCommand ack_of(int offset, AckStatus status = AckStatus::completed) {
    AckCommand out{.items = {ack_item(kPid, std::to_string(offset), status, last_lease)}, .cold = {}};
    out.items[0].payload.reset();
    return out;
  }
  // Serves the cold reads as the broker does, from the records that the lease pins.
  AckItemOutcome ack(int offset, AckStatus status = AckStatus::completed) {
    AckCommand body = ack_of(offset, status);
    const auto first_attempt = one<AckOutcome>(body);
    if (first_attempt.cold_reads.empty()) return first_attempt.items.at(0);

    for (const ColdRead& read : first_attempt.cold_reads) {
      EXPECT_GE(read.from, pinned().value().first);
      EXPECT_LE(read.to, pinned().value().last);
      body.cold.covered.push_back({kPid, read.from, read.to});
      for (std::int64_t at = read.from; at <= read.to; ++at)
        body.cold.appends[{kPid, at}] = {.end = at, .hashes = Bytes(xxh3_128(std::to_string(at)).view())};
      if (read.wants_copies()) body.items[0].payload = "copy";
    }
    return one<AckOutcome>(body).items.at(0);
  }
  std::optional<LeasedRange> pinned() { return pinned_range(cursor(kPid).value(), now); }

  // Returns the number of messages that the cycle has acknowledged.
  std::int64_t cycle_of_one() {
    StreamsCycleCommand body;
    body.query_id = one<StreamsRegisterOutcome>(StreamsRegisterCommand{.name = "s",
                                                                       .source = "q",
                                                                       .sink = {},
                                                                       .config_hash = "h",
                                                                       .reset = false,
                                                                       .query_id = numbered_uuid(1),
                                                                       .queries_max = {}})
                        .query_id;
    body.pid = kPid;
    body.ack = StreamsCycleCommand::Ack{.lease_id = last_lease, .count = 1};
    body.release_lease = false;
    return one<StreamsCycleOutcome>(body).ack.value().count;
  }

  // Leases the offsets 7 to 9 and leaves the cursor at 0, as release 0.2 did.
  void lease_as_release_0_2(std::uint32_t earlier_expiries = 0) {
    remove_before(7);
    pop();
    store::CursorRow row = cursor(kPid).value();
    row.committed = 0;
    if (earlier_expiries > 0)
      row.expiries = store::LeaseExpiries{.first = 7, .last = 9, .count = earlier_expiries};
    store.put_cursor(kPid, store::group_of(store, kTenant, "q", kQueueMode)->id, row);
  }

  static constexpr Pid kPid{1};
};

TEST_F(Lease, AClaimMovesTheCursorPastRemovedMessages) {
  bounds.ack_search_messages.shrink_to(1);
  remove_before(7);

  EXPECT_EQ(pop().claims.at(0).first, 7U);
  EXPECT_EQ(cursor(kPid)->committed, 6);
  EXPECT_TRUE(ack(9).lease_released);
  EXPECT_EQ(cursor(kPid)->total_consumed, 4U);
}

TEST_F(Lease, AStreamsCycleCountsFromTheFirstLeasedMessage) {
  remove_before(7);
  pop();

  EXPECT_EQ(cycle_of_one(), 1);
  EXPECT_EQ(cursor(kPid)->committed, 7);
}

TEST_F(Lease, TheNextMessageDoesNotInheritTheRetriesOfARemovedOne) {
  configure({{"retryLimit", 1}});
  pop(1);
  ack(1, AckStatus::failed);
  remove_before(7);

  pop(1);
  EXPECT_FALSE(ack(7, AckStatus::failed).dlq);
}

TEST_F(Lease, ALeaseOfRelease02CanBeAcknowledged) {
  bounds.ack_search_messages.shrink_to(1);
  lease_as_release_0_2();

  EXPECT_EQ(pinned().value().first, 7);
  EXPECT_EQ(cycle_of_one(), 1);
  EXPECT_EQ(cursor(kPid)->committed, 7);
  EXPECT_TRUE(ack(9).lease_released);
}

TEST_F(Lease, TheExpiriesOfALeaseOfRelease02DoNotExhaustItsMessage) {
  configure({{"maxDeliveries", 3}});
  lease_as_release_0_2(5);
  now += 61 * kSecond;

  EXPECT_EQ(pop().claims.at(0).expiries, 1U);
  EXPECT_EQ(cursor(kPid)->committed, 6);
}

TEST_F(Lease, ForgottenMessagesAreAcknowledgedInAnyOrder) {
  pop(3);
  remove_before(7);

  EXPECT_TRUE(ack(2).success);
  EXPECT_TRUE(ack(1).noop);
  EXPECT_FALSE(ack(5).success);
  EXPECT_TRUE(ack(3).lease_released);
  EXPECT_FALSE(pinned());
}

TEST_F(Lease, TheDeadLetterOfAForgottenMessageHoldsACopy) {
  pop(3);
  remove_before(7);

  EXPECT_TRUE(ack(1, AckStatus::dlq).dlq);
  const store::DeadLetterRow& row = std::get<DlqInsert>(entries.back().effects.front()).row;
  EXPECT_FALSE(row.in_log);
  EXPECT_EQ(row.payload, "copy");
}

TEST_F(Lease, AFailureWithRetriesLeftNeedsNoCopy) {
  pop(3);
  remove_before(7);

  const auto reads = one<AckOutcome>(ack_of(1, AckStatus::failed)).cold_reads;
  ASSERT_EQ(reads.size(), 1U);
  EXPECT_FALSE(reads[0].wants_copies());
}

TEST_F(Lease, ARenewalPinsOnlyItsBatchUntilItExpires) {
  pop(3);
  one<RenewOutcome>(RenewCommand{last_lease, 3600});
  remove_before(7);

  EXPECT_EQ(pinned().value().first, 1);
  EXPECT_EQ(pinned().value().last, 3);
  now += 3600 * kSecond;
  EXPECT_FALSE(pinned());
}

TEST_F(Lease, AnErasureOfASettledMessageEndsItsLease) {
  const std::int64_t before = store::append_at(store, kPid, 2)->created_at;
  pop(3);
  ack(2);

  EXPECT_EQ(one<EraseOutcome>(EraseCommand{"q", "p", before}).row.value().end_offset, 2U);
  EXPECT_FALSE(pinned());
  EXPECT_EQ(cursor(kPid)->committed, 2);
}

TEST_F(Lease, RedrivenMessagesAreAcknowledgedInAnyOrder) {
  std::vector<Uuid> dead_letter_ids;
  for (int offset = 1; offset <= 3; ++offset) {
    pop(1);
    const AckCommand failure = ack_of(offset, AckStatus::dlq);
    one<AckOutcome>(failure);
    dead_letter_ids.push_back(failure.items[0].dlq_id);
  }
  remove_before(7);
  const Uuid job = numbered_uuid(next_uuid++);
  one<RedriveOutcome>(RedriveStartCommand{"q", job, {}, 1000, 1, 0});
  now += kSecond;
  one<RedriveStepOutcome>(RedriveStepCommand{"q", job, dead_letter_ids});

  ASSERT_EQ(pop().claims.at(0).last, 3U);
  EXPECT_TRUE(ack(2).success);
  EXPECT_TRUE(ack(1).noop);
  EXPECT_TRUE(ack(3).lease_released);
}

}  // namespace
}  // namespace queen::machine::testing::leased_range_test
