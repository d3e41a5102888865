#include "iceberg/schema.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <iterator>

#include "base/strings.h"
#include "json/writer.h"

namespace queen::iceberg {
namespace {

static_assert(lake::kHeadersFieldId == 73 && lake::kHeaderValueFieldId == 76);
constexpr std::string_view kHeadersField =
    R"({"id":73,"name":"_headers","required":false,)"
    R"("type":{"type":"list","element-id":74,"element-required":true,"element":{"type":"struct","fields":[)"
    R"({"id":75,"name":"name","required":true,"type":"string"},)"
    R"({"id":76,"name":"value","required":false,"type":"binary"}]}}})";
constexpr std::string_view kHeadersMapping =
    R"({"field-id":73,"names":["_headers"],"fields":[{"field-id":74,"names":["element"],"fields":[)"
    R"({"field-id":75,"names":["name"]},{"field-id":76,"names":["value"]}]}]})";

// Returns the columns of the schema, with their ids, except the last of the message columns, `_headers`.
std::vector<lake::Column> columns_of_schema(const Fields& fields, std::size_t schema_id) {
  using enum lake::ColumnType;
  std::vector<lake::Column> columns;
  const auto add = [&columns](int id, std::string_view name, lake::ColumnType type) {
    columns.push_back({.name = std::string(name), .pointer = "", .type = type, .id = id});
  };
  for (const lake::ColumnType type : {string, int64, string, timestamp, string})
    add(static_cast<int>(columns.size()) + 1, lake::kFixedColumnNames[columns.size()], type);

  const std::size_t typed = fields.is_tree() ? fields.size() : schema_id % kMessageSchemaId;
  for (std::size_t i = 0; i < typed; ++i) columns.emplace_back(fields[i]).id = fields.field_id(i);
  if (fields.is_tree()) columns.push_back(lake::misfits_column());

  if (schema_id % kRevisionSchemaId < kMessageSchemaId) return columns;
  add(lake::kKeyFieldId, "_key", binary);
  add(lake::kValueFieldId, "_value", binary);
  add(lake::kTimestampFieldId, "_timestamp", timestamp);
  return columns;
}

void write_type(JsonWriter& json, const lake::Column& column);

void write_fields(JsonWriter& json, std::span<const lake::Column> fields, int first_optional_id = 0) {
  for (const lake::Column& field : fields) {
    json.open('{').name("id").number(field.id).name("name").text(field.name);
    write_type(json.name("required").boolean(field.id < first_optional_id).name("type"), field);
    json.close('}');
  }
}

void write_type(JsonWriter& json, const lake::Column& column) {
  using lake::ColumnType;
  if (column.is_leaf()) {
    json.text(column.type == ColumnType::timestamp       ? "timestamptz"
              : column.type == ColumnType::timestamp_ntz ? "timestamp"
                                                         : lake::type_name(column));
    return;
  }

  json.open('{').name("type").text(lake::type_name(column));
  if (column.type == ColumnType::structure) {
    write_fields(json.name("fields").open('['), column.fields);
    json.close(']');
  } else {
    // The parts of a list and a map are named as Iceberg names their members.
    for (const lake::Column& part : column.fields) {
      json.name(part.name + "-id").number(part.id);
      if (part.name != "key") json.name(part.name + "-required").boolean(false);
      write_type(json.name(part.name), part);
    }
  }
  json.close('}');
}

void write_mapping(JsonWriter& json, std::span<const lake::Column> fields) {
  for (const lake::Column& field : fields) {
    json.open('{').name("field-id").number(field.id).name("names").open('[').text(field.name).close(']');
    if (!field.is_leaf()) {
      write_mapping(json.name("fields").open('['), field.fields);
      json.close(']');
    }
    json.close('}');
  }
}

// Keeps only what a table knows about a column.
lake::Column field_of(const lake::Column& column) {
  lake::Column field{.name = column.name,
                     .pointer = "",
                     .type = column.type == lake::ColumnType::json ? lake::ColumnType::string : column.type,
                     .precision = column.precision,
                     .scale = column.scale,
                     .id = column.id};
  std::ranges::transform(column.fields, std::back_inserter(field.fields), field_of);
  return field;
}

bool parse_type_at(const JsonValue& type, lake::Column& column, int depth);

// Adds a field to `column`, from the members of `holder` that have its id and its type.
bool parse_part(const JsonFields& holder, std::string name, const std::string& id_member,
                const std::string& type_member, lake::Column& column, int depth) {
  const JsonValue *id = holder.find(id_member), *type = holder.find(type_member);
  const auto number = id != nullptr ? to_number<int>(id->text) : std::nullopt;
  if (!number || type == nullptr || name.empty()) return false;
  column.fields.push_back({.name = std::move(name), .pointer = "", .id = *number});
  return parse_type_at(*type, column.fields.back(), depth + 1);
}

bool parse_type_at(const JsonValue& type, lake::Column& column, int depth) {
  if (const auto name = string_of(type)) {
    const std::string own = name == "timestamptz" ? "timestamp"
                            : name == "timestamp" ? "timestamp_ntz"
                                                  : *name;
    return lake::parse_type(own, column) && column.is_leaf() && column.type != lake::ColumnType::json;
  }

  const auto members = depth < lake::kNestingDepthMax ? JsonFields::of(type) : std::nullopt;
  const auto member = [](const JsonFields& of, std::string_view name) {
    return of.find(name) != nullptr ? *of.find(name) : JsonValue();
  };
  if (!members || !lake::parse_type(string_of(member(*members, "type")).value_or(""), column)) return false;
  const auto parse_named = [&](const std::string& name) {
    return parse_part(*members, name, name + "-id", name, column, depth);
  };
  if (column.type == lake::ColumnType::list) return parse_named("element");
  if (column.type == lake::ColumnType::map) return parse_named("key") && parse_named("value");

  const auto parse_field = [&](const JsonValue& value) {
    const auto field = JsonFields::of(value);
    return field &&
           parse_part(*field, string_of(member(*field, "name")).value_or(""), "id", "type", column, depth);
  };
  const auto fields = elements_of(member(*members, "fields"));
  return column.type == lake::ColumnType::structure && fields && std::ranges::all_of(*fields, parse_field);
}

std::string_view transform_name(Partitioning partitioning) {
  return partitioning == Partitioning::day ? "day" : "hour";
}

}  // namespace

Fields fields_of(const lake::Columns& columns) {
  Fields fields;
  fields.revision = columns.revision;
  fields.last_id = columns.last_id;
  std::ranges::transform(lake::with_table_names(columns), std::back_inserter(fields), field_of);
  return fields;
}

bool parse_field_type(const JsonValue& type, lake::Column& column) {
  return parse_type_at(type, column, 1);
}

std::size_t schema_id_of(const Fields& fields, bool message_columns) {
  return static_cast<std::size_t>(fields.revision) * kRevisionSchemaId +
         (message_columns ? kMessageSchemaId : 0) + (fields.is_tree() ? 0 : fields.size());
}

std::string encode_schema(const Fields& fields, std::size_t schema_id) {
  std::string out;
  JsonWriter json(out);
  json.open('{').name("type").text("struct").name("schema-id").number(schema_id);
  write_fields(json.name("fields").open('['), columns_of_schema(fields, schema_id), lake::kPayloadFieldId);
  if (schema_id % kRevisionSchemaId >= kMessageSchemaId) json.raw(kHeadersField);
  json.close(']').close('}');
  return out;
}

std::string encode_name_mapping(const Fields& fields, std::size_t schema_id) {
  std::string out;
  JsonWriter json(out);
  write_mapping(json.open('['), columns_of_schema(fields, schema_id));
  if (schema_id % kRevisionSchemaId >= kMessageSchemaId) json.raw(kHeadersMapping);
  json.close(']');
  return out;
}

std::string encode_schema(const PlainSchema& schema) {
  std::vector<lake::Column> fields;
  std::ranges::transform(schema.columns, std::back_inserter(fields), field_of);

  std::string out;
  JsonWriter json(out);
  json.open('{').name("type").text("struct").name("schema-id").number(schema.id);
  write_fields(json.name("fields").open('['), fields);
  json.close(']').close('}');
  return out;
}

std::string encode_name_mapping(const PlainSchema& schema) {
  std::string out;
  JsonWriter json(out);
  write_mapping(json.open('['), schema.columns);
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
