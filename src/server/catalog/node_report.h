// What one node knows about a tenant's sink. Only the owner of a queue knows its lag and its errors, so the
// status of the lake combines the reports of all nodes. Bytes: docs/formats/raft.md.
#pragma once

#include "broker/broker.h"
#include "sink/sink.h"
#include "sink_runtime/context/tenant_lake.h"
#include "wire/json.h"

namespace queen::catalog {

struct TableContents {
  std::uint64_t rows = 0, files = 0, bytes = 0, snapshots = 0;
  std::string oldest_snapshot_at;
  bool snapshots_capped = false;
  std::vector<std::string> missing_files;
  std::uint64_t windows_omitted = 0;
  bool operator==(const TableContents&) const = default;
};
BOOST_DESCRIBE_STRUCT(TableContents, (),
                      (rows, files, bytes, snapshots, oldest_snapshot_at, snapshots_capped, missing_files,
                       windows_omitted))

struct TableMaintenance {
  bool running = false;
  std::uint64_t last_window = 0, swept_window = 0;
  std::optional<std::string> expired_before;
  std::uint64_t files_removed = 0, files_written = 0, bytes_written = 0, objects_deleted = 0;
  std::optional<std::string> error;
  bool operator==(const TableMaintenance&) const = default;
};
BOOST_DESCRIBE_STRUCT(TableMaintenance, (),
                      (running, last_window, swept_window, expired_before, files_removed, files_written,
                       bytes_written, objects_deleted, error))

// See sink::LatestStatus.
struct LatestReport {
  sink::LatestPhase phase = sink::LatestPhase::building;
  bool healthy = true;
  std::string reason{};
  std::optional<std::int64_t> complete_through{};
  std::int64_t interval_us = 0;
  bool operator==(const LatestReport&) const = default;
};
BOOST_DESCRIBE_STRUCT(LatestReport, (), (phase, healthy, reason, complete_through, interval_us))

struct QueueReport {
  static constexpr bool kAllRequired = true;
  std::string name{}, state{};
  bool owned = false;             // by the reporting node
  std::optional<bool> healthy{};  // set by the owner, and by a node on which the queue has failed
  std::optional<std::int64_t> lag_us{};
  std::uint64_t records_lost = 0;
  bool loss_unknown = false;
  std::string error{};  // the last one; empty if there was none
  std::int64_t error_at_us = 0;
  std::uint64_t misfits = 0;
  std::string table_error{};  // empty if there is none

  std::optional<TableContents> contents{};
  std::optional<TableMaintenance> maintenance{};
  std::optional<sink::ColumnsStatus> columns{};  // unset if there is nothing to say
  std::optional<LatestReport> latest{};
  bool operator==(const QueueReport&) const = default;
};
BOOST_DESCRIBE_STRUCT(QueueReport, (),
                      (name, state, owned, healthy, lag_us, records_lost, loss_unknown, error, error_at_us,
                       misfits, table_error, contents, maintenance, columns, latest))

struct NodeReport {
  static constexpr bool kAllRequired = true;
  std::optional<bool> reachable;   // the bucket; unset before the first request
  std::string error;               // of the bucket
  std::int64_t checked_at_us = 0;  // wall clock
  std::vector<QueueReport> queues;

  bool operator==(const NodeReport&) const = default;
};
BOOST_DESCRIBE_STRUCT(NodeReport, (), (reachable, error, checked_at_us, queues))

// Makes `broker` respond to PeerService::lake_status, whose request is a tenant. Does nothing without a
// cluster.
void serve_node_reports(broker::Broker& broker, const sink::SinkManager* sinks);

}  // namespace queen::catalog
