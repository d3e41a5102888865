// GET /api/v1/pop/queue/:queue, …/partition/:partition, and /api/v1/pop for discovery.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "api/common/context.h"
#include "api/common/query.h"

namespace queen::api {

struct PopRequest {
  machine::PopCommand command;  // ids are not assigned yet
  bool wait = false;
  std::int64_t timeout_ms = 0;  // clamped
  bool group_named = false;
  bool frames = false;
  IgnoredInput ignored{};
};
// A parsed request, or the error response to send.
using PopParse = tl::expected<PopRequest, http::Response>;
// `partition` is set for a pop from one specific partition.
PopParse parse_pop(Query query, std::string queue, std::optional<std::string> partition,
                   std::string_view tenant, const ApiSettings& settings);
// Parses a discovery pop, which reads from all queues with the given namespace and task labels.
PopParse parse_discovery(Query query, std::string_view tenant, const ApiSettings& settings);

// The request fields needed to render the response.
struct PopEcho {
  std::string queue;
  std::optional<std::string> partition;
  std::string group;
  Uuid lease_id;
  bool commit_on_delivery = false;
  bool autopilot = false;  // the broker chose at least one of batch and partitions
  bool frames = false;     // messages are returned in the binary format
};
PopEcho echo_of(const PopRequest& request);
// Returns 200 with the messages. If there are none, returns 204 unless a conflation flag must be reported.
http::Response render_pop(const PopEcho& echo, const broker::PopResponse& result);
// Encodes the binary response (docs/formats/wire.md). `metadata` is a JSON object.
std::string render_pop_frames(const PopEcho& echo, const broker::PopResponse& result,
                              std::string_view metadata);

void handle_pop_discovery(const SharedContext& context, Inbound inbound);
void handle_pop_queue(const SharedContext& context, Inbound inbound);
void handle_pop_partition(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
