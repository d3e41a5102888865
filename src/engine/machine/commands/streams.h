// Registering streams queries and committing their work.
#pragma once

#include "machine/commands/command.h"
#include "machine/commands/push.h"

namespace queen::machine {

// Creates a streams query, or updates the one with the same name.
struct StreamsRegisterCommand {
  static constexpr std::size_t kCommandId = 22;
  using Outcome = struct StreamsRegisterOutcome;
  std::string name, source;
  std::optional<std::string> sink;
  std::string config_hash;
  bool reset = false;
  Uuid query_id;                             // used if the query is created
  std::optional<std::uint64_t> queries_max;  // the most queries that the tenant may have; nullopt: unlimited

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const {
    return kCommandBytes + name.size() + source.size() + config_hash.size();
  }
  bool grows() const { return true; }
};
BOOST_DESCRIBE_STRUCT(StreamsRegisterCommand, (),
                      (name, source, sink, config_hash, reset, query_id, queries_max))

struct StreamsRegisterOutcome {
  static constexpr std::size_t kOutcomeId = 21;
  Uuid query_id;
  bool fresh = false, reset = false;
  // The query exists with another config_hash, and `reset` was not set; nothing changed.
  bool mismatch = false;
  bool denied = false;  // the query was not created, because the tenant already has queries_max
};
BOOST_DESCRIBE_STRUCT(StreamsRegisterOutcome, (), (query_id, fresh, reset, mismatch, denied))

struct StreamsStateOp {
  std::string key;
  std::optional<std::string> value;  // JSON text; nullopt deletes the key
};
BOOST_DESCRIBE_STRUCT(StreamsStateOp, (), (key, value))

// Commits one round of a streams query's work: atomically updates the query's state, pushes its output
// messages and acks the source partition.
struct StreamsCycleCommand {
  static constexpr std::size_t kCommandId = 23;
  using Outcome = struct StreamsCycleOutcome;
  Uuid query_id;
  Pid pid;  // the partition whose messages the query has processed
  std::string group{kQueueMode};
  std::vector<StreamsStateOp> state;  // changes to the query's state, applied in order
  PushCommand push;
  struct Ack {
    std::string lease_id;    // if empty, the ack is not checked against a lease
    bool completed = true;   // if false, the lease ends and the cursor does not move
    std::int64_t count = 0;  // messages to ack from the start of the batch, if the lease is kept
    bool failed = false;     // if not `completed`: whether redelivery waits for the queue's retryDelay
  };
  std::optional<Ack> ack;
  bool release_lease = true;

  void check(CommandRules& rules) const { push.check(rules); }
  std::uint64_t estimated_bytes() const;
  bool grows() const;
};
BOOST_DESCRIBE_STRUCT(StreamsCycleCommand::Ack, (), (lease_id, completed, count, failed))
BOOST_DESCRIBE_STRUCT(StreamsCycleCommand, (), (query_id, pid, group, state, push, ack, release_lease))

struct StreamsCycleOutcome {
  static constexpr std::size_t kOutcomeId = 22;
  bool found = false;         // the query and the partition exist and belong to the tenant
  std::string reason, error;  // why the command was rolled back; empty on success
  std::string queue;          // the name of the queue that the query reads
  std::uint32_t state_ops = 0;
  PushOutcome push;
  struct Acked {
    std::int64_t count = 0;  // by how many messages the cursor advanced
    bool lease_released = false;
  };
  std::optional<Acked> ack;  // nullopt if no ack was requested or the group has no cursor
};
BOOST_DESCRIBE_STRUCT(StreamsCycleOutcome::Acked, (), (count, lease_released))
BOOST_DESCRIBE_STRUCT(StreamsCycleOutcome, (), (found, reason, error, queue, state_ops, push, ack))

// Leases idle partitions of a streams query's source queue, with no messages. The holder can then close the
// query's time windows in those partitions without racing another runner of the query, because its
// StreamsCycleCommand is rejected once the lease has ended.
struct StreamsClaimCommand {
  static constexpr std::size_t kCommandId = 28;
  using Outcome = struct StreamsClaimOutcome;
  Uuid query_id;
  std::vector<Pid> pids;
  std::string group;  // the query's consumer group; if empty, `streams.<query name>`
  Uuid lease_id;
  std::int64_t lease_seconds = 30;

  void check(CommandRules& rules) const { rules.within("lease_seconds", lease_seconds, 1, INT32_MAX); }
  std::uint64_t estimated_bytes() const { return kCommandBytes * (1 + pids.size()); }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(StreamsClaimCommand, (), (query_id, pids, group, lease_id, lease_seconds))

struct StreamsClaimOutcome {
  static constexpr std::size_t kOutcomeId = 25;
  enum class Status : std::uint8_t {
    claimed,
    busy,     // the partition is leased, paused or blocked, or the group is at its maxConcurrency
    backlog,  // the group has not consumed all of the partition's messages
    // The partition is not in the query's source queue, or it is empty and the group has no cursor in it.
    missing,
  };
  struct Partition {
    Pid pid;
    std::string name;
    Status status = Status::missing;
  };
  bool found = false;  // the tenant has the streams query that the command names
  std::int64_t now_us = 0, expires_us = 0;
  std::vector<Partition> partitions;  // one for each requested partition, in the command's order
};
BOOST_DESCRIBE_STRUCT(StreamsClaimOutcome::Partition, (), (pid, name, status))
BOOST_DESCRIBE_ENUM(StreamsClaimOutcome::Status, claimed, busy, backlog, missing)
BOOST_DESCRIBE_STRUCT(StreamsClaimOutcome, (), (found, now_us, expires_us, partitions))

using StreamsFamily = Family<StreamsRegisterCommand, StreamsCycleCommand, StreamsClaimCommand>;

namespace detail {
StreamsRegisterOutcome plan(Cycle&, const Command&, const StreamsRegisterCommand&);
StreamsCycleOutcome plan(Cycle&, const Command&, const StreamsCycleCommand&);
StreamsClaimOutcome plan(Cycle&, const Command&, const StreamsClaimCommand&);
}  // namespace detail

}  // namespace queen::machine
