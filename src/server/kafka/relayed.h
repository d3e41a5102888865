// Requests that a node passes on to one that serves their tenant. Bytes: docs/formats/placement.md.
#pragma once

#include "kafka/session.h"

namespace queen::kafka {

// Returns the other node's response, on the session's executor. Without one it closes the connection, which
// is how Kafka's clients learn that the outcome is unknown and that they should try another node.
Task<Bytes> relay_request(Exchange& exchange);

// Runs the requests of other nodes until the relay stops.
void serve_relayed_requests(ServiceState& service);

}  // namespace queen::kafka
