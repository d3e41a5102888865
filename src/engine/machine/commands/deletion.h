// Deleting queues, groups and tenants, in bounded steps.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// The estimated log bytes of one step of a deletion. The real size depends on the stored rows, so this
// assumes the most rows that a step may delete.
inline constexpr std::uint64_t kDeletionStepBytes =
    kCommandBytes + kDefaultBounds.deletion_rows * kDeletionBytes;

// One step of deleting a queue; the broker repeats it until `done`. A queue with up to Bounds::deletion_rows
// partitions and dead letters takes one step.
struct QueueDeleteCommand {
  static constexpr std::size_t kCommandId = 8;
  using Outcome = struct QueueDeleteOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::end;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  std::string queue;
  std::uint64_t pid_end = 0;  // the first partition id created after the deletion began; 0 in the first step

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kDeletionStepBytes; }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(QueueDeleteCommand, (), (queue, pid_end))

struct QueueDeleteOutcome {
  static constexpr std::size_t kOutcomeId = 7;
  bool existed = false;
  bool done = true;
  std::uint64_t pid_end = 0;  // partitions with lower ids existed when the deletion began
};
BOOST_DESCRIBE_STRUCT(QueueDeleteOutcome, (), (existed, done, pid_end))

inline bool QueueDeleteCommand::advance(const Outcome& last) {
  pid_end = last.pid_end;
  return !last.done;
}

// One step of deleting a group from a queue. Deletes at most Bounds::deletion_rows cursors.
struct GroupDeleteCommand {
  static constexpr std::size_t kCommandId = 9;
  using Outcome = struct GroupDeleteOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::deadline;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  std::string queue, group;
  bool keep_registration = false;
  std::uint64_t from_pid = 0;  // the partition id at which this step begins; from the previous step's outcome

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kDeletionStepBytes; }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(GroupDeleteCommand, (), (queue, group, keep_registration, from_pid))

struct GroupDeleteOutcome {
  static constexpr std::size_t kOutcomeId = 8;
  bool registration_deleted = false;
  std::uint32_t cursors = 0;                 // how many cursors this step has deleted
  std::optional<std::uint64_t> resume_from;  // the partition id for the next step; nullopt when done

  void add(const GroupDeleteOutcome& earlier) {
    registration_deleted |= earlier.registration_deleted;
    cursors += earlier.cursors;
  }
};
BOOST_DESCRIBE_STRUCT(GroupDeleteOutcome, (), (registration_deleted, cursors, resume_from))

inline bool GroupDeleteCommand::advance(const Outcome& last) {
  from_pid = last.resume_from.value_or(0);
  return last.resume_from.has_value();
}

// Deletes up to Bounds::deletion_rows of the rows that deleted partitions have left, and expires Kafka
// producers.
struct GarbageCommand {
  static constexpr std::size_t kCommandId = 10;
  using Outcome = struct GarbageOutcome;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes + kDefaultBounds.deletion_rows * sizeof(Pid); }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(GarbageCommand, (), ())

struct GarbageOutcome {
  static constexpr std::size_t kOutcomeId = 9;
  bool more = false;
};
BOOST_DESCRIBE_STRUCT(GarbageOutcome, (), (more))

// One step of removing every row of the command's tenant; the broker repeats it until `done`.
struct TenantPurgeCommand {
  static constexpr std::size_t kCommandId = 29;
  using Outcome = struct TenantPurgeOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::slice;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  static constexpr std::size_t kOriginalFields = 1;
  bool dry_run = false;  // only report whether the tenant has rows
  // The access rules stay and do not count as rows. Without them, a blocked subject would have its role
  // again.
  bool keeps_rules = false;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kDeletionStepBytes; }
  bool grows() const { return false; }
  bool advance(const Outcome& last) const;
};
BOOST_DESCRIBE_STRUCT(TenantPurgeCommand, (), (dry_run, keeps_rules))

struct TenantPurgeOutcome {
  static constexpr std::size_t kOutcomeId = 26;
  bool found = false;            // the tenant had rows before this step
  bool done = false;             // the tenant has no rows after this step
  std::uint64_t partitions = 0;  // how many of the tenant's partitions this step has deleted

  void add(const TenantPurgeOutcome& earlier) {
    found |= earlier.found;
    partitions += earlier.partitions;
  }
};
BOOST_DESCRIBE_STRUCT(TenantPurgeOutcome, (), (found, done, partitions))

inline bool TenantPurgeCommand::advance(const Outcome& last) const {
  return !last.done && !dry_run;
}

using DeletionFamily = Family<QueueDeleteCommand, GroupDeleteCommand, GarbageCommand, TenantPurgeCommand>;

namespace detail {
QueueDeleteOutcome plan(Cycle&, const Command&, const QueueDeleteCommand&);
GroupDeleteOutcome plan(Cycle&, const Command&, const GroupDeleteCommand&);
GarbageOutcome plan(Cycle&, const Command&, const GarbageCommand&);
TenantPurgeOutcome plan(Cycle&, const Command&, const TenantPurgeCommand&);
}  // namespace detail

}  // namespace queen::machine
