// HTTP requests and access rules on their way to and from a node that serves their Raft group. See
// docs/internals/placement.md. Bytes: docs/formats/placement.md.
#pragma once

#include "api/request.h"
#include "placement/relay.h"

namespace queen::api {

// Whose guard the serving node asks. `none` is for a call that a node makes itself, or has audited itself.
enum class Guarded : std::uint8_t { none, by_broker, by_proxy };
BOOST_DESCRIBE_ENUM(Guarded, none, by_broker, by_proxy)

struct RelayedRequest {
  http::Request http;
  Guarded guarded;
};

// `tenant` counts only with Guarded::none. The decoders return nullopt for malformed bytes.
Bytes encode_relayed(const http::Request& head, Bytes body, Guarded guarded, std::string_view tenant);
Bytes encode_relayed(http::Response response);
std::optional<RelayedRequest> decode_relayed_request(Bytes bytes);
std::optional<http::Response> decode_relayed_response(Bytes bytes);

// Has `node`, or if that is 0 any other node, serve the request in `group`, and sends its response.
Task<void> relay_request(std::shared_ptr<Request> request, std::size_t group, NodeId node);
// Runs only the handler of a route of the node in `group` on another node. Ends on any thread.
Task<http::Response> relay_copy(const Request& request, std::size_t group);

// Returns the rules that decide for a subject, from another node. With ReadBarrier::no they may be as old as
// that node's replica. Ends on any thread. Errors: those of Relay::call().
enum class ReadBarrier : bool { no, yes };
Task<RequestResult<request::AccessRules::Stored>> fetch_rules(placement::Relay& relay, Clock& clock,
                                                              std::size_t group, std::string tenant,
                                                              std::string subject, ReadBarrier barrier);

}  // namespace queen::api
