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

// Points a copy of a stored cursor at the group's lowest redriven message, by setting `committed` just before
// it, so that the usual pop and ack code handles that message. The cursor must have `redrive` and no live
// lease.
void turn_to_redriven(const View& view, Pid pid, std::string_view group, store::CursorRow& row);

// Stores a cursor that a pop or ack has changed. If it points at redriven messages, this deletes those that
// it has passed, and restores its committed offset among the partition's unread messages.
void emit_head_cursor(Cycle& cycle, CursorSet&& set);

// After a seek back, a group can complete a message that it failed before. This function deletes the group's
// dead letters and redriven rows for the delivered messages that `set` commits, so that no redrive repeats
// them. `before` and `set.row` are the old and new cursor in the form that to_head_cursor() gives; call it
// before emit_head_cursor(). `completed` returns false for a message that has just failed again, whose rows
// stay.
void forget_failures(
    Cycle& cycle, const store::Queue& queue, const store::CursorRow& before, CursorSet& set,
    FunctionRef<bool(std::int64_t offset)> completed = [](std::int64_t) { return true; });

// Returns whether committing the offsets `first` to `last` would delete too many of the group's dead letters
// and redriven messages for one command. Only an ack without a lease needs this check, because it can commit
// a million messages at once.
bool passes_too_many_failures(Cycle& cycle, Pid pid, std::string_view group, std::int64_t first,
                              std::int64_t last);

// Visits the group's redriven messages from offset `from` on, in order, until `visit` returns false.
void each_redriven(const View& view, Pid pid, std::string_view group, std::int64_t from,
                   FunctionRef<bool(std::int64_t offset, const store::RedrivenHead& row)> visit);

// Returns whether the group has a redriven message at `offset` whose row holds the payload itself, instead of
// referring to the log.
bool has_redriven_copy(const View& view, Pid pid, std::string_view group, std::int64_t offset);
// For a redriven message that has failed again: copies the payload and ids that its row holds into the new
// dead letter. Returns false if there is no such row, or it has no payload.
bool keep_redriven_copy(const View& view, store::DeadLetterRow& dead_letter);

// Deletes up to `limit` of the group's redriven messages, and ends a lease on them. Returns their number.
std::size_t drop_redriven(Cycle& cycle, Pid pid, const SharedBytes& group, std::size_t limit);
// For a group that is being deleted: turns its redriven messages back into dead letters, because they may
// have no other copy. Returns how much of the row budget `limit` it has spent; a message with a large payload
// counts as several.
std::size_t return_redriven(Cycle& cycle, const Command& command, Pid pid, const SharedBytes& group,
                            std::size_t limit);

}  // namespace queen::machine::detail
