#include "lake/columns.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <tuple>

#include "base/strings.h"
#include "base/text.h"
#include "json/pointer.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::lake {
namespace {

// In the order of ColumnType.
constexpr std::string_view kTypeNames[] = {"boolean", "long", "double", "string", "timestamp", "decimal"};
// In the order of EpochUnit.
constexpr std::string_view kUnitNames[] = {"", "d", "s", "ms", "us", "ns"};
// Readers turn the keys in object paths into columns. The last two are Iceberg partition fields.
constexpr std::string_view kReservedNames[] = {"tenant", "queue", "dt", "hour", "ts_hour", "ts_day"};

Error invalid_column(std::size_t index, std::string_view why) {
  return {Errc::invalid, fmt::format("columns[{}]: {}", index, why)};
}

Error too_many_columns() {
  return {Errc::invalid, fmt::format("columns: at most {} columns are allowed", kColumnsMax)};
}

bool is_identifier(std::string_view name) {
  return !name.empty() && name.size() <= kColumnNameBytesMax && is_letter(name.front()) &&
         is_alphanumeric_or(name, "_");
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
  if (column.unit != EpochUnit::none && column.type != ColumnType::timestamp)
    return "only a timestamp has a unit";
  if (column.type != ColumnType::decimal) {
    if (column.precision != 0 || column.scale != 0) return "only a decimal has a precision and a scale";
  } else if (column.precision < 1 || column.precision > kDecimalDigitsMax || column.scale < 0 ||
             column.scale > column.precision) {
    return fmt::format("type decimal(P,S) needs P from 1 to {} and S from 0 to P", kDecimalDigitsMax);
  }
  return std::nullopt;
}

// Stored lists can have decimals of several sizes with one pointer.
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

// Returns 0 if the field is absent, and -1 if it is not an integer.
int integer_field(const JsonFields& fields, std::string_view name) {
  const JsonValue* field = fields.find(name);
  return field != nullptr ? to_number<int>(field->text).value_or(-1) : 0;
}

Result<Column> parse_column(const JsonValue& value, std::size_t index) {
  const auto fields = JsonFields::of(value);
  const auto is_known = [](std::string_view name) {
    return name == "name" || name == "pointer" || name == "type" || name == "unit" || name == "id";
  };
  if (!fields || !std::ranges::all_of(fields->names(), is_known))
    return invalid_column(index, "must be an object with only the fields name, pointer, type and unit");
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
  if (const JsonValue* unit = fields->find("unit"); unit != nullptr && !unit->is_null()) {
    const auto name =
        std::find(std::next(std::begin(kUnitNames)), std::end(kUnitNames), string_of(*unit).value_or(""));
    if (name == std::end(kUnitNames)) return invalid_column(index, "unit must be d, s, ms, us or ns");
    column.unit = static_cast<EpochUnit>(name - std::begin(kUnitNames));
  }
  column.id = integer_field(*fields, "id");
  return column;
}

bool has_valid_id(const Columns& columns, std::size_t index) {
  const int id = columns[index].id;
  if (columns.revision == 0) return id == 0;
  return is_typed_field_id(id) && id <= columns.last_field_id() && columns.index_of(id) == index;
}

bool can_promote(const Column& from, const Column& to) {
  return from.type == to.type && from.scale == to.scale && from.precision <= to.precision;
}

// Gives each column of `wanted` without an id that of the first unclaimed column that is the `same`.
void claim_ids(const Columns& current, Columns& wanted, bool (*same)(const Column& from, const Column& to)) {
  for (Column& column : wanted)
    for (std::size_t i = 0; i < current.size() && column.id == 0; ++i)
      if (same(current[i], column) && !wanted.index_of(current.field_id(i))) column.id = current.field_id(i);
}

}  // namespace

int Columns::field_id(std::size_t index) const {
  return revision == 0 ? typed_field_id(index) : (*this)[index].id;
}

std::optional<std::size_t> Columns::index_of(int id) const {
  for (std::size_t i = 0; i < size(); ++i)
    if (field_id(i) == id) return i;
  return std::nullopt;
}

int Columns::last_field_id() const {
  return typed_field_id(revision == 0 ? size() : kColumnsMax, revision) - 1;
}

bool parse_type(std::string_view text, Column& column) {
  const auto name = std::ranges::find(kTypeNames, text.substr(0, text.find('(')));
  if (name == std::end(kTypeNames)) return false;
  column.type = static_cast<ColumnType>(name - std::begin(kTypeNames));
  if (column.type != ColumnType::decimal) return text == *name;
  return take_parameter(text, "decimal(", column.precision) && take_parameter(text, ",", column.scale) &&
         text == ")";
}

