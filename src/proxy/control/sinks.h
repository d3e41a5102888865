// The control plane's routes for the S3 sink of a cluster. The sink's reconciler reads the rows that they
// write (sink/control_plane.h).
#pragma once

#include <string_view>

#include "http/server.h"
#include "machine/model/state_commands.h"
#include "proxy/context.h"
#include "sink/control_plane.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::proxy {

struct SinkSupport {
  bool runs_sinks = false;                        // false: the routes respond 404 `s3_unavailable`
  const crypto::PayloadCipher* cipher = nullptr;  // null without an encryption key; must outlive the routes
};

// Adds PUT, GET and DELETE /api/cp/clusters/:slug/s3. The caller's guard checks the control plane's token.
void add_sink_routes(http::Routes& routes, Context& context, SinkSupport support);

// Returns the operation for Changes::other that removes the cluster's sink. It succeeds if there is none.
machine::KvOp remove_sink(std::string_view cluster_id);

// Returns the status that decides whether the cluster's sink runs. Thread-safe; does not block.
sink::ClusterStatus sink_cluster_status(const Context& context, std::string_view cluster_id);

}  // namespace queen::proxy
