// Releasing and renewing leases.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// Releases, shortens or commits the leases that a pop has taken, depending on which of their messages the
// broker could deliver.
struct ReleaseCommand {
  static constexpr std::size_t kCommandId = 2;
  using Outcome = struct ReleaseOutcome;
  std::string group;
  Uuid lease_id;
  // The leased partitions from which nothing was delivered. Their lease is released, the cursor does not move
  // and the delivery attempt is not counted.
  std::vector<Pid> pids;
  struct End {
    Pid pid;
    std::int64_t delivered = -1;  // last offset delivered
  };
  // The leased partitions that were delivered only in part, because a later message was unreadable. Their
  // lease is shortened to the delivered messages.
  std::vector<End> truncated;
  // The partitions to commit for a pop with commit_on_delivery. They are committed only after their messages
  // were read, so that a crash in between redelivers the messages instead of skipping them.
  std::vector<End> settled;

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const {
    return kCommandBytes * (1 + pids.size() + truncated.size() + settled.size());
  }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(ReleaseCommand::End, (), (pid, delivered))
BOOST_DESCRIBE_STRUCT(ReleaseCommand, (), (group, lease_id, pids, truncated, settled))

struct ReleaseOutcome {
  static constexpr std::size_t kOutcomeId = 15;
  std::vector<Pid> lost;  // partitions of ReleaseCommand::settled left uncommitted because the lease was lost
};
BOOST_DESCRIBE_STRUCT(ReleaseOutcome, (), (lost))

// Extends every unexpired lease with the given id.
struct RenewCommand {
  static constexpr std::size_t kCommandId = 19;
  using Outcome = struct RenewOutcome;
  static constexpr std::size_t kOriginalFields = 2;
  // Partitions assumed per lease id, for estimated_bytes().
  static constexpr std::uint64_t kPartitionsMax = 64;
  std::string lease_id;        // unparsed, as the client sent it
  std::int64_t seconds = 60;   // the leases last at least this long from now; 1..2^31-1
  std::vector<Pid> pids = {};  // if not empty, renew only the leases in these partitions; sorted

  void check(CommandRules& rules) const { rules.within("seconds", seconds, 1, INT32_MAX); }
  std::uint64_t estimated_bytes() const {
    return kCommandBytes * (1 + (pids.empty() ? kPartitionsMax : pids.size()));
  }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(RenewCommand, (), (lease_id, seconds, pids))

struct RenewOutcome {
  static constexpr std::size_t kOutcomeId = 18;
  std::uint32_t renewed = 0;               // number of partitions whose lease was renewed
  std::optional<std::int64_t> expires_at;  // earliest expiry among the renewed leases
};
BOOST_DESCRIBE_STRUCT(RenewOutcome, (), (renewed, expires_at))

using LeaseFamily = Family<ReleaseCommand, RenewCommand>;

namespace detail {
ReleaseOutcome plan(Cycle&, const Command&, const ReleaseCommand&);
RenewOutcome plan(Cycle&, const Command&, const RenewCommand&);
}  // namespace detail

}  // namespace queen::machine
