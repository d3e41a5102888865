// Builds the entries that do not come from the planner.
#pragma once

#include "machine/model/effects.h"
#include "replica/log_entry.h"

namespace queen::replica {

// Returns an entry without effects, like the one with which a new leader begins its term. `now_us` is wall
// time, and is used only to decide when the log moves on to a new file.
EntryPtr make_blank_entry(EntryIndex index, std::uint64_t term, std::int64_t now_us);
EntryPtr make_membership_entry(const Membership& membership, std::uint64_t term, std::int64_t now_us);
// Returns the placeholder that replaces a log entry that the operator has asked to skip. `decoded` is the
// decoded form of `skipped`.
EntryPtr make_skip_marker(const qlog::StoredEntry& skipped, const machine::Entry& decoded);

// Returns true if an entry from another node is well-formed, so that it is safe to write to the logs and
// recovery can read it back.
bool is_writable(const LogEntry& entry);
// Sets `bytes` and `membership` from the other fields. Errors: corrupt (a malformed membership).
Status describe(LogEntry& entry);
// Turns an entry that was read from the logs into a LogEntry, with describe(). Errors: those of describe().
Result<EntryPtr> entry_from(qlog::StoredEntry stored);

}  // namespace queen::replica
