#include "lake/connect_envelope.h"

#include <algorithm>
#include <map>

#include "base/hash.h"
#include "base/strings.h"
#include "base/text.h"
#include "json/writer.h"
#include "lake/logical_values.h"
#include "lake/writer_schema.h"

namespace queen::lake {

struct ConnectEnvelope::Type {
  Column leaf = schema_leaf(ColumnType::json);  // for a struct, list or map, only its `type` counts
  std::optional<TimeCount> time = {};           // set if the values are numbers that stand for times
  std::optional<std::int64_t> scale = {};       // set if they are the base64 of unscaled decimals
  bool has_variable_scale = false;

  std::vector<Type> parts = {};  // the fields of a struct, or the contents of a list or a map
  std::string key = {};          // of a field
  std::map<std::string, std::size_t, std::less<>> part_of = {};
  bool converts = false;  // whether the content of a value differs from the value
};

namespace {

using ConnectType = ConnectEnvelope::Type;

constexpr std::size_t kConnectSchemaBytesMax = 256 << 10;
constexpr std::pair<std::string_view, ColumnType> kConnectTypes[] = {
    {"boolean", ColumnType::boolean}, {"int8", ColumnType::int32},       {"int16", ColumnType::int32},
    {"int32", ColumnType::int32},     {"int64", ColumnType::int64},      {"float", ColumnType::float32},
    {"double", ColumnType::float64},  {"string", ColumnType::string},    {"bytes", ColumnType::binary},
    {"array", ColumnType::list},      {"struct", ColumnType::structure}, {"map", ColumnType::map}};

JsonValue member_of(const JsonValue& object, std::string_view name) {
  const auto members = JsonFields::of(object);
  const JsonValue* member = members ? members->find(name) : nullptr;
  return member != nullptr ? *member : JsonValue();
}

std::string text_member(const JsonValue& object, std::string_view name) {
  return string_of(member_of(object, name)).value_or("");
}

// Returns false if the schema has no logical type that needs its own treatment.
bool set_logical_type(const JsonValue& schema, ConnectType& type) {
  const std::string name = text_member(schema, "name");
  type.time = connect_time_count(name);
  if (type.time) {
    type.leaf = schema_leaf(column_type_of(type.time->form));
  } else if (name == kZonedTimestamp) {
    type.leaf = schema_leaf(ColumnType::timestamp);
  } else if (name == kVariableScaleDecimal) {
    type.leaf = schema_decimal(kDecimalDigitsMax, kVariableScale);
    type.has_variable_scale = true;
  } else if (name == "org.apache.kafka.connect.data.Decimal") {
    const JsonValue parameters = member_of(schema, "parameters");
    const auto precision = to_number<std::int64_t>(text_member(parameters, "connect.decimal.precision"));
    type.scale = to_number<std::int64_t>(text_member(parameters, "scale")).value_or(0);
    type.leaf = schema_decimal(precision.value_or(kDecimalDigitsMax), *type.scale);
  } else {
    return false;
  }
  type.converts = name != kZonedTimestamp;
  return true;
}

// Returns nullopt if `schema` is not one of Connect.
std::optional<ConnectType> compile_type(const JsonValue& schema, int depth) {
  const auto known = std::ranges::find(kConnectTypes, text_member(schema, "type"),
                                       &std::pair<std::string_view, ColumnType>::first);
  if (known == std::end(kConnectTypes) || member_of(schema, "optional").kind != JsonKind::boolean)
    return std::nullopt;
  ConnectType type;
  if (set_logical_type(schema, type)) return type;

  // A map with other keys is written as a list of pairs, which stays JSON text.
  const ColumnType kind = known->second;
  const bool is_pairs = kind == ColumnType::map && text_member(member_of(schema, "keys"), "type") != "string";
  if (is_pairs || (kind >= ColumnType::structure && depth >= kNestingDepthMax)) return type;
  type.leaf = schema_leaf(kind);

  std::vector<JsonValue> parts;
  if (kind == ColumnType::structure) parts = elements_of(member_of(schema, "fields")).value_or(parts);
  if (kind == ColumnType::list) parts = {member_of(schema, "items")};
  if (kind == ColumnType::map) parts = {member_of(schema, "values")};
  for (const JsonValue& part : parts) {
    auto compiled = compile_type(part, depth + 1);
    if (!compiled) return std::nullopt;
    compiled->key = text_member(part, "field");
    type.converts = type.converts || compiled->converts;
    if (type.part_of.try_emplace(compiled->key, type.parts.size()).second)
      type.parts.push_back(*std::move(compiled));
  }
  return type;
}

Column describe_type(const ConnectType& type) {
  if (type.leaf.is_leaf()) return type.leaf;
  if (type.leaf.type == ColumnType::list) return schema_list(describe_type(type.parts.front()));
  if (type.leaf.type == ColumnType::map) return schema_map(describe_type(type.parts.front()));

  std::vector<Column> fields;
  fields.reserve(type.parts.size());
  for (const ConnectType& part : type.parts) fields.push_back(schema_field(part.key, describe_type(part)));
  return schema_struct(std::move(fields));
}

// Returns the text of a time or a decimal, or nullopt if `value` is not what its type says.
std::optional<std::string> logical_text(const ConnectType& type, const JsonValue& value) {
  if (type.time) {
    const auto count = integer_of(value);
    const auto moment = count ? moment_of(*type.time, *count) : std::nullopt;
    if (!moment) return std::nullopt;
    std::string text;
    append_moment(text, *moment);
    return text;
  }

  // Four bytes with a large scale would take a thousand digits.
  constexpr std::int64_t kContentScaleMax = std::int64_t{2} * kDecimalDigitsMax;
  const auto scale = type.has_variable_scale ? integer_of(member_of(value, "scale")) : type.scale;
  const auto encoded = string_of(type.has_variable_scale ? member_of(value, "value") : value);
  const auto unscaled = encoded ? base64_decode(*encoded) : std::nullopt;
  if (scale && (*scale > kContentScaleMax || *scale < -kContentScaleMax)) return std::nullopt;
  return scale && unscaled ? decimal_text(*unscaled, *scale) : std::nullopt;
}

void write_content(JsonWriter& out, const ConnectType& type, const JsonValue& value) {
  const JsonKind nested_kind = type.leaf.type == ColumnType::list ? JsonKind::array : JsonKind::object;
  if (!type.converts || (!type.leaf.is_leaf() && value.kind != nested_kind)) {
    out.raw(value.text);
    return;
  }
  if (type.leaf.is_leaf()) {
    const auto text = logical_text(type, value);
    // A list fits no scalar column, whereas base64 would pass for a large decimal's text.
    if (text) {
      out.text(*text);
    } else if (value.kind == JsonKind::string) {
      out.open('[').raw(value.text).close(']');
    } else {
      out.raw(value.text);
    }
    return;
  }

  JsonScanner scanner(value.text);
  if (nested_kind == JsonKind::array) {
    out.open('[');
    scanner.enter_array();
    for (JsonValue element; scanner.next_element() && scanner.value(element);)
      write_content(out, type.parts.front(), element);
    out.close(']');
    return;
  }

  out.open('{');
  scanner.enter_object();
  for (JsonValue key, member; scanner.next_field(key) && scanner.value(member);) {
    out.name(key.unquoted());  // it is still escaped
    const auto part = type.leaf.type == ColumnType::map ? type.part_of.begin()
                      : key.escaped                     ? type.part_of.find(string_of(key).value_or(""))
                                                        : type.part_of.find(key.unquoted());
    if (part == type.part_of.end()) {
      out.raw(member.text);
    } else {
      write_content(out, type.parts[part->second], member);
    }
  }
  out.close('}');
}

}  // namespace

bool ConnectEnvelope::read(std::string_view json) {
  constexpr std::string_view kPayloadKey = R"(,"payload":)";
  std::string_view rest = json.substr(kStart.size() - 1);
  if (schema_.empty() || !rest.starts_with(schema_)) {
    JsonValue schema;
    if (!JsonScanner(rest).value(schema) || schema.text.size() > kConnectSchemaBytesMax) return false;
    auto compiled = compile_type(schema, 0);
    type_ = compiled ? std::make_shared<const Type>(*std::move(compiled)) : nullptr;
    schema_ = schema.text;
    schema_hash_ = xxh3_64(schema_);
  }

  rest.remove_prefix(schema_.size());
  if (!type_ || !rest.starts_with(kPayloadKey) || !rest.ends_with('}')) return false;
  JsonScanner scanner(rest.substr(kPayloadKey.size(), rest.size() - kPayloadKey.size() - 1));
  return scanner.value(payload_) && scanner.done();
}

std::string_view ConnectEnvelope::content() {
  content_.clear();
  JsonWriter out(content_);
  write_content(out, *type_, payload_);
  return content_;
}

Column ConnectEnvelope::description() const {
  return describe_type(*type_);
}

}  // namespace queen::lake
