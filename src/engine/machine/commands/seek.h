// Moving the cursors and the subscription of a consumer group.
#pragma once

#include "machine/commands/pop.h"

namespace queen::machine {

// One step of moving a group's cursors in a queue to a point in time. Covers at most Bounds::seek_partitions.
struct SeekCommand {
  static constexpr std::size_t kCommandId = 17;
  using Outcome = struct SeekOutcome;
  // The seek runs to its end, because moving millions of cursors can outlast any deadline.
  static constexpr StopsAt kStopsAt = StopsAt::end;
  static constexpr std::size_t kOriginalFields = 7;
  std::string queue, group;
  std::optional<std::string> partition;  // the partition to seek in; nullopt: all partitions
  std::optional<std::int64_t> since_us;  // seek to the first message from this time on; nullopt: to the end
  // The seek has yet to move the group's cursors in the partitions with ids in [from_pid, pid_end). Both
  // values come from the outcome of the seek's previous step.
  std::uint64_t from_pid = 0;
  std::uint64_t pid_end = 0;
  ColdData cold;  // data that the broker has read from disk because this step asked for it
  // If set, the seek is to this offset, which the group reads next, and `since_us` is ignored. Codes:
  // bad_request, unless the offset is retained or is the partition's end.
  std::optional<std::int64_t> offset = {};
  // Set if the group is a Kafka share group. If it is new to the queue, it is registered with this
  // subscription, which says where it starts in the partitions that the seek does not move. The seek fails
  // with `conflict` if a Kafka consumer group has the same name.
  std::optional<Subscription> share = {};

  void check(CommandRules& rules) const { rules.cold_data(cold); }
  std::uint64_t estimated_bytes() const {
    return kCommandBytes * (1 + (partition ? 1 : kDefaultBounds.seek_partitions.get()));
  }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
  void repeat(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(SeekCommand, (),
                      (queue, group, partition, since_us, from_pid, pid_end, cold, offset, share))

struct SeekOutcome {
  static constexpr std::size_t kOutcomeId = 16;
  bool found = false;                        // the seek has found at least one partition to move a cursor in
  std::uint32_t partitions = 0;              // how many partitions this step of the seek has covered
  std::optional<std::uint64_t> resume_from;  // the partition id for the next step; nullopt when done
  // Partitions from this id on were created after the seek began, and are left alone.
  std::uint64_t pid_end = 0;
  std::vector<ColdRead> cold_reads;  // data to read from disk before resubmitting; if any, no cursor moved

  void add(const SeekOutcome& earlier) {
    found |= earlier.found;
    partitions += earlier.partitions;
  }
};
BOOST_DESCRIBE_STRUCT(SeekOutcome, (), (found, partitions, resume_from, pid_end, cold_reads))

inline bool SeekCommand::advance(const Outcome& last) {
  from_pid = last.resume_from.value_or(0);
  pid_end = last.pid_end;
  return last.resume_from.has_value();
}

// Prepares to submit a step of the seek again, after the data that it asked for was read from disk. Keeping
// the outcome's `pid_end` makes the step cover the same partitions.
inline void SeekCommand::repeat(const Outcome& last) {
  pid_end = last.pid_end;
}

// One step of setting the time from which a group reads partitions in which it has no cursor, on every queue
// where it is registered. Examines at most Bounds::subscribe_queues queues, and changes at most one.
struct SubscribeCommand {
  static constexpr std::size_t kCommandId = 18;
  using Outcome = struct SubscribeOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::deadline;
  std::string group;
  std::int64_t from_us = 0;
  std::string from_queue;  // the queue at which this step begins; from the previous step's outcome

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return 2 * kCommandBytes; }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(SubscribeCommand, (), (group, from_us, from_queue))

struct SubscribeOutcome {
  static constexpr std::size_t kOutcomeId = 17;
  std::uint32_t rows = 0;  // the queues on which this step updated the group or found it up to date
  std::optional<std::string> resume_from;  // the queue for the next step; nullopt when done

  void add(const SubscribeOutcome& earlier) { rows += earlier.rows; }
};
BOOST_DESCRIBE_STRUCT(SubscribeOutcome, (), (rows, resume_from))

inline bool SubscribeCommand::advance(const Outcome& last) {
  from_queue = last.resume_from.value_or("");
  return last.resume_from.has_value();
}

using SeekFamily = Family<SeekCommand, SubscribeCommand>;

namespace detail {
RequestResult<SeekOutcome> plan(Cycle&, const Command&, const SeekCommand&);
SubscribeOutcome plan(Cycle&, const Command&, const SubscribeCommand&);
}  // namespace detail

}  // namespace queen::machine
