// GET /api/v1/resources/queues and DELETE /api/v1/resources/queues/:queue.
#pragma once

#include <string>
#include <string_view>

#include "api/common/context.h"

namespace queen::api {

std::string render_queues(const broker::QueuesResponse& result);
// Renders GET /api/v1/status/queues, which omits the KV and timer totals.
std::string render_queue_rows(const broker::QueuesResponse& result);
// Renders `?stats=lanes`, which omits message counts and is cheaper to compute.
std::string render_queue_lanes(const broker::QueuesResponse& result);

std::string render_queue_deleted(std::string_view queue, const machine::QueueDeleteOutcome& outcome);

void handle_queue_delete(const SharedContext& context, Inbound inbound);
void handle_queues(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
