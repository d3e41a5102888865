// POST /api/v1/configure: create or change a queue.
#pragma once

#include <string>
#include <string_view>

#include "api/common/context.h"

namespace queen::api {

// The caller assigns `queue_uuid`. Errors: bad_body, bad_request, name_too_long.
broker::RequestResult<machine::ConfigureCommand> parse_configure(std::string_view body,
                                                                 std::string_view tenant);
std::string render_configure(std::string_view queue, const store::QueueRow& row,
                             std::span<const std::string> warnings = {});

void handle_configure(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
