// Row types of the store's tables. See docs/formats/store.md. An encoded row starts with a version byte.
// Its described fields follow as wire/binary.h lays them out, unless rows.cc has a layout for the row.
// Times are microseconds since the epoch. Offsets are per partition and start at 0; -1 precedes the first.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/append_ids.h"
#include "base/bytes.h"
#include "base/hash.h"
#include "base/ids.h"
#include "base/result.h"
#include "store/schema/matches.h"
#include "wire/fields.h"

namespace queen::store {

// Encodes and decodes the values of a table. `Row` is a number, Bytes, a list of UUIDs, or a struct with a
// `kRowName` for error messages. rows.cc instantiates it for each.
template <class Row>
struct RowCodec {
  static Bytes encode(const Row& row);
  // Decodes a row, which may be untrusted input. Errors: corrupt (an unknown version, a truncated field, an
  // invalid bool, trailing bytes, or a row whose valid() is false).
  static Result<Row> decode(BytesView bytes);
};
template <class Row>
Bytes encode_row(const Row& row) {
  return RowCodec<Row>::encode(row);
}
template <class Row>
Result<Row> decode_row(BytesView bytes) {
  return RowCodec<Row>::decode(bytes);
}

struct GroupPause {
  std::string group;
  std::int64_t at = 0;
  bool operator==(const GroupPause&) const = default;
};
BOOST_DESCRIBE_STRUCT(GroupPause, (), (group, at))

struct PartitionPause {
  Pid pid;
  std::int64_t at = 0;
  bool operator==(const PartitionPause&) const = default;
};
BOOST_DESCRIBE_STRUCT(PartitionPause, (), (pid, at))

// What an operator has paused in a queue, and when. It is part of the queue's row, so that it takes no memory
// in partitions and groups, and a group can be paused without being registered.
struct Pauses {
  static constexpr std::size_t kGroupsMax = 100, kPartitionsMax = 1'000;
  std::optional<std::int64_t> queue;
  std::vector<GroupPause> groups;          // the paused consumer groups, sorted by name
  std::vector<PartitionPause> partitions;  // the partitions paused for all groups, sorted by id

  // These return when the group or the partition itself was paused, ignoring a pause of the whole queue.
  std::optional<std::int64_t> of_group(std::string_view group) const;
  std::optional<std::int64_t> of_partition(Pid pid) const;
  // Returns whether the group, or its whole queue, is paused.
  bool stops(std::string_view group) const { return queue || (!groups.empty() && of_group(group)); }
  bool stops(Pid pid) const { return !partitions.empty() && of_partition(pid); }
  bool operator==(const Pauses&) const = default;
};
BOOST_DESCRIBE_STRUCT(Pauses, (), (queue, groups, partitions))

// At most `messages` deliveries per period on average, and `burst` at once. Either all members are 0, which
// means no limit, or each is from 1 to its maximum. The maximums keep `burst * period_us()` below 2^60.
struct RateLimit {
  static constexpr std::int32_t kMessagesMax = 1'000'000, kBurstMax = 1'000'000;
  static constexpr std::int32_t kPeriodMsMax = 604'800'000;  // a week
  std::int32_t messages = 0, period_ms = 0, burst = 0;

  bool on() const { return messages > 0; }
  std::int64_t period_us() const { return std::int64_t{period_ms} * 1000; }
  bool valid() const;
  bool operator==(const RateLimit&) const = default;
};
BOOST_DESCRIBE_STRUCT(RateLimit, (), (messages, period_ms, burst))

// The concurrency and rate limits on deliveries to one consumer group; see QueueRow::limits_of().
struct DeliveryLimits {
  std::int32_t max_concurrency = 0;  // most partitions that a group may lease at once; 0 = no limit
  RateLimit rate_limit = {}, partition_rate_limit = {};

