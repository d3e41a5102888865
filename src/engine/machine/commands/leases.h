// Releasing and renewing leases.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// Follows a pop, once the broker has read the leased messages. It releases or shortens the leases whose
// messages could not all be delivered and, if the pop needs no ack, commits the delivered messages.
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
  // For a pop that needs no ack (commit_on_delivery), the offset to commit in each partition. The commit
  // follows the read of the messages, so that a crash in between redelivers them instead of skipping them.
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
  // The partitions whose delivered messages could not be committed, because the lease was lost.
  std::vector<Pid> lost;
};
BOOST_DESCRIBE_STRUCT(ReleaseOutcome, (), (lost))

// Extends every unexpired lease with the given id.
struct RenewCommand {
  static constexpr std::size_t kCommandId = 19;
  using Outcome = struct RenewOutcome;
  static constexpr std::size_t kOriginalFields = 2;
  // How many partitions estimated_bytes() assumes that the lease covers, if the command lists none.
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
