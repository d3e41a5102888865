// Reads and writes of the typed rows (store/typed/rows.h). A lookup by id or name takes constant time, and
// none allocates.
#pragma once

#include "base/function_ref.h"
#include "store/typed/rows.h"

namespace queen::store {

// The result of a search for a partition that is due.
struct NextDue {
  std::optional<Pid> pid;
  std::int64_t later_us = kNever;  // no partition that the search passed over is due before this
  bool partial = false;            // the ready set is being built, so the search may have missed partitions

  // Takes the partition if it is due, and otherwise passes over it. Returns whether it was taken.
  bool take(Pid candidate, std::int64_t due_us, std::int64_t now_us) {
    if (due_us <= now_us && due_us != kNever)
      pid = candidate;
    else if (due_us < later_us)
      later_us = due_us;
    return pid.has_value();
  }
};

// The unexpired leases of a group, one for each partition.
struct LiveLeases {
  std::size_t count = 0;
  std::int64_t first_expiry_us = kNever;  // in the future; none expires before it
};

// A returned Queue or Group is valid until it is replaced or erased, and borrowed bytes until any partition
// changes. Neither may be used after the store's lock is released. A visitor returns false to stop, and must
// not change the view. Reads accept ids and names that do not exist.
class TypedView {
 public:
  virtual ~TypedView() = default;

  virtual const Queue* queue(QueueId id) const = 0;
  virtual const Queue* find_queue(std::string_view tenant, std::string_view name) const = 0;
  virtual QueueCounters counters(QueueId id) const = 0;

  virtual const Group* group(GroupId id) const = 0;
  virtual const Group* find_group(QueueId queue, std::string_view name) const = 0;
  virtual std::size_t cursor_count(GroupId id) const = 0;

  virtual std::optional<Partition> partition(Pid pid) const = 0;
  virtual std::string_view partition_name(Pid pid) const = 0;
  virtual std::optional<Pid> find_partition(QueueId queue, std::string_view name) const = 0;
  // Returns the lowest pid from `from` on, in any queue. This includes deleted partitions that still have
  // cursors or appends.
  virtual std::optional<Pid> next_pid(Pid from) const = 0;
  // Returns the queue's lowest pid that is at least `from`.
  virtual std::optional<Pid> next_partition(QueueId queue, Pid from) const = 0;

  // The cursors and appends of a deleted partition stay until they are collected as garbage.
  virtual std::optional<CursorRow> cursor(Pid pid, GroupId group) const = 0;
  // each_cursor() visits the cursors of a partition in the order of their groups' names.
  using VisitCursor = FunctionRef<bool(const Group& group, const CursorRow& cursor)>;
  virtual void each_cursor(Pid pid, VisitCursor visit) const = 0;
  // Returns the cursor with the lowest pid from `from` on that holds the lease, which may have expired.
  struct Claim {
    Pid pid;
    GroupId group;
  };
  virtual std::optional<Claim> next_claim(const LeaseId& lease, Pid from) const = 0;
  // Counts the group's unexpired leases. The cost is proportional to the number of its expired leases or of
  // its unexpired ones, whichever is lower.
  virtual LiveLeases live_leases(GroupId group, std::int64_t now_us) const = 0;

  // Returns the partition's first append that ends at or after `offset`.
  virtual std::optional<AppendView> next_append(Pid pid, std::int64_t offset) const = 0;

  // Finds the lowest pid in [from, end) whose ready_at() for the group is at most `now_us`.
  virtual NextDue next_ready(GroupId group, Pid from, Pid end, std::int64_t now_us) const = 0;

  // The id that the next new queue or group must have.
  virtual std::uint64_t next_id() const = 0;
  // These insert or replace. Names do not change.
  virtual void put_queue(Queue queue) = 0;
  virtual void put_counters(QueueId id, const QueueCounters& counters) = 0;
  virtual void put_group(Group group) = 0;
  // The queue must have no partition or registered group left, and the group no cursor.
  virtual void erase_queue(QueueId id) = 0;
  virtual void erase_group(GroupId id) = 0;

  // The pid must be above all earlier ones, and the name new in its queue.
  virtual void add_partition(Pid pid, std::string_view name, const Partition& row) = 0;
  // These require that the partition, the group and what is erased exist.
  virtual void put_partition(Pid pid, const Partition& row) = 0;
  virtual void erase_partition(Pid pid) = 0;
  virtual void put_cursor(Pid pid, GroupId group, const CursorRow& row) = 0;
  virtual void erase_cursor(Pid pid, GroupId group) = 0;
  // After changing a partition's appends, call put_partition(), which updates the ready sets. add_append()
  // requires offsets above all others of the partition; drop_appends() erases the appends that end below
  // `offset`.
  virtual void add_append(Pid pid, const AppendView& append) = 0;
  virtual void drop_appends(Pid pid, std::int64_t offset) = 0;
};

}  // namespace queen::store
