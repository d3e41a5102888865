// What one node knows about a tenant's sink. Only the owner of a queue knows its lag and its errors, so the
// status of the lake combines the reports of all nodes. Bytes: docs/formats/raft.md.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "broker/broker.h"
#include "sink/sink.h"
#include "sink/tenant_lake.h"

namespace queen::catalog {

struct QueueReport {
  std::string state{};
  bool owned = false;             // by the reporting node
  std::optional<bool> healthy{};  // set by the owner, and by a node on which the queue has failed
  std::optional<std::int64_t> lag_us{};
  std::uint64_t records_lost = 0;
  bool loss_unknown = false;
  std::uint64_t misfits = 0;
  std::string table_error{};  // empty if there is none
  std::string error{};        // the last one; empty if there was none
  std::int64_t error_at_us = 0;

  bool operator==(const QueueReport&) const = default;
};

struct NodeReport {
  std::optional<bool> reachable;  // the bucket; unset before the first request
  std::string bucket_error;
  std::int64_t checked_at_us = 0;  // wall clock
  std::map<std::string, QueueReport> queues;

  bool operator==(const NodeReport&) const = default;
};

NodeReport report_of(const sink::SinkStatus& status);
std::string encode(const NodeReport& report);
// Unknown fields are ignored. Errors: corrupt.
Result<NodeReport> parse_node_report(std::string_view json);

// Makes `broker` respond to PeerService::lake_status, whose request is a tenant. Does nothing without a
// cluster.
void serve_node_reports(broker::Broker& broker, const sink::SinkManager* sinks);

}  // namespace queen::catalog
