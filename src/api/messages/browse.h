// GET /api/v1/messages and GET /api/v1/messages/:partitionId/:transactionId.
#pragma once

#include <string>

#include "api/common/context.h"
#include "api/common/query.h"
#include "broker/query/stats/resources.h"

namespace queen::api {

// The time range defaults to the hour before `now_us`. Parse errors are recorded in query.error(). Errors:
// bad_request (offset too large).
broker::RequestResult<broker::MessageQuery> parse_browse(Query& query, std::int64_t now_us);

std::string render_messages(const broker::MessageQuery& query, const broker::MessagesView& view);
std::string render_message(const broker::MessageDetail& detail);

void handle_messages(const SharedContext& context, Inbound inbound);
void handle_message(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