  bool any() const { return max_concurrency > 0 || rate_limit.on() || partition_rate_limit.on(); }
  bool operator==(const DeliveryLimits&) const = default;
};

// The concurrency and rate limits that one consumer group has in place of the queue's. An absent one is
// inherited, and a zero one is off. They are part of the queue's row, so that the group need not be
// registered.
struct GroupLimits {
  static constexpr std::size_t kGroupsMax = 100;
  std::string group;
  std::optional<std::int32_t> max_concurrency = {};
  std::optional<RateLimit> rate_limit = {}, partition_rate_limit = {};
  bool operator==(const GroupLimits&) const = default;
};
BOOST_DESCRIBE_STRUCT(GroupLimits, (), (group, max_concurrency, rate_limit, partition_rate_limit))

// What a consumer group does after a message's last attempt has failed. With `advance`, the message is
// dead-lettered or dropped. With `hold`, the group stops at that message.
enum class OnExhausted : std::uint8_t { advance = 0, hold = 1 };
BOOST_DESCRIBE_ENUM(OnExhausted, advance, hold)

// The options of a queue. The default values are those of a queue that a push or timer creates implicitly.
struct QueueRow {
  static constexpr std::string_view kRowName = "queue config";
  // When these options are sent to another node, this many leading fields are always encoded. Fields added
  // later are omitted from the end while they have their defaults, so that older builds can decode the rest.
  static constexpr std::size_t kOriginalFields = 25;
  static constexpr std::int32_t kPermille = 1000;

  Uuid uuid;
  std::optional<std::string> namespace_name;
  std::optional<std::string> task;
  // This and `inactive_max_size` only hold their places in the encoding. Nothing sets them or acts on them.
  std::int32_t inactive_priority = 0;
  std::int32_t lease_time = 60;  // seconds for which a pop leases its messages
  std::int32_t retry_limit = 3;
  std::int32_t retry_delay = 1000;  // ms before redelivery after a `failed` ack
  std::int32_t ttl = 3600;          // seconds; this option is stored and reported, but has no effect
  bool dead_letter_queue = true;
  bool dlq_after_max_retries = true;
  std::int32_t delayed_processing = 0;  // seconds from a push until its messages can be popped
  std::int32_t window_buffer = 0;       // seconds for which a partition collects messages before delivery
  std::int32_t retention_seconds = 0;   // age at which messages are removed, consumed or not; 0 = off
  std::int32_t completed_retention_seconds = 0;  // age at which consumed messages are removed; 0 = off
  bool retention_enabled = false;
  bool encryption_enabled = false;
  // Age at which messages are removed even if `retention_enabled` is off; 0 = off.
  std::int32_t max_wait_time_seconds = 0;
  std::int32_t inactive_max_size = 0;  // see `inactive_priority`
  std::int32_t min_pop_wait_time = 0;  // ms; this option is stored and reported, but has no effect
  std::int32_t dedup_window_seconds = 3600;
  // The name of the S3 sink that must have committed a message before retention removes it; empty = none.
  std::string retention_sink_hold;
  // The age at which retention stops waiting for the S3 sink to commit a message; 0 means a week.
  std::int32_t retention_sink_hold_max_seconds = 0;
  std::int64_t created_at = 0;
  // The longest that `window_buffer` may delay the oldest waiting message while pushes keep arriving; 0 = the
  // same as `window_buffer`. Added in row version 2.
  std::int32_t window_buffer_max_seconds = 0;
  // A message whose lease has expired this often is dead-lettered; 0 = never. Added in row version 3.
  std::int32_t max_deliveries = 0;
  // Each further failure multiplies the retry delay by the multiplier, up to the maximum. Jitter then
  // shortens the delay by up to the given fraction. Added in row version 4.
  std::int32_t retry_multiplier_permille = kPermille;
  std::int32_t retry_delay_max = 0;  // upper limit of the growing retry delay, in ms; 0 = none
  std::int32_t retry_jitter_permille = 0;
  Pauses pauses = {};
  // Whether messages that retention has removed from the log are read from S3, where the sink named by
  // `retention_sink_hold` has copied them. Added in row version 5.
  bool read_beyond_retention = false;
  // Messages older than this time were purged from the queue, so their copies in S3 are not read.
  std::int64_t purged_before = 0;
  // Messages that retention removed under the queue's earlier options are older than this time. It bounds the
  // times to search in S3, even if retention has been lengthened since.
  std::int64_t removed_before = 0;
  // The most messages and bytes that each partition retains; 0 = no limit. Added in row version 6.
  std::int64_t retention_messages = 0, retention_bytes = 0;
  // A pop by namespace or task serves the queues with a higher priority first. This field and all that follow
  // were added in row version 7; each limit among them is off at 0.
  std::int32_t priority = 0;
  std::int64_t max_size = 0;  // most messages that the queue's backlog may have; 0 = no limit
  // The most partitions that a group may lease at once. A group may override this and the two rate limits, so
  // read them with limits_of().
  std::int32_t max_concurrency = 0;
  RateLimit rate_limit = {}, partition_rate_limit = {};
  std::vector<GroupLimits> group_limits = {};  // the groups with limits of their own, sorted by name
  OnExhausted on_exhausted = OnExhausted::advance;
  std::int32_t dead_letter_retention_seconds = 0;
  std::int64_t max_dead_letters = 0;  // most dead letters that the queue keeps, for all groups together

