// Proposes columns for JSON values that have no schema.
#pragma once

#include <span>

#include "lake/columns.h"

namespace queen::schema {

// Like Decoder::columns(), for the fields that at least one in 20 of these untrusted JSON texts has. The work
// is linear in their size, and fields after the first 4,096 are ignored. Thread-safe.
lake::Columns columns_of_json(std::span<const std::string_view> sample);

}  // namespace queen::schema
