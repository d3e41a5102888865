// The keys and rows of Kafka topics, idempotent producers and their transactions (docs/formats/store.md).
// They are encoded and decoded as those of keys.h and rows.h are. Times are microseconds since the epoch.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/append_ids.h"
#include "base/result.h"
#include "base/shared_bytes.h"
#include "base/small_vector.h"
#include "store/schema/key_codec.h"
#include "store/schema/keyspace.h"

namespace queen::store {

struct TopicConfig {
  std::string name, value;
  bool operator==(const TopicConfig&) const = default;
};
BOOST_DESCRIBE_STRUCT(TopicConfig, (), (name, value))

// The properties that a queue has as a Kafka topic. The row has the same key as the queue's.
struct TopicRow {
  static constexpr std::string_view kRowName = "topic";
  // Whether a record goes to the partition named after its key, instead of a numbered partition.
  bool keyed = false;
  std::int32_t partitions = 1;            // the number of partitions that Kafka clients see
  std::vector<TopicConfig> configs = {};  // the topic configs that were set explicitly, sorted by name

  // Returns the value of a topic config, or nullopt if it was not set. The result borrows from the row.
  std::optional<std::string_view> config(std::string_view name) const;

  bool operator==(const TopicRow&) const = default;
  bool valid() const { return partitions > 0; }
};
BOOST_DESCRIBE_STRUCT(TopicRow, (), (keyed, partitions, configs))

// A summary of the Kafka timestamps of the records that one write adds to a partition, in ms since the epoch.
struct RecordTimes {
  std::int64_t max_ms = -1;  // the highest record timestamp; -1 if no record has one
  bool untimed = false;      // at least one record has no timestamp

  void add(std::optional<std::int64_t> timestamp_ms) {
    max_ms = std::max(max_ms, timestamp_ms.value_or(-1));
    untimed = untimed || !timestamp_ms;
  }
  bool operator==(const RecordTimes&) const = default;
};
BOOST_DESCRIBE_STRUCT(RecordTimes, (), (max_ms, untimed))

// An entry of the time index: consecutive offsets of a Kafka partition, and an upper bound on their records'
// timestamps.
struct TimeRange {
  static constexpr std::string_view kRowName = "time range";
  static constexpr std::int64_t kUnknown = INT64_MAX;
  std::int64_t first = 0, end = 0;  // the range's offsets are [first, end)
  std::int64_t max_ms = kUnknown;   // no record in the range has a later timestamp
  std::uint64_t bytes = 0;          // approximate size of the records in the range

  // Extends the range backwards by `earlier`, which must end at `first`.
  void prepend(const TimeRange& earlier) {
    *this = {earlier.first, end, std::max(max_ms, earlier.max_ms), bytes + earlier.bytes};
  }
  void append_to(Bytes& out) const;
  bool operator==(const TimeRange&) const = default;
  bool valid() const { return first >= 0 && first < end; }
};
BOOST_DESCRIBE_STRUCT(TimeRange, (), (first, end, max_ms, bytes))

struct TimeRangeKey {
  Pid pid;
  std::int64_t first = 0;
};
BOOST_DESCRIBE_STRUCT(TimeRangeKey, (), (pid, first))
template <>
inline constexpr KeyEncoding kKeyEncoding<&TimeRangeKey::first> = KeyEncoding::count;

struct Producer {
  std::int64_t id = -1;  // Kafka producer id; negative = none
  std::int16_t epoch = -1;
  bool operator==(const Producer&) const = default;
};
BOOST_DESCRIBE_STRUCT(Producer, (), (id, epoch))

struct SequenceKey {
  std::string tenant;
  std::int64_t producer_id = 0;
  std::string topic;
  std::int64_t partition = 0;
  // Identifies the client's credentials. It is part of the key so that a client that uses another's Kafka
  // producer id cannot change that producer's sequence numbers. See machine/model/producer_id.h.
  std::string sender = {};
};
BOOST_DESCRIBE_STRUCT(SequenceKey, (), (tenant, producer_id, topic, partition, sender))
template <>
inline constexpr KeyEncoding kKeyEncoding<&SequenceKey::sender> = KeyEncoding::raw;

struct SequencedBatch {
  // The producer's sequence numbers of the batch's first and last record. They wrap from 2^31 - 1 to 0.
  std::int32_t first = 0, last = 0;
  std::int64_t base_offset = -1;  // the batch's first offset, as the Produce response reported it
};
BOOST_DESCRIBE_STRUCT(SequencedBatch, (), (first, last, base_offset))

// The last batches that a producer wrote to one Kafka partition.
struct SequenceRow {
  static constexpr std::string_view kRowName = "sequence";
  // How many of a producer's batches are remembered: as many as a Kafka client may have in flight.
  static constexpr std::size_t kBatchesMax = 5;

  std::int64_t expires_at = 0;
  Uuid topic_id = {};
  std::int16_t epoch = 0;
  // The producer's last batches in the partition, oldest first; at least one.
  SmallVector<SequencedBatch, kBatchesMax> batches = {};
  // When the producer's last batch was stored, or added to an open transaction; 0 = unknown. Added in row
  // version 2.
  std::int64_t written_at = 0;
  // How many uncommitted records the transaction of the producer's last batch holds for the partition.
  std::int64_t staged = 0;
  // The Kafka LogAppendTime of each of the producer's last batches that was given one, oldest first.
  std::vector<std::int64_t> append_times_ms = {};
  // A digest of each of the producer's last batches that has one, oldest first. Added in row version 3.
  std::vector<std::uint64_t> digests = {};

