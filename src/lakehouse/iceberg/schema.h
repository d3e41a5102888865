// The schemas and partition specs that a table of a queue can have. Source: https://iceberg.apache.org/spec/,
// "Schemas and Data Types", "Partitioning" and "Appendix C: JSON serialization".
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "json/reader.h"
#include "lake/columns.h"

namespace queen::iceberg {

// The typed columns as a table knows them: without pointers and units. They follow the five fixed columns.
using Fields = lake::Columns;

Fields fields_of(const lake::Columns& columns);
// Parses the type of a field, and those nested in it, into `column`. Returns false if no typed column can
// have it.
bool parse_field_type(const JsonValue& type, lake::Column& column);
// The schema with id N has the first N typed columns. That with id kMessageSchemaId + N also has the message
// columns. Each revision of the typed columns adds kRevisionSchemaId. The schemas of a tree have N = 0, and
// all its columns.
inline constexpr std::size_t kMessageSchemaId = 100, kRevisionSchemaId = 1000;
static_assert(kMessageSchemaId > lake::kColumnsMax);
std::size_t schema_id_of(const Fields& fields, bool message_columns);
// `fields` must be of the schema's revision, and include those of the schema.
std::string encode_schema(const Fields& fields, std::size_t schema_id);
// The name mapping, by which readers find the columns of data files without field ids.
std::string encode_name_mapping(const Fields& fields, std::size_t schema_id);

// The only schema of a table that has none of the columns of a queue's table, unless it lists them itself.
struct PlainSchema {
  std::size_t id = 0;
  std::vector<lake::Column> columns;  // all optional
  bool operator==(const PlainSchema&) const = default;
};
std::string encode_schema(const PlainSchema& schema);
std::string encode_name_mapping(const PlainSchema& schema);

// The transform of `ts` by which files are partitioned, from coarsest to finest. The value is the spec id.
enum class Partitioning : std::uint8_t { none = 0, day = 1, hour = 2 };
inline constexpr Partitioning kPartitionings[] = {Partitioning::none, Partitioning::day, Partitioning::hour};

std::optional<Partitioning> partitioning_of(std::uint64_t spec_id);
// The name and the id of the partition field. Not for Partitioning::none.
std::string partition_field_name(Partitioning partitioning);
constexpr int partition_field_id(Partitioning partitioning) {
  return partitioning == Partitioning::day ? 1000 : 1001;
}
// The JSON list of the spec's fields.
std::string encode_partition_fields(Partitioning partitioning);
// Days or hours from 1970 to `ts`, which is in µs; 0 for Partitioning::none.
std::int32_t partition_of(Partitioning partitioning, std::int64_t ts);
// The finest partitioning, up to `wanted`, in which both timestamps are in the same partition.
Partitioning fit_partitioning(Partitioning wanted, std::int64_t min_ts, std::int64_t max_ts);

}  // namespace queen::iceberg
