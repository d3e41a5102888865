// The Parquet schema and the footer keys of a lake object (docs/formats/lake.md, "Schema").
#pragma once

#include <parquet/schema.h>

#include <memory>

#include "base/bytes.h"
#include "lake/columns.h"

namespace queen::lake {

inline constexpr BytesView kMagic = "PAR1";  // at both ends of a file
inline constexpr char kColumnsKey[] = "queen.columns";

// The first leaves of the message columns, in order. Those of the headers follow.
enum MessageLeaf : std::size_t { kKeyLeaf, kValueLeaf, kTimestampLeaf };

// Requires validate_columns(columns).
std::shared_ptr<parquet::schema::GroupNode> make_schema(const Columns& columns,
                                                        MessageColumns message_columns,
                                                        IdentityColumns identity_columns);

// The schema of a file of plain_file.h.
std::shared_ptr<parquet::schema::GroupNode> make_plain_schema(std::span<const Column> columns);

}  // namespace queen::lake
