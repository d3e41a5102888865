// The memory layout of TypedTables (internal).
#pragma once

#include <boost/intrusive/set.hpp>
#include <boost/unordered/unordered_flat_set.hpp>
#include <set>
#include <tuple>

#include "base/table_hash.h"
#include "store/typed/append_chain.h"
#include "store/typed/id_array.h"
#include "store/typed/memory_accounts.h"
#include "store/typed/pid_schedule.h"
#include "store/typed/typed_tables.h"
#include "store/typed/write_times.h"

namespace queen::store::detail {

// A hash index from names to ids that stores only the hashes. The caller has the names, and compares them.
class NameIndex {
 public:
  void insert(std::uint64_t hash, std::uint64_t id);
  void erase(std::uint64_t hash, std::uint64_t id);
  // Returns the id with this hash for which `has_name(id)` is true, or 0 if there is none.
  template <class HasName>
  std::uint64_t find(std::uint64_t hash, const HasName& has_name) const {
    const Shard& shard = shards_[shard_of(hash)];
    const auto found = shard.find(Search<HasName>{static_cast<std::uint32_t>(hash), has_name});
    return found == shard.end() ? 0 : found->id();
  }
  std::size_t size() const { return size_; }

 private:
  // An id with the hash of its name. The hash is stored so that the table can be rehashed without reading any
  // name.
  struct Entry {
    std::uint32_t hash, id_low, id_high;
    std::uint64_t id() const { return std::uint64_t{id_high} << 32 | id_low; }
    bool operator==(const Entry&) const = default;
  };
  template <class HasName>
  struct Search {
    std::uint32_t hash;
    const HasName& has_name;
    bool operator==(const Entry& entry) const { return hash == entry.hash && has_name(entry.id()); }
  };
  struct Hash {
    using is_transparent = void;
    std::size_t operator()(const auto& key) const { return key.hash; }
  };
  static Entry entry_of(std::uint64_t hash, std::uint64_t id) {
    return {static_cast<std::uint32_t>(hash), static_cast<std::uint32_t>(id),
            static_cast<std::uint32_t>(id >> 32)};
  }
  using Shard = boost::unordered_flat_set<Entry, Hash, std::equal_to<>>;
  std::size_t shard_of(std::uint64_t hash) const { return hash & (shards_.size() - 1); }

  // The index's hash tables. A large index is split into many, so that growing it copies only a small part at
  // a time.
  SmallVector<Shard, 1> shards_ = SmallVector<Shard, 1>(1);
  std::size_t size_ = 0;
};

// The whole row of a cursor that has a lease, retry state or metadata. While it has a lease, it is in the
// index of leases by id, and in its group's index of leases by expiry.
struct ActiveCursor : boost::intrusive::set_base_hook<boost::intrusive::optimize_size<true>> {
  using ExpiryHook =
      boost::intrusive::set_member_hook<boost::intrusive::optimize_size<true>,
                                        boost::intrusive::link_mode<boost::intrusive::normal_link>>;
  ExpiryHook by_expiry;
  Pid pid;
  GroupId group;
  CursorRow row;

  struct Key {
    using type = std::pair<LeaseId, Pid>;
    type operator()(const ActiveCursor& cursor) const { return {*cursor.row.worker, cursor.pid}; }
  };
  struct Expiry {
    using type = std::int64_t;
    type operator()(const ActiveCursor& cursor) const { return cursor.row.lease_expires.value_or(0); }
  };
};

struct GroupSlot {
  Group group;
  std::size_t cursors = 0;
  std::size_t orphans = 0;  // those of the cursors whose partition has been deleted
  PidSchedule ready;        // the partitions with unread messages for the group, and when each may be popped
  // While the group's index of poppable partitions (`ready`) is being built, it may lack those from this id
  // on. The ones that it has are correct.
  Pid ready_end = kPidEnd;
  boost::intrusive::multiset<
      ActiveCursor, boost::intrusive::key_of_value<ActiveCursor::Expiry>,
      boost::intrusive::member_hook<ActiveCursor, ActiveCursor::ExpiryHook, &ActiveCursor::by_expiry>>
      leases;
};

struct QueueSlot {
  Queue queue;
  QueueCounters counters;
  std::uint64_t checksum = 0;  // checksum of the queue's counters, to detect memory corruption
  bool dirty = false;
  IdSet pids;
  WriteTimes write_times;
  NameIndex partition_names;
  std::vector<GroupSlot*> registered;
  // Partitions that are known to be in the ready set of every registered group. It may lack some.
  IdSet unread_by_all;
  std::optional<BacklogCounters> backlog;
};

// A cursor in memory. Only the fields of a cursor without a lease or retry state are inline, because nearly
// all cursors are like that (see is_idle()). The other fields are in `active`.
struct CursorSlot {
  GroupSlot* owner = nullptr;
  std::int64_t committed = -1, created_at = 0, rate_empty_at = 0;
  std::uint64_t total_consumed = 0;
  // The last fully acknowledged lease; valid if `has_released`. An optional would take 8 more bytes.
  ReleasedLease released;
  std::unique_ptr<ActiveCursor> active;
  std::uint32_t checksum = 0;
  bool dirty = false, has_released = false;

