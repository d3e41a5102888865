// Checks JSON that a user wrote, or that came from a user's YAML.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

struct JsonFault {
  bool is_incomplete = false;  // the text ends inside the value
  std::string what;            // with the column, and with the line if the text has several
};
// Says why `text`, which a JsonView did not accept, is not one JSON value.
JsonFault fault_of_json(std::string_view text);

// Fails if `object` has a field that is not `known`, or one twice. Errors: invalid, with the name that was
// meant.
Status check_field_names(JsonView object, const std::vector<std::string_view>& known);

// Fails only if an unknown field is a misspelling of a known one, or a known one occurs twice.
Status check_spellings(JsonView object, std::span<const std::string_view> known);

}  // namespace queen::cli
