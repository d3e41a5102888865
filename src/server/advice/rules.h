// The rules that turn the state of queues, lakes, connectors and nodes into advice.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "broker/consume/consumers.h"
#include "placement/map.h"
#include "query/resources.h"
#include "wire/shape.h"

namespace queen::advice {

// Advice is ordered by severity and then by rule, so causes come before their effects.
BOOST_DEFINE_ENUM_CLASS(Severity, failure, warning)
BOOST_DEFINE_ENUM_CLASS(Rule, two_histories, no_leader, node_unreachable, node_fault, node_disk, node_damaged,
                        node_behind, node_warning, replicas_unreachable, replica_problem, group_no_leader,
                        group_blocked, move_stalled, orphaned_replica, shared_zone, even_voters,
                        mixed_versions, lake_unavailable, lake_loss, lake_behind, lake_error, lake_latest,
                        lake_columns, lake_skipped, connector_restored, connector_error, connector_held,
                        connector_alarm, connector_loss, slot_lag, slot_unbounded, outbox_rejected,
                        unreadable_message, held_partition, crashing_message, held_lease, failing_message,
                        paused, no_consumer, concurrency_limit, rate_limit, partition_rate_limit,
                        serial_share_group, slow_consumers, queue_full, compaction_held, dead_letters,
                        dropped_messages)

struct Subject {
  std::optional<std::string> queue{}, group{}, partition{};
  std::optional<std::uint64_t> node{};
  wire::Omitted<std::string> connector{};
};
BOOST_DESCRIBE_STRUCT(Subject, (), (queue, group, partition, node, connector))

struct Advice {
  Rule rule;
  Severity severity;
  Subject subject;
  std::string title, remedy;
  std::optional<std::string> command{}, error{};
  std::string link{};
  static constexpr std::array kFields{
      wire::field("subject").flatten(),
      wire::field("command", "A shell line that fixes the problem or shows more. It discards no message."),
      wire::field("error", "The last error that a consumer, the sink, a connector or a node reported."),
      wire::field("link", "The page of the dashboard, as a URL fragment.")};
};
BOOST_DESCRIBE_STRUCT(Advice, (), (rule, severity, subject, title, remedy, command, error, link))

// Keeps the first `limit` pieces of advice in their order.
struct AdviceList {
  std::size_t limit = 1000;
  std::vector<Advice> advice{};
  std::uint64_t total = 0;
  bool complete = true;
  static constexpr std::array kFields{
      wire::field("total", "Includes the advice beyond the limit."),
      wire::field("complete", "False while a queue has not been counted yet. Each request counts further.")};

