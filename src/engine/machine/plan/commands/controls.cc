#include "machine/commands/controls.h"

#include <fmt/format.h>

#include <algorithm>

#include "machine/model/lease_expiry.h"
#include "machine/model/message_place.h"
#include "machine/model/retry_policy.h"
#include "machine/model/topic.h"
#include "machine/plan/consume/pop.h"
#include "machine/plan/consume/redriven.h"
#include "machine/plan/partition_start.h"
#include "machine/plan/remnants.h"

namespace queen::machine::detail {
namespace {

// The target of a pause, unblock or purge command: a queue, and optionally one of its partitions. The pointer
// `queue` is valid until the queue's row is rewritten (QueueUpsert).
struct Controlled {
  const store::Queue* queue = nullptr;
  std::optional<Pid> pid = {};
};

RequestResult<Controlled> find_controlled(const View& view, std::string_view tenant, std::string_view queue,
                                          const std::optional<std::string>& partition) {
  Controlled out{view.find_queue(tenant, queue)};
  if (out.queue == nullptr || !out.queue->row)
    return RequestError{ErrorCode::not_found, fmt::format("queue {} does not exist", queue)};
  if (!partition) return out;
  out.pid = view.find_partition(out.queue->id, *partition);
  if (out.pid) return out;
  return RequestError{ErrorCode::not_found, fmt::format("queue {} has no partition {}", queue, *partition)};
}

// Returns the error for pausing or unblocking a Kafka consumer group. A Fetch names no group, so the broker
// can neither withhold messages from such a group nor deliver them to it again.
RequestError reads_by_offset(std::string_view group, std::string_view remedy) {
  return {ErrorCode::conflict,
          fmt::format("{} is a Kafka consumer group, which reads by offset; {}", group, remedy)};
}

// If `paused`, adds `pause` to the sorted `list`. Otherwise removes the element that has the same key.
template <class Pause, class Key>
void set_pause(std::vector<Pause>& list, Key Pause::* key, const Pause& pause, bool paused) {
  const auto at = std::ranges::lower_bound(list, pause.*key, {}, key);
  const bool listed = at != list.end() && (*at).*key == pause.*key;
  if (paused && !listed) list.insert(at, pause);
  if (!paused && listed) list.erase(at);
}

// Works out the state changes for an operator's command to unblock a consumer group in one partition, by
// ending its lease or by skipping or dead-lettering its next message.
struct Unblocker {
  Cycle& cycle;
  const Command& command;
  const UnblockCommand& body;
  const store::Queue& queue;
  const store::Group& group;
  UnblockOutcome out;
  const store::Partition partition = cycle.view.partition(out.pid).value();
  std::optional<store::CursorRow> cursor = cycle.view.cursor(out.pid, group.id);
  const bool held = cursor && cursor->held();

  RequestResult<UnblockOutcome> run() {
    const bool leased = cursor && lease_live(*cursor, cycle.now);
    if (leased && body.lease_id && cursor->worker->uuid != *body.lease_id)
      return RequestError{
          ErrorCode::conflict,
          fmt::format("leaseId {} has ended, and the partition has been leased again", body.lease_id->str())};

    if (cursor && cursor->redrive && !leased && !held && body.action != UnblockCommand::Action::release)
      turn_to_redriven(cycle.view, out.pid, body.group, *cursor);
    else if (cursor)
      to_head_cursor(*cursor);

    if (body.action != UnblockCommand::Action::release) return settle_head();
    if (held) return start_afresh();
    // Change nothing unless there is a live lease or a retry delay to end. An expired lease stays in the
    // cursor, so that the next pop counts it towards maxDeliveries.
    if (!leased && !(cursor && cursor->retry_at > cycle.now)) return out;
    cursor->retry_at.reset();
    return end_lease();
  }

  // Ends the lease and clears the retry state, so that the next message to be delivered has all of its
  // attempts.
  UnblockOutcome start_afresh() {
    reset_retry_state(*cursor);
    cursor->expiries.reset();
    return end_lease();
  }

  UnblockOutcome end_lease() {
    clear_lease(*cursor);
    emit_head_cursor(cycle,
                     CursorSet{.pid = out.pid, .group = group.name, .row = *cursor, .queue_id = queue.hash});
    out.changed = true;
    return out;
  }

