// The typed half of the store: partitions, cursors, appends and counters in arrays by id, and the indexes
// that are derived from them (names, a queue's partitions, leases and ready sets). Store adds the ordered
// tables and the lock, whose rules apply here too.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/unique_function.h"
#include "store/schema/integrity.h"
#include "store/schema/view.h"

namespace queen::store {

// Returns the memory that a row counts for in its tenant's usage. `row_bytes` is the size of key plus value.
constexpr std::int64_t charged_bytes(std::size_t row_bytes) {
  // Memory per row besides key and value: its checksum and offset.
  constexpr std::int64_t kOverheadBytes = 16;
  return static_cast<std::int64_t>(row_bytes) + kOverheadBytes;
}
using MemoryByTenant = std::map<std::string, std::int64_t>;

class Delta;
struct DeltaRow;
namespace detail {
class MemoryAccounts;
struct TypedState;
}  // namespace detail

// With VerifyReads::yes, reading a corrupt row aborts the process.
enum class VerifyReads : bool { no, yes };

struct TableSize {
  std::size_t rows = 0, bytes = 0;
};

class TypedTables : public View {
 public:
  ~TypedTables() override;

  const Queue* queue(QueueId id) const final;
  const Queue* find_queue(std::string_view tenant, std::string_view name) const final;
  QueueCounters counters(QueueId id) const final;
  const Group* group(GroupId id) const final;
  const Group* find_group(QueueId queue, std::string_view name) const final;
  std::size_t cursor_count(GroupId id) const final;
  std::optional<Partition> partition(Pid pid) const final;
  std::string_view partition_name(Pid pid) const final;
  std::optional<Pid> find_partition(QueueId queue, std::string_view name) const final;
  std::optional<Pid> next_pid(Pid from) const final;
  std::optional<Pid> next_partition(QueueId queue, Pid from) const final;
  std::optional<CursorRow> cursor(Pid pid, GroupId group) const final;
  void each_cursor(Pid pid, VisitCursor visit) const final;
  std::optional<Claim> next_claim(const LeaseId& lease, Pid from) const final;
  LiveLeases live_leases(GroupId group, std::int64_t now_us) const final;
  std::optional<AppendView> next_append(Pid pid, std::int64_t offset) const final;
  NextDue next_ready(GroupId group, Pid from, Pid end, std::int64_t now_us) const final;
  std::uint64_t next_id() const final;
  void put_queue(Queue queue) final;
  void put_counters(QueueId id, const QueueCounters& counters) final;
  void put_group(Group group) final;
  void erase_queue(QueueId id) final;
  void erase_group(GroupId id) final;
  void add_partition(Pid pid, std::string_view name, const Partition& row) final;
  void put_partition(Pid pid, const Partition& row) final;
  void erase_partition(Pid pid) final;
  void put_cursor(Pid pid, GroupId group, const CursorRow& row) final;
  void erase_cursor(Pid pid, GroupId group) final;
  void add_append(Pid pid, const AppendView& append) final;
  void drop_appends(Pid pid, std::int64_t offset) final;
  const BacklogCounters* backlog_counters(QueueId id) const final;
  void put_backlog_counters(QueueId id, std::optional<BacklogCounters> row) final;
  std::size_t index_step() const final;

  // Limits how many pairs of a partition and a group one write visits to rebuild derived indexes; `visits` is
  // at least 1. Until this is called there is no limit, and every write completes the indexes that it
  // affects.
  void set_index_step(std::size_t visits);
  // Returns whether some derived indexes have yet to be built or freed by continue_indexing().
  bool indexing() const;
  // Does a bounded amount of work (see index_step()) on the unfinished indexes of poppable partitions and
  // counts of backlog. Changes no row. Returns true if it has finished those of a queue with a backlog limit
  // (maxSize). The caller must then pause planning until all planned log entries are applied, because the
  // planner may hold a copy of the unfinished counts until then.
  bool continue_indexing();

