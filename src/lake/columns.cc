#include "lake/columns.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <tuple>

#include "base/text.h"
#include "json/pointer.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::lake {
namespace {

// In the order of ColumnType.
constexpr std::string_view kTypeNames[] = {"boolean", "long", "double", "string", "timestamp", "decimal"};
// Readers turn the keys in object paths into columns. The last two are Iceberg partition fields.
constexpr std::string_view kReservedNames[] = {"tenant", "queue", "dt", "hour", "ts_hour", "ts_day"};

Error invalid_column(std::size_t index, std::string_view why) {
  return {Errc::invalid, fmt::format("columns[{}]: {}", index, why)};
}

Error too_many_columns() {
  return {Errc::invalid, fmt::format("columns: at most {} columns are allowed", kColumnsMax)};
}

bool is_identifier(std::string_view name) {
  const auto is_letter = [](char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); };
  return !name.empty() && name.size() <= kColumnNameBytesMax && is_letter(name.front()) &&
         std::ranges::all_of(name, [&](char c) { return is_letter(c) || is_digit(c) || c == '_'; });
}

bool is_reserved(std::string_view lower_name) {
  return std::ranges::count(kFixedColumnNames, lower_name) + std::ranges::count(kReservedNames, lower_name) >
         0;
}

// Returns what is wrong with `column`.
std::optional<std::string> problem_of(const Column& column) {
  if (!is_identifier(column.name))
    return fmt::format("name must be 1 to {} ASCII letters, digits or underscores and start with a letter",
                       kColumnNameBytesMax);
  if (is_reserved(lower_ascii(column.name)))
    return fmt::format("name {} is reserved; choose another", column.name);
  if (column.pointer.size() > kPointerBytesMax)
    return fmt::format("pointer has {} bytes; the limit is {}", column.pointer.size(), kPointerBytesMax);
  const auto tokens = parse_json_pointer(column.pointer);
  if (!tokens) return "pointer must be a JSON pointer such as /order/total, with ~0 for ~ and ~1 for /";
  if (tokens->size() > kPointerDepthMax)
    return fmt::format("pointer has {} levels; the limit is {}", tokens->size(), kPointerDepthMax);
  if (column.type != ColumnType::decimal) {
    if (column.precision != 0 || column.scale != 0) return "only a decimal has a precision and a scale";
  } else if (column.precision < 1 || column.precision > kDecimalDigitsMax || column.scale < 0 ||
             column.scale > column.precision) {
    return fmt::format("type decimal(P,S) needs P from 1 to {} and S from 0 to P", kDecimalDigitsMax);
  }
  return std::nullopt;
}

// A column cannot be changed, so a decimal that proves too small needs a larger one with the same pointer.
int size_class(const Column& column) {
  return (column.precision > 9 ? 1 : 0) + (column.precision > 18 ? 1 : 0);
}

// Consumes `prefix` and a number, which spaces may precede.
bool take_parameter(std::string_view& text, std::string_view prefix, int& out) {
  if (!text.starts_with(prefix)) return false;
  text.remove_prefix(std::min(text.find_first_not_of(' ', prefix.size()), text.size()));
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), out);
  text.remove_prefix(static_cast<std::size_t>(end - text.data()));
  return error == std::errc{};
}

bool parse_type(std::string_view text, Column& column) {
  const auto name = std::ranges::find(kTypeNames, text.substr(0, text.find('(')));
  if (name == std::end(kTypeNames)) return false;
  column.type = static_cast<ColumnType>(name - std::begin(kTypeNames));
  if (column.type != ColumnType::decimal) return text == *name;
  return take_parameter(text, "decimal(", column.precision) && take_parameter(text, ",", column.scale) &&
         text == ")";
}

Result<Column> parse_column(const JsonValue& value, std::size_t index) {
  const auto fields = JsonFields::of(value);
  if (!fields || fields->names().size() > 3)
    return invalid_column(index, "must be an object with only the fields name, pointer and type");
  Column column;
  std::string type;
  for (const auto& [name, out] :
       {std::pair{"name", &column.name}, {"pointer", &column.pointer}, {"type", &type}}) {
    const JsonValue* field = fields->find(name);
    auto text = field != nullptr ? string_of(*field) : std::nullopt;
    if (!text) return invalid_column(index, fmt::format("{} is required and must be a string", name));
    *out = *std::move(text);
  }
  if (!parse_type(type, column))
    return invalid_column(index, "type must be boolean, long, double, string, timestamp or decimal(P,S)");
  return column;
}

}  // namespace

std::string type_name(const Column& column) {
  if (column.type == ColumnType::decimal)
    return fmt::format("decimal({},{})", column.precision, column.scale);
  return std::string(kTypeNames[static_cast<std::size_t>(column.type)]);
}

Status validate_columns(const Columns& columns) {
  if (columns.size() > kColumnsMax) return too_many_columns();
  std::set<std::string> names;
  // Copies of one value would multiply the size of an object.
  std::set<std::tuple<std::string_view, ColumnType, int>> sources;
  for (std::size_t i = 0; i < columns.size(); ++i) {
    if (const auto problem = problem_of(columns[i])) return invalid_column(i, *problem);
    if (!names.insert(lower_ascii(columns[i].name)).second)
      return invalid_column(i, fmt::format("name {} is used twice; case is ignored", columns[i].name));
    if (!sources.emplace(columns[i].pointer, columns[i].type, size_class(columns[i])).second)
      return invalid_column(i,
                            "an earlier column has the same pointer and the same kind of type; use that one");
  }
  return {};
}

Status check_append_only(const Columns& current, const Columns& next) {
  const auto changed = std::ranges::mismatch(current, next).in1;
  if (changed == current.end()) return {};
  return Error{
      Errc::conflict,
      fmt::format("columns[{}] must remain {} (pointer {}, type {}); columns can only be added at the end",
                  changed - current.begin(), changed->name, json_string(changed->pointer),
                  type_name(*changed))};
}

std::string encode_columns(const Columns& columns) {
  std::string out;
  JsonWriter json(out);
  json.open('[');
  for (const Column& column : columns) {
    json.open('{').name("name").text(column.name).name("pointer").text(column.pointer);
    json.name("type").text(type_name(column)).close('}');
  }
  json.close(']');
  return out;
}

Result<Columns> parse_columns(std::string_view json) {
  Columns columns;
  JsonScanner scanner(json);
  scanner.enter_array();
  for (JsonValue element; scanner.next_element() && scanner.value(element);) {
    if (columns.size() == kColumnsMax) return too_many_columns();
    auto column = parse_column(element, columns.size());
    if (!column) return std::move(column).error();
    columns.push_back(*std::move(column));
  }
  if (!scanner.done()) return Error{Errc::invalid, "columns must be a JSON array"};
  if (auto valid = validate_columns(columns); !valid) return std::move(valid).error();
  return columns;
}

}  // namespace queen::lake
