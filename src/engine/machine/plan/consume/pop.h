// State and helpers shared by the files that plan a pop.
#pragma once

#include <optional>
#include <string_view>

#include "machine/plan/cycle.h"
#include "store/typed/pacing.h"

namespace queen::machine::detail {

// One queue of a pop.
struct PopTarget {
  std::string_view tenant;
  const PopCommand& pop;
  std::string_view name;                // queue name
  const store::Queue* queue = nullptr;  // null if it does not exist
  const store::Group* group = nullptr;  // null if it has no registration and no cursor
  const store::GroupRow* registration = nullptr;
  std::optional<Pid> pinned = {};  // the partition of a pinned pop, when it exists
  bool conflation = false;         // effective policy

  const store::QueueRow& options() const { return *queue->row; }
  bool paused() const { return options().pauses.stops(pop.group); }
  store::GroupId group_id() const { return group != nullptr ? group->id : store::GroupId{}; }
  CursorSet set_cursor(Pid pid, const store::CursorRow& row) const {
    return {.pid = pid,
            .group = group != nullptr ? group->name : SharedBytes(pop.group),
            .row = row,
            .queue_id = queue->hash};
  }
};

// Loads the queue, group and pinned partition into `target`, creates the queue and group where the pop
// implies it, and sets the conflation policy. Registers nothing if it requests a cold read, or for a pop by
// label. Returns an error if the group cannot pop from this queue.
std::optional<RequestError> prepare_target(Cycle& cycle, PopTarget& target, PopOutcome& out);

// The registrations of one attempt of a pop by label.
struct RegistrationStep {
  std::size_t visits = 0;  // partitions that the registrations add to ready sets
  bool more = false;       // a queue must wait for another step
  // The error of the first limit that kept the group from registering on a queue. The pop still serves the
  // other queues.
  std::optional<RequestError> refusal = {};
};
// Registers the group on an existing queue, if it is new there and the step has room.
void register_in_step(Cycle& cycle, PopTarget target, PopOutcome& out, RegistrationStep& step);

// Returns an error if the group's next message has been moved into the base of a compacted partition, from
// which pops cannot read. `cursor` is empty if the group has none in the partition.
std::optional<RequestError> check_next_in_log(const Cycle& cycle, const PopTarget& target, Pid pid,
                                              const std::optional<store::CursorRow>& cursor);

// Returns the group's initial cursor in a partition, without writing it. Returns nullopt and sets `cold_read`
// if the start must be looked up in the log.
std::optional<store::CursorRow> first_cursor(const Cycle& cycle, const PopTarget& target, Pid pid,
                                             const store::Partition& partition, ColdRead& cold_read);

struct PartitionAt {
  Pid pid;
  std::uint64_t queue_id = 0;
  const store::Partition& row;
};
// Returns the first retained offset whose timestamp is >= `since`, or last_offset + 1 if there is none.
// Returns nullopt and sets `cold_read` if that needs cold data that `known` lacks.
std::optional<std::int64_t> first_retained_since(const View& view, const ColdData& known,
                                                 const PartitionAt& at, std::int64_t since,
                                                 ColdRead& cold_read);
// Returns the row for a newly registered group. Queue mode always starts at the oldest message.
store::GroupRow new_group(const Cycle& cycle, std::string_view group, const Uuid& uuid,
                          const Subscription& subscription);

// Returns `cursor` repositioned, with its lease, retry state and metadata cleared. The last released lease is
// kept, so that a retry of an earlier ack still succeeds.
store::CursorRow moved_to(std::optional<store::CursorRow> cursor, std::int64_t committed,
                          std::int64_t now_us);

// The remaining limits of a pop, across all of its queues.
struct PopBudget {
  std::uint64_t messages = 0;
  std::uint64_t bytes = 0;
  std::size_t skipped = 0;     // ready partitions left unclaimed because a cold read is pending
  bool stopped_early = false;  // return the claims so far instead of waiting for a cold read
};

// The state of a pop while it claims partitions of one queue.
struct PopContext {
  Cycle& cycle;
  const PopTarget& target;
  PopOutcome& out;
  PopBudget& budget;
  // What the group's maxConcurrency and rateLimit still allow. Each claim reduces its `partitions` and
  // `messages`. end_claims() charges `delivered` to the group's rate limit.
  store::Allowance allowance = store::allowance_of(cycle.view, *target.queue, target.pop.group, cycle.now);
  std::uint64_t delivered = 0;

  bool full() const {
    return budget.stopped_early || budget.messages == 0 || budget.bytes == 0 || allowance.partitions == 0 ||
           allowance.messages == 0 ||
           out.claims.size() + out.cold_reads.size() + budget.skipped >= out.partitions_max;
  }
  // Requests a cold read, or ends the pop early if it already has claims.
  void request_read(const ColdRead& cold_read) {
    if (out.claims.empty())
      out.cold_reads.push_back(cold_read);
    else
      budget.stopped_early = true;
  }
  void schedule_recheck(std::int64_t at) {
    if (at < out.recheck_at.value_or(store::kNever)) out.recheck_at = at;
  }
};

// Leases the partition's available messages. If a lease, delay, window or limit blocks the partition,
// schedules a recheck for the time when that ends. The caller fills in the queue and partition names of the
// claim.
void try_claim(PopContext& pop, Pid pid);
// Charges the claims to the group's rate limit. Call it after the last try_claim() of a queue.
void end_claims(PopContext& pop);

// Moves the cursor past the messages before `oldest`, which can no longer be read. They do not count as
// consumed. Every claim starts with this (machine/model/leased_range.h).
void pass_removed(store::CursorRow& row, std::int64_t oldest);
// Clears the lease fields. The committed offset and retry state are unchanged.
void clear_lease(store::CursorRow& row);
// Settles the messages up to and including `to`, and moves the attempt marker to the next one.
void advance_cursor(store::CursorRow& row, std::int64_t to);
// Settles the messages before `offset`, and holds the partition there. The caller must end the lease.
void hold_at(store::CursorRow& row, std::int64_t offset, std::string_view error, std::int64_t now_us);
// Forgets the attempts and failures of the batch, and ends a hold.
void reset_retry_state(store::CursorRow& row);

}  // namespace queen::machine::detail