  // Prefetches up to kPrefetchedMax partitions, with their first cursors and last appends, into the CPU
  // cache. The partitions need not exist.
  void prefetch(std::span<const Pid> pids) const;
  // Looks up the id of each named partition, but compares only the hashes of names, so an id may be wrong.
  // The queue must exist.
  void guess_pids(QueueId queue, std::span<const std::string_view> names, std::span<Pid> pids) const;

  // Returns the queue's lowest partition id from `from` on that may have been written at or after `since_us`.
  // One call examines at most a block of 64 ids. If it finds no such write there, it returns the first id of
  // the next block that has one.
  std::optional<Pid> next_written(QueueId queue, Pid from, std::int64_t since_us) const;
  // Returns the queue's lowest partition id from `from` on in which a cursor is held. It may be deleted.
  std::optional<Pid> next_held(QueueId queue, Pid from) const;
  // The same for a partition in which a group may have messages to settle, or is held.
  std::optional<Pid> next_unsettled(QueueId queue, Pid from) const;
  // Like cursor_count(), without the cursors of deleted partitions.
  std::size_t partitions_read_by(GroupId id) const;
  // Visits the queue's groups, registered or not, in no particular order.
  void each_group(QueueId queue, FunctionRef<void(const Group&)> visit) const;

  // Returns the number of rows and the accounted memory of the table of partitions, cursors or appends, in
  // constant time.
  TableSize typed_size(Keyspace keyspace) const;

  // A time at which a partition of `queue` can be popped. take_ready_changes() returns those that writes have
  // set since its last call, for waking up pops. Its result is valid until the next call, and may have
  // repeats.
  struct ReadyChange {
    QueueId queue;
    std::int64_t at_us = 0;
    auto operator<=>(const ReadyChange&) const = default;
  };
  std::vector<ReadyChange>& take_ready_changes();

  // Decodes one or more checkpoint rows of one table (partitions, cursors, appends or counters), and returns
  // a function that adds them to the store. Decoding is thread-safe. The returned functions borrow `rows` and
  // must be called in the order of tables and keys; another thread may meanwhile load a table that is kept as
  // bytes. Their errors: corrupt (names the keyspace, key and cause).
  UniqueFunction<Status()> decode_typed(std::span<const DeltaRow> rows);

  // Checks the store's in-memory indexes and counts against the rows from which they are derived. Returns a
  // line of text for each mismatch.
  std::vector<std::string> check_indexes() const;

 protected:
  explicit TypedTables(VerifyReads verify_reads);

  detail::MemoryAccounts& accounts();
  const detail::MemoryAccounts& accounts() const;
  // Adds the memory of all queues, groups, partitions, cursors and appends to their tenants in `to`. Call it
  // before charging the other tables, because it also records the tenant of each partition.
  void charge_typed(detail::MemoryAccounts& to) const;
  // Returns the sum of the checksums of the rows written since the last call.
  std::uint64_t take_typed_write_sum();

  // Finishes loading a checkpoint: decodes the tables `queues` and `groups`, ignoring rows that do not
  // decode, and builds the derived indexes.
  void end_typed_load();
  // Visits the rows of a table that is kept as structs in memory, in key order, encoded as a checkpoint
  // stores them.
  void scan_typed(Keyspace keyspace, const Visit& visit) const;

  // Estimates the number and encoded size of the partitions, cursors, appends and counters that have changed
  // since the last checkpoint began.
  TableSize typed_changes() const;
  // Starts a checkpoint of the changed rows, which collect_typed() then encodes into `out` as they are now.
  // Until it returns false, `out` must stay in place and is guarded by the write lock, because a write first
  // saves its partition's old state there. A corrupt row is given a wrong checksum, which fails the
  // checkpoint.
  void begin_typed_delta(Delta& out);
  // Encodes about `rows` more changed rows for the checkpoint in progress. Returns whether some are left.
  bool collect_typed(std::size_t rows);

  // Verifies the checksums of up to `rows_max` rows after `from`, in a table that is kept as structs, under
  // the caller's lock. A call may exceed `rows_max` by the cursors of one partition.
  Result<VerifyProgress> verify_typed(const ScanPosition& from, std::size_t rows_max) const;

 private:
  std::unique_ptr<detail::TypedState> typed_;
};

}  // namespace queen::store
