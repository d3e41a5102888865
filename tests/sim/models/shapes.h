// JSON fields whose shape changes during a history, for tables with automatic columns.
//
// A *shape* has one character for each field: `-` if the history never has it, `0` while it is absent, `1`
// while it has its first form, and `2` while it has a form that a column for the first cannot hold.
#pragma once

#include <string>
#include <string_view>

#include "sim/runtime/scheduler.h"

namespace queen::sim {

// payload_of() adds shaped_fields() for a transaction id that contains this, followed by a shape.
inline constexpr std::string_view kShapeMark = "*shape";

// A transaction id that contains this, followed by a digit, has that digit in the field kAccountField.
inline constexpr std::string_view kAccountMark = "*account", kAccountField = "account";

std::string first_shape(Rng& rng);
// Moves some fields on to their next character, and from `2` back to `0`.
void change_shape(Rng& rng, std::string& shape);

// Returns the members for the transaction id, each after a comma. Returns nothing if the id has no mark.
std::string shaped_fields(std::string_view transaction_id);

// Returns whether the values at this path, which is written as in `_misfits`, include some that no successor
// can hold together with the others.
bool has_conflicting_values(std::string_view path);

}  // namespace queen::sim
