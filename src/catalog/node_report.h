// What one node knows about a tenant's sink. Only the owner of a queue knows its lag and its errors, so the
// status of the lake combines the reports of all nodes. Bytes: docs/formats/raft.md.
#pragma once

#include "broker/broker.h"
#include "sink/sink.h"
#include "sink/tenant_lake.h"
#include "wire/json.h"

namespace queen::catalog {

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

  bool operator==(const QueueReport&) const = default;
};
BOOST_DESCRIBE_STRUCT(QueueReport, (),
                      (name, state, owned, healthy, lag_us, records_lost, loss_unknown, error, error_at_us,
                       misfits, table_error))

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
