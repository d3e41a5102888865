// Creating and changing Kafka topics. A topic is the queue of that name (machine/model/topic.h).
#pragma once

#include <map>

#include "machine/commands/command.h"

namespace queen::machine {

// The result of a Kafka command. The names and numbers are those of Kafka's error codes.
enum class KafkaCode : std::uint8_t {
  none = 0,
  offset_out_of_range = 1,
  unknown_topic_or_partition = 3,
  request_timed_out = 7,
  message_too_large = 10,
  invalid_topic = 17,
  record_list_too_large = 18,
  not_enough_replicas = 19,
  invalid_commit_offset_size = 28,
  topic_already_exists = 36,
  invalid_partitions = 37,
  invalid_config = 40,
  invalid_request = 42,
  policy_violation = 44,
  out_of_order_sequence_number = 45,
  invalid_producer_epoch = 47,
  invalid_txn_state = 48,
  invalid_producer_id_mapping = 49,
  invalid_transaction_timeout = 50,
  invalid_record = 87,
  producer_fenced = 90,
};
BOOST_DESCRIBE_ENUM(KafkaCode, none, offset_out_of_range, unknown_topic_or_partition, request_timed_out,
                    message_too_large, invalid_topic, record_list_too_large, not_enough_replicas,
                    invalid_commit_offset_size, topic_already_exists, invalid_partitions, invalid_config,
                    invalid_request, policy_violation, out_of_order_sequence_number, invalid_producer_epoch,
                    invalid_txn_state, invalid_producer_id_mapping, invalid_transaction_timeout,
                    invalid_record, producer_fenced)

// The result of a Kafka command. If the code is not `none`, nothing was changed. The exception is
// request_timed_out, after which a part of the command may have been done.
struct KafkaOutcome {
  static constexpr std::size_t kOutcomeId = 33;
  static constexpr std::size_t kOriginalFields = 3;
  KafkaCode code = KafkaCode::none;
  std::string error = {};
  std::int64_t offset = -1;  // the first offset of a produced batch, or the new start after DeleteRecords
  bool more = false;         // the command is unfinished and must be submitted again
  // If not empty, the command did nothing: the caller must read this data from disk and submit it again.
  std::vector<ColdRead> cold_reads = {};
  // The timestamp that the broker gave a produced batch (LogAppendTime), or -1.
  std::int64_t append_time_ms = -1;

  bool ok() const { return code == KafkaCode::none; }
};
BOOST_DESCRIBE_STRUCT(KafkaOutcome, (), (code, error, offset, more, cold_reads, append_time_ms))

struct TopicCommand {
  static constexpr std::size_t kCommandId = 37;
  using Outcome = KafkaOutcome;
  // What a TopicCommand does to its topic. `create` also accepts a queue that is not declared as a topic yet,
  // unless the configs would shorten its retention or turn on compaction. `replace` resets the configs that
  // the command does not name, and `alter` keeps them.
  enum class Mode : std::uint8_t { create, alter, replace };

  std::string topic;
  Mode mode = Mode::create;
  // The topic's new number of partitions, 1..kTopicPartitionsMax. It can only be raised.
  std::optional<std::int32_t> partitions = {};
  // Kafka topic configs by name. nullopt restores a config's default.
  std::map<std::string, std::optional<std::string>> configs = {};
  bool validate_only = false;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const;
  bool grows() const { return partitions.has_value(); }
};
BOOST_DESCRIBE_ENUM(TopicCommand::Mode, create, alter, replace)
BOOST_DESCRIBE_STRUCT(TopicCommand, (), (topic, mode, partitions, configs, validate_only))

// One step of Kafka's DeleteRecords: moves the start of a partition forward, but not past records that a sink
// has yet to write to the lake. The outcome's offset is the new start.
struct DeleteRecordsCommand {
  static constexpr std::size_t kCommandId = 38;
  using Outcome = KafkaOutcome;
  static constexpr std::size_t kOriginalFields = 3;
  static constexpr StopsAt kStopsAt = StopsAt::deadline;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;

  std::string topic;
  std::int32_t partition = 0;
  std::int64_t before = -1;  // delete the records below this offset; -1 = all records
  ColdData cold = {};  // data that the broker has read from disk because an earlier outcome asked for it

  void check(CommandRules& rules) const { rules.cold_data(cold); }
  std::uint64_t estimated_bytes() const { return kCommandBytes; }
  bool grows() const { return false; }
  bool advance(const Outcome& last) { return last.more; }
};
BOOST_DESCRIBE_STRUCT(DeleteRecordsCommand, (), (topic, partition, before, cold))

using TopicFamily = Family<TopicCommand, DeleteRecordsCommand>;

namespace detail {
KafkaOutcome plan(Cycle&, const Command&, const TopicCommand&);
KafkaOutcome plan(Cycle&, const Command&, const DeleteRecordsCommand&);
}  // namespace detail

}  // namespace queen::machine
