// Decides whether a queue has a latest table, which messages its next refresh takes, and whether readers may
// see the result. No I/O.
//
// A version is published only if it is the result of all messages before its time:
//
//   - The history table is complete through that time, and its losses until then have been counted. An entry
//     of the log has one time, so none is split.
//   - No message is known to be missing, or an operator has accepted that.
//   - Nor is it known to have the events of several tables, or rows that a rebuild would change. If that
//     rebuild loses nothing, it begins by itself.
//   - For a source, the time is in a period that the source vouches for (machine/model/checked_tables.h).
//
// Each copy of all rows of a source begins a new version, from the time of that copy. Every row that exists
// has had an event since then, so older messages do not count, and it does not matter if some are missing.
#pragma once

#include "latest/situation.h"

namespace queen::latest {

struct Table {
  std::optional<Pointer> pointer = {};  // unset if the queue has none
  std::optional<State> state = {};      // unset if the table is off, or that object is damaged
  std::string damage = {};              // names an object of the table that is missing or corrupt

  bool is_on() const { return pointer && !pointer->is_off(); }
};

struct Plan {
  enum class Action : std::uint8_t { none, turn_off, refresh };
  Action action = Action::none;

  // Of a refresh.
  Definition definition = {};
  bool begins_anew = false;
  std::int64_t from = 0, to = 0;
  std::optional<Gap> gap = {};  // a new one
  bool publishes = false;
  bool checks_decodings = false;  // see decodings.h
  std::int64_t noticed_at = 0;    // for what the refresh finds; no operator has accepted that yet
  // The source's table as it was checked; unset for any other key.
  std::optional<machine::CheckedTable> source = {};

  std::int64_t needs_history_from = INT64_MAX;
  std::optional<sink::LatestStatus> status = {};  // before the action
};

Plan plan_for(const Situation& situation, const Table& table);
// Returns whether an operator has since turned off the table with this definition, or asked for another.
bool is_superseded(const Definition& definition, const Request& request);

// Rule 7 of docs/internals/latest.md: the files that a table has replaced wait for the grace period, and
// their size limits how often it is refreshed.
struct Allowance {
  std::uint64_t bytes_for_any_table = 0;
  std::optional<std::uint64_t> volume_bytes = {};  // of a directory
  std::uint64_t unswept_by_other_tables = 0;
  std::int64_t grace_us = 0;
};
// Returns how many of the table's replaced bytes count against the allowance of other tables.
std::uint64_t charged_bytes(const Pointer& pointer, const Allowance& allowance);
// Returns how long after the last refresh the next one may begin, in µs.
std::int64_t refresh_interval_us(const Pointer& pointer, const Allowance& allowance);

// A grace period has this many marks, so an object is deleted at most that part of it late.
inline constexpr std::int64_t kMarksPerGrace = 8;

}  // namespace queen::latest
