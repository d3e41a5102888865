// Renders JSON as aligned text.
#pragma once

#include <string>
#include <vector>

#include "cli/framework/json_view.h"
#include "cli/framework/output.h"

namespace queen::cli {

// Returns the titles and one line for each row. Numbers are aligned on the right. Long values are shortened,
// and all are made printable().
std::vector<std::string> table_lines(const std::vector<JsonView>& rows, const std::vector<Column>& columns);

// Returns one `path  value` line for each field. Objects are expanded, except payloads and stored values.
std::vector<std::string> field_lines(JsonView object);

}  // namespace queen::cli
