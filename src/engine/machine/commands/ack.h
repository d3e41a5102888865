// Acknowledging leased messages.
#pragma once

#include "base/shared_bytes.h"
#include "machine/commands/command.h"

namespace queen::machine {

enum class AckStatus : std::uint8_t { completed, failed, retry, dlq };
BOOST_DESCRIBE_ENUM(AckStatus, completed, failed, retry, dlq)

struct AckItem {
  static constexpr std::size_t kOriginalFields = 9;
  SharedBytes partition_id;  // as sent; decimal digits
  SharedBytes lease_id;      // as sent, empty = none
  Hash128 hash;              // xxh3_128 of the transactionId
  SharedBytes transaction_id;
  AckStatus status = AckStatus::completed;
  std::optional<std::string> error;
  Uuid dlq_id;  // generated for every item that is not completed
  // The original message, if the item may be dead-lettered and its id is forgotten.
  std::optional<Uuid> message_id;
  std::optional<Bytes> payload;
  // With `dlq`: no consumer asked for that, but the message has used up its deliveries, so OnExhausted::hold
  // applies. Needs kPacedDeliveryVersion.
  bool exhausted = false;

  bool may_dead_letter() const { return status == AckStatus::failed || status == AckStatus::dlq; }
};
BOOST_DESCRIBE_STRUCT(AckItem, (),
                      (partition_id, lease_id, hash, transaction_id, status, error, dlq_id, message_id,
                       payload, exhausted))

struct AckCommand {
  static constexpr std::size_t kCommandId = 3;
  using Outcome = struct AckOutcome;
  static constexpr std::size_t kOriginalFields = 3;
  std::string group{kQueueMode};
  std::vector<AckItem> items;
  ColdData cold;  // results of earlier cold reads
  // For the messages of a pop with a delivery_limit. That limit replaces the default of retryLimit, and a
  // message that exceeds another retryLimit always becomes a dead letter. Needs kKafkaStorageVersion.
  bool delivery_limited = false;

  void check(CommandRules& rules) const { rules.cold_data(cold); }
  std::uint64_t estimated_bytes() const;
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(AckCommand, (), (group, items, cold, delivery_limited))

struct AckItemOutcome {
  bool success = false;
  std::string error;  // empty = null
  bool lease_released = false, dlq = false, noop = false;
};
BOOST_DESCRIBE_STRUCT(AckItemOutcome, (), (success, error, lease_released, dlq, noop))

struct AckOutcome {
  static constexpr std::size_t kOutcomeId = 3;
  std::vector<AckItemOutcome> items;
  // Items reported as unresolvable because no append row has their hash. They are duplicate acks, and
  // succeed, if the log has their hash within `range`.
  struct LookBack {
    ColdRead range;
    std::vector<std::size_t> items;
  };
  std::vector<LookBack> look_back;
  std::vector<ColdRead> cold_reads;  // if not empty, nothing changed; read and resubmit
};
BOOST_DESCRIBE_STRUCT(AckOutcome::LookBack, (), (range, items))
BOOST_DESCRIBE_STRUCT(AckOutcome, (), (items, look_back, cold_reads))

// Marks each of `items` (indexes into ack.items) whose hash occurs within `range` as a successful no-op, and
// removes it from `items`.
void resolve_duplicate_acks(const AckCommand& ack, const ColdRead& range, const ColdData& cold_data,
                            std::vector<std::size_t>& items, AckOutcome& outcome);

using AckFamily = Family<AckCommand>;

namespace detail {
// Whether a retry of the ack that released a lease succeeds again or fails.
enum class AckRetries : std::uint8_t { accepted, rejected };
AckOutcome plan(Cycle&, const Command&, const AckCommand&, AckRetries = AckRetries::accepted);
}  // namespace detail

}  // namespace queen::machine