  // Skips or dead-letters the message that the group would get next, or that blocks its partition.
  RequestResult<UnblockOutcome> settle_head() {
    const GroupStart start = cursor ? GroupStart{.offset = cursor->committed + 1}
                                    : GroupStart{.since_us = store::subscription_start_us(*group.row)};
    if (auto error = check_starts_in_log(cycle.view, out.pid, body.group, start)) return *error;
    if (!cursor && !start_cursor()) return out;
    if (auto error = find_head()) return *error;

    if (body.action == UnblockCommand::Action::dead_letter) {
      store::DeadLetterRow row;
      row.pid = out.pid;
      row.group = body.group;
      row.offset = out.offset;
      if (!keep_redriven_copy(cycle.view, row)) {
        out.needs_message =
            !body.message || body.message->pid != out.pid || body.message->offset != out.offset;
        if (out.needs_message) return out;
        if (auto error = take_message(row)) return *error;
      }
      add_dead_letter(std::move(row));
    }

    advance_cursor(*cursor, out.offset);
    return start_afresh();
  }

  // Creates the consumer group's missing cursor in the partition, at the offset where its first pop would
  // start. Returns false, and requests a disk read in `out`, if that offset cannot be found in memory.
  bool start_cursor() {
    ColdRead cold_read;
    const auto first = first_retained_since(cycle.view, body.cold, {out.pid, queue.hash, partition},
                                            store::subscription_start_us(*group.row), cold_read);
    if (first)
      cursor = moved_to(std::nullopt, *first - 1, cycle.now);
    else
      out.cold_reads.push_back(cold_read);
    return first.has_value();
  }

  // Sets `out.offset` to the message that the group would get next. Fails if there is none, or if the command
  // expects another offset.
  std::optional<RequestError> find_head() {
    const bool redriven = cursor->on_redriven();
    const std::int64_t first =
        std::max(cursor->committed + 1, redriven ? 0 : first_unerased(cycle.view, queue, out.pid, partition));
    if (held && first > cursor->held_offset())
      return RequestError{ErrorCode::conflict,
                          fmt::format("the held message at offset {} is no longer retained; release the "
                                      "partition to continue without it",
                                      cursor->held_offset())};
    if (first > partition.last_offset)
      return RequestError{ErrorCode::conflict,
                          fmt::format("consumer group {} has no unacknowledged message in partition {}",
                                      body.group, body.partition)};

    const bool is_filtered = group.row && !group.row->filter.empty() && !redriven;
    const bool was_delivered = held || cursor->attempt_offset == first;
    if (is_filtered && !was_delivered && !is_before_match(*group.row, *cursor, first))
      return RequestError{ErrorCode::conflict,
                          fmt::format("consumer group {} has not yet found its next match in partition {}; "
                                      "repeat the request once it has, or seek the group",
                                      body.group, body.partition)};

    // With the option `conflation`, a group is delivered only the partition's newest message. That changes
    // with every push, so the command may name any unacknowledged offset.
    const bool conflates = group.row && group.row->conflation && !redriven && !held;
    const std::int64_t last = conflates ? partition.last_offset : first;
    out.offset = std::clamp(body.offset.value_or(cursor->batch_end.value_or(last)), first, last);
    if (!body.offset || body.offset == out.offset) return std::nullopt;
    return RequestError{
        ErrorCode::conflict,
        fmt::format("offset is {}, but the head message is at {}; look at the partition again", *body.offset,
                    out.offset)};
  }

  std::optional<RequestError> take_message(store::DeadLetterRow& row) const {
    row.transaction_id = body.message->transaction_id;
    row.message_id = body.message->id;
    row.in_log = !body.message->id;
    if (!row.in_log) row.payload = body.message->payload;
    if (!row.in_log || cursor->on_redriven() || has_record(place_of(queue, partition, row.offset)))
      return std::nullopt;
    return RequestError{ErrorCode::conflict, "the message has left the log; repeat the request, or skip it"};
  }