  // Returns the group's own concurrency and rate limits, or null if it inherits all of them from the queue.
  const GroupLimits* own_limits_of(std::string_view group) const;
  // Returns the limits in effect for the group, which need not be registered.
  DeliveryLimits limits_of(std::string_view group) const {
    const GroupLimits* own = group_limits.empty() ? nullptr : own_limits_of(group);
    if (own == nullptr) return {max_concurrency, rate_limit, partition_rate_limit};
    return {own->max_concurrency.value_or(max_concurrency), own->rate_limit.value_or(rate_limit),
            own->partition_rate_limit.value_or(partition_rate_limit)};
  }
  // Returns for how many seconds the option `windowBuffer` delays a message if no other message arrives.
  std::int32_t window_hold_seconds() const {
    if (window_buffer_max_seconds <= 0) return window_buffer;
    return window_buffer < window_buffer_max_seconds ? window_buffer : window_buffer_max_seconds;
  }
  // Returns the default options of a queue that is configured explicitly: a 300 s lease, an empty namespace
  // and task, and at most a week for retention to wait for a sink.
  static QueueRow configure_defaults();

  bool operator==(const QueueRow&) const = default;
  // Returns the lowest format version that can represent the row.
  std::uint8_t version() const;
  bool valid() const;
};
BOOST_DESCRIBE_STRUCT(QueueRow, (),
                      (uuid, namespace_name, task, inactive_priority, lease_time, retry_limit, retry_delay,
                       ttl, dead_letter_queue, dlq_after_max_retries, delayed_processing, window_buffer,
                       retention_seconds, completed_retention_seconds, retention_enabled, encryption_enabled,
                       max_wait_time_seconds, inactive_max_size, min_pop_wait_time, dedup_window_seconds,
                       retention_sink_hold, retention_sink_hold_max_seconds, created_at,
                       window_buffer_max_seconds, max_deliveries, retry_multiplier_permille, retry_delay_max,
                       retry_jitter_permille, pauses, read_beyond_retention, purged_before, removed_before,
                       retention_messages, retention_bytes, priority, max_size, max_concurrency, rate_limit,
                       partition_rate_limit, group_limits, on_exhausted, dead_letter_retention_seconds,
                       max_dead_letters))

enum class GroupMode : std::uint8_t { all = 0, from_now = 1, timestamp = 2 };
BOOST_DESCRIBE_ENUM(GroupMode, all, from_now, timestamp)

// What registered a group: an HTTP request, an offset commit of a Kafka consumer group, or a Kafka share
// group.
enum class GroupKind : std::uint8_t { queen = 0, kafka = 1, share = 2 };
BOOST_DESCRIBE_ENUM(GroupKind, queen, kafka, share)

struct GroupRow {
  static constexpr std::string_view kRowName = "group";
  Uuid uuid;
  std::string partition_name;
  std::string namespace_name;
  std::string task;
  GroupMode mode = GroupMode::all;
  std::optional<std::int64_t> subscription_ts;
  bool conflation = false;
  bool seeded = false;
  std::int64_t registered_at = 0;
  std::uint64_t reg_index = 0;  // index of the log entry that first registered the group
  // The position of the group's registration among the changes of the log entry `reg_index`.
  std::uint32_t reg_effect = 0;
  GroupKind kind = GroupKind::queen;  // which protocol registered the group; added in row version 2
  // The conditions that a message must meet to be delivered, as JSON; empty = none. Added in row version 3.
  std::string filter = {};

