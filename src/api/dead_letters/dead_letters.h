// The dead-letter routes: list, purge, delete and replay.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/common/context.h"
#include "broker/query/browse/dead_letters.h"

namespace queen::api {

std::string render_dlq_page(const broker::DeadLetterPage& page, const broker::PageRange& range);

// Overrides the destination of a replay, which defaults to the original queue and partition.
struct ReplayTarget {
  std::optional<std::string> queue, partition;
};
// An empty body overrides nothing. Errors: bad_body, bad_request (an empty name).
broker::RequestResult<ReplayTarget> parse_replay(std::string_view body);

// The fields needed to render a replay response.
struct ReplayEcho {
  std::string queue, partition;  // destination of the copy
  std::string group;             // the group that dead-lettered the message
  std::string transaction_id;    // the original message's id
  Uuid dlq_id;
  Uuid message_id;  // the copy's id
};
http::Response render_replay(const ReplayEcho& echo, const machine::DeadLetterReplayOutcome& outcome);

void handle_dlq_list(const SharedContext& context, Inbound inbound);
void handle_dlq_purge(const SharedContext& context, Inbound inbound);
void handle_dlq_replay(const SharedContext& context, Inbound inbound);
void handle_message_delete(const SharedContext& context, Inbound inbound);
void handle_message_retry(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
