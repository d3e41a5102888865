#include "iceberg/schema.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <iterator>

#include "json/writer.h"

namespace queen::iceberg {
namespace {

constexpr std::string_view kFixedColumnTypes[] = {"string", "long", "string", "timestamptz", "string"};
static_assert(std::size(kFixedColumnTypes) == std::size(lake::kFixedColumnNames));

static_assert(lake::kHeadersFieldId == 73 && lake::kHeaderValueFieldId == 76);
constexpr std::string_view kHeadersField =
    R"({"id":73,"name":"_headers","required":false,)"
    R"("type":{"type":"list","element-id":74,"element-required":true,"element":{"type":"struct","fields":[)"
    R"({"id":75,"name":"name","required":true,"type":"string"},)"
    R"({"id":76,"name":"value","required":false,"type":"binary"}]}}})";
constexpr std::string_view kHeadersMapping =
    R"({"field-id":73,"names":["_headers"],"fields":[{"field-id":74,"names":["element"],"fields":[)"
    R"({"field-id":75,"names":["name"]},{"field-id":76,"names":["value"]}]}]})";

// Calls `visit(id, name, type)` for each column of the schema but the last of the message columns,
// `_headers`.
template <class Visit>
void each_column(const Fields& fields, std::size_t schema_id, const Visit& visit) {
  int id = 0;
  for (std::size_t i = 0; i < std::size(kFixedColumnTypes); ++i)
    visit(++id, lake::kFixedColumnNames[i], kFixedColumnTypes[i]);
  for (std::size_t i = 0; i < schema_id % kMessageSchemaId; ++i) {
    const bool instant = fields[i].type == lake::ColumnType::timestamp;
    visit(fields.field_id(i), fields[i].name, instant ? "timestamptz" : lake::type_name(fields[i]));
  }
  if (schema_id % kRevisionSchemaId < kMessageSchemaId) return;
  visit(lake::kKeyFieldId, "_key", "binary");
  visit(lake::kValueFieldId, "_value", "binary");
  visit(lake::kTimestampFieldId, "_timestamp", "timestamptz");
}

std::string_view transform_name(Partitioning partitioning) {
  return partitioning == Partitioning::day ? "day" : "hour";
}

}  // namespace

Fields fields_of(const lake::Columns& columns) {
  Fields fields = columns;
  for (lake::Column& field : fields) {
    field.pointer.clear();
    field.unit = lake::EpochUnit::none;
  }
  return fields;
}

bool parse_field_type(std::string_view type, lake::Column& column) {
  return lake::parse_type(type == "timestamptz" ? "timestamp" : type, column);
}

std::string encode_schema(const Fields& fields, std::size_t schema_id) {
  std::string out;
  JsonWriter json(out);
  json.open('{').name("type").text("struct").name("schema-id").number(schema_id);
  json.name("fields").open('[');
  each_column(fields, schema_id, [&](int id, std::string_view name, std::string_view type) {
    json.open('{').name("id").number(id).name("name").text(name);
    json.name("required").boolean(id < lake::kPayloadFieldId).name("type").text(type).close('}');
  });
  if (schema_id % kRevisionSchemaId >= kMessageSchemaId) json.raw(kHeadersField);
  json.close(']').close('}');
  return out;
}

std::string encode_name_mapping(const Fields& fields, std::size_t schema_id) {
  std::string out;
  JsonWriter json(out);
  json.open('[');
  each_column(fields, schema_id, [&](int id, std::string_view name, std::string_view) {
    json.open('{').name("field-id").number(id).name("names").open('[').text(name).close(']').close('}');
  });
  if (schema_id % kRevisionSchemaId >= kMessageSchemaId) json.raw(kHeadersMapping);
  json.close(']');
  return out;
}

std::optional<Partitioning> partitioning_of(std::uint64_t spec_id) {
  if (spec_id >= std::size(kPartitionings)) return std::nullopt;
  return kPartitionings[spec_id];
}

std::string partition_field_name(Partitioning partitioning) {
  return fmt::format("ts_{}", transform_name(partitioning));
}

std::string encode_partition_fields(Partitioning partitioning) {
  if (partitioning == Partitioning::none) return "[]";
  return fmt::format(R"([{{"name":"{}","transform":"{}","source-id":{},"field-id":{}}}])",
                     partition_field_name(partitioning), transform_name(partitioning), lake::kTsFieldId,
                     partition_field_id(partitioning));
}

std::int32_t partition_of(Partitioning partitioning, std::int64_t ts) {
  using namespace std::chrono;
  if (partitioning == Partitioning::none) return 0;
  const microseconds time(ts);
  const auto units =
      partitioning == Partitioning::day ? floor<days>(time).count() : floor<hours>(time).count();
  return static_cast<std::int32_t>(units);
}

Partitioning fit_partitioning(Partitioning wanted, std::int64_t min_ts, std::int64_t max_ts) {
  for (const Partitioning one : {Partitioning::hour, Partitioning::day})
    if (one <= wanted && partition_of(one, min_ts) == partition_of(one, max_ts)) return one;
  return Partitioning::none;
}

}  // namespace queen::iceberg