  // Identifies the filter in the result of a scan. A counter would not, as a group can be created again.
  std::uint64_t filter_hash() const { return xxh3_64(filter); }
  bool operator==(const GroupRow&) const = default;
  std::uint8_t version() const {
    if (!filter.empty()) return 3;
    return kind == GroupKind::queen ? 1 : 2;
  }
};
BOOST_DESCRIBE_STRUCT(GroupRow, (),
                      (uuid, partition_name, namespace_name, task, mode, subscription_ts, conflation, seeded,
                       registered_at, reg_index, reg_effect, kind, filter))

// A partition with its tenant, queue and partition names, as a checkpoint stores it. In memory it is a
// Partition (store/schema/typed_rows.h).
struct PartitionRow {
  static constexpr std::string_view kRowName = "partition";
  Uuid uuid;
  std::string tenant;
  std::string queue;
  std::string partition;
  std::int64_t last_offset = -1;  // offset of the newest message; -1 if the partition has never had one
  std::int64_t log_start = 0;     // first offset that is retained
  // Deduplication has forgotten the ids of the messages below this offset. At most log_start.
  std::int64_t txns_start = 0;
  // The metadata of the appends (one per push) that end below this offset is evicted from memory.
  std::int64_t rows_start = 0;
  std::int64_t last_write_at = 0;
  std::optional<std::int64_t> oldest_live_at;
  std::int64_t created_at = 0;
  std::int64_t last_created_at = 0;

