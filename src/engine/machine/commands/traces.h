// Storing and expiring trace events.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// Stores a trace event.
struct TraceCommand {
  static constexpr std::size_t kCommandId = 15;
  using Outcome = struct TraceOutcome;
  std::optional<Pid> pid;
  std::string transaction_id;
  store::TraceRow row;  // the event to store; the planner sets its created_at

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const;
  bool grows() const { return true; }
};
BOOST_DESCRIBE_STRUCT(TraceCommand, (), (pid, transaction_id, row))

struct TraceOutcome {
  static constexpr std::size_t kOutcomeId = 13;
  bool stored = false;  // false if the event names a partition that the tenant does not have
};
BOOST_DESCRIBE_STRUCT(TraceOutcome, (), (stored))

// Drops traces that are older than their retention, oldest first.
struct TraceExpireCommand {
  static constexpr std::size_t kCommandId = 16;
  using Outcome = struct TraceExpireOutcome;
  std::int64_t retention_us = 0;
  std::uint32_t limit = 512;

  void check(CommandRules& rules) const { rules.within("retention_us", retention_us, 0); }
  std::uint64_t estimated_bytes() const { return kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(TraceExpireCommand, (), (retention_us, limit))

struct TraceExpireOutcome {
  static constexpr std::size_t kOutcomeId = 14;
  bool more = false;
};
BOOST_DESCRIBE_STRUCT(TraceExpireOutcome, (), (more))

using TraceFamily = Family<TraceCommand, TraceExpireCommand>;

namespace detail {
TraceOutcome plan(Cycle&, const Command&, const TraceCommand&);
TraceExpireOutcome plan(Cycle&, const Command&, const TraceExpireCommand&);
}  // namespace detail

}  // namespace queen::machine
