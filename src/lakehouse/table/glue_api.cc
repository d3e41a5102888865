#include "table/glue_api.h"

#include "base/strings.h"
#include "iceberg/table_metadata.h"
#include "json/pointer.h"
#include "json/writer.h"

namespace queen::sink {
namespace {

// The Glue table parameter that marks an entry as created by Queen. Its value is the Iceberg table's
// location.
constexpr const char* kGlueOwnerParameter = "queen_table";

constexpr std::size_t kGlueNameBytesMax = 255;

// Returns the string at `path` in a JSON document, or an empty string if there is none.
std::string glue_text(std::string_view json, const std::vector<std::string>& path) {
  return string_of(value_at_pointer(json, path).value_or(JsonValue())).value_or("");
}

// Glue has the types of Hive.
std::string glue_type(const lake::Column& column) {
  using enum lake::ColumnType;
  // The parser leaves a list or a map that it cannot read without its fields.
  if ((column.type == list || column.type == map) && column.fields.empty()) return "string";
  if (column.type == list) return fmt::format("array<{}>", glue_type(column.fields.back()));
  if (column.type == map) return fmt::format("map<string,{}>", glue_type(column.fields.back()));
  if (column.type == int64) return "bigint";
  if (column.type == timestamp_ntz) return "timestamp";
  if (column.type != structure) return lake::type_name(column);

  std::string fields;
  for (const lake::Column& field : column.fields)
    fields += fmt::format("{}{}:{}", fields.empty() ? "" : ",", field.name, glue_type(field));
  return fmt::format("struct<{}>", fields);
}

std::vector<GlueColumn> columns_of_schema(std::string_view schema) {
  const std::string fields_path[] = {"fields"}, type_path[] = {"type"};
  const auto fields = elements_of(value_at_pointer(schema, fields_path).value_or(JsonValue()));

  std::vector<GlueColumn> columns;
  for (const JsonValue& field : fields.value_or(std::vector<JsonValue>())) {
    lake::Column column;
    iceberg::parse_field_type(value_at_pointer(field.text, type_path).value_or(JsonValue()), column);
    columns.push_back({.name = to_valid_utf8(glue_text(field.text, {"name"})), .type = glue_type(column)});
  }
  return columns;
}

}  // namespace

std::vector<GlueColumn> glue_columns(const Committed& pointer) {
  const iceberg::Fields typed = iceberg::fields_of(pointer.columns);
  return columns_of_schema(
      iceberg::encode_schema(typed, iceberg::schema_id_of(typed, pointer.message_columns)));
}

Result<std::vector<GlueColumn>> glue_columns_in(std::string_view metadata) {
  const std::string path[] = {"schemas", "0"};
  const auto schema = value_at_pointer(metadata, path);
  if (!schema) return Error{Errc::corrupt, "the table's metadata has no schema"};
  return columns_of_schema(schema->text);
}

std::string glue_latest_table_name(std::string_view queue) {
  constexpr std::string_view kSuffix = "__latest";
  return glue_table_name(queue).substr(0, kGlueNameBytesMax - kSuffix.size()).append(kSuffix);
}

std::string glue_table_name(std::string_view queue) {
  std::string name;
  for (const char c : lower_ascii(queue)) {
    if ((c & 0x80) != 0) {
      name += hex_lower(std::string_view(&c, 1));
    } else {
      name += is_letter(c) || is_digit(c) ? c : '_';
    }
  }
  return name.substr(0, kGlueNameBytesMax);
}

std::string GlueTable::encode_name() const {
  return JsonObject().text("DatabaseName", database).text("Name", name).str();
}

std::string GlueTable::encode_input(const GlueInput& input, const std::optional<GlueEntry>& found) const {
  std::string out;
  JsonWriter json(out);
  json.open('{').name("DatabaseName").text(database);
  // SkipArchive keeps Glue from archiving the old entry at every commit, which would use up the account's
  // quota of versions.
  if (found) json.name("SkipArchive").boolean(true).name("VersionId").text(found->version);
  json.name("TableInput").open('{').name("Name").text(name).name("TableType").text("EXTERNAL_TABLE");
  json.name("Parameters").open('{').name("table_type").text("ICEBERG");
  json.name("metadata_location").text(input.metadata).name(kGlueOwnerParameter).text(location).close('}');
  json.name("StorageDescriptor").open('{').name("Location").text(location);
  json.name("Columns").open('[');
  for (const GlueColumn& column : input.columns)
    json.open('{').name("Name").text(column.name).name("Type").text(column.type).close('}');
  json.close(']').close('}').close('}').close('}');
  return out;
}

Result<GlueEntry> GlueTable::parse_entry(std::string_view json) const {
  GlueEntry entry{glue_text(json, {"Table", "Parameters", "metadata_location"}),
                  to_valid_utf8(glue_text(json, {"Table", "VersionId"}))};
  if (entry.version.empty())
    return Error{Errc::corrupt, "GetTable: the response is not a table with a VersionId; check the endpoint"};
  entry.ours = glue_text(json, {"Table", "Parameters", kGlueOwnerParameter}) == location &&
               entry.metadata.starts_with(location + '/');
  return entry;
}

Error glue_error(std::string_view action, const s3::HttpReply& reply) {
  constexpr std::size_t kCodeBytesMax = 64;
  std::string code = glue_text(reply.body, {"__type"});
  code.erase(0, code.find('#') + 1);  // removes the namespace that may precede the name of Glue's error
  std::string what = fmt::format("{}: HTTP {}", action, reply.status);
  if (!code.empty() && code.size() <= kCodeBytesMax && is_alphanumeric_or(code, "")) what += ' ' + code;
  if (code == "EntityNotFoundException") return {Errc::not_found, what + "; check that the database exists"};
  if (code == "AccessDeniedException")
    what += fmt::format("; allow glue:{} to the sink's credentials", action);
  return {Errc::unavailable, what};
}

}  // namespace queen::sink
