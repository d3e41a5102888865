// Converts a JSON value to the type of a column (docs/formats/lake.md, "Typed columns").
#pragma once

#include "json/reader.h"
#include "lake/columns.h"
#include "lake/typed/cell.h"

namespace queen::lake {

// `value` must be valid UTF-8, but its number or escapes may be malformed. Returns NULL if `value` does not
// fit. The result borrows from `value` or from `storage`.
Cell convert(const JsonValue& value, const Column& column, Bytes& storage);

}  // namespace queen::lake
