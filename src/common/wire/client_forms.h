// Forms of input that published clients send in place of the usual ones. All functions are thread-safe, and
// none allocates.
#pragma once

#include "base/ids.h"
#include "json/reader.h"

namespace queen::wire {

bool is_empty_array(const JsonValue& json);

// Returns `{}` for `[]`, and any other value unchanged. PHP has one type for lists and maps, and encodes an
// empty one as `[]`. wire::read() applies this wherever it expects an object or a map; a parser that is
// written by hand must call it. Payloads and stored documents (wire::from_json()) are read as they are.
JsonValue as_object(const JsonValue& json);

// Accepts a UUID, or the same 16 bytes as the 32 hex digits of a trace-id (W3C Trace Context,
// section 3.2.2.3).
std::optional<Uuid> parse_trace_id(std::string_view text);
inline constexpr const char* kBadTraceId = "traceId must be a UUID or 32 hex digits";

}  // namespace queen::wire
