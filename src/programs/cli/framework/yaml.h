// Converts between YAML and JSON, so that the rest of queenctl handles only JSON.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

// Returns block-style YAML without a final newline. Numbers keep their digits.
std::string json_to_yaml(JsonView value);

// Returns one JSON text for each document that is not empty. A plain scalar that is a JSON number or boolean
// keeps that type. Errors: invalid (syntax or a repeated key, with the line; more than 64 levels or 16 MiB
// with aliases expanded).
Result<std::vector<std::string>> yaml_to_json(const std::string& yaml);

}  // namespace queen::cli
