// Kafka's idempotent and transactional producers (KIP-98, KIP-360); see docs/internals/kafka-producers.md.
//
// The problem. A producer has up to five batches in flight, and sends a batch again if its outcome is
// unknown. Each batch must still be stored once and in order. The batches and offsets of a transaction must
// also appear together or not at all, even if the producer has been replaced in the meantime.
//
// The rule for sequence numbers. A row for each producer and partition has the producer's epoch and its last
// five batches. If the last one had the sequence numbers 10 to 14:
//
//   15 to 19                         is stored
//   10 to 14                         is not stored again, and gets the offset of the first copy
//   20 to 24                         fails with out_of_order_sequence_number, because 15 to 19 is missing
//   any numbers in a lower epoch     fails with invalid_producer_epoch
//
// The rule for transactions. Records and offsets are not appended but staged, in rows of their own. A commit
// appends the records, sets the cursors and deletes those rows, all in one entry. So readers never see an
// open or aborted record, and the log needs no transaction markers. A transactional id has these states:
//
//   init ──▶ idle ──begin──▶ open ──commit───▶ committed   From each of these three, `begin` opens the next
//                             ├────abort─────▶ aborted     transaction. After a timeout, the producer must
//                             └────timeout───▶ timed_out   first get the new epoch with `init`.
//
// Why it is safe. A batch and its sequence row are in the same entry, so no crash or election can keep one
// without the other. `init` and a timeout raise the epoch and discard what is staged, and every later step
// needs the current epoch. Without that, a producer whose transaction had timed out could go on, and commit
// its second half as a new transaction.
//
// So a command of a producer with an id may be repeated if its outcome is unknown.
#pragma once

#include "machine/commands/push.h"
#include "machine/commands/topics.h"

namespace queen::machine {

// A Kafka record batch. It is stored whole or not at all, and its transactionIds are not deduplicated.
struct ProduceBatch {
  static constexpr std::size_t kOriginalFields = 8;
  std::string topic;
  // The topic as it was when the records were assigned to partitions. The batch fails if either has changed.
  Uuid topic_id;
  bool keyed = false;
  std::int32_t partition = 0;
  store::Producer producer = {};
  std::int32_t sequence = -1;  // of the first record, if there is a producer
  bool transactional = false;
  // Its records: one batch for a numbered topic, and one or more for each key otherwise. `batch_bytes_max`
  // also limits their sum, and the whole transaction.
  PushCommand push = {};
  std::int64_t append_time_ms = -1;  // the timestamp that the broker has given its records, if any
  // Set if a key was given a new partition by the older naming rule, under which two keys can share one. The
  // batch must be sent again if has_distinct_key_names() has become true since.
  bool shares_key_names = false;
};
BOOST_DESCRIBE_STRUCT(ProduceBatch, (),
                      (topic, topic_id, keyed, partition, producer, sequence, transactional, push,
                       append_time_ms, shares_key_names))

// Batches succeed or fail independently, except that the command can be rejected as a push can.
struct ProduceCommand {
  static constexpr std::size_t kCommandId = 39, kOriginalFields = 2;
  using Outcome = struct ProduceOutcome;
  // The most appends in one command. A batch that alone needs more fails with message_too_large. A batch that
  // takes the command's total above it fails with an error on which clients retry.
  static constexpr std::uint64_t kWritesMax = 10'000;

  std::string transactional_id = {};
  std::vector<ProduceBatch> batches = {};
  // The sender in the keys of the sequence rows (model/producer_id.h). Empty before kSenderSequencesVersion.
  std::string sender = {};

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const;
  bool grows() const { return true; }
};
BOOST_DESCRIBE_STRUCT(ProduceCommand, (), (transactional_id, batches, sender))

// The number of messages that a command appended to a queue.
struct AppendedCount {
  std::string queue;
  std::uint64_t messages = 0;
};
BOOST_DESCRIBE_STRUCT(AppendedCount, (), (queue, messages))

struct ProduceOutcome {
  static constexpr std::size_t kOutcomeId = 34;
  // In the command's order. A repeated batch gets the offset and the append time of its first copy. The
  // offset is that of the first record, and -1 in a keyed topic. In a transaction it is a lower bound, from
  // kKafkaStorageVersion on: the offset that the commit assigns unless another writer comes first.
  std::vector<KafkaOutcome> batches = {};
  std::vector<AppendedCount> appended = {};
};
BOOST_DESCRIBE_STRUCT(ProduceOutcome, (), (batches, appended))

// One step in the life of a producer.
struct ProducerCommand {
  static constexpr std::size_t kCommandId = 40;
  using Outcome = struct ProducerOutcome;
  static constexpr std::int32_t kTimeoutMsMax = 3'600'000;
  enum class Step : std::uint8_t {
    init,     // issues an id, or raises the epoch of the transactional id and aborts its transaction
    begin,    // opens a transaction, unless one is open
    offsets,  // stages a group's offsets
    commit,
    abort,
  };

  Step step = Step::init;
  std::string transactional_id = {};  // only `init` may have none
  store::Producer producer = {};      // for `init`: the client's earlier id and epoch, if any
  std::int32_t timeout_ms = 0;        // for `init`
  std::string group = {};             // for `offsets`
  std::vector<store::StagedRow> offsets = {};
  // The broker sets these. `bytes_max` limits the size of a transaction. `commit_bytes` is the size of the
  // transaction that a commit will append, for admission control.
  std::uint64_t bytes_max = 96ULL << 20, commit_bytes = 0;

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const;
  // Only `init` is refused when the node is full. A commit only moves records that Produce has already
  // accepted, and must not fail for lack of space. Offsets must not wait for admission, or a rebalance could
  // overtake them.
  bool grows() const { return step == Step::init; }
  // The records were charged when they were staged, and the end of their transaction frees them.
  ChargedUpTo charged_up_to() const {
    return step == Step::commit || step == Step::abort ? ChargedUpTo::unlimited : ChargedUpTo::limit;
  }
};
BOOST_DESCRIBE_ENUM(ProducerCommand::Step, init, begin, offsets, commit, abort)
BOOST_DESCRIBE_STRUCT(ProducerCommand, (),
                      (step, transactional_id, producer, timeout_ms, group, offsets, bytes_max, commit_bytes))

struct ProducerOutcome {
  static constexpr std::size_t kOutcomeId = 35;
  KafkaOutcome result = {};
  store::Producer producer = {};  // of `init`
  std::vector<AppendedCount> appended = {};
};
BOOST_DESCRIBE_STRUCT(ProducerOutcome, (), (result, producer, appended))

using ProduceFamily = Family<ProduceCommand, ProducerCommand>;

namespace detail {
RequestResult<ProduceOutcome> plan(Cycle&, const Command&, const ProduceCommand&);
ProducerOutcome plan(Cycle&, const Command&, const ProducerCommand&);
}  // namespace detail

}  // namespace queen::machine
