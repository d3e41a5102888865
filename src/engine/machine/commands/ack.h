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
  // A copy of the message for a dead letter. The broker adds it if the item may be dead-lettered and the
  // message is below txns_start, where a dead letter cannot refer to the log.
  std::optional<Uuid> message_id;
  std::optional<Bytes> payload;
  // Set with `dlq` if the broker, not a consumer, gives up on a message that has used up its deliveries.
  // OnExhausted::hold then applies. Needs kPacedDeliveryVersion.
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
  // Set if the messages come from a pop with a delivery_limit. A retryLimit that has its default value is
  // then ignored. If the queue has another retryLimit, a message that exceeds it always becomes a dead
  // letter. Needs kKafkaStorageVersion.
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
