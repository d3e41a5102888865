#include <boost/core/demangle.hpp>

#include "wire/json.h"

namespace queen::wire {
namespace {

// Returns null unless the field is an optional input whose default can be written.
const void* default_of(const Shape& object, const Field& field) {
  if (object.defaults == nullptr || field.rule->is_required || field.shape->write == nullptr) return nullptr;
  return field.in(const_cast<void*>(object.defaults()));
}

void write_limits(JsonWriter& out, JsonKind kind, const Rule& rule) {
  if (rule.clamps) out.name("x-clamp").open('[').number(rule.min).number(rule.max).close(']');
  if (rule.clamps || kind == JsonKind::null) return;
  const std::string suffix = kind == JsonKind::number   ? "imum"
                             : kind == JsonKind::string ? "Length"
                                                        : "Items";
  if (rule.min != INT64_MIN) out.name("min" + suffix).number(rule.min);
  if (rule.max != INT64_MAX) out.name("max" + suffix).number(rule.max);
}

std::string description_of(const Rule& rule) {
  std::string text(rule.description);
  if (!rule.unit.empty()) text += fmt::format(" In {}.", rule.unit);
  if (rule.clamps) text += fmt::format(" Clamped to between {} and {}.", rule.min, rule.max);
  if (!rule.alias_name.empty()) text += fmt::format(" Also accepted as `{}`.", rule.alias_name);
  return trim(text);
}

}  // namespace

void SchemaWriter::write(const Shape& shape, const Rule& rule, const void* default_value) {
  out_.open('{');
  write_keywords(shape, rule);
  if (default_value != nullptr)
    if (const std::string json = to_json(shape, default_value); json != R"("")")
      out_.name("default").raw(json);
  if (const std::string text = description_of(rule); !text.empty()) out_.name("description").text(text);
  if (!rule.unit.empty()) out_.name("x-unit").text(rule.unit);
  if (!rule.category.empty()) out_.name("x-category").text(rule.category);
  out_.close('}');
}

void SchemaWriter::write_parameter(const Shape& object, const Field& field) {
  write(field.shape->kind == Kind::nullable ? *field.shape->children[0] : *field.shape, *field.rule,
        default_of(object, field));
}

void SchemaWriter::write_keywords(const Shape& shape, const Rule& rule) {
  switch (shape.kind) {
    case Kind::scalar:
      if (!shape.schema.empty()) out_.raw(shape.schema);
      return write_limits(out_, shape.json, rule);
    case Kind::enumeration:
      return wire::write(out_.name("type").text("string").name("enum"), shape.enumerators);
    case Kind::object:
      if (const std::string name = define(shape); !name.empty()) {
        out_.name("$ref").text(prefix_ + name);
      } else {
        std::vector<std::string_view> required;
        out_.name("type").text("object").name("properties").open('{');
        write_properties(shape, required);
        wire::write(out_.close('}').name("required"), required);
      }
      return;
    case Kind::array:
      out_.name("type").text("array").name("items");
      write(*shape.children[0]);
      return write_limits(out_, shape.json, rule);
    case Kind::map:
      out_.name("type").text("object").name("additionalProperties");
      return write(*shape.children[0]);
    case Kind::omitted:
    case Kind::deferred:
      return write_keywords(*shape.children[0], rule);
    case Kind::nullable:
    case Kind::variant:
      out_.name("anyOf").open('[');
      for (const Shape* alternative : shape.children) {
        out_.open('{');
        write_keywords(*alternative, rule);
        out_.close('}');
      }
      if (shape.kind == Kind::nullable && !rule.rejects_null) out_.raw(R"({"type":"null"})");
      out_.close(']');
  }
}

void SchemaWriter::write_properties(const Shape& object, std::vector<std::string_view>& required) {
  if (object.kind != Kind::object) {  // a flattened optional
    std::vector<std::string_view> not_required;
    return write_properties(*object.children[0], not_required);
  }
  const bool is_input = object.defaults != nullptr;
  for (const Field& field : object.fields) {
    if (field.rule->is_flattened) {
      write_properties(*field.shape, required);
      continue;
    }
    if (is_input ? field.rule->is_required : field.shape->kind != Kind::omitted)
      required.push_back(field.name);
    out_.name(field.name);
    write(*field.shape, *field.rule, default_of(object, field));
  }
}

// Returns no name for what is written in place, such as an instance of a template. The second use of a struct
// gets a suffix, and different structs that have the same name are numbered.
std::string SchemaWriter::define(const Shape& object) {
  if (object.type == nullptr) return {};
  for (const auto& [shape, name] : definitions_)
    if (shape == &object) return name;
  std::string stem = boost::core::demangle(object.type->name());
  if (stem.ends_with('>')) return {};
  stem = stem.substr(stem.rfind(':') + 1);
  for (const auto& [shape, name] : definitions_)
    if (*shape->type == *object.type) stem += object.defaults != nullptr ? "Input" : "Output";
  std::string name = stem;
  const auto has_name = [&name](const auto& definition) { return definition.second == name; };
  for (int number = 2; std::ranges::any_of(definitions_, has_name); ++number)
    name = stem + std::to_string(number);
  return definitions_.emplace_back(&object, name).second;
}

void SchemaWriter::write_definitions() {
  out_.open('{');
  for (std::size_t i = 0; i < definitions_.size(); ++i) {  // a definition may add others
    Shape unnamed = *definitions_[i].first;
    unnamed.type = nullptr;
    out_.name(definitions_[i].second);
    write(unnamed);
  }
  out_.close('}');
}

}  // namespace queen::wire