  void add(Advice one);  // sets its link
};
BOOST_DESCRIBE_STRUCT(AdviceList, (), (advice, total, complete))

struct QueueFacts {
  const query::QueueSummaryView& summary;
  std::span<const broker::ActiveConsumer> consumers;  // of this queue, ordered by group
  bool mirrored = false;                              // a sink copies it
  std::int64_t lag_us = 0;                            // a backlog of this age is reported
  bool consumers_complete = true;                     // see broker::ConsumerList
  // Tells whether the head message is unreadable. It reads the log.
  FunctionRef<bool(const std::string& group, const std::string& partition)> is_unreadable;
  std::span<const query::ReadFailure> read_failures = {};  // of this queue, on this node
};
void advise_on_queue(const QueueFacts& queue, AdviceList& out);

// The following facts are read from the JSON of /api/v1/lake, /api/v1/connectors and /api/v1/raft/members.
// That includes the reports of other nodes, which may run another version, so every field has a default.
struct BucketFacts {
  std::string name;
  bool reachable = true;
  std::optional<std::string> error;
};
BOOST_DESCRIBE_STRUCT(BucketFacts, (), (name, reachable, error))
struct SinkErrorFacts {
  wire::Instant at{};
  std::optional<std::string> message;
};
BOOST_DESCRIBE_STRUCT(SinkErrorFacts, (), (at, message))
struct WindowFacts {
  wire::Instant end{};
};
BOOST_DESCRIBE_STRUCT(WindowFacts, (), (end))
struct RepairFacts {
  std::string column, successor;
};
BOOST_DESCRIBE_STRUCT(RepairFacts, (), (column, successor))
struct ColumnFacts {
  std::vector<RepairFacts> repairs;
  std::string misfit_column;
  std::uint64_t misfits = 0, unplaced_rows = 0, waiting_fill_bytes = 0;
  bool automatic = false;
  std::optional<std::string> warning;
};
BOOST_DESCRIBE_STRUCT(ColumnFacts, (),
                      (repairs, misfit_column, misfits, unplaced_rows, waiting_fill_bytes, automatic,
                       warning))
struct MaintenanceFacts {
  bool running = false;
};
BOOST_DESCRIBE_STRUCT(MaintenanceFacts, (), (running))
struct LatestFacts {
  std::string phase, reason;
  bool healthy = true;
  std::uint64_t keyless = 0;
};
BOOST_DESCRIBE_STRUCT(LatestFacts, (), (phase, reason, healthy, keyless))
struct MirrorFacts {
  std::string name;
  bool healthy = true, loss_unknown = false;
  std::optional<std::uint64_t> owner_node;
  double lag_seconds = 0;
  std::uint64_t records_lost = 0, records_skipped = 0;
  WindowFacts last_window;
  SinkErrorFacts last_error;
  std::optional<std::string> table_error;
  ColumnFacts columns{};
  std::optional<MaintenanceFacts> maintenance{};  // unset if it is off
  LatestFacts latest{};
};
BOOST_DESCRIBE_STRUCT(MirrorFacts, (),
                      (name, healthy, loss_unknown, owner_node, lag_seconds, records_lost, records_skipped,
                       last_window, last_error, table_error, columns, maintenance, latest))
struct LakeFacts {
  std::string sink;
  std::optional<std::string> error;
  BucketFacts bucket;
  std::vector<MirrorFacts> queues;  // by name
};
BOOST_DESCRIBE_STRUCT(LakeFacts, (), (sink, error, bucket, queues))
void advise_on_lake(const LakeFacts& lake, AdviceList& out);

struct ConnectorErrorFacts {
  std::string code, message;
};
BOOST_DESCRIBE_STRUCT(ConnectorErrorFacts, (), (code, message))
struct ConnectorStatusFacts {
  std::string phase;
  std::optional<ConnectorErrorFacts> error;
  std::vector<ConnectorErrorFacts> alarms;      // oldest first
  std::optional<std::uint64_t> slot_lag_bytes;  // unset while the slot is unknown
  std::optional<bool> slot_bounded;
  std::uint64_t rejected = 0, held = 0, missed = 0;
};
BOOST_DESCRIBE_STRUCT(ConnectorStatusFacts, (),
                      (phase, error, alarms, slot_lag_bytes, slot_bounded, rejected, held, missed))
struct ConnectorQueueFacts {
  std::string queue;
};
BOOST_DESCRIBE_STRUCT(ConnectorQueueFacts, (), (queue))
struct OutboxFacts {
  std::vector<std::string> queues;
};
BOOST_DESCRIBE_STRUCT(OutboxFacts, (), (queues))
struct SourceTableFacts {
  std::string queue;
  std::variant<bool, OutboxFacts> outbox;
};
BOOST_DESCRIBE_STRUCT(SourceTableFacts, (), (queue, outbox))
struct SourceFacts {
  std::vector<SourceTableFacts> tables;
};
BOOST_DESCRIBE_STRUCT(SourceFacts, (), (tables))
struct ConnectorFacts {
  std::string name, kind, engine;
  std::optional<SourceFacts> source;
  std::optional<ConnectorQueueFacts> sink;
  ConnectorStatusFacts status;

  bool uses(std::string_view queue) const;
};
BOOST_DESCRIBE_STRUCT(ConnectorFacts, (), (name, kind, engine, source, sink, status))
struct ConnectorListFacts {
  std::vector<ConnectorFacts> connectors;
};
BOOST_DESCRIBE_STRUCT(ConnectorListFacts, (), (connectors))
void advise_on_connector(const ConnectorFacts& connector, AdviceList& out);

struct DiskFacts {
  double used_pct = 0, high_pct = 100;
  bool full = false;
};
BOOST_DESCRIBE_STRUCT(DiskFacts, (), (used_pct, high_pct, full))
struct WarningFacts {
  std::string code, text;
};
BOOST_DESCRIBE_STRUCT(WarningFacts, (), (code, text))
struct NodeFacts {
  std::uint64_t node_id = 0, damaged_files = 0;
  std::int64_t lag_entries = 0, committed_index = 0, applied_index = 0;
  bool reachable = true;
  std::string role, raft_addr, version;
  std::optional<std::string> error;
  DiskFacts disk;
  std::vector<WarningFacts> warnings;
  std::optional<double> lag_seconds;
  std::uint64_t lag_group = 0;
  std::vector<std::uint64_t> two_histories;
};
BOOST_DESCRIBE_STRUCT(NodeFacts, (),
                      (node_id, damaged_files, lag_entries, committed_index, applied_index, reachable, role,
                       raft_addr, version, error, disk, warnings, lag_seconds, lag_group, two_histories))
struct ClusterFacts {
  std::optional<std::uint64_t> leader_id;
  std::vector<NodeFacts> members;
  bool upgrade_in_progress = false;
};
BOOST_DESCRIBE_STRUCT(ClusterFacts, (), (leader_id, members))
void advise_on_cluster(const ClusterFacts& cluster, AdviceList& out);
void advise_on_placement(const placement::View& view, AdviceList& out);
// For a Raft group that has stopped until an operator chooses between two histories.
Advice two_histories_advice(std::uint64_t group);

// Prints what a recovery would keep and lose, and changes nothing.
inline constexpr const char* kShowRecovery = "queenctl cluster recover --dry-run";

// Returns `1 message` or `2 messages`.
std::string counted(std::uint64_t count, std::string_view noun);

}  // namespace queen::advice
