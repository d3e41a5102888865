// What an operator does about a stuck or unwanted message: pausing delivery, freeing a partition, and
// purging. Each command fails with not_found for an unknown queue, partition or group.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// Stops or allows new leases: of a group, in a partition, or if neither is named, in the whole queue. Codes:
// conflict (the queue has the most pauses that store::Pauses allows).
struct PauseCommand {
  static constexpr std::size_t kCommandId = 31;
  using Outcome = struct PauseOutcome;
  std::string queue;
  std::optional<std::string> group, partition;  // at most one
  bool paused = true;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return 2 * kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(PauseCommand, (), (queue, group, partition, paused))

struct PauseOutcome {
  static constexpr std::size_t kOutcomeId = 28;
  bool changed = false;
};
BOOST_DESCRIBE_STRUCT(PauseOutcome, (), (changed))

// Ends a group's lease, retry delay or hold in one partition. `skip` and `dead_letter` also settle the head
// message, which is the held message or else the one that the group would get next. Codes: conflict (there is
// no head message, or `offset` or `lease_id` is out of date).
struct UnblockCommand {
  static constexpr std::size_t kCommandId = 32;
  using Outcome = struct UnblockOutcome;
  enum class Action : std::uint8_t { release, skip, dead_letter };
  // What a dead letter needs from the log. The broker reads it when the outcome asks for it.
  struct Message {
    static constexpr std::size_t kOriginalFields = 3;
    Pid pid;
    std::int64_t offset = 0;
    std::string transaction_id;
    // `id` and `payload` are set if the message was read from the lake, so that its dead letter needs a copy.
    std::optional<Uuid> id = {};
    Bytes payload = {};
  };

  std::string queue, partition, group;
  Action action = Action::release;
  std::optional<std::int64_t> offset = {};  // the expected head message; not for `release`
  std::optional<Uuid> lease_id = {};        // the expected lease, if the group has one
  std::string error = {};                   // of the dead letter; by default the message's last error
  std::optional<Message> message = {};
  ColdData cold = {};  // results of earlier cold reads

  void check(CommandRules& rules) const { rules.cold_data(cold); }
  std::uint64_t estimated_bytes() const {
    return 3 * kCommandBytes + error.size() +
           (message ? message->transaction_id.size() + message->payload.size() : 0);
  }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_ENUM(UnblockCommand::Action, release, skip, dead_letter)
BOOST_DESCRIBE_STRUCT(UnblockCommand::Message, (), (pid, offset, transaction_id, id, payload))
BOOST_DESCRIBE_STRUCT(UnblockCommand, (),
                      (queue, partition, group, action, offset, lease_id, error, message, cold))

struct UnblockOutcome {
  static constexpr std::size_t kOutcomeId = 29;
  Pid pid;
  bool changed = false;
  std::int64_t offset = -1;  // of the head message; -1 for `release`
  std::optional<Uuid> dlq_id = {};
  bool needs_message = false;             // nothing changed; resubmit with the message at `offset`
  std::vector<ColdRead> cold_reads = {};  // if not empty, nothing changed; read and resubmit
};
BOOST_DESCRIBE_STRUCT(UnblockOutcome, (), (pid, changed, offset, dlq_id, needs_message, cold_reads))

// One step of removing a queue's messages, as retention would, and ending their leases. With `partition`, it
// is one step of deleting that partition with its cursors and dead letters. The broker repeats it until
// `done`. Codes: not_mirrored_yet.
struct PurgeCommand {
  static constexpr std::size_t kCommandId = 33;
  using Outcome = struct PurgeOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::end;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  std::string queue;
  std::optional<std::string> partition = {};
  bool force = false;                       // purge even if a sink has not committed the messages
  std::uint64_t from_pid = 0, pid_end = 0;  // from the previous step's outcome

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes * (1 + kDefaultBounds.purge_rows); }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(PurgeCommand, (), (queue, partition, force, from_pid, pid_end))

struct PurgeOutcome {
  static constexpr std::size_t kOutcomeId = 30;
  std::uint64_t messages = 0, dead_letters = 0;  // removed by this step
  bool done = true;
  std::uint64_t from_pid = 0;
  std::uint64_t pid_end = 0;  // excludes partitions created after the first step

  void add(const PurgeOutcome& earlier) {
    messages += earlier.messages;
    dead_letters += earlier.dead_letters;
  }
};
BOOST_DESCRIBE_STRUCT(PurgeOutcome, (), (messages, dead_letters, done, from_pid, pid_end))

inline bool PurgeCommand::advance(const Outcome& last) {
  from_pid = last.from_pid;
  pid_end = last.pid_end;
  return !last.done;
}

using ControlFamily = Family<PauseCommand, UnblockCommand, PurgeCommand>;

namespace detail {
RequestResult<PauseOutcome> plan(Cycle&, const Command&, const PauseCommand&);
RequestResult<UnblockOutcome> plan(Cycle&, const Command&, const UnblockCommand&);
RequestResult<PurgeOutcome> plan(Cycle&, const Command&, const PurgeCommand&);
}  // namespace detail

}  // namespace queen::machine
