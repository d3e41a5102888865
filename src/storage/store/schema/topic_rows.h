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
  bool keyed = false;                     // a record's key, and not a number, names its partition
  std::int32_t partitions = 1;            // as Kafka clients see them
  std::vector<TopicConfig> configs = {};  // those that were set, sorted by name

  // The result borrows from the row.
  std::optional<std::string_view> config(std::string_view name) const;

  bool operator==(const TopicRow&) const = default;
  bool valid() const { return partitions > 0; }
};
BOOST_DESCRIBE_STRUCT(TopicRow, (), (keyed, partitions, configs))

// The timestamps of the records of an append, in ms since the epoch.
struct RecordTimes {
  std::int64_t max_ms = -1;  // the highest; -1 if no record has a timestamp
  bool untimed = false;      // at least one record has no timestamp

  void add(std::optional<std::int64_t> timestamp_ms) {
    max_ms = std::max(max_ms, timestamp_ms.value_or(-1));
    untimed = untimed || !timestamp_ms;
  }
  bool operator==(const RecordTimes&) const = default;
};
BOOST_DESCRIBE_STRUCT(RecordTimes, (), (max_ms, untimed))

// Consecutive offsets of a numbered partition, and a bound on the times of their records.
struct TimeRange {
  static constexpr std::string_view kRowName = "time range";
  static constexpr std::int64_t kUnknown = INT64_MAX;
  std::int64_t first = 0, end = 0;  // `end` is exclusive
  std::int64_t max_ms = kUnknown;   // no record is later
  std::uint64_t bytes = 0;          // about the size of the records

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
  std::int64_t id = -1;  // negative = none
  std::int16_t epoch = -1;
  bool operator==(const Producer&) const = default;
};
BOOST_DESCRIBE_STRUCT(Producer, (), (id, epoch))

struct SequenceKey {
  std::string tenant;
  std::int64_t producer_id = 0;
  std::string topic;
  std::int64_t partition = 0;
  std::string sender = {};  // see machine/model/producer_id.h
};
BOOST_DESCRIBE_STRUCT(SequenceKey, (), (tenant, producer_id, topic, partition, sender))
template <>
inline constexpr KeyEncoding kKeyEncoding<&SequenceKey::sender> = KeyEncoding::raw;

struct SequencedBatch {
  std::int32_t first = 0, last = 0;  // sequence numbers, both inclusive; they wrap from 2^31 - 1 to 0
  std::int64_t base_offset = -1;     // the offset that the producer was given in the response
};
BOOST_DESCRIBE_STRUCT(SequencedBatch, (), (first, last, base_offset))

// The last batches that a producer wrote to one Kafka partition.
struct SequenceRow {
  static constexpr std::string_view kRowName = "sequence";
  static constexpr std::size_t kBatchesMax = 5;  // as many as a client may have in flight

  std::int64_t expires_at = 0;
  Uuid topic_id = {};
  std::int16_t epoch = 0;
  SmallVector<SequencedBatch, kBatchesMax> batches = {};  // oldest first; at least one
  std::int64_t written_at = 0;  // version 2: when the last batch was stored or staged; 0 = unknown
  std::int64_t staged = 0;      // records that the last batch's transaction has staged for the partition
  // The LogAppendTime of the last batches that were given one, oldest first.
  std::vector<std::int64_t> append_times_ms = {};

  void append_to(Bytes& out) const;
  bool valid() const { return !batches.empty(); }
  std::uint8_t version() const { return written_at != 0 ? 2 : 1; }
};
BOOST_DESCRIBE_STRUCT(SequenceRow, (),
                      (expires_at, topic_id, epoch, batches, written_at, staged, append_times_ms))

struct TransactorKey {
  std::string tenant, transactional_id;
};
BOOST_DESCRIBE_STRUCT(TransactorKey, (), (tenant, transactional_id))

// `idle`: the producer has had no transaction in its current epoch. `timed_out`: the broker aborted the last
// transaction of TransactorRow::previous because of its timeout.
BOOST_DEFINE_FIXED_ENUM_CLASS(TransactorState, std::uint8_t, idle, open, committed, aborted, timed_out)

// What an open transaction has staged.
struct StagedTotals {
  std::uint64_t rows = 0;
  std::uint64_t bytes = 0, writes = 0;  // what committing the transaction adds to an entry
  std::vector<Uuid> topics = {};
  std::vector<std::string> groups = {};
};
BOOST_DESCRIBE_STRUCT(StagedTotals, (), (rows, bytes, writes, topics, groups))

// A transactional id, its producer and its current or last transaction.
struct TransactorRow {
  static constexpr std::string_view kRowName = "transactor";
  std::int64_t expires_at = 0;  // an open transaction is then aborted; otherwise the row is deleted
  Producer producer = {};
  std::optional<Producer> previous = {};  // the same client before its epoch was raised
  std::int32_t timeout_ms = 0;
  TransactorState state = TransactorState::idle;
  StagedTotals staged = {};

  // Returns when the open transaction began.
  std::int64_t began_at() const { return expires_at - timeout_ms * 1000LL; }
  bool valid() const { return producer.id >= 0; }
};
BOOST_DESCRIBE_STRUCT(TransactorRow, (), (expires_at, producer, previous, timeout_ms, state, staged))

// The group precedes the producer, so that the offsets staged for a group can be found. It is empty in the
// key of a record batch.
struct StagedKey {
  std::string tenant, group;
  std::int64_t producer_id = 0;
  std::uint64_t number = 0;  // counts the rows of the transaction
};
BOOST_DESCRIBE_STRUCT(StagedKey, (), (tenant, group, producer_id, number))

// The messages for one partition, as the log will store them.
struct StagedAppend {
  std::string partition;
  SharedBytes hashes, frames;  // its AppendIds, and its payload section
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
  std::optional<RecordTimes> times = {};  // of the staged records, if the topic has numbered partitions

  std::uint8_t version() const;  // 3 if it has times, or else 2 if it has a stored batch
  bool valid() const { return !topic.empty(); }
};
BOOST_DESCRIBE_STRUCT(StagedRow, (), (topic, topic_id, appends, offsets, times))
// Returns the topic of an encoded StagedRow without decoding its records. Borrows from `row`.
std::string_view staged_topic(BytesView row);

// Orders the rows of `sequences` and `transactors` by their `expires_at`.
struct ProducerExpiryKey {
  Keyspace table = Keyspace::sequences;
  std::int64_t expires_at = 0;
  Bytes key;
};
BOOST_DESCRIBE_STRUCT(ProducerExpiryKey, (), (table, expires_at, key))
template <>
inline constexpr KeyEncoding kKeyEncoding<&ProducerExpiryKey::key> = KeyEncoding::raw;

}  // namespace queen::store
