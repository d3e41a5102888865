// Effects are the deterministic state changes that make up a log entry. Their ids and fields are part of the
// on-disk format (docs/formats/entry.md). Deleting something that does not exist is a no-op. Timestamps are
// µs since the epoch.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/shared_bytes.h"
#include "machine/model/data_version.h"
#include "machine/model/out_of_line.h"
#include "store/schema/base_rows.h"
#include "store/schema/erasure_rows.h"
#include "store/schema/keys.h"
#include "store/schema/remnant_rows.h"
#include "store/schema/rows.h"
#include "store/schema/topic_rows.h"

namespace queen::machine {

struct EffectKind {
  std::uint16_t id = 0;  // identifies the type of effect on disk; never changes and is never reused
  // Element i is the data version (format version of the cluster) that introduced version i + 1 of the
  // effect's encoding; 0 if there is no such encoding.
  std::array<std::uint32_t, 8> added_in = {};
};

inline constexpr std::size_t kHashBytes = 16;  // size of a transaction id hash

// The payload of one append, in the form written to the log.
struct StoredPayload {
  SharedBytes bytes;  // the encoded messages, possibly compressed with zstd, or a Kafka batch as it arrived
  bool compressed = false;
  bool settled = false;         // true once compression has been tried, so that it is not tried again
  std::uint32_t raw_bytes = 0;  // size before compression
};

struct Noop {
  static constexpr EffectKind kKind{0, {1}};
};
struct QueueUpsert {
  static constexpr EffectKind kKind{1, {1, 3, 5, 11, 12, 14, 15}};
  std::string tenant, queue;
  store::QueueRow row;
};
// Removes a queue with its groups, partition names, dead letters, redrives and counters. Its partitions
// are marked as garbage, and DeleteChunk removes their remaining rows later.
struct QueueDelete {
  static constexpr EffectKind kKind{2, {2}};
  std::string tenant, queue;
};
struct GroupUpsert {
  static constexpr EffectKind kKind{3, {1, 12, 20}};
  std::string tenant, queue, group;
  store::GroupRow row;
};
// The effect that removes a consumer group's registration on a queue. Its cursors are removed by CursorDelete
// effects.
struct GroupDelete {
  static constexpr EffectKind kKind{4, {2}};
  std::string tenant, queue, group;
};
struct PartitionCreate {
  static constexpr EffectKind kKind{5, {1}};
  Pid pid;
  Uuid uuid;
  std::string tenant, queue, partition;
  std::int64_t created_at = 0;
};
// Removes a partition and all of its rows.
struct PartitionDelete {
  static constexpr EffectKind kKind{6, {2}};
  Pid pid;
  std::uint64_t queue_id = 0;  // identifies the queue's log; not encoded in the entry
};
struct Append {
  static constexpr EffectKind kKind{7, {1, 14}};
  Pid pid;
  std::uint16_t bucket = 0;
  std::uint64_t base_offset = 0;
  std::uint32_t count = 0;
  std::int64_t created_at = 0;
  SharedBytes hashes;  // the hashes of the messages' transaction ids (see AppendIds)
  // The payload's uncompressed size, which the entry has in place of the payload.
  std::uint32_t payload_bytes = 0;
  std::optional<StoredPayload> payload;  // the messages; not encoded in the entry, so absent after decoding
  // Identifies the queue's log, or is 0 if it must be looked up. Not encoded in the entry.
  std::uint64_t queue_id = 0;
};

struct CursorSet {
  static constexpr EffectKind kKind{8, {1, 1, 1, 3, 5, 11, 15, 20}};
  Pid pid;
  SharedBytes group;
  store::CursorRow row;
  std::uint32_t failed_delta = 0;
  std::uint64_t queue_id = 0;  // identifies the queue's log; not encoded in the entry
};
// Removes a cursor and its lease. The group restarts in the partition according to its subscription.
struct CursorDelete {
  static constexpr EffectKind kKind{9, {2}};
  Pid pid;
  std::string group;
  std::uint64_t queue_id = 0;  // identifies the queue's log; not encoded in the entry
};
struct DlqInsert {
  static constexpr EffectKind kKind{10, {1, 10}};
  Uuid dlq_id;
  std::string tenant, queue;
  store::DeadLetterRow row;
};
struct DlqDelete {
  static constexpr EffectKind kKind{11, {2}};
  std::string tenant, queue;
  Uuid dlq_id;
};
// Stores the state of a redrive (a job that delivers dead letters again), or deletes it if `row` is empty.
struct RedriveSet {
  static constexpr EffectKind kKind{40, {11}};
  store::RedriveKey key;
  std::optional<store::RedriveRow> row;
};
// Marks a dead-lettered message for another delivery to one group, and keeps the message until then. The same
// command must also update the count of such messages in the group's cursor. Ignored if the partition does
// not exist.
struct RedrivenInsert {
  static constexpr EffectKind kKind{41, {11, 13}};
  Pid pid;
  std::string group;
  std::int64_t offset = 0;
  store::RedrivenRow row;
  std::uint64_t queue_id = 0;  // identifies the queue's log; not encoded in the entry
};
struct RedrivenDelete {
  static constexpr EffectKind kKind{42, {11}};
  Pid pid;
  std::string group;
  std::int64_t first = 0, last = 0;  // offsets, both inclusive
  std::uint64_t queue_id = 0;        // identifies the queue's log; not encoded in the entry
};
// Advances the offsets from which a partition keeps its payloads (log_start), the hashes of its transaction
// ids (txns_start) and the in-memory rows that describe its appends (rows_start). Values below the current
// ones, and missing partitions, are ignored.
struct PartitionStartSet {
  static constexpr EffectKind kKind{12, {0, 2}};
  Pid pid;
  std::int64_t log_start = 0;  // the new first retained offset; at most the partition's last offset + 1
  // The first offset whose transaction id is remembered; at most log_start and rows_start.
  std::int64_t txns_start = 0;
  std::int64_t rows_start = 0;
  // The size of the removed messages, which is subtracted from the counters of retained bytes.
  std::uint64_t retained_bytes = 0;
  std::optional<std::int64_t> oldest_live_at;  // timestamp of the first retained append
  // The most dead letters to delete among those of messages below log_start.
  std::uint32_t dead_letters_max = 0;
  std::uint64_t queue_id = 0;  // identifies the queue's log; not encoded in the entry
};
struct KvPut {
  static constexpr EffectKind kKind{13, {1}};
  std::string tenant, ns, key;
  store::KvRow row;
};
struct KvDelete {
  static constexpr EffectKind kKind{14, {1}};
  std::string tenant, ns, key;
};
// Detaches deleted partitions from their queue: removes their names, and marks their other rows as garbage,
// which DeleteChunk effects remove later.
struct GarbageAdd {
  static constexpr EffectKind kKind{27, {2}};
  Uuid queue_uuid;
  std::int64_t deleted_at = 0;
  std::vector<Pid> pids;
};
// Removes up to `limit` rows that deleted partitions have left, in this order: cursors and leases,
// dead-letter positions, redriven messages, append rows, streams state, and last the garbage row, which
// records the progress of the deletion.
struct DeleteChunk {
  static constexpr EffectKind kKind{28, {2}};
  std::uint32_t limit = 0;  // the most rows to remove; 1..kDeleteChunkRowsMax
  std::vector<Pid> pids;
};
inline constexpr std::uint32_t kDeleteChunkRowsMax = 1'000;
// Appends an event to a message's trace.
struct TraceAppend {
  static constexpr EffectKind kKind{21, {3}};
  std::string tenant;
  std::optional<Pid> pid;
  std::string transaction_id;
  store::TraceRow row;
};
// Drops the oldest trace events that were stored before `cutoff`, at most `limit`.
struct TraceExpire {
  static constexpr EffectKind kKind{22, {3}};
  std::int64_t cutoff = 0;
  std::uint32_t limit = 0;
};
struct TraceDelete {
  static constexpr EffectKind kKind{43, {12}};
  store::TraceKey key;
};
// Stores the record of an erasure (the removal of a partition's data from every copy), or deletes the record
// if `row` is empty.
struct ErasureSet {
  static constexpr EffectKind kKind{44, {12, 13}};
  store::ErasureKey key;
  std::optional<store::ErasureRow> row;
};
struct TimerUpsert {
  static constexpr EffectKind kKind{15, {4, 20}};
  std::string tenant, queue, key;
  store::TimerRow row;
};
struct TimerDelete {
  static constexpr EffectKind kKind{16, {4}};
  std::string tenant, queue, key;
};
// Sets a schedule to its next occurrence, and forgets its failures. Ignored if the timer does not exist.
struct TimerAdvance {
  static constexpr EffectKind kKind{60, {20}};
  std::string tenant, queue, key;
  std::int64_t deliver_at = 0;
  Uuid message_id;
};
// Postpones a timer to `visible_at` after it failed to fire. Ignored if the timer does not exist.
struct TimerBackoff {
  static constexpr EffectKind kKind{17, {4}};
  std::string tenant, queue, key;
  std::int64_t visible_at = 0;
  std::uint32_t attempts = 0;
  std::string last_error;
  std::int64_t updated_at = 0;
};
// Creates or updates a stream-processing query. If the hash of its configuration changes, all state of the
// query is deleted.
struct StreamsQueryUpsert {
  static constexpr EffectKind kKind{18, {4}};
  std::string tenant;
  Uuid id;
  store::StreamsQueryRow row;
};
struct StreamsStatePut {
  static constexpr EffectKind kKind{19, {4}};
  Uuid id;
  Pid pid;
  std::string key;
  store::StreamsStateRow row;
};
struct StreamsStateDelete {
  static constexpr EffectKind kKind{20, {4}};
  Uuid id;
  Pid pid;
  std::string key;
};
// Sets a flag (a named value in the replicated state), or removes it if `value` is empty.
struct FlagSet {
  static constexpr EffectKind kKind{23, {4}};
  std::string name;
  std::optional<Bytes> value;
};
// Sets the tenant's quota of this kind, or removes it if `row` is empty.
struct QuotaSet {
  static constexpr EffectKind kKind{24, {4}};
  store::QuotaKind kind = store::QuotaKind::kv;
  std::string tenant;
  std::optional<store::QuotaRow> row;
};
struct EphemeralConfigSet {
  static constexpr EffectKind kKind{25, {4}};
  std::string tenant, queue;
  store::EphemeralRow row;
};
struct EphemeralConfigDelete {
  static constexpr EffectKind kKind{26, {4}};
  std::string tenant, queue;
};
// Stores the Raft membership, as opaque bytes, and the highest data version that later log entries may use.
// It is the only kind of effect that an entry without commands may have (control_entry.h).
struct MembershipSet {
  static constexpr EffectKind kKind{29, {7}};
  Bytes membership;
  std::uint32_t data_version = 0;
};
// The last stage of deleting a tenant, after its partitions are gone. Removes up to `limit` of the rows that
// no other effect can remove: trace events, then streams queries. A node also drops the tenant's metrics
// history.
struct TenantPurge {
  static constexpr EffectKind kKind{32, {8}};
  std::string tenant;
  std::uint32_t limit = 0;  // the most rows to remove; 1..kDeleteChunkRowsMax
};

// Sets the row that declares a queue as a Kafka topic. Ignored if the queue does not exist. QueueDelete
// removes the row.
struct TopicSet {
  static constexpr EffectKind kKind{50, {12}};
  std::string tenant, queue;
  store::TopicRow row;
};

// Sets the sequence numbers of a Kafka producer in one partition, or deletes them if `row` is empty.
struct SequenceSet {
  static constexpr EffectKind kKind{51, {12, 14, 17, 20}};
  store::SequenceKey key;
  std::optional<store::SequenceRow> row;
};

// Sets the state of a Kafka transactional id, or deletes it if `row` is empty. Unless the new state is
// `open`, the rows that the transaction had staged are deleted too.
struct TransactorSet {
  static constexpr EffectKind kKind{52, {12}};
  store::TransactorKey key;
  std::optional<store::TransactorRow> row;
};

// Adds or replaces a row of records or offsets that an open Kafka transaction has staged.
struct StagedInsert {
  static constexpr EffectKind kKind{53, {12, 14, 14}};
  store::StagedKey key;
  store::StagedRow row;
};

// Replaces the description of the records that Kafka log compaction has kept for a partition, or deletes it
// if `row` is empty. Ignored if the partition does not exist.
struct BaseSet {
  static constexpr EffectKind kKind{54, {14}};
  Pid pid;
  std::optional<store::BaseRow> row;
  // If set, the effect also takes the next unused partition id, `row->pass.pid`. Kafka log compaction writes
  // the records that it keeps to the log under that id.
  bool allocates = false;
};

// Writes a block of compacted records to the log of the partition `pid`, as a log record with one message. It
// changes no row of the store.
struct BlockAppend {
  static constexpr EffectKind kKind{55, {14}};
  // Kafka log compaction packs the records that it keeps into blocks, each stored as one message. All such
  // messages have this fixed transaction id.
  static constexpr std::string_view kTransactionId = "block";
  // Blocks of compacted Kafka records are stored in the log under a partition id of their own. This is that
  // id; `pid` is the partition that the records came from.
  Pid chain;
  // The offset under which the block is stored in the log, which is that of the last record in the block.
  std::uint64_t offset = 0;
  Pid pid;
  SharedBytes payload = {};  // the block; this member and the following ones are not encoded in the entry
  bool compressed = false;
  std::uint64_t queue_id = 0;
};

// Stores a range of offsets in the partition's index of Kafka record timestamps, and deletes the stored
// ranges that begin within it. Ignored if the partition does not exist.
struct TimeRangeSet {
  static constexpr EffectKind kKind{56, {14}};
  Pid pid;
  store::TimeRange range;
};

// Adds to a queue's counters of dropped messages and removed dead letters. Ignored if the queue does not
// exist.
struct CountsAdd {
  static constexpr EffectKind kKind{57, {15}};
  std::string tenant, queue;
  std::uint32_t dropped = 0, removed_dead_letters = 0;
};

// Sets the state of the token bucket that limits a group's delivery rate (store/typed/pacing.h), or deletes
// it if `empty_at` is not set.
struct GroupRateSet {
  static constexpr EffectKind kKind{58, {15}};
  store::GroupKey key;
  std::optional<std::int64_t> empty_at;
};

// Stores the offsets of a partition that the log keeps for a sink, or deletes them if `row` is empty. The
// partition and its queue need not exist.
struct RemnantSet {
  static constexpr EffectKind kKind{59, {20}};
  store::RemnantKey key;
  std::optional<store::RemnantRow> row;
};

namespace detail {
using EffectVariant =
    std::variant<Noop, QueueUpsert, QueueDelete, GroupUpsert, GroupDelete, PartitionCreate, PartitionDelete,
                 Append, CursorSet, CursorDelete, DlqInsert, DlqDelete, PartitionStartSet, KvPut, KvDelete,
                 GarbageAdd, DeleteChunk, TraceAppend, TraceExpire, TimerUpsert, TimerDelete, TimerBackoff,
                 StreamsQueryUpsert, StreamsStatePut, StreamsStateDelete, FlagSet, QuotaSet,
                 EphemeralConfigSet, EphemeralConfigDelete, MembershipSet, TenantPurge, RedriveSet,
                 RedrivenInsert, RedrivenDelete, TopicSet, SequenceSet, TransactorSet, StagedInsert,
                 TraceDelete, ErasureSet, BaseSet, BlockAppend, TimeRangeSet, CountsAdd, GroupRateSet,
                 RemnantSet, TimerAdvance>;
}  // namespace detail

using Effect = OutOfLine<detail::EffectVariant>;

// Returns the new partition id that the effect allocates, if it allocates one.
inline std::optional<Pid> allocated_pid(const Effect& effect) {
  if (const auto* create = std::get_if<PartitionCreate>(&effect)) return create->pid;
  const auto* base = std::get_if<BaseSet>(&effect);
  if (base != nullptr && base->allocates && base->row) return base->row->pass.pid;
  return std::nullopt;
}

// Returns the number that identifies the effect's type on disk.
std::uint16_t kind_of(const Effect& effect);
// Returns the lowest data version (format version of the cluster) that can represent the effect.
std::uint32_t data_version_of(const Effect& effect);
// Returns the number of bytes that the effects add to an encoded log entry. Overwrites `scratch`.
std::size_t encoded_bytes(std::span<const Effect> effects, Bytes& scratch);

// The outcome of a forwarded command. The forwarding node reads it when it applies the entry.
struct RecordedOutcome {
  std::uint64_t session = 0, sequence = 0;  // identify the forwarded request; copied from its Origin
  Bytes outcome;                            // the command's result, from encode_outcome()