  bool operator==(const PartitionRow&) const = default;
  void append_to(Bytes& out) const;
};
BOOST_DESCRIBE_STRUCT(PartitionRow, (),
                      (uuid, tenant, queue, partition, last_offset, log_start, txns_start, rows_start,
                       last_write_at, oldest_live_at, created_at, last_created_at))

// Identifies the lease that one pop holds on all the partitions that it claimed. It is stored as the text
// that clients see.
struct LeaseId {
  Uuid uuid;
  auto operator<=>(const LeaseId&) const = default;
  std::string str() const { return uuid.str(); }
  // Parses a lease id. Accepts only the lower-case UUID text that str() returns.
  static std::optional<LeaseId> parse(std::string_view text);
};
BOOST_DESCRIBE_STRUCT(LeaseId, (), (uuid))

// A lease whose whole batch was acknowledged. Kept so that a retried ack gets the same result.
struct ReleasedLease {
  LeaseId worker;
  std::int64_t first = 0;  // `first` and `last` are the inclusive offsets of the acknowledged batch
  std::int64_t last = 0;
  bool operator==(const ReleasedLease&) const = default;
};
BOOST_DESCRIBE_STRUCT(ReleasedLease, (), (worker, first, last))

// Tracks the unacknowledged messages whose lease ran out before the consumer responded. That has happened
// `count` times to the message at offset `first`, and at least once to the others.
struct LeaseExpiries {
  std::int64_t first = 0, last = 0;  // offsets of the first and last message whose lease has expired
  std::uint32_t count = 0;
  bool alone = false;  // whether the last lease that expired covered only one unsettled message
  bool operator==(const LeaseExpiries&) const = default;
};
BOOST_DESCRIBE_STRUCT(LeaseExpiries, (), (first, last, count, alone))

// Why an unsettled message has to be delivered again.
struct DeliveryFailure {
  static constexpr std::size_t kErrorBytesMax = 256;
  std::int64_t offset = 0, at = 0;
  bool lease_expired = false;  // true if the lease expired, false if a consumer reported a failure
  std::string error;           // the text of the delivery's failure; may be empty
  bool operator==(const DeliveryFailure&) const = default;
};
BOOST_DESCRIBE_STRUCT(DeliveryFailure, (), (offset, at, lease_expired, error))

// The part of a cursor that tracks the group's redriven messages in the partition: dead letters that are to
// be delivered again. While those are leased, the cursor's own batch is empty: its `batch_end` equals
// `committed`.
struct RedriveCursor {
  // Number of dead letters that await redelivery, including leased ones; at least 1.
  std::uint64_t waiting = 0;
  // The offset of the redelivered dead letter that the cursor's lease and retry state refer to; -1 = none.
  std::int64_t head = -1;
  std::int64_t batch_end = -1;  // offset of the last leased dead letter, while dead letters are leased
  // While dead letters are being redelivered, the cursor's attempt_count and batch_retry_count refer to them.
  // The values for the first unread message are saved here.
  std::uint32_t unread_attempts = 0, unread_retries = 0;
  bool operator==(const RedriveCursor&) const = default;
};
BOOST_DESCRIBE_STRUCT(RedriveCursor, (), (waiting, head, batch_end, unread_attempts, unread_retries))

struct CursorRow {
  static constexpr std::string_view kRowName = "cursor";
  std::int64_t committed = -1;            // last settled offset
  std::optional<std::int64_t> batch_end;  // last leased offset
  std::optional<LeaseId> worker;          // id of the cursor's lease, which may have expired
  std::optional<std::int64_t> lease_expires;
  std::optional<std::int64_t> lease_acquired;
  std::uint32_t batch_retry_count = 0;  // how often consumers have reported a failure of the current batch
  std::optional<std::int64_t> attempt_offset;
  std::uint32_t attempt_count = 0;  // deliveries of the message at `attempt_offset`
  std::uint64_t total_consumed = 0;
  bool lease_conflated = false;
  // The hashes of the leased messages' deduplication ids. Kept only if the lease is conflated (only the
  // newest message is delivered), or is on redelivered dead letters or messages read from S3.
  std::vector<Hash128> delivered;
  std::int64_t created_at = 0;
  // The text that a client committed with the offset; empty = none. Added in row version 2.
  std::string metadata;
  // The last fully acknowledged lease, kept to answer a retried ack. Added in row version 3.
  std::optional<ReleasedLease> released;
  // First offset of the active lease, set after a partial ack. Added in row version 4.
  std::optional<std::int64_t> batch_start;
  // After a `failed` ack, nothing is delivered before this time. This field and the next two were added in
  // row version 5.
  std::optional<std::int64_t> retry_at;
  std::optional<LeaseExpiries> expiries;
  bool set_to_start = false;  // a client committed offset 0, which otherwise looks like no commit at all
  // Why an unsettled message last failed. Read it with machine::last_failure(), which also notices an expired
  // lease. This field and the next were added in row version 6.
  std::optional<DeliveryFailure> failure = {};
  std::optional<RedriveCursor> redrive = {};
  // When the token bucket of the partition's rate limit was empty (RateBucket::empty_at). Only a pop that
  // claims messages changes it. Added in row version 7.
  std::int64_t rate_empty_at = 0;
  // In a filtered group: which messages of the lease were delivered or, without a lease, that the next
  // message matches. Added in row version 8.
  std::optional<Matches> matches = {};

  // Returns whether the cursor's lease and retry state refer to redelivered dead letters instead of unread
  // messages.
  bool on_redriven() const { return redrive && redrive->head >= 0; }
  // The `retry_at` of a cursor that has stopped at a message whose last attempt failed (OnExhausted::hold): a
  // retry delay without an end. Such a cursor has no lease, and its `failure` is that of the message, which
  // retention may have removed since.
  static constexpr std::int64_t kHeld = INT64_MAX;
  bool held() const { return retry_at == kHeld; }
  std::int64_t held_offset() const { return on_redriven() ? redrive->head : committed + 1; }
  bool operator==(const CursorRow&) const = default;
  // Returns the lowest format version that can represent the row.
  std::uint8_t version() const;
  bool valid() const { return !matches || matches->valid(); }
  void append_to(Bytes& out) const;
};
BOOST_DESCRIBE_STRUCT(CursorRow, (),
                      (committed, batch_end, worker, lease_expires, lease_acquired, batch_retry_count,
                       attempt_offset, attempt_count, total_consumed, lease_conflated, delivered, created_at,
                       metadata, released, batch_start, retry_at, expiries, set_to_start, failure, redrive,
                       rate_empty_at, matches))

// The stored metadata of one append: the messages that one push added to one partition. The row's key, in the
// table `txns`, has the first offset.
struct AppendRow {
  static constexpr std::string_view kRowName = "append row";
  std::int64_t end = 0;  // offset of the append's last message
  std::int64_t created_at = 0;
  std::vector<Hash128> hashes;  // hashes of the messages' deduplication ids, in offset order
  std::optional<std::uint32_t> retained_bytes;
  // A Kafka batch that is stored whole has no `hashes`. The ids of its messages are instead computed from
  // this value (see AppendIds). Added in row version 3.
  Bytes batch_ids = {};