  void append_to(Bytes& out) const;
  bool valid() const { return !batches.empty(); }
  std::uint8_t version() const {
    if (!digests.empty()) return 3;
    return written_at != 0 ? 2 : 1;
  }
};
BOOST_DESCRIBE_STRUCT(SequenceRow, (),
                      (expires_at, topic_id, epoch, batches, written_at, staged, append_times_ms, digests))

struct TransactorKey {
  std::string tenant, transactional_id;
};
BOOST_DESCRIBE_STRUCT(TransactorKey, (), (tenant, transactional_id))

// The state of a Kafka transactional id. `idle`: its producer has had no transaction in its current epoch.
// `timed_out`: the broker aborted the last transaction, which had the previous epoch, because of its timeout.
BOOST_DEFINE_FIXED_ENUM_CLASS(TransactorState, std::uint8_t, idle, open, committed, aborted, timed_out)

// Totals of the records and offsets that an open Kafka transaction holds until it commits.
struct StagedTotals {
  std::uint64_t rows = 0;
  // The bytes, and the number of writes, that committing the Kafka transaction adds to a log entry.
  std::uint64_t bytes = 0, writes = 0;
  std::vector<Uuid> topics = {};
  std::vector<std::string> groups = {};
};
BOOST_DESCRIBE_STRUCT(StagedTotals, (), (rows, bytes, writes, topics, groups))

// A transactional id, its producer and its current or last transaction.
struct TransactorRow {
  static constexpr std::string_view kRowName = "transactor";
  // At this time an open Kafka transaction is aborted or, if none is open, the transactional id is deleted.
  std::int64_t expires_at = 0;
  Producer producer = {};
  // The producer id and epoch before the epoch was last raised. It identifies a client that has missed the
  // change, which must not be fenced.
  std::optional<Producer> previous = {};
  std::int32_t timeout_ms = 0;
  TransactorState state = TransactorState::idle;
  StagedTotals staged = {};

  // Returns when the open transaction began.
  std::int64_t began_at() const { return expires_at - timeout_ms * 1000LL; }
  bool valid() const { return producer.id >= 0; }
};
BOOST_DESCRIBE_STRUCT(TransactorRow, (), (expires_at, producer, previous, timeout_ms, state, staged))

// The key of uncommitted data of a Kafka transaction. The consumer group precedes the producer, so that the
// uncommitted offsets of a group can be found. The group is empty in the key of a record batch.
struct StagedKey {
  std::string tenant, group;
  std::int64_t producer_id = 0;
  std::uint64_t number = 0;  // numbers the batches and offset commits within one Kafka transaction
};
BOOST_DESCRIBE_STRUCT(StagedKey, (), (tenant, group, producer_id, number))

// The uncommitted messages of a Kafka transaction for one partition, encoded as the log will store them.
struct StagedAppend {
  std::string partition;
  SharedBytes hashes, frames;  // the messages' deduplication ids (see AppendIds), and the encoded messages
  bool compressed = false;
  std::uint32_t raw_bytes = 0;
};
BOOST_DESCRIBE_STRUCT(StagedAppend, (), (partition, hashes, frames, compressed, raw_bytes))

struct StagedOffset {
  std::int32_t partition = 0;
  std::int64_t offset = 0;
  std::string metadata;
};
BOOST_DESCRIBE_STRUCT(StagedOffset, (), (partition, offset, metadata))

// A record batch, or offsets of a group, that an open transaction will commit to one topic.
struct StagedRow {
  static constexpr std::string_view kRowName = "staged";
  static constexpr std::size_t kOriginalFields = 4;
  std::string topic;
  Uuid topic_id;
  std::vector<StagedAppend> appends = {};
  std::vector<StagedOffset> offsets = {};
  // The timestamps of the uncommitted records. Set only if the topic's partitions are numbered, and not named
  // after record keys.
  std::optional<RecordTimes> times = {};

  // Returns the version of the row's encoding: 3 if it has `times`, else 2 if it has a Kafka batch that is
  // stored whole, else 1.
  std::uint8_t version() const;
  bool valid() const { return !topic.empty(); }
};
BOOST_DESCRIBE_STRUCT(StagedRow, (), (topic, topic_id, appends, offsets, times))
// Returns the topic of an encoded StagedRow without decoding its records. Borrows from `row`.
std::string_view staged_topic(BytesView row);

// The key of the index that orders idempotent producers (`sequences`) and transactional ids (`transactors`)
// by their expiry time.
struct ProducerExpiryKey {
  Keyspace table = Keyspace::sequences;
  std::int64_t expires_at = 0;
  Bytes key;
};
BOOST_DESCRIBE_STRUCT(ProducerExpiryKey, (), (table, expires_at, key))
template <>
inline constexpr KeyEncoding kKeyEncoding<&ProducerExpiryKey::key> = KeyEncoding::raw;

}  // namespace queen::store
