// Kafka's idempotent and transactional producers (KIP-98, KIP-360); see docs/internals/kafka-producers.md.
// A command of a producer with an id may be repeated if its outcome is unknown.
#pragma once

#include "machine/commands/push.h"
#include "machine/commands/topics.h"

namespace queen::machine {

// A Kafka record batch. It is stored whole or not at all, and its transactionIds are not deduplicated.
struct ProduceBatch {
  static constexpr std::size_t kOriginalFields = 8;
  std::string topic;
  Uuid topic_id;       // of the topic for which the records were assigned to partitions
  bool keyed = false;  // the same
  std::int32_t partition = 0;
  store::Producer producer = {};
  std::int32_t sequence = -1;  // of the first record, if there is a producer
  bool transactional = false;
  // Its records: one batch for a numbered topic, and one or more for each key otherwise. `batch_bytes_max`
  // also limits their sum, and the whole transaction.
  PushCommand push = {};
  std::int64_t append_time_ms = -1;  // the timestamp that the broker has given its records, if any
  // A key has been given a new partition that has_distinct_key_names() would not allow.
  bool shares_key_names = false;
};
BOOST_DESCRIBE_STRUCT(ProduceBatch, (),
                      (topic, topic_id, keyed, partition, producer, sequence, transactional, push,
                       append_time_ms, shares_key_names))

// Batches succeed or fail independently, except that the command can be rejected as a push can.
struct ProduceCommand {
  static constexpr std::size_t kCommandId = 39, kOriginalFields = 2;
  using Outcome = struct ProduceOutcome;
  // A batch with more keys is too large. One that takes the command above this must be sent again.
  static constexpr std::uint64_t kWritesMax = 10'000;

  std::string transactional_id = {};
  std::vector<ProduceBatch> batches = {};
  std::string sender = {};  // of its rows (model/producer_id.h); empty before kSenderSequencesVersion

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
  store::Producer producer = {};      // for `init`, what the client has had so far, if anything
  std::int32_t timeout_ms = 0;        // for `init`
  std::string group = {};             // for `offsets`
  std::vector<store::StagedRow> offsets = {};
  // The broker sets these: the limit of a transaction, and for admission, the size of the one to commit.
  std::uint64_t bytes_max = 96ULL << 20, commit_bytes = 0;

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const;
  // A commit replaces rows in memory, and must not fail for lack of space that Produce has granted. Offsets
  // must not wait for admission, or a rebalance could overtake them.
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