  bool operator==(const AppendRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(AppendRow, (), (end, created_at, hashes, retained_bytes, batch_ids))

// A zero-copy view of an AppendRow. Borrows from the encoded row, and decodes without allocating.
struct AppendRowView {
  static constexpr std::string_view kRowName = AppendRow::kRowName;
  std::int64_t end = 0;
  std::int64_t created_at = 0;
  BytesView hashes;  // the messages' deduplication ids, encoded as AppendIds describes
  std::optional<std::uint32_t> retained_bytes;

  std::size_t count() const { return AppendIds{hashes}.count(); }
  // Returns the hash of the deduplication id of message `index`, which must be below count().
  Hash128 hash(std::size_t index) const { return AppendIds{hashes}.hash_at(index); }
  void append_to(Bytes& out) const;
};

struct DeadLetterRow {
  static constexpr std::string_view kRowName = "dead letter";
  Pid pid;
  std::string group;
  std::int64_t offset = -1;  // offset of the failed message; -1 if the dead letter is a timer
  std::optional<Uuid> message_id;
  std::string transaction_id;
  Bytes payload;
  std::string error;
  std::uint32_t retry_count = 0;
  std::int64_t failed_at = 0;
  // If true, this dead letter has no copy of its message: `message_id` and `payload` are empty, and the log
  // keeps the message at `offset`. Added in row version 2.
  bool in_log = false;

  bool operator==(const DeadLetterRow&) const = default;
  std::uint8_t version() const { return in_log ? 2 : 1; }
};
BOOST_DESCRIBE_STRUCT(DeadLetterRow, (),
                      (pid, group, offset, message_id, transaction_id, payload, error, retry_count, failed_at,
                       in_log))

// A DeadLetterRow without copies of its texts. Borrows from the encoded row, and decodes without allocating.
struct DeadLetterHead {
  static constexpr std::string_view kRowName = DeadLetterRow::kRowName;
  Pid pid;
  std::string_view group;
  std::int64_t offset = -1;
  std::optional<Uuid> message_id;
  std::string_view transaction_id, payload, error;
  std::uint32_t retry_count = 0;
  std::int64_t failed_at = 0;
  bool in_log = false;
};

// A former dead letter that waits for another delivery to one consumer group. The row's key has the message's
// offset.
struct RedrivenRow {
  static constexpr std::string_view kRowName = "redriven message";
  std::string transaction_id;
  // True if this row has a copy of the message, taken over from its dead letter; it may be the only copy. If
  // false, the log keeps the message for this row. Added in row version 2.
  bool has_copy = false;
  std::optional<Uuid> message_id = {};
  Bytes payload = {};  // the message's payload if this row has a copy of it, otherwise empty
  std::int64_t failed_at = 0;

  std::uint8_t version() const { return has_copy ? 2 : 1; }
};
BOOST_DESCRIBE_STRUCT(RedrivenRow, (), (transaction_id, has_copy, message_id, payload, failed_at))

// A RedrivenRow without copies of its texts. Borrows from the encoded row, and decodes without allocating.
struct RedrivenHead {
  static constexpr std::string_view kRowName = RedrivenRow::kRowName;
  std::string_view transaction_id;
  bool has_copy = false;
  std::optional<Uuid> message_id;
  BytesView payload;
  std::int64_t failed_at = 0;
};

// Selects the dead letters to deliver again: those that match every field that is set.
struct RedriveFilter {
  std::optional<std::string> group, partition;
  std::optional<std::string> error;  // matches dead letters whose error text contains this
  // Matches dead letters whose error text, without its numbers and ids, equals this.
  std::optional<std::string> signature;
  std::optional<std::int64_t> from_us, to_us;  // inclusive range of the dead letters' failure times
  std::vector<Uuid> ids;                       // ids of the dead letters to select, sorted; empty = any

  bool operator==(const RedriveFilter&) const = default;
};
BOOST_DESCRIBE_STRUCT(RedriveFilter, (), (group, partition, error, signature, from_us, to_us, ids))

// A job that delivers dead letters again: those that match `filter` and failed no later than `created_at`.
struct RedriveRow {
  static constexpr std::string_view kRowName = "redrive";
  RedriveFilter filter;
  std::uint32_t rate = 1;  // how many dead letters the job sends back for delivery per second
  std::uint64_t redriven = 0, remaining = 0;
  std::uint64_t skipped = 0;  // dead letters that match the filter but cannot be delivered again
  std::int64_t created_at = 0, updated_at = 0;
  // The earliest time at which the job may send back more dead letters. It is stored so that `rate` holds
  // even across a change of leader.
  std::int64_t next_step_at = 0;

  bool operator==(const RedriveRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(RedriveRow, (),
                      (filter, rate, redriven, remaining, skipped, created_at, updated_at, next_step_at))

struct KvRow {
  static constexpr std::string_view kRowName = "KV row";
  Bytes value;
  std::uint64_t version = 0;
  std::optional<std::int64_t> expires_at;
  std::int64_t created = 0;
  std::int64_t updated = 0;

  bool live_at(std::int64_t now) const { return !expires_at || *expires_at > now; }
  bool operator==(const KvRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(KvRow, (), (value, version, expires_at, created, updated))

// When a schedule, which is a timer that sets itself again, fires: at an interval or by a cron expression.
struct Recurrence {
  static constexpr std::int64_t kIntervalUsMin = 1'000'000, kIntervalUsMax = std::int64_t{1} << 52;
  std::int64_t interval_us = 0;  // 0 with `cron`
  std::string cron = {}, zone = {};

  bool valid() const {
    return cron.empty() ? interval_us >= kIntervalUsMin && interval_us <= kIntervalUsMax && zone.empty()
                        : interval_us == 0 && !zone.empty();
  }
  auto operator<=>(const Recurrence&) const = default;
};
BOOST_DESCRIBE_STRUCT(Recurrence, (), (interval_us, cron, zone))

struct TimerRow {
  static constexpr std::string_view kRowName = "timer";
  std::string partition;
  std::int64_t deliver_at = 0;
  std::optional<std::int64_t> visible_at;
  Bytes payload;
  bool raw = false;        // the timer's `payload` is arbitrary bytes instead of JSON
  bool encrypted = false;  // the timer's `payload` is stored encrypted
  std::string transaction_id;
  Uuid message_id;
  std::uint32_t attempts = 0;
  std::optional<std::string> last_error;
  std::optional<std::string> producer_sub;
  std::int64_t created = 0;
  // When the timer was last scheduled. If a request to erase a partition's data is repeated after a restore
  // from backup, this time decides whether the timer's payload is old enough to be erased.
  std::int64_t updated = 0;
  // Set for a schedule. `deliver_at` and `message_id` are then those of its next occurrence, and
  // `transaction_id` is empty.
  std::optional<Recurrence> recurrence = {};

  bool valid() const { return !recurrence || recurrence->valid(); }
  std::int64_t due() const { return visible_at && *visible_at > deliver_at ? *visible_at : deliver_at; }
  bool operator==(const TimerRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(TimerRow, (),
                      (partition, deliver_at, visible_at, payload, raw, encrypted, transaction_id, message_id,
                       attempts, last_error, producer_sub, created, updated, recurrence))

struct StreamsQueryRow {
  static constexpr std::string_view kRowName = "streams query";
  std::string name;
  std::string source;
  std::optional<std::string> sink;
  std::string config_hash;
  std::int64_t created = 0;
  std::int64_t updated = 0;

  bool operator==(const StreamsQueryRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(StreamsQueryRow, (), (name, source, sink, config_hash, created, updated))

struct StreamsStateRow {
  static constexpr std::string_view kRowName = "streams state";
  Bytes value;  // the value of one state key of a streams query, as JSON text
  std::int64_t updated = 0;

  bool operator==(const StreamsStateRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(StreamsStateRow, (), (value, updated))

enum class EphemeralPolicy : std::uint8_t { reject = 0, drop_oldest = 1 };
BOOST_DESCRIBE_ENUM(EphemeralPolicy, reject, drop_oldest)
// The options of an ephemeral queue, whose messages are only in memory. 0 means the node's default for bytes,
// length, lease and retry limit, and off for the others.
struct EphemeralRow {
  static constexpr std::string_view kRowName = "ephemeral queue";
  std::int64_t max_bytes = 0;
  std::int64_t max_length = 0;
  EphemeralPolicy policy = EphemeralPolicy::reject;
  std::int64_t ttl_seconds = 0;
  std::int64_t lease_seconds = 0;
  std::int64_t retry_limit = 0;
  std::int64_t window_ms = 0;
  std::int64_t window_count = 0;
  std::int64_t created = 0;

  bool operator==(const EphemeralRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(EphemeralRow, (),
                      (max_bytes, max_length, policy, ttl_seconds, lease_seconds, retry_limit, window_ms,
                       window_count, created))

// An event that a client has recorded to trace a message. The row's key identifies the message.
struct TraceRow {
  static constexpr std::string_view kRowName = "trace";
  Uuid id;        // identifies this trace event
  Uuid trace_id;  // the trace id that the client supplied with the event
  std::string event_type;
  Bytes data;  // the data that the client attached to the trace event, as JSON text
  std::optional<std::string> message_id, group, worker;
  std::vector<std::string> names;  // the distinct names under which the trace event can be looked up
  std::int64_t created_at = 0;

  bool operator==(const TraceRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(TraceRow, (),
                      (id, trace_id, event_type, data, message_id, group, worker, names, created_at))

struct QuotaRow {
  static constexpr std::string_view kRowName = "quota";
  bool enabled = false;
  std::int64_t max_rows = 0;
  std::int64_t max_bytes = 0;
  std::int64_t max_timers = 0;
  std::int64_t max_timer_horizon_s = 0;
  std::int64_t max_reads_per_s = 0;
  std::int64_t max_writes_per_s = 0;
  std::int64_t max_queues = 0;
  std::int64_t max_msgs_per_s = 0;
  std::int64_t max_queries = 0;

  bool operator==(const QuotaRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(QuotaRow, (),
                      (enabled, max_rows, max_bytes, max_timers, max_timer_horizon_s, max_reads_per_s,
                       max_writes_per_s, max_queues, max_msgs_per_s, max_queries))

enum class GarbageScope : std::uint8_t { queue = 0, tenant = 1, group = 2 };
BOOST_DESCRIBE_ENUM(GarbageScope, queue, tenant, group)

struct GarbageRow {
  static constexpr std::string_view kRowName = "garbage";
  std::int64_t deleted_at = 0;
  GarbageScope scope = GarbageScope::queue;
  std::string name;  // name of the deleted consumer group; empty if a queue or tenant was deleted
  std::optional<Uuid> queue_uuid;  // identifies the deleted queue, if a queue was deleted
  // A deleted partition's cursors, appends and other data are removed in several steps. This encodes where
  // the next step continues.
  std::optional<Bytes> resume;

  bool operator==(const GarbageRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(GarbageRow, (), (deleted_at, scope, name, queue_uuid, resume))

// Encodes an integer as a row's value, such as a counter or the last producer id.
Bytes encode_i64_row(std::int64_t value);
Result<std::int64_t> decode_i64_row(BytesView bytes);
// The size of the version byte and the length that precede the contents in an encoded row of type Bytes.
inline constexpr std::size_t kBytesRowHeadBytes = 5;

Bytes encode_meta_u64(std::uint64_t value);
Result<std::uint64_t> decode_meta_u64(BytesView bytes);
Bytes encode_meta_i64(std::int64_t value);
// Encodes a list of numbers for the table `meta`, such as the ids of a log's files.
Bytes encode_meta_u32_list(const std::vector<std::uint32_t>& values);
Result<std::vector<std::uint32_t>> decode_meta_u32_list(BytesView bytes);
// Encodes a list of numbers for the table `meta`, such as the first index of each Raft term.
Bytes encode_meta_u64_list(const std::vector<std::uint64_t>& values);
Result<std::vector<std::uint64_t>> decode_meta_u64_list(BytesView bytes);

}  // namespace queen::store
