// GET /api/v1/resources/queues and /api/v1/status/queues, and DELETE /api/v1/resources/queues/:queue.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "api/common/context.h"

namespace queen::api {

// The parameters that select from a list of queues.
struct QueueSelection {
  std::optional<std::string> search;  // a part of the name, in any case
  std::optional<std::int64_t> limit, offset;
  bool with_partitions = true;
};
// Renders the selected queues. `detail` must be the one with which they were read, and not `names`.
std::string render_queues(const broker::QueuesResponse& result, broker::QueueDetail detail,
                          const QueueSelection& selection = {});

std::string render_queue_deleted(std::string_view queue, const machine::QueueDeleteOutcome& outcome);

void handle_queue_delete(const SharedContext& context, Inbound inbound);
void handle_queues(const SharedContext& context, Inbound inbound);
void handle_status_queues(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
