// The rows that every push, pop and ack uses, as they are in memory. They refer to each other by integer id,
// and get the keys and encodings of store/schema/ only for a checkpoint. A cursor is a CursorRow.
// Times are microseconds since the epoch. Offsets are per partition and start at 0; -1 precedes the first.
#pragma once

#include <cstring>
#include <limits>
#include <map>

#include "base/shared_bytes.h"
#include "base/small_vector.h"
#include "store/schema/rows.h"

namespace queen::store {

// Unlike a Pid, these ids differ between replicas and after a restart. They must never reach a log, a message
// or a file, and no decision may depend on their order. A store does not reuse them. 0 means none.
using QueueId = Id<struct QueueIdTag>;
using GroupId = Id<struct GroupIdTag>;

inline constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::max();
inline constexpr Pid kPidEnd{std::numeric_limits<std::uint64_t>::max()};

// Returns xxh3_64(tenant 0x1F queue), with 0 mapped to 1. Commands and logs call it `queue_id`.
std::uint64_t queue_hash(std::string_view tenant, std::string_view queue);
// Returns the table_hash() of a name within a queue.
std::uint64_t name_hash(QueueId queue, std::string_view name);

struct Queue {
  QueueId id;
  std::string tenant, name;
  std::uint64_t hash = 0;  // queue_hash()
  // The queue's row of `queues`. It is missing only if an operator skipped the entry that created the queue.
  std::optional<QueueRow> row;
};

struct QueueCounters {
  std::int64_t pushed = 0, retained_bytes = 0, dead_letters = 0, last_push_us = 0;
  std::int64_t partitions = 0, groups = 0;     // only registered groups; both are counted at boot, not stored
  std::int64_t dropped = 0, last_drop_us = 0;  // messages that failed for good and left no dead letter
  std::int64_t removed_dead_letters = 0;       // removed by the queue's limits on their age and number
  bool operator==(const QueueCounters&) const = default;
};
BOOST_DESCRIBE_STRUCT(QueueCounters, (),
                      (pushed, retained_bytes, dead_letters, last_push_us, partitions, groups, dropped,
                       last_drop_us, removed_dead_letters))

// The unsettled messages of a queue that has a maxSize; see store/typed/backlog.h.
struct BacklogCounters {
  struct Count {
    std::int64_t messages = 0;
    Pid end = kPidEnd;  // the partitions from here on are not counted yet
    auto operator<=>(const Count&) const = default;
  };
  SmallVector<std::pair<GroupId, Count>, 4> groups = {};  // of each registered group, sorted by id
  // Groups that only pop partitions by name are not registered. They share this count, to which each
  // partition adds the backlog of the slowest of them. If the queue has no registered group, a partition
  // without a cursor adds all its retained messages.
  Count unregistered = {};
  std::map<std::int64_t, std::int64_t> staged = {};  // records of open Kafka transactions, by producer id

  // Returns the lowest `end`, which is kPidEnd once all counts are complete.
  Pid counted_end() const;
  bool operator==(const BacklogCounters&) const = default;
};

// A consumer group of one queue. It exists while it is registered or has a cursor.
struct Group {
  GroupId id;
  QueueId queue;  // may have been deleted, if the group is not registered
  std::string tenant;
  SharedBytes name;
  std::optional<GroupRow> row;  // its row of `groups`, if it is registered

  // Returns whether it is a Kafka consumer group, which reads by offset and takes no leases.
  bool commits_offsets() const { return row && row->kind == GroupKind::kafka; }
};

struct Partition {
  Uuid uuid;
  QueueId queue;                  // always exists
  std::int64_t last_offset = -1;  // -1 = empty
  std::int64_t log_start = 0;     // first offset that is retained
  std::int64_t txns_start = 0;    // deduplication has forgotten the ids below this; at most log_start
  std::int64_t rows_start = 0;    // the rows of appends that end below this are evicted from memory
  std::int64_t last_write_at = 0;
  std::optional<std::int64_t> oldest_live_at;
  std::int64_t created_at = 0;
  std::int64_t last_created_at = 0;
  std::int64_t retained_bytes = 0;  // of its messages, uncompressed
  bool operator==(const Partition&) const = default;
};
// `queue` is left out: checksums of these fields are compared between replicas, and a QueueId differs on
// each.
BOOST_DESCRIBE_STRUCT(Partition, (),
                      (uuid, last_offset, log_start, txns_start, rows_start, last_write_at, oldest_live_at,
                       created_at, last_created_at, retained_bytes))

// Convert to and from the stored form, which has names and no `retained_bytes`. assign_row() reuses the
// strings.
void assign_row(PartitionRow& row, const Queue& queue, std::string_view name, const Partition& partition);
Partition partition_from(const PartitionRow& row, QueueId queue);

// The messages that one push added to one partition.
struct AppendView {
  std::int64_t base = 0, end = 0;  // offsets, both inclusive
  std::int64_t created_at = 0;
  std::optional<std::uint32_t> retained_bytes;  // of its frames or stored batch, uncompressed
  BytesView hashes;                             // see AppendIds; borrowed

  std::size_t count() const { return static_cast<std::size_t>(end - base + 1); }
  // `offset` is in [base, end].
  Hash128 hash_at(std::int64_t offset) const {
    return AppendIds{hashes}.hash_at(static_cast<std::size_t>(offset - base));
  }
};
BOOST_DESCRIBE_STRUCT(AppendView, (), (base, end, created_at, retained_bytes, hashes))

// The memory that a row is charged with, including its indexes.
std::int64_t charged_bytes(const Queue& queue);
std::int64_t charged_bytes(const Group& group);
std::int64_t charged_bytes(const CursorRow& cursor);
std::int64_t charged_bytes(const AppendView& append);
std::int64_t charged_partition_bytes(std::string_view name);
// A queue is charged this for each pair of a partition and a registered group, whether it is ready or not.
inline constexpr std::int64_t kReadyEntryBytes = 24;
std::int64_t charged_bytes(const QueueCounters& counters);

// Returns whether a cursor has only a position, its last released lease and the timestamp of its rate limit,
// as one that has caught up does.
bool is_idle(const CursorRow& cursor);

}  // namespace queen::store