  void add_dead_letter(store::DeadLetterRow row) {
    row.error = body.error.empty() ? "dead-lettered by an operator" : body.error;
    const auto failure = last_failure(*cursor, cycle.now);
    if (body.error.empty() && failure && failure->offset == out.offset && !failure->error.empty())
      row.error += ": " + failure->error;
    row.retry_count = cursor->batch_retry_count + expired_leases(*cursor, out.offset, cycle.now);
    row.failed_at = cycle.now;
    out.dlq_id = derived_uuid(command.request_id, "dead letter", 0);
    cycle.emit(DlqInsert{*out.dlq_id, queue.tenant, queue.name, std::move(row)});
  }
};

// Removes all messages of the partition and moves its cursors to the end. Their transaction ids stay for the
// rest of the deduplication window. Returns the number of messages.
std::int64_t empty_partition(Cycle& cycle, const store::Queue& queue, Pid pid) {
  const store::Partition row = cycle.view.partition(pid).value();
  std::vector<CursorSet> moves;
  cycle.view.each_cursor(pid, [&](const store::Group& group, const store::CursorRow& cursor) {
    if (cursor.committed < row.last_offset)
      moves.push_back({.pid = pid,
                       .group = group.name,
                       .row = moved_to(cursor, row.last_offset, cycle.now),
                       .queue_id = queue.hash});
    return true;
  });
  for (CursorSet& move : moves) cycle.emit(std::move(move));

  const std::int64_t compacted = base_records(cycle.view, pid);
  advance_start(cycle, pid, {.messages = removal_of_all(row)});
  return compacted + row.last_offset + 1 - row.log_start;
}

// Deletes the partition's redriven messages (dead letters waiting for redelivery), and subtracts them from
// `rows_left`. Returns false if that reaches 0, so that more may remain.
bool purge_redriven(Cycle& cycle, Pid pid, std::size_t& rows_left) {
  std::vector<SharedBytes> groups;
  cycle.view.each_cursor(pid, [&](const store::Group& group, const store::CursorRow& cursor) {
    if (cursor.redrive) groups.push_back(group.name);
    return true;
  });
  for (const SharedBytes& group : groups) rows_left -= drop_redriven(cycle, pid, group, rows_left);
  return rows_left > 0;
}

void purge_queue(Cycle& cycle, const store::Queue& queue, Unmirrored unmirrored, PurgeOutcome& out) {
  // The work of one step of the purge is limited. Each partition counts as one update of its own row, plus
  // one for each consumer group, whose set of partitions with messages to deliver must be updated too.
  const std::size_t fan_out = 1 + fan_out_of(cycle, queue.tenant, queue.name);
  const std::size_t effects_before = cycle.entry.effects.size();

  const std::size_t step = cycle.bounds.purge_rows;
  std::size_t visits = 0, rows_left = step;
  store::each_pid(cycle.view, queue.id, Pid{out.from_pid}, [&](Pid pid) {
    if (pid.value >= out.pid_end) return false;
    out.from_pid = pid.value;
    out.done = std::max(visits, cycle.entry.effects.size() - effects_before) < step &&
               purge_redriven(cycle, pid, rows_left);
    if (out.done) out.messages += static_cast<std::uint64_t>(empty_partition(cycle, queue, pid));
    if (out.done && unmirrored == Unmirrored::lose) drop_remnant(cycle, pid);
    visits += fan_out;
    return out.done;
  });
}

// Does a bounded part of the work of deleting a partition, and sets `out.done` if that was the last. The dead
// letters are deleted first. Then the partition is marked as deleted; garbage collection removes its other
// rows later.
void delete_partition(Cycle& cycle, const Command& command, const Controlled& what, Unmirrored unmirrored,
                      PurgeOutcome& out) {
  const Pid pid = *what.pid;
  const store::PartitionRow row = store::named_partition(cycle.view, pid).value();
  const std::size_t step = cycle.bounds.purge_rows;

  std::vector<Uuid> ids;
  store::kDlqByPos.each(cycle.view, store::kDlqByPos.prefix(pid), [&](const std::vector<Uuid>& of_message) {
    std::ranges::copy(of_message, std::back_inserter(ids));
    return ids.size() <= step;
  });
  out.done = ids.size() <= step;
  out.dead_letters = std::min(ids.size(), step);
  for (std::size_t i = 0; i < out.dead_letters; ++i) cycle.emit(DlqDelete{row.tenant, row.queue, ids[i]});
  if (!out.done) return;

  out.messages = static_cast<std::uint64_t>(row.last_offset + 1 - row.log_start);
  const Uuid queue_uuid = what.queue->row->uuid;
  end_pause(cycle, command, {row.queue, std::nullopt, row.partition});
  prepare_removal(cycle, {pid}, unmirrored);
  cycle.emit(GarbageAdd{queue_uuid, cycle.now, {pid}});
}

}  // namespace

RequestResult<PauseOutcome> plan(Cycle& cycle, const Command& command, const PauseCommand& body) {
  using store::Pauses;
  const auto found = find_controlled(cycle.view, command.tenant, body.queue, body.partition);
  if (!found) return found.error();

  store::QueueRow row = *found->queue->row;
  Pauses& pauses = row.pauses;
  if (body.group) {
    const store::Group* group = cycle.view.find_group(found->queue->id, *body.group);
    if (body.paused && group != nullptr && group->commits_offsets())
      return reads_by_offset(*body.group, "pause or stop its consumers");
    if (!pauses.of_group(*body.group) && group == nullptr)
      return RequestError{ErrorCode::not_found,
                          fmt::format("queue {} has no consumer group {}", body.queue, *body.group)};
    set_pause(pauses.groups, &store::GroupPause::group, {*body.group, cycle.now}, body.paused);
  } else if (found->pid) {
    set_pause(pauses.partitions, &store::PartitionPause::pid, {*found->pid, cycle.now}, body.paused);
  } else if (body.paused != pauses.queue.has_value()) {
    pauses.queue = body.paused ? std::optional(cycle.now) : std::nullopt;
  }

  if (pauses.groups.size() > Pauses::kGroupsMax || pauses.partitions.size() > Pauses::kPartitionsMax)
    return RequestError{ErrorCode::conflict,
                        fmt::format("at most {} groups and {} partitions of a queue can be paused; resume "
                                    "one, or pause the queue",
                                    Pauses::kGroupsMax, Pauses::kPartitionsMax)};

  if (pauses == found->queue->row->pauses) return PauseOutcome{.changed = false};
  cycle.emit(QueueUpsert{command.tenant, body.queue, std::move(row)});
  return PauseOutcome{.changed = true};
}

void end_pause(Cycle& cycle, const Command& command, PauseCommand pause) {
  pause.paused = false;
  // The error can be ignored: it only means that the group or partition does not exist, and so is not paused.
  [[maybe_unused]] const auto ended = plan(cycle, command, pause);
}

RequestResult<UnblockOutcome> plan(Cycle& cycle, const Command& command, const UnblockCommand& body) {
  const auto found = find_controlled(cycle.view, command.tenant, body.queue, body.partition);
  if (!found) return found.error();
  const store::Group* group = cycle.view.find_group(found->queue->id, body.group);
  if (group == nullptr || (!group->row && !cycle.view.cursor(*found->pid, group->id)))
    return RequestError{ErrorCode::not_found,
                        fmt::format("consumer group {} does not read partition {} of queue {}", body.group,
                                    body.partition, body.queue)};
  if (group->commits_offsets()) return reads_by_offset(body.group, "stop its consumers, and seek");
  return Unblocker{cycle, command, body, *found->queue, *group, {*found->pid}}.run();
}

RequestResult<PurgeOutcome> plan(Cycle& cycle, const Command& command, const PurgeCommand& body) {
  const bool first_step = body.pid_end == 0;
  PurgeOutcome out{.from_pid = body.from_pid, .pid_end = first_step ? cycle.log.next_pid : body.pid_end};
  const auto found = find_controlled(cycle.view, command.tenant, body.queue, body.partition);
  if (!found && first_step) return found.error();
  // The queue or partition was deleted, and perhaps recreated, since the previous step. What the purge was
  // meant for is gone, so report it as done.
  if (!found || found->pid >= Pid{out.pid_end}) return out;

  store::QueueRow options = *found->queue->row;
  if (found->pid && is_numbered_partition(cycle.view, *found->queue, *found->pid))
    return RequestError{ErrorCode::conflict,
                        "Kafka consumers would miss records if the offsets of this partition restarted; "
                        "erase it, delete its records, or purge the queue"};
  if (found->pid && options.read_beyond_retention)
    return RequestError{
        ErrorCode::conflict,
        "the offsets of a queue with readBeyondRetention never restart; erase the partition instead"};
  if (const auto sink = body.force ? std::nullopt : sink_behind(cycle, *found->queue, found->pid))
    return RequestError{ErrorCode::not_mirrored_yet,
                        fmt::format("sink {} has not committed the newest messages; wait for its next "
                                    "window, or set force, and the lake will record them as lost",
                                    *sink)};

  const Unmirrored unmirrored = body.force ? Unmirrored::lose : Unmirrored::keep;
  if (found->pid)
    delete_partition(cycle, command, *found, unmirrored, out);
  else
    purge_queue(cycle, *found->queue, unmirrored, out);

  if (options.read_beyond_retention) {
    options.removed_before = std::max(cycle.now, cycle.view.counters(found->queue->id).last_push_us);
    if (first_step) options.purged_before = cycle.view.counters(found->queue->id).last_push_us + 1;
    if (first_step || out.done) cycle.emit(QueueUpsert{command.tenant, body.queue, std::move(options)});
  }
  return out;
}

}  // namespace queen::machine::detail
