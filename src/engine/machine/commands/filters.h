// The filters of consumer groups. model/filter_scan.h explains how a filtered group gets its messages.
#pragma once

#include "machine/commands/command.h"
#include "machine/model/filter_scan.h"

namespace queen::machine {

// The planner does not read a filter. It is the text of query::Filter::json(), or empty for none.
inline constexpr std::size_t kFilterBytesMax = 8 << 10;
inline constexpr std::size_t kFiltersPerQueueMax = 64;

// Replaces the filter of a registered group. Leases keep the messages that they have. Codes: not_found,
// bad_request, too_many_readers.
struct FilterCommand {
  static constexpr std::size_t kCommandId = 46;
  using Outcome = Nothing;
  std::string queue, group, filter;

  void check(CommandRules& rules) const {
    rules.require(filter.size() <= kFilterBytesMax, "the filter is too long");
  }
  std::uint64_t estimated_bytes() const { return 2 * kCommandBytes + filter.size(); }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(FilterCommand, (), (queue, group, filter))

// Moves a filtered group's cursors to their next matches, and leases nothing. A cursor that reaches a match
// notes that. A partition without a cursor gets one, also if its result is empty.
struct SkipCommand {
  static constexpr std::size_t kCommandId = 47;
  using Outcome = struct SkipOutcome;
  std::string queue, group;
  std::vector<ScanResult> scanned;
  ColdData cold = {};  // where the group starts in partitions in which it has no cursor

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const { return kCommandBytes * (1 + scanned.size()); }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(SkipCommand, (), (queue, group, scanned, cold))

struct SkipOutcome {
  static constexpr std::size_t kOutcomeId = 39;
  std::vector<ColdRead> cold_reads;  // data to read from disk before resubmitting; if any, nothing changed
};
BOOST_DESCRIBE_STRUCT(SkipOutcome, (), (cold_reads))

// Returns whether the cursor is known to be just before a match of the group's filter, at the offset `next`.
bool is_before_match(const store::GroupRow& group, const store::CursorRow& cursor, std::int64_t next);

void check_scans(CommandRules& rules, std::span<const ScanResult> scanned);

using FilterFamily = Family<FilterCommand, SkipCommand>;

namespace detail {
RequestResult<Nothing> plan(Cycle&, const Command&, const FilterCommand&);
SkipOutcome plan(Cycle&, const Command&, const SkipCommand&);
}  // namespace detail

}  // namespace queen::machine
