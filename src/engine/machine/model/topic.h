// Queues as Kafka topics, and the topic configs that they accept.
#pragma once

#include <span>

#include "base/record_forms.h"
#include "base/request_error.h"
#include "store/schema/topic_rows.h"
#include "store/view.h"

namespace queen::machine {

inline constexpr std::int32_t kTopicPartitionsMax = 10'000;
inline constexpr std::string_view kPartitioningConfig = "queen.partitioning",
                                  kRetentionConfig = "retention.ms",
                                  kRetentionBytesConfig = "retention.bytes",
                                  kCleanupConfig = "cleanup.policy", kCompressionConfig = "compression.type",
                                  kSegmentBytesConfig = "segment.bytes", kSegmentMsConfig = "segment.ms",
                                  kTimestampAfterConfig = "message.timestamp.after.max.ms",
                                  kTimestampBeforeConfig = "message.timestamp.before.max.ms";

// Clients expect this topic. It is always empty, because offsets are cursors, and it is not a queue.
inline constexpr std::string_view kOffsetsTopic = "__consumer_offsets";

// Holds the log time from which on the appends to numbered partitions are in the time index, as an i64 row.
inline constexpr std::string_view kTimeIndexFlag = "time_index";
// Holds the log time from which on no new partition of a keyed topic is shared by two keys, as an i64 row.
inline constexpr std::string_view kDistinctKeyNamesFlag = "distinct_key_names";

// Every queue with a valid topic name is a topic. It becomes declared when a Kafka client creates it, alters
// it or produces to it. An undeclared topic is numbered, and its partitions go up to the highest of the
// queue's partitions "0" to "63", or further if the following numbers exist without a gap.
struct Topic : store::TopicRow {
  std::string name;
  Uuid id;  // the queue's, so a recreated topic has another
  bool declared = false;
  std::int32_t retention_seconds = 0;  // the queue's; 0 = off
  bool encrypted = false;
  std::int64_t retention_bytes = 0;    // the queue's; 0 = no limit
  bool bounded = false;                // the queue has a maxSize
  bool compacted = false;              // see is_compacted()
  bool allows_stored_batches = false;  // see unmet_use()

  bool is_internal() const { return name == kOffsetsTopic; }
  bool has_partition(std::int32_t number) const { return number >= 0 && number < partitions; }
  // Returns `max.message.bytes`, which limits a record batch as it is sent.
  std::int64_t batch_bytes_max() const;
  // Returns whether Produce replaces the timestamps of records by the broker's time (KIP-32).
  bool uses_append_time() const;
  // Returns whether `cleanup.policy` allows records to be deleted.
  bool deletes() const;
};

// Returns whether `cleanup.policy` has `compact`.
inline bool asks_for_compaction(const store::TopicRow& topic) {
  return topic.config(kCleanupConfig).value_or("delete") != "delete";
}

// Returns a use that the configuration of a topic requires of its records, and that `form` does not allow.
// Records may be stored in that form only if it returns nullopt.
std::optional<RecordUse> unmet_use(RecordForm form, const store::TopicRow& topic,
                                   const store::QueueRow& queue);
// Returns whether the topic asks for compaction and its configuration allows it. Release 0.1 accepted
// `compact` on any topic, so the first does not imply the second.
inline bool is_compacted(const store::TopicRow& topic, const store::QueueRow& queue) {
  return asks_for_compaction(topic) && !unmet_use(RecordForm::compacted, topic, queue);
}

// Returns whether different keys of a keyed topic get different partitions; see request/key_names.h. Once it
// is true, it stays so.
bool has_distinct_key_names(const store::View& view);

// Kafka's rule: 1 to 249 of A-Z a-z 0-9 . _ -, other than ".", ".." and kOffsetsTopic.
bool is_topic_name(std::string_view name);
std::optional<Topic> find_topic(const store::View& view, std::string_view tenant, std::string_view name);
// Returns the number that a partition of this name has if its queue is a numbered topic.
std::optional<std::int32_t> partition_number(std::string_view name);
// Returns whether the partition is one of the numbers of a declared topic, or has an offset of a Kafka group.
// Its offsets must then never restart.
bool is_numbered_partition(const store::View& view, const store::Queue& queue, Pid pid);

// Kafka's types of configs, with the numbers of DescribeConfigs.
enum class ConfigType : std::int8_t { boolean = 1, string = 2, int32 = 3, int64 = 5, real = 6, list = 7 };

struct QueueOption;

struct TopicConfigRule {
  std::string_view name;
  ConfigType type;
  std::string_view default_value;
  std::int64_t min = 0, max = INT64_MAX;  // of a number, which must also fit its type
  std::string_view choices = {};          // if not empty, the only values, separated by '|'
  // Any value but the default waits for this data version, because older nodes would ignore it.
  std::uint32_t data_version = 0;
  // False for a config that tunes a part of Kafka's storage which Queen lacks. Its value is stored and
  // ignored.
  bool has_effect = true;
  const QueueOption* option = nullptr;  // if set, the value is that queue option, and not in the topic's row
};
// Every topic config of Kafka 4.4, `queen.partitioning`, and those of kQueueOptions. Sorted by name.
std::span<const TopicConfigRule> topic_config_rules();
// Returns null if there is no such config.
const TopicConfigRule* find_topic_config_rule(std::string_view name);
// Returns `value` as it is stored: as in Kafka, spaces around it or its items and the case of a boolean do
// not matter. Fails with the reason why a topic cannot have it.
tl::expected<std::string, std::string> parse_topic_config(const store::View& view,
                                                          const TopicConfigRule& rule,
                                                          std::string_view value);
// Returns the value in effect, or nullopt for the default. `retention.*` follow the queue's options.
std::optional<std::string> topic_config_value(const Topic& topic, std::string_view name);
// Returns the value of a config that is an upper limit, or INT64_MAX if it is not set.
std::int64_t configured_limit(const store::TopicRow& topic, std::string_view name);
// Returns the retention that the topic's configs ask for, rounded up; 0 = off.
std::int32_t configured_retention_seconds(const Topic& topic);
// Returns the limit that `retention.bytes` asks for; 0 = no limit. A configured 0 becomes 1, which keeps the
// last append.
std::int64_t configured_retention_bytes(const Topic& topic);

// Returns an error if `partition` may have the records of many keys, so that it cannot be erased as one
// entity. That is so if the queue is a numbered topic, or if its lake may have a partition of that number
// from a deleted topic of the same name.
std::optional<RequestError> check_partition_is_entity(const store::View& view, std::string_view tenant,
                                                      std::string_view queue, std::string_view partition);

}  // namespace queen::machine
