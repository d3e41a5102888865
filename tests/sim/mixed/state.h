// What a node's store says about the queues of a mixed history, between two entries. Only this file and its
// source know the store's tables.
#pragma once

#include "latest_format/documents.h"
#include "sim/mixed/plan.h"
#include "sink_format/documents.h"
#include "store/schema/base_rows.h"
#include "store/schema/erasure_rows.h"

namespace queen::sim {

// The options by which messages leave the log.
struct RetentionRules {
  std::int64_t all_us = 0, completed_us = 0;  // ages; 0 = off
  bool history = false;                       // readBeyondRetention
  std::int64_t messages = 0, bytes = 0;       // what each partition keeps; 0 = all
  bool held = false;                          // retentionSinkHold
  std::int64_t hold_us = 0;                   // the age at which a wait for the sink ends, without a history
  std::int64_t wait_us = 0;                   // maxWaitTimeSeconds
  bool compacts = false;
  std::int64_t lag_us = 0, tombstone_us = 0;  // min.compaction.lag.ms and delete.retention.ms
};
// Replaces the rules that are queue options. The others are configs of the topic.
RetentionRules with_options(RetentionRules rules, const store::QueueRow& options);

// The messages of a partition that a group has yet to settle.
struct Debt {
  bool has_cursor = false;
  std::int64_t committed = -1;
  std::map<std::int64_t, bool> dead = {};  // by offset: whether the dead letter has a copy of its message
  std::set<std::int64_t> redriven = {};
  std::optional<std::int64_t> held = {};  // the offset at which the partition waits for an operator

  bool has(std::int64_t offset) const {
    return offset > committed || dead.contains(offset) || redriven.contains(offset);
  }
  bool operator==(const Debt&) const = default;
};

struct DeadLetterState {
  Uuid id;
  std::string group;
  std::int64_t offset = 0;
};

struct PartitionState {
  std::optional<Pid> pid;
  std::int64_t created_us = 0;
  std::int64_t start = 0, end = 0;  // of the log; `end` is exclusive
  std::int64_t ids_start = 0;       // reclamation may remove the records below this
  std::int64_t rows_start = 0;
  std::int64_t bytes = 0;
  std::map<std::string, Debt> groups;  // those with a cursor or dead letters
  std::vector<DeadLetterState> dead_letters;
  std::optional<store::ErasureRow> erasure;  // its end_offset is 0 if it was of an earlier partition
  std::optional<store::BaseRow> base;
  std::set<std::int64_t> survivors;  // the offsets that a fetch returns below `start`; the auditor reads them

  std::int64_t fetch_start() const { return base ? base->start : start; }
  bool has(std::int64_t offset) const { return offset < start ? survivors.contains(offset) : offset < end; }

  Debt debt_of(const std::string& group) const { return groups.contains(group) ? groups.at(group) : Debt(); }
};

// How a group is registered with a queue. The defaults are those of one that is not.
struct GroupState {
  bool commits_offsets = false;  // it is a Kafka consumer group
  bool conflates = false;
  std::int64_t start_us = 0;  // where it has no cursor, it reads the messages from this time on
};

// What the sink has stored about a queue's name. It outlives the queue.
struct LakeState {
  bool mirrored = false;  // a sink has registered for it, and takes part in erasures
  std::uint64_t pointer_version = 0;
  sink::Committed pointer;
  std::uint64_t intent_version = 0;
  std::int64_t intent_tree = 0;    // the revision that the last intent names; 0 if its columns are no tree
  std::uint64_t records_lost = 0;  // or skipped
  bool has_unknown_loss = false;
  bool continuation_asked = false;
  bool has_remnants = false;
  std::string owner;  // the instance that holds the lease, with its incarnation
  std::int64_t dropped_before = 0;
  std::optional<latest::Request> latest_request;
  std::uint64_t latest_version = 0;  // of the row of `latest`
  std::optional<latest::Pointer> latest;
};

struct QueueState : LakeState {
  QueueKind kind = QueueKind::absent;
  std::int32_t kafka_partitions = 0;  // that Kafka's consumer groups can read
  store::QueueRow options;
  RetentionRules retention;
  store::QueueCounters counters;
  std::map<std::string, GroupState> groups;          // those that are registered
  std::map<std::string, PartitionState> partitions;  // all of the plan, also those that do not exist

  GroupState group(const std::string& name) const {
    return groups.contains(name) ? groups.at(name) : GroupState();
  }
};

struct NodeState {
  std::uint64_t index = 0;   // of the last entry
  std::int64_t time_us = 0;  // its log time
  std::map<std::string, QueueState> queues;
  bool upgraded = false;  // the cluster has the newest data version
  bool has_timers = false, has_staged = false, redriving = false;

  const PartitionState& at(const PartitionName& where) const {
    return queues.at(where.queue).partitions.at(where.partition);
  }
};

// What these names mean at first. A history may delete a group, and use its name for the other kind.
inline constexpr std::array kPoppingGroups{"ship", "bill"};
inline constexpr const char* kKafkaGroup = "report";
inline constexpr std::array kGroups{kPoppingGroups[0], kPoppingGroups[1], kKafkaGroup};

// The queues of schedules start with this. One in a backup stays set after the restore.
inline constexpr const char* kScheduledPrefix = "scheduled-";

// The name of the sink of every mixed history.
inline constexpr const char* kMixedSink = "default";

// Returns the state before the first entry.
NodeState empty_state(const MixedPlan& plan);

// These need a node that is up.
std::uint64_t applied_index_of(SimNode& node);
// `earlier` names the queues and partitions to read.
NodeState read_state(SimNode& node, const NodeState& earlier);
// Visits the key and the value of every row of every table, as a checkpoint stores them.
void each_stored_text(SimNode& node, FunctionRef<void(std::string_view table, BytesView text)> visit);
// Returns the first finding of the checks that `queenctl data verify` makes of the rows; empty if there is
// none.
std::string inconsistency_of(SimNode& node);

}  // namespace queen::sim
