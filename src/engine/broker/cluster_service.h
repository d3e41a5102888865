// The broker's interface to the other nodes of its cluster.
#pragma once

#include <cstdint>
#include <functional>

#include "broker/response.h"
#include "replica/cluster.h"

namespace queen::broker {

// What a call between nodes is for. The values are sent to other nodes.
enum class PeerService : std::uint8_t {
  node_status = 1,
  ephemeral = 2,
  lake_status = 3,
  throughput = 8,
  consumers = 9,
  group_lag = 10,
  kafka_address = 11,
  placement_report = 12,
  connectors = 13
};

// Thread-safe; no call blocks.
class ClusterService {
 public:
  virtual ~ClusterService() = default;

  // Returns the Raft group's interface for status, membership changes and leadership transfer.
  virtual replica::Cluster& replication() = 0;

  // Sends a request to another node, at most once. Errors: retry (it was not delivered, or the node does not
  // serve it yet), timeout (it may have been handled).
  virtual Task<RequestResult<Bytes>> call(NodeId to, PeerService service, Bytes request,
                                          std::int64_t deadline_mono_us) = 0;
  // Serves a request from another node. Runs on a transport thread and must not block. `request` is valid
  // until it returns; `respond` may be called later, on any thread, until the broker is destroyed.
  using Handler = std::function<void(NodeId from, BytesView request, UniqueFunction<void(Bytes)> respond)>;
  // Sets the handler of a service, or removes it if `handler` is empty. Waits for running calls of the
  // previous handler.
  virtual void serve(PeerService service, Handler handler) = 0;
};

}  // namespace queen::broker
