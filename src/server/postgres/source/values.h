// PostgreSQL's values as JSON. Copied rows and changes both pass through here, from the same text, so they
// agree.
#pragma once

#include <string>
#include <string_view>

#include "postgres/source/table.h"

namespace queen::postgres {

// Appends one JSON value for `text`, which is the UTF-8 text form of a value under the settings of
// pq/connection.h. Text that is not what `type` promises becomes a JSON string, so the result is always
// valid. Thread-safe.
void append_json_value(std::string& out, const ValueType& type, std::string_view text);

}  // namespace queen::postgres