  std::size_t bytes() const { return sizeof session + sizeof sequence + outcome.size(); }  // the encoded size
};

struct EntryCommand {
  Uuid request_id;
  std::uint32_t first_effect = 0;
  std::uint32_t effect_count = 0;  // how many of the entry's effects belong to this command; at least 1
  std::optional<RecordedOutcome> recorded = std::nullopt;
};

// One replicated log entry. An entry without commands is a control entry, such as a change of membership
// (control_entry.h).
struct Entry {
  std::int64_t now_us = 0;
  std::uint64_t pid_base = 0;
  std::uint64_t kv_version_base = 0;
  std::vector<EntryCommand> commands;
  std::vector<Effect> effects;
};

// Encodes the entry without message payloads, which the log stores separately.
Bytes encode_entry(const Entry& entry);
// Decodes a log entry. Allocation is proportional to the input size, and the SharedBytes of all effects are
// slices of one copy of `bytes`. Errors: corrupt (malformed input), invalid (a format, effect kind or version
// that this build does not support, in which case the node must stop).
Result<Entry> decode_entry(BytesView bytes);
// The partition and first offset of an append or a compacted block in a log entry. Recovery needs no more, so
// appends_of() decodes only these. It has the errors of decode_entry().
struct AppendRef {
  Pid pid;
  std::uint64_t base_offset = 0;
};
Result<std::vector<AppendRef>> appends_of(BytesView bytes);
// Returns whether an encoded entry states that it has commands. Takes constant time and verifies nothing.
bool declares_commands(BytesView entry);
// Checks that a log entry is consistent: each effect belongs to exactly one command, request ids are unique,
// new partition ids and KV versions are consecutive, and each effect's fields are valid. Errors: corrupt.
Status validate_entry(const Entry& entry);
// Returns whether the effect's fields are valid, for example that names are not empty. It does not consult
// the store.
bool is_well_formed(const Effect& effect);
// Returns the xxh3_64 of the entry's encoding, excluding payloads and their lengths, as 16 hex digits.
std::string entry_digest(const Entry& entry);

}  // namespace queen::machine
