// What the plans of the Kafka commands share.
#pragma once

#include "machine/model/topic.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// How long the sequence numbers of an idle producer, and an unused transactional id, are kept. These are
// Kafka's defaults for producer.id.expiration.ms and transactional.id.expiration.ms.
inline constexpr std::int64_t kSequenceExpiryUs = 86'400 * kSecondUs,
                              kTransactorExpiryUs = 7 * kSequenceExpiryUs;

KafkaOutcome unknown_topic(std::string_view name);
// Writes the topic's row and creates its missing numbered partitions. Its queue must exist.
void declare_topic(Cycle& cycle, const Command& command, const Topic& topic);

// What a Kafka record batch or a set of committed offsets adds to the log entry that stores it. A write is an
// append or an offset; an append counts as several if its queue has many consumer groups.
struct CommitCost {
  std::uint64_t bytes = 0, writes = 0;
};

// Reads and changes the state of one Kafka transactional id, for the duration of one command or record batch.
class Transactor {
 public:
  Transactor(Cycle& cycle, store::TransactorKey key);

  ProducerOutcome init(const store::Producer& client, std::int32_t timeout_ms);
  KafkaOutcome begin(const store::Producer& client);
  KafkaOutcome abort(const store::Producer& client);
  ProducerOutcome commit(const Command& command, const store::Producer& client);
  // Fails unless `client` has the current epoch and an open transaction.
  KafkaOutcome check_open(const store::Producer& client) const;
  // Returns the log time at which the open transaction began.
  std::int64_t began_at() const { return row_.value().began_at(); }
  // Adds rows of records, or of the offsets of `group`, to the open Kafka transaction. Fails, and adds none,
  // if the transaction would become too large to commit. `group` is empty for records.
  KafkaOutcome stage(const std::string& group, std::span<store::StagedRow> rows, CommitCost cost,
                     std::uint64_t bytes_max);
  // Handles the timeout of a transactional id: aborts its open transaction or, if none is open, deletes the
  // id. Returns the number of rows that this changes or deletes.
  std::uint64_t expire();

 private:
  KafkaOutcome check_epoch(const store::Producer& client) const;
  void raise_epoch();
  void close(store::TransactorState state);

  Cycle& cycle_;
  const store::TransactorKey key_;
  std::optional<store::TransactorRow> row_;
};

// Issues a producer id: the current log time, or the last id plus one if that is higher. An id is therefore
// not issued again even after an older backup has been restored.
store::Producer new_producer(Cycle& cycle);
// Returns whether restoring a backup may have lost record batches that this Kafka producer wrote to a
// partition. `written_at` is when its last known batch was stored there, or 0 if none is known.
bool may_have_lost_batches(const Cycle& cycle, std::int64_t producer_id, std::int64_t written_at);
// Sets the consumer group's cursors to the offsets that a Kafka transaction has staged in `row`. May reject
// the command.
void commit_offsets(Cycle& cycle, const Command& command, const std::string& group,
                    const store::StagedRow& row);
void count_appended(std::vector<AppendedCount>& counts, std::string_view queue, std::uint64_t messages);
// Aborts Kafka transactions that have timed out, and deletes expired transactional ids and producer sequence
// numbers, up to a bounded number of rows. Returns whether more may be due.
bool expire_producers(Cycle& cycle);

}  // namespace queen::machine::detail
