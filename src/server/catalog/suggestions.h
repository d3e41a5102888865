// Fits proposed columns to those that a queue has. No I/O; thread-safe.
#pragma once

#include <span>

#include "lake/columns.h"

namespace queen::catalog {

struct Suggestion {
  lake::Columns columns;
  bool at_limit = false;  // with them, there is no room for another column
};

// Returns the candidates that can be appended to `current`: the first for each pointer that has no column,
// with a number after a name that is taken. Each candidate must be valid by itself.
Suggestion suggest(const lake::Columns& current, std::span<const lake::Column> candidates);

}  // namespace queen::catalog