std::string type_name(const Column& column) {
  if (column.type == ColumnType::decimal)
    return fmt::format("decimal({},{})", column.precision, column.scale);
  return std::string(kTypeNames[static_cast<std::size_t>(column.type)]);
}

Status validate_columns(const Columns& columns) {
  if (columns.size() > kColumnsMax) return too_many_columns();
  if (columns.revision < 0 || columns.revision > kRevisionsMax)
    return Error{Errc::invalid, fmt::format("revision must be from 0 to {}", kRevisionsMax)};
  std::set<std::string> names;
  // Copies of one value would multiply the size of an object.
  std::set<std::tuple<std::string_view, ColumnType, int>> sources;
  for (std::size_t i = 0; i < columns.size(); ++i) {
    if (const auto problem = problem_of(columns[i])) return invalid_column(i, *problem);
    if (!has_valid_id(columns, i)) return invalid_column(i, "id is invalid; leave it to the broker");
    if (!names.insert(lower_ascii(columns[i].name)).second)
      return invalid_column(i, fmt::format("name {} is used twice; case is ignored", columns[i].name));
    if (!sources.emplace(columns[i].pointer, columns[i].type, size_class(columns[i])).second)
      return invalid_column(i,
                            "an earlier column has the same pointer and the same kind of type; use that one");
  }
  return {};
}

Status check_evolution(const Columns& current, const Columns& next) {
  const bool appends = current.revision == 0 && next.revision == 0 &&
                       std::ranges::mismatch(current, next).in1 == current.end();
  if (appends || next == current) return {};
  if (next.revision <= current.revision)
    return Error{Errc::conflict,
                 fmt::format("the columns differ from those in use, but their revision is not above {}",
                             current.revision)};
  for (std::size_t i = 0; i < next.size(); ++i) {
    const auto before = current.index_of(next[i].id);
    if (!before && next[i].id <= current.last_field_id())
      return Error{Errc::conflict, fmt::format("columns[{}] has the id of a dropped column", i)};
    if (before && !can_promote(current[*before], next[i]))
      return Error{Errc::conflict,
                   fmt::format("columns[{}]: {} cannot change from {} to {}, because only the precision of a "
                               "decimal can grow; drop the column, then add it again",
                               i, next[i].name, type_name(current[*before]), type_name(next[i]))};
  }
  return {};
}

Result<Columns> evolve_columns(const Columns& current, Columns wanted) {
  wanted.revision = 0;
  for (Column& column : wanted) column.id = 0;
  if (check_evolution(current, wanted)) return wanted;

  wanted.revision = current.revision + 1;
  claim_ids(current, wanted,
            [](auto& from, auto& to) { return from.pointer == to.pointer && from.name == to.name; });
  claim_ids(current, wanted,
            [](auto& from, auto& to) { return from.pointer == to.pointer && can_promote(from, to); });
  claim_ids(current, wanted, [](auto& from, auto& to) { return from.name == to.name; });
  if (std::ranges::equal(current, wanted)) return current;
  if (wanted.revision > kRevisionsMax)
    return Error{
        Errc::conflict,
        fmt::format(
            "the columns have changed {} times, which is the limit for a queue name; use another queue",
            kRevisionsMax)};
  for (std::size_t i = 0; i < wanted.size(); ++i)
    if (wanted[i].id == 0) wanted[i].id = typed_field_id(i, wanted.revision);
  if (auto status = check_evolution(current, wanted); !status) return std::move(status).error();
  return wanted;
}

std::string encode_columns(const Columns& columns) {
  std::string out;
  JsonWriter json(out);
  json.open('[');
  for (const Column& column : columns) {
    json.open('{').name("name").text(column.name).name("pointer").text(column.pointer);
    json.name("type").text(type_name(column));
    if (column.unit != EpochUnit::none)
      json.name("unit").text(kUnitNames[static_cast<std::size_t>(column.unit)]);
    if (column.id != 0) json.name("id").number(column.id);
    json.close('}');
  }
  json.close(']');
  return columns.revision == 0 ? out
                               : fmt::format(R"({{"revision":{},"columns":{}}})", columns.revision, out);
}

Result<Columns> parse_columns(std::string_view json) {
  Columns columns;
  if (JsonValue object; json.starts_with('{') && is_json(json) && JsonScanner(json).value(object)) {
    const auto fields = JsonFields::of(object);
    if (const JsonValue* list = fields ? fields->find("columns") : nullptr) {
      columns.revision = integer_field(*fields, "revision");
      json = list->text;
    }
  }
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
