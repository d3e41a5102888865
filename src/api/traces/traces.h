// Traces: events that consumers record about a message.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/common/context.h"
#include "broker/query/browse/traces.h"

namespace queen::api {

// Maximum names per event. Each name adds an index row.
inline constexpr std::size_t kTraceNamesMax = 256;

struct TraceRequest {
  std::optional<std::string> partition;  // number or UUID, as sent
  std::string transaction_id;
  std::optional<Uuid> trace_id;
  store::TraceRow row;  // ids and timestamp are not set yet
};
// Errors: bad_body, bad_request, name_too_long (which this route reports with status 400).
broker::RequestResult<TraceRequest> parse_trace(std::string_view body, std::string_view tenant);
http::Response trace_error_response(const broker::RequestError& error);

std::string render_traces(const broker::TracePage& page, const broker::PageRange& range);
std::string render_trace_names(const broker::TraceNamesPage& page, const broker::PageRange& range);

void handle_trace_append(const SharedContext& context, Inbound inbound);
void handle_traces_of_message(const SharedContext& context, Inbound inbound);
void handle_traces_by_name(const SharedContext& context, Inbound inbound);
void handle_trace_names(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