  std::string_view name() const { return owner->group.name; }
  CursorRow row() const;
};
static_assert(sizeof(CursorSlot) <= 88, "every partition has one for each of its groups");

// A generation is the changes between the starts of two checkpoints. Consecutive ones are told apart by
// parity.
enum class Generation : std::uint8_t { none, odd, even };

// A partition's row, name, cursors and appends in memory, kept together so that one lookup finds them all.
struct PartitionSlot {
  Partition row;
  std::string name;
  std::vector<CursorSlot> cursors;  // the partition's cursors, sorted by group name
  AppendChain appends;
  std::int64_t unsaved_from = kNever;  // no checkpoint has copied the appends from this offset on
  std::uint32_t checksum = 0;
  Generation changed_in = Generation::none;
  bool dirty = false;  // the partition's `row` has changed since a checkpoint last copied it

  // False if the partition has been deleted, and only its cursors or appends await garbage collection.
  bool exists() const { return row.queue != QueueId{}; }
};

// The partitions, queues and other keys written or erased between the starts of two checkpoints. No key is
// listed as both written and erased.
struct TypedChanges {
  std::vector<Pid> partitions;
  std::vector<QueueId> queues;
  std::vector<Pid> erased_partitions;
  std::vector<std::pair<Pid, std::int64_t>> erased_appends;
  // The erased keys of cursors and queue counters. It is a set because such a key may be written again, and
  // is then removed from it.
  std::set<std::pair<Keyspace, Bytes>> erased_keys;
  TableSize size;

  void count(std::size_t bytes) {
    ++size.rows;
    size.bytes += bytes;
  }
};

// These return the in-memory checksum of a row. It covers the row's names and fields, and is the same on
// every node.
std::uint32_t checksum_of(const QueueSlot& slot);
std::uint32_t checksum_of(Pid pid, const Queue& queue, const PartitionSlot& slot);
std::uint32_t checksum_of(Pid pid, std::string_view group, const CursorRow& cursor);
std::uint32_t checksum_of(Pid pid, const AppendView& append);

// The queues, groups and partitions in memory, with their indexes of names and leases. The caller maintains
// each group's index of poppable partitions. Used both by writes and to load a checkpoint.
class TypedRows {
 public:
  IdArray<std::unique_ptr<QueueSlot>> queues;
  IdArray<std::unique_ptr<GroupSlot>> groups;
  IdArray<PartitionSlot> partitions;
  NameIndex queue_names, group_names;
  boost::intrusive::multiset<ActiveCursor, boost::intrusive::key_of_value<ActiveCursor::Key>> leases;
  std::set<std::tuple<QueueId, Pid, GroupId>> holds;  // the cursors that are held()
  std::set<std::pair<QueueId, GroupId>> unregistered;
  std::uint64_t next_id = 1;

  // These look up a queue, a group or a group's cursor by id, and return null if there is none.
  QueueSlot* queue(QueueId id) const;
  GroupSlot* group(GroupId id) const;
  const CursorSlot* cursor(const PartitionSlot& slot, GroupId id) const;
  TableSize size(Keyspace keyspace) const { return sizes_[static_cast<std::size_t>(keyspace)]; }

