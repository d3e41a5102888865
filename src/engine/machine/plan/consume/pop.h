// State and helpers shared by the files that plan a pop.
#pragma once

#include <optional>
#include <string_view>

#include "machine/plan/cycle.h"
#include "store/typed/pacing.h"

namespace queen::machine::detail {

// One queue that a pop reads, with the rows of the pop's consumer group in it.
struct PopTarget {
  std::string_view tenant;
  const PopCommand& pop;
  std::string_view name;                // queue name
  const store::Queue* queue = nullptr;  // null if the queue does not exist
  const store::Group* group = nullptr;  // null if the group has no registration and no cursor in the queue
  const store::GroupRow* registration = nullptr;
  std::optional<Pid> pinned = {};  // the partition that the pop names, if it names one that exists
  bool conflation = false;         // whether the pop delivers only the newest message of each partition

  const store::QueueRow& options() const { return *queue->row; }
  bool paused() const { return options().pauses.stops(pop.group); }
  bool filtered() const { return registration != nullptr && !registration->filter.empty(); }
  store::GroupId group_id() const { return group != nullptr ? group->id : store::GroupId{}; }
  CursorSet set_cursor(Pid pid, const store::CursorRow& row) const {
    return {.pid = pid,
            .group = group != nullptr ? group->name : SharedBytes(pop.group),
            .row = row,
            .queue_id = queue->hash};
  }
};

// Looks up the pop's queue, consumer group and partition (if it names one), and stores them in `target`, with
// whether conflation applies. Creates a missing queue or group if the pop calls for that. The group is not
// registered yet if a read from disk is needed first, or if the pop selects queues by namespace or task.
// Returns an error if the group cannot pop from this queue.
std::optional<RequestError> prepare_target(Cycle& cycle, const Command& command, PopTarget& target,
                                           PopOutcome& out);

// Tracks the work of registering a group on the queues that a pop by namespace or task matches, so that one
// command does a bounded amount of it.
struct RegistrationStep {
  // The total of partitions in the queues on which this command has registered the group so far.
  std::size_t visits = 0;
  // Set if this command had no room to register the group on some queue, so another must follow.
  bool more = false;
  // The error of the first limit that kept the group from registering on a queue. The pop still serves the
  // other queues.
  std::optional<RequestError> refusal = {};
};
// Registers the pop's group on an existing queue if it is new there. If `step` has no room for the work of
// indexing the queue's partitions, it sets `step.more` instead.
void register_in_step(Cycle& cycle, PopTarget target, PopOutcome& out, RegistrationStep& step);

// Returns an error if the group's next message is among the partition's compacted records, which pops cannot
// read. `cursor` is empty if the group has none in the partition.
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
// Like store::first_readable(), but not below an erasure. What a command has read from the lake may be from
// before that, and the log has the erased records until its files are purged.
std::int64_t first_unerased(const View& view, const store::Queue& queue, Pid pid,
                            const store::Partition& partition);
// Returns the first retained offset whose timestamp is >= `since`, or last_offset + 1 if there is none. If
// that needs data from disk that `known` lacks, returns nullopt and sets `cold_read` to the read to make.
std::optional<std::int64_t> first_retained_since(const View& view, const ColdData& known,
                                                 const PartitionAt& at, std::int64_t since,
                                                 ColdRead& cold_read);
// Returns the row for a newly registered consumer group. The default group (kQueueMode) ignores
// `subscription`, and always starts at the oldest message.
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
  std::size_t skipped = 0;  // partitions with messages that the pop leaves until its reads from disk are done
  bool stopped_early = false;  // the pop visits no more partitions, and returns what it has leased so far
};

// The state of a pop while it leases partitions of one queue.
struct PopContext {
  Cycle& cycle;
  const PopTarget& target;
  PopOutcome& out;
  PopBudget& budget;
  // What the group's maxConcurrency and rateLimit still allow. Each leased partition reduces its `partitions`
  // and `messages`. end_claims() charges `delivered` to the group's rate limit.
  store::Allowance allowance = store::allowance_of(cycle.view, *target.queue, target.pop.group, cycle.now);
  std::uint64_t delivered = 0;
  std::size_t scans_max = kScanPartitionsMax;

  // A pop that must be submitted again leases nothing, because it would lose those claims. Once it has had a
  // scan, it gives up further ones for a claim. Otherwise a stream of messages that do not match would keep
  // it from every match.
  bool awaits_broker() const {
    return !out.cold_reads.empty() || (!out.scans.empty() && target.pop.scanned.empty());
  }
  bool full() const {
    return (target.filtered() && out.scans.size() >= scans_max) || budget.stopped_early ||
           budget.messages == 0 || budget.bytes == 0 || allowance.partitions == 0 ||
           allowance.messages == 0 ||
           out.claims.size() + out.cold_reads.size() + budget.skipped >= out.partitions_max;
  }
  // Asks the broker to read data from disk and resubmit the pop. If the pop has already leased messages, it
  // ends early instead, and returns those. So it does if it has asked for scans.
  void request_read(const ColdRead& cold_read) {
    if (out.claims.empty() && out.scans.empty())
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
// Charges the messages that the pop has leased to the group's rate limit. Call it after the last try_claim()
// of a queue.
void end_claims(PopContext& pop);

// Moves the cursor past the messages before `oldest`, which can no longer be read. They do not count as
// consumed. It is called before every new lease (machine/model/leased_range.h).
void pass_removed(store::CursorRow& row, std::int64_t oldest);
// Moves the cursor past the messages that do not match, as far as `result` shows them. That must cover the
// cursor's next message. Returns whether the cursor is then before a match.
bool pass_to_match(store::CursorRow& row, const ScanResult& result);
// Returns why a group may not have the filter in `wanted`.
std::optional<RequestError> check_filter(const View& view, const GroupUpsert& wanted);
// Gives the registered group `known` another filter, or none, or returns why it cannot have that.
std::optional<RequestError> replace_filter(Cycle& cycle, GroupUpsert known, std::string_view filter);
// Clears the lease fields. The committed offset and retry state are unchanged.
void clear_lease(store::CursorRow& row);
// Commits the messages up to and including `to`, and the leased ones after it that do not match the group's
// filter. The count of delivery attempts then applies to the next message.
void advance_cursor(store::CursorRow& row, std::int64_t to);
// Commits the messages before `offset`, and blocks the partition at that message until an operator frees it.
// The caller must end the lease.
void hold_at(store::CursorRow& row, std::int64_t offset, std::string_view error, std::int64_t now_us);
// Clears the cursor's delivery attempts, retries, last failure and retry delay. This also frees a partition
// that hold_at() has blocked.
void reset_retry_state(store::CursorRow& row);

}  // namespace queen::machine::detail
