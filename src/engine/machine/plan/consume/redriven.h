// Delivers redriven messages (docs/internals/redrive.md). They are rows of `redriven`, and share the lease of
// the group's cursor, so that a partition still has one holder.
//
// Pop, ack and the controls work on a head cursor: a copy of the stored cursor whose `committed` is just
// before the message that is delivered next, whether that message is redriven or unread. The same code thus
// serves both kinds of message. to_head_cursor() makes a head cursor, and emit_head_cursor() stores it.
#pragma once

#include "machine/model/retry_policy.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// Returns whether the group that failed the message still exists, and has a cursor in its partition.
//
// A dead letter outlives its group, whose name can then be used again, also for another kind of group. Log
// time tells the two apart: it increases with every entry, a group fails messages only after it was created,
// and its successor is created after the last of those failures. If one entry holds the failure, the deletion
// and the creation, the commands were concurrent, and the dead letter counts as the successor's.
//
// Queues and partitions need no such rule. Their dead letters are deleted with them, and no pid is used
// twice.
bool is_of_current_group(const View& view, const store::DeadLetterHead& dead_letter);

// Sets `committed`, in a copy of a stored cursor, to just before the group's first redriven message (a dead
// letter queued for redelivery), so that the usual pop and ack code handles that message next. The cursor's
// field `redrive` must be set, and it must have no unexpired lease.
void turn_to_redriven(const View& view, Pid pid, std::string_view group, store::CursorRow& row);

// Stores a cursor that a pop or ack has changed. If its `committed` was moved back to redeliver dead letters,
// this deletes those that it has now passed, and restores the group's real committed offset.
void emit_head_cursor(Cycle& cycle, CursorSet&& set);

// After seeking back, a group can complete a message that it failed before. For the delivered messages that
// `set` commits, this deletes the group's dead letters, including those queued for redelivery, so that they
// are not delivered again. A message for which `completed` returns false has just failed again, and keeps
// them.
// `before` and `set.row` are the old and new cursor, both converted by to_head_cursor(). Call this before
// emit_head_cursor() stores the cursor.
void forget_failures(
    Cycle& cycle, const store::Queue& queue, const store::CursorRow& before, CursorSet& set,
    FunctionRef<bool(std::int64_t offset)> completed = [](std::int64_t) { return true; });

// Committing an offset deletes the group's dead letter for it, even one queued for redelivery. Returns
// whether committing `first` to `last` would delete too many for one command. Only an ack without a lease
// needs this check, because it can commit a million messages at once.
bool passes_too_many_failures(Cycle& cycle, Pid pid, std::string_view group, std::int64_t first,
                              std::int64_t last);

// Visits the group's dead letters that are queued for redelivery (redriven), in order from offset `from`,
// until `visit` returns false.
void each_redriven(const View& view, Pid pid, std::string_view group, std::int64_t from,
                   FunctionRef<bool(std::int64_t offset, const store::RedrivenHead& row)> visit);

// Returns whether the group has a dead letter queued for redelivery at `offset` that has its own copy of the
// payload, instead of referring to the log.
bool has_redriven_copy(const View& view, Pid pid, std::string_view group, std::int64_t offset);
// Called when a redelivered dead letter fails again. If it had its own copy of the payload, copies that and
// the message's ids into the new `dead_letter`; otherwise returns false.
bool keep_redriven_copy(const View& view, store::DeadLetterRow& dead_letter);

// Deletes up to `limit` of the group's dead letters that are queued for redelivery, and ends any lease on
// them. Returns how many it deleted.
std::size_t drop_redriven(Cycle& cycle, Pid pid, const SharedBytes& group, std::size_t limit);
// Turns the messages that a group has queued for redelivery (redriven) back into ordinary dead letters.
// Called when the group can no longer get them, because they may have no other copy; `error` says why.
// Handles up to `limit` messages and returns how many; one with a large payload counts as several.
std::size_t return_redriven(Cycle& cycle, const Command& command, Pid pid, const SharedBytes& group,
                            std::string_view error, std::size_t limit);

}  // namespace queen::machine::detail