  QueueSlot& put_queue(Queue row);
  GroupSlot& put_group(Group row);
  void erase_queue(QueueId id);
  void erase_group(GroupId id);
  // These change a partition, its cursors or its appends, and return by how many bytes that changes the
  // memory that counts towards its tenant's quota.
  std::int64_t add_partition(Pid pid, PartitionSlot& slot, std::string_view name, const Partition& row);
  std::int64_t erase_partition(Pid pid, PartitionSlot& slot);
  std::pair<CursorSlot&, std::int64_t> put_cursor(Pid pid, PartitionSlot& slot, GroupSlot& owner,
                                                  const CursorRow& row);
  std::int64_t erase_cursor(PartitionSlot& slot, GroupSlot& owner);
  std::int64_t add_append(PartitionSlot& slot, const StoredAppend& append);
  std::int64_t drop_appends(PartitionSlot& slot, std::int64_t offset,
                            FunctionRef<void(std::int64_t base)> dropped);

 private:
  static constexpr std::size_t kSpareCursorsMax = 4096;

  std::int64_t resize(Keyspace keyspace, std::int64_t rows, std::int64_t bytes);
  void activate(Pid pid, CursorSlot& slot, const CursorRow& row);
  void deactivate(CursorSlot& slot);

  std::array<TableSize, kKeyspaceCount> sizes_;
  std::vector<std::unique_ptr<ActiveCursor>> spare_cursors_;
};

// Receives a row encoded as a checkpoint stores it. `intact` is false if the row fails its checksum in
// memory.
using VisitEncoded =
    FunctionRef<void(Keyspace keyspace, BytesView key, std::optional<BytesView> value, bool intact)>;

// Encodes partitions, cursors, appends and counters as the keys and values of a checkpoint, in buffers that
// it reuses. A counter of zero gets no value, so it is not stored.
class RowEncoder {
 public:
  void partition(Pid pid, const Queue& queue, const PartitionSlot& slot, VisitEncoded visit);
  void cursor(Pid pid, const CursorSlot& slot, VisitEncoded visit);
  void append(Pid pid, const StoredAppend& stored, VisitEncoded visit);
  static void counters(const QueueSlot& slot, VisitEncoded visit);

 private:
  Bytes key_, value_;
  PartitionRow named_;
};

struct TypedState {
  VerifyReads verify_reads = VerifyReads::no;
  TypedRows rows;
  MemoryAccounts accounts;
  std::uint64_t write_sum = 0;
  std::vector<TypedTables::ReadyChange> ready_changes, taken_ready_changes;

  std::size_t index_step = SIZE_MAX;
  // Queues whose indexes of poppable partitions, or backlog counts, are still being built.
  std::set<QueueId> unindexed;
  QueueId indexed_last;  // the queue that continue_indexing() visited last, to go on round-robin
  // Large indexes of poppable partitions that were replaced, and that are freed in steps.
  std::vector<PidSchedule> discarded;

  Generation generation = Generation::odd;
  TypedChanges changes;  // keys changed since the last checkpoint began
  // The keys whose changed values belong to the checkpoint being written, but have not been copied into it
  // yet.
  TypedChanges uncollected;
  Delta* delta = nullptr;  // receives the changed rows for the checkpoint in progress; otherwise null
  RowEncoder encoder;

  // Returns an existing partition for a write. If it has changes that the checkpoint in progress has yet to
  // copy, they are copied first.
  PartitionSlot& change(Pid pid);
  // Copies into the checkpoint being written (`delta`) those of the partition's rows that had changed before
  // that checkpoint began and are not in it yet. Returns how many rows it copied.
  std::size_t collect(Pid pid, PartitionSlot& slot);
  void update_ready(const TypedView& view, Pid pid, GroupSlot& slot);
  // Adds the partition to the ready sets that lack it, after a change for which keeps_ready_times() is true.
  void add_to_ready_sets(const TypedView& view, Pid pid, QueueSlot& owner);
  // Wakes the group's waiting pops if it now has fewer leases than `leases_before` and its concurrency is
  // limited.
  void report_ended_lease(const GroupSlot& slot, std::size_t leases_before);
  // build_ready() starts the group's index of poppable partitions from scratch, and extend_ready() continues
  // an incomplete one. Each partition that they visit uses up one of `visits`.
  void build_ready(const TypedView& view, GroupSlot& slot, std::size_t& visits);
  void extend_ready(const TypedView& view, GroupSlot& slot, std::size_t& visits);
};

}  // namespace queen::store::detail
