// Converts one JSON value to the type of a column (docs/formats/lake.md, "Typed columns").
#pragma once

#include "json/reader.h"
#include "lake/columns.h"
#include "lake/typed/cell.h"

namespace queen::lake {

// The numbers that some type holds.
inline constexpr ValueKinds kNumbers =
    ValueKinds::of({ValueKind::small_integer, ValueKind::long_integer, ValueKind::big_integer,
                    ValueKind::whole, ValueKind::real});

// Requires a value that is not `null`.
ValueKind kind_of(const JsonValue& value, TreeRules rules);
// Returns the kinds that an inferred column of this type holds exactly.
ValueKinds kinds_held_by(const Column& column);
// Returns the first numeric type that holds all of `kinds` exactly. A writer of `1.0` means a double.
std::optional<ColumnType> number_type(ValueKinds kinds);

// Returns NaN or an infinity if `text` names one and `type` holds it, and otherwise NULL. JSON has no number
// for these, so decoders and PostgreSQL write them as strings.
Cell to_non_finite(BytesView text, ColumnType type);

// `column` must be a leaf, and `value` valid UTF-8. Returns NULL if `value` does not fit. The result borrows
// from `value` or from `arena`.
Cell convert(const JsonValue& value, const Column& column, StringArena& arena,
             TreeRules rules = TreeRules::v2);

}  // namespace queen::lake
