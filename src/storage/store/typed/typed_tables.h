// The typed half of the store: partitions, cursors, appends and counters in arrays by id, and the indexes
// that are derived from them (names, a queue's partitions, leases and ready sets). Store adds the ordered
// tables and the lock, whose rules apply here too.
#pragma once

#include <memory>
#include <vector>

#include "base/unique_function.h"
#include "store/integrity.h"
#include "store/view.h"

namespace queen::store {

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

  // Sets index_step(), to at least 1. Until this is called there is no limit, and every write completes the
  // indexes that it affects.
  void set_index_step(std::size_t visits);
  // Returns whether continue_indexing() has work to do.
  bool indexing() const;
  // Continues to build incomplete ready sets and backlog counters, for one index_step(). Changes no row.
  // Returns true if it has completed a queue that has a maxSize. An overlay keeps its own incomplete copy of
  // that queue's counters until its changes to the queue are pruned.
  bool continue_indexing();

  // Starts loading the partitions, their first cursors and their last appends into the cache, up to
  // kPrefetchedMax of them. They need not exist.
  void prefetch(std::span<const Pid> pids) const;
  // Like find_partition() for each name, but compares only hashes, so a pid may be wrong. The queue exists.
  void guess_pids(QueueId queue, std::span<const std::string_view> names, std::span<Pid> pids) const;

  // Like next_partition(), but skips most partitions whose `last_write_at` is before `since_us`. Write times
  // are kept to about a second and for blocks of 64 pids, so a recent write makes its whole block match.
  std::optional<Pid> next_written(QueueId queue, Pid from, std::int64_t since_us) const;

  // Returns the rows of `partitions`, `cursors` or `txns` and what they are charged with, in constant time.
  TableSize typed_size(Keyspace keyspace) const;

  // Returns the times that writes have put into ready sets since the last call, for waking up pops. The
  // result is valid until the next call, and may have repeats.
  struct ReadyChange {
    QueueId queue;
    std::int64_t at_us = 0;
    auto operator<=>(const ReadyChange&) const = default;
  };
  std::vector<ReadyChange>& take_ready_changes();

  // Does the work of Store::load() in two parts, for one or more rows of the same typed table. This call
  // decodes the rows, and is thread-safe. The function that it returns borrows `rows` and adds them to the
  // store. Such functions must be called in the order that load() requires, but may run while another thread
  // loads an ordered table. Their errors: corrupt (names the keyspace, key and cause).
  UniqueFunction<Status()> decode_typed(std::span<const DeltaRow> rows);

  // Compares every derived index and count with the rows. Returns a line for each that differs.
  std::vector<std::string> check_indexes() const;

 protected:
  explicit TypedTables(VerifyReads verify_reads);

  detail::MemoryAccounts& accounts();
  const detail::MemoryAccounts& accounts() const;
  // Charges all typed rows to the accounts `to`. Call it before charging the ordered tables, because it also
  // records the tenant of each partition.
  void charge_typed(detail::MemoryAccounts& to) const;
  // Returns the sum of the checksums of the rows written since the last call.
  std::uint64_t take_typed_write_sum();

  // Reads `queues` and `groups`, ignoring rows that do not decode, and builds the indexes.
  void end_typed_load();
  // Visits the rows of a typed keyspace as a checkpoint stores them, in key order.
  void scan_typed(Keyspace keyspace, const Visit& visit) const;

  // Estimates the rows and encoded bytes that have changed since begin_typed_delta().
  TableSize typed_changes() const;
  // Starts encoding the changed rows, as they are now, into `out`, which must stay in place until
  // collect_typed() returns false. Until then a write adds its partition to `out` first, so `out` is guarded
  // by the write lock. A row that fails its checksum is added with a wrong one, which fails the checkpoint.
  void begin_typed_delta(Delta& out);
  // Encodes about `rows` more rows. Returns whether some are left.
  bool collect_typed(std::size_t rows);

  // Like Store::verify(), for a typed keyspace, under the caller's lock. A step may exceed `rows_max` by the
  // cursors of one partition.
  Result<VerifyProgress> verify_typed(const ScanPosition& from, std::size_t rows_max) const;

 private:
  std::unique_ptr<detail::TypedState> typed_;
};

}  // namespace queen::store
