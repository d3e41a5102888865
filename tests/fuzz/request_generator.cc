#include "fuzz/request_generator.h"

#include <algorithm>

#include "base/text.h"

namespace queen::fuzz {
namespace {

using simdjson::dom::array;
using simdjson::dom::element;
using simdjson::dom::object;

element referenced_schema(std::string_view reference) {
  static simdjson::dom::parser parser;
  static const element document = parser.parse(api::openapi_document(api::api_routes(), "0"));
  return document.at_pointer(reference.substr(1));
}

element operation_of(const api::Route& route) {
  for (const auto [path, methods] : object(referenced_schema("#/paths")))
    for (const auto [method, operation] : object(methods))
      if (std::string_view(operation["operationId"]) == route.doc.id) return operation;
  std::abort();
}

// The first type, if the schema allows several; empty if it allows any.
std::string_view type_of(element schema) {
  element type;
  if (schema["type"].get(type) != simdjson::SUCCESS) return {};
  return type.is_array() ? type.at(0).get_string() : type.get_string();
}

// partitionId and partition_id are the same field.
std::string normalised(std::string_view field) {
  std::string name = lower_ascii(field);
  std::erase(name, '_');
  if (name == "partitionids") return "partitionid";
  return name == "requiredleases" ? "leaseid" : name;
}

}  // namespace

RequestGenerator::RequestGenerator(FuzzedDataProvider& input)
    : input_(input), names_{"a", boundary_name(), boundary_name(), boundary_name()} {}

std::string RequestGenerator::boundary_name() {
  using namespace std::string_view_literals;
  // The limits of single names, of a store key, and what is left of those beside a tenant or another name.
  const std::size_t limit = input_.PickValueInArray<std::size_t>(
      {8, 64, 128, 205, 232, 256, 404, 411, 447, 460, 472, 486, 512, 1024, 65'535});
  const std::size_t bytes = limit + below(17) - 8;
  const std::string_view unit =
      input_.PickValueInArray({"a"sv, "b"sv, "a."sv, "я"sv, "名"sv, "😀"sv, "\0"sv, "/%\""sv, "\xFF"sv});
  std::string name = bytes >= 2 && one_in(2) ? "a." : "";  // a queue in the namespace `a`
  while (name.size() + unit.size() <= bytes) name += unit;
  name.resize(bytes, 'a');
  return name;
}

std::string RequestGenerator::text_for(std::string_view field) {
  if (one_in(32)) return one_in(2) ? boundary_name() : input_.ConsumeRandomLengthString(24);
  const std::string name = normalised(field);
  if (const auto known = ids_.find(name); known != ids_.end() && !one_in(8))
    return known->second[known->second.size() - 1 - below(std::min<std::size_t>(known->second.size(), 3))];
  if (name == "partitionid") return std::to_string(1 + below(3));
  if (name == "status") return input_.PickValueInArray<const char*>({"completed", "failed", "retry", "dlq"});
  if (name == "subscriptionmode") return one_in(4) ? "new" : "all";
  if (name == "payload") return base64(input_.PickValueInArray<const char*>({"1", "{}", "", "\xFF"}));
  if (name.ends_with("timestamp") || name.ends_with("from") || name == "to" || name == "since")
    return input_.PickValueInArray<const char*>(
        {"2020-01-01T00:00:00Z", "0000-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "now"});
  if (name.starts_with("tenant") || (name.ends_with("id") && name != "transactionid"))
    return std::string(kDefaultTenant);
  return one_in(2) ? names_[below(names_.size())] : names_[0];
}

std::string_view RequestGenerator::number() {
  if (!one_in(4)) return input_.PickValueInArray<const char*>({"1", "0", "2", "3", "60"});
  return input_.PickValueInArray<const char*>(
      {"-1", "1024", "65536", "2147483647", "-2147483648", "4294967296", "9223372036854", "9223372036854775",
       "9223372036854775807", "-9223372036854775808", "0.5", "1e308"});
}

void RequestGenerator::write_object(JsonWriter& out, Schema schema) {
  std::vector<std::string_view> required;
  if (array names; schema["required"].get(names) == simdjson::SUCCESS)
    for (const element name : names) required.push_back(name.get_string());
  out.open('{');
  if (object properties; schema["properties"].get(properties) == simdjson::SUCCESS)
    for (const auto [field, property] : properties)
      if (std::ranges::count(required, field) > 0 ? !one_in(128) : one_in(properties.size() > 8 ? 4 : 2))
        write(out.key(field), property, field);
  out.close('}');
}

void RequestGenerator::write(JsonWriter& out, Schema schema, std::string_view field) {
  using simdjson::SUCCESS;
  if (std::string_view reference; schema["$ref"].get(reference) == SUCCESS)
    return write(out, referenced_schema(reference), field);
  array choices;
  if (schema["anyOf"].get(choices) == SUCCESS) {
    const element choice = choices.at(below(choices.size()));
    return write(out, type_of(choice) == "null" ? element(choices.at(0)) : choice, field);
  }
  const std::string_view type = one_in(128) ? "" : type_of(schema);
  if (schema["enum"].get(choices) == SUCCESS) {
    out.raw(simdjson::minify(choices.at(below(choices.size()))));
  } else if (element constant; schema["const"].get(constant) == SUCCESS) {
    out.raw(simdjson::minify(constant));
  } else if (type == "object") {
    write_object(out, schema);
  } else if (type == "array") {
    out.open('[');
    for (std::size_t left = one_in(16) ? 0 : 1 + below(3); left > 0; --left)
      write(out, schema["items"], field);
    out.close(']');
  } else if (type == "string") {
    out.text(text_for(field));
  } else if (type == "boolean") {
    out.boolean(one_in(2));
  } else if (type == "integer" || type == "number" || one_in(2)) {
    out.raw(number());
  } else {
    out.raw(
        input_.PickValueInArray<const char*>({R"({"n":1})", "null", "[]", R"("")", "true", R"("\ud83d")"}));
  }
}

std::string RequestGenerator::query_value(Schema schema, std::string_view field) {
  if (array choices; schema["enum"].get(choices) == simdjson::SUCCESS && choices.at(0).is_string())
    return std::string(choices.at(below(choices.size())).get_string().value());
  if (type_of(schema) == "boolean") return one_in(2) ? "true" : "false";
  return type_of(schema) == "integer" ? std::string(number()) : percent_encode_name(text_for(field));
}

http::Request RequestGenerator::request_for(const api::Route& route) {
  const element operation = operation_of(route);
  http::Request request;
  request.method = route.method;
  request.path = route.pattern;
  if (one_in(32)) request.tenant_header = "00000000-0000-0000-0000-0000000000aa";
  for (const element parameter : array(operation["parameters"])) {
    const std::string_view name(parameter["name"]);
    if (std::string_view(parameter["in"]) == "path")
      request.path.replace(request.path.find_first_of(":*"), name.size() + 1,
                           percent_encode_name(text_for(name)));
    else if (bool(parameter["required"]) || one_in(4))
      request.query += fmt::format("{}={}&", name, query_value(parameter["schema"], name));
  }
  JsonWriter out(request.body);
  if (route.input.body != nullptr)
    write(out, operation["requestBody"]["content"]["application/json"]["schema"], {});
  request.body.reserve(request.body.size() + simdjson::SIMDJSON_PADDING);  // as the server does
  return request;
}

void RequestGenerator::learn(element value, std::string_view field) {
  if (value.is_object()) {
    for (const auto [key, member] : object(value)) learn(member, key);
  } else if (value.is_array()) {
    for (const element member : array(value)) learn(member, field);
  } else if (value.is_string() && normalised(field).ends_with("id")) {
    ids_[normalised(field)].emplace_back(value.get_string().value());
  }
}

}  // namespace queen::fuzz
