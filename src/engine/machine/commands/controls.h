// What an operator does about a stuck or unwanted message: pausing delivery, freeing a partition, and
// purging. Each command fails with not_found for an unknown queue, partition or group.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// Pauses or resumes the granting of leases for a consumer group, for a partition or, if neither is named, for
// the whole queue. Codes: conflict (the queue has the most pauses that store::Pauses allows).
struct PauseCommand {
  static constexpr std::size_t kCommandId = 31;
  using Outcome = struct PauseOutcome;
  std::string queue;
  std::optional<std::string> group, partition;  // what to pause or resume; at most one is set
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

// Frees a partition for a group by ending its lease, its retry delay, or the hold that follows a message's
// last attempt. `skip` and `dead_letter` also move the cursor past the head message, which is the one that
// caused the hold or else the one that the group would get next. Codes: conflict (there is no head message,
// or `offset` or `lease_id` is out of date).
struct UnblockCommand {
  static constexpr std::size_t kCommandId = 32;
  using Outcome = struct UnblockOutcome;
  enum class Action : std::uint8_t { release, skip, dead_letter };
  // The fields of a message that are needed to dead-letter it. The broker reads them from the log or the lake
  // when the outcome has `needs_message`.
  struct Message {
    static constexpr std::size_t kOriginalFields = 3;
    Pid pid;
    std::int64_t offset = 0;
    std::string transaction_id;
    // `id` and `payload` are set only if the message was read from the lake. Its dead letter cannot refer to
    // the log then, and stores this copy.
    std::optional<Uuid> id = {};
    Bytes payload = {};
  };

  std::string queue, partition, group;
  Action action = Action::release;
  // The offset of the message that the caller expects to skip or dead-letter. Ignored for `release`.
  std::optional<std::int64_t> offset = {};
  // If set, the command fails when the group has a live lease with another id.
  std::optional<Uuid> lease_id = {};
  std::string error = {};  // the dead letter's error text; by default the message's last error
  std::optional<Message> message = {};
  // Planning cannot read the disk. If it asks for data, the broker reads it and resubmits the command with it
  // here.
  ColdData cold = {};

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
  std::int64_t offset = -1;  // the message that was skipped or dead-lettered; -1 for Action::release
  std::optional<Uuid> dlq_id = {};
  bool needs_message = false;  // nothing changed; resubmit with the message at `offset`
  // If not empty, the command changed nothing: the broker must read this data from disk and resubmit the
  // command with it.
  std::vector<ColdRead> cold_reads = {};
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
  bool force = false;  // purge even if a sink has not yet written the messages to the lake
  // The partition ids [from_pid, pid_end) remain to be purged. Both come from the previous step's outcome.
  std::uint64_t from_pid = 0, pid_end = 0;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes * (1 + kDefaultBounds.purge_rows); }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(PurgeCommand, (), (queue, partition, force, from_pid, pid_end))

struct PurgeOutcome {
  static constexpr std::size_t kOutcomeId = 30;
  std::uint64_t messages = 0, dead_letters = 0;  // how many this step of the purge has removed
  bool done = true;
  std::uint64_t from_pid = 0;
  // Partitions from this id on were created after the purge began, and are left alone.
  std::uint64_t pid_end = 0;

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
