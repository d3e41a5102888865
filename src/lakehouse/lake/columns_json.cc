// The JSON forms of typed columns (docs/formats/lake.md, "Typed columns" and "Trees").
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/strings.h"
#include "json/reader.h"
#include "json/writer.h"
#include "lake/columns.h"
#include "lake/declarations.h"

namespace queen::lake {
namespace {

// In the order of ColumnType.
constexpr std::string_view kTypeNames[] = {"boolean", "long", "double", "string", "timestamp",
                                           "decimal", "int",  "float",  "date",   "timestamp_ntz",
                                           "binary",  "json", "struct", "list",   "map"};
// In the order of EpochUnit.
constexpr std::string_view kUnitNames[] = {"", "d", "s", "ms", "us", "ns"};
constexpr std::string_view kFlatMembers[] = {"name", "pointer", "type", "unit", "id"};
constexpr std::string_view kBrokersMembers[] = {
    "held",  "widest",      "since",     "replaces",    "aliases",   "tag",       "source",
    "lacks", "textSibling", "narrowest", "needsSchema", "handovers", "renamedTo", "omits"};
// In the order of TypeSource.
constexpr std::string_view kSourceNames[] = {"values", "schema", "declaration"};

// In the order of OmittedKeys.
constexpr std::string_view kOmittedNames[] = {"", "data", "any"};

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

bool is_true_field(const JsonFields& fields, std::string_view name) {
  return fields.find(name) != nullptr && fields.find(name)->is_true();
}

// Reads a list of strings, which may be absent. Returns false if the field is something else.
bool read_strings(const JsonFields& fields, std::string_view name, std::vector<std::string>& out) {
  const JsonValue* field = fields.find_set(name);
  const auto elements = field != nullptr ? elements_of(*field) : std::vector<JsonValue>();
  if (!elements) return false;
  for (const JsonValue& element : *elements) {
    auto text = string_of(element);
    if (!text) return false;
    out.push_back(*std::move(text));
  }
  return true;
}

OmittedKeys read_omitted_keys(const JsonFields& fields) {
  const JsonValue* field = fields.find("omits");
  if (field == nullptr) return OmittedKeys::none;
  return string_of(*field) == "data" ? OmittedKeys::of_data : OmittedKeys::any;
}

// Like read_strings().
bool read_handovers(const JsonFields& fields, std::vector<Handover>& out) {
  const JsonValue* field = fields.find_set("handovers");
  const auto elements = field != nullptr ? elements_of(*field) : std::vector<JsonValue>();
  if (!elements) return false;
  for (const JsonValue& element : *elements) {
    const auto members = JsonFields::of(element);
    if (!members || !members->find("pointer") || !members->find("renamedTo")) return false;
    out.push_back({.pointer = string_of(*members->find("pointer")).value_or(""),
                   .renamed_to = string_of(*members->find("renamedTo")).value_or(""),
                   .first_schema = integer_field(*members, "firstSchema"),
                   .is_taker = is_true_field(*members, "takes")});
  }
  return true;
}

// Reads a list of columns. Its methods return what is wrong, beginning with the place, such as
// `[2].fields[0]`.
class ColumnsParser {
 public:
  enum class Form : std::uint8_t {
    flat,
    declared,  // also with `fields`
    tree,      // also with what the broker remembers
    types,     // as in Overrides, without names
  };
  explicit ColumnsParser(Form form) : form_(form) {}

  std::optional<std::string> parse_list(std::string_view json, int depth, std::vector<Column>& out) {
    JsonScanner scanner(json);
    scanner.enter_array();
    for (JsonValue element; scanner.next_element() && scanner.value(element);) {
      const std::size_t limit = form_ == Form::flat ? kColumnsMax : kSchemaElementsMax;
      if (++parsed_ > limit) return fmt::format(": at most {} columns are allowed", limit);
      if (const auto problem = parse_column(element, depth, out.emplace_back()))
        return fmt::format("[{}]{}", out.size() - 1, *problem);
    }
    if (!scanner.done()) return " must be a JSON array";
    return std::nullopt;
  }

 private:
  bool is_known(std::string_view name) const {
    if (form_ == Form::types) return name == "pointer" || name == "type" || name == "unit";
    if (name == "fields") return form_ != Form::flat;
    if (name == "id") return form_ != Form::declared;
    return std::ranges::count(kFlatMembers, name) > 0 ||
           (form_ == Form::tree && std::ranges::count(kBrokersMembers, name) > 0);
  }

  std::optional<std::string> parse_column(const JsonValue& value, int depth, Column& column) {
    const auto members = JsonFields::of(value);
    if (!members || !std::ranges::all_of(members->names(), [this](auto name) { return is_known(name); })) {
      if (form_ == Form::types) return ": must be an object with only the fields pointer, type and unit";
      return fmt::format(": must be an object with only the fields name, pointer, type{} and unit",
                         form_ == Form::flat ? "" : ", fields");
    }

    std::string type;
    for (const auto& [name, out] :
         {std::pair{"name", &column.name}, {"pointer", &column.pointer}, {"type", &type}}) {
      if (!is_known(name)) continue;
      const JsonValue* member = members->find(name);
      auto text = member != nullptr ? string_of(*member) : std::nullopt;
      if (!text) return fmt::format(": {} is required and must be a string", name);
      *out = *std::move(text);
    }
    if (!parse_type(type, column))
      return ": type must be boolean, int, long, float, double, decimal(P,S), string, binary, json, date, "
             "timestamp, timestamp_ntz, struct, list or map";

    if (const JsonValue* unit = members->find_set("unit")) {
      const auto name =
          std::find(std::next(std::begin(kUnitNames)), std::end(kUnitNames), string_of(*unit).value_or(""));
      if (name == std::end(kUnitNames)) return ": unit must be d, s, ms, us or ns";
      column.unit = static_cast<EpochUnit>(name - std::begin(kUnitNames));
    }
    column.id = integer_field(*members, "id");
    column.since = integer_field(*members, "since");
    column.replaces = integer_field(*members, "replaces");
    column.lacks_values = is_true_field(*members, "lacks");
    if (!read_strings(*members, "renamedTo", column.renamed_to)) return ": renamedTo is invalid";
    if (!read_handovers(*members, column.handovers)) return ": handovers is invalid";
    if (members->find("held") != nullptr && !parse_inferred(*members, column.inferred.emplace()))
      return ": held, widest, source or aliases is invalid";
    return parse_fields(*members, depth, column);
  }

  static bool parse_inferred(const JsonFields& members, Inferred& out) {
    const int held = integer_field(members, "held");
    out.held = {static_cast<std::uint16_t>(held)};
    out.widest = integer_field(members, "widest");
    out.is_text_sibling = is_true_field(members, "textSibling");
    out.narrowest = integer_field(members, "narrowest");
    out.needs_schema = is_true_field(members, "needsSchema");
    out.omitted_keys = read_omitted_keys(members);
    if (const JsonValue* tag = members.find("tag")) out.tag = string_of(*tag).value_or("");

    if (const JsonValue* source = members.find("source")) {
      const auto name = std::ranges::find(kSourceNames, string_of(*source).value_or(""));
      if (name == std::end(kSourceNames)) return false;
      out.source = static_cast<TypeSource>(name - std::begin(kSourceNames));
    }
    return held >= 0 && held < 1 << kValueKinds && out.widest >= 0 && out.narrowest >= 0 &&
           read_strings(members, "aliases", out.aliases);
  }

  std::optional<std::string> parse_fields(const JsonFields& members, int depth, Column& column) {
    const JsonValue* fields = members.find_set("fields");
    if (fields == nullptr) return std::nullopt;
    if (depth >= kNestingDepthMax) return fmt::format(": is nested deeper than {} levels", kNestingDepthMax);
    const auto problem = parse_list(fields->text, depth + 1, column.fields);
    return problem ? std::optional(".fields" + *problem) : std::nullopt;
  }

  const Form form_;
  std::size_t parsed_ = 0;
};

Status parse_overrides(const JsonFields& members, Overrides& out) {
  if (!read_strings(members, "ignored", out.ignored))
    return Error{Errc::invalid, "ignored must be an array of strings"};
  if (const JsonValue* types = members.find_set("types"))
    if (const auto problem = ColumnsParser(ColumnsParser::Form::types).parse_list(types->text, 1, out.types))
      return Error{Errc::invalid, "types" + *problem};
  return {};
}

std::optional<JsonFields> members_of(std::string_view json) {
  JsonValue object;
  if (!is_json(json) || !JsonScanner(json).value(object)) return std::nullopt;
  return JsonFields::of(object);
}

void write_strings(JsonWriter& json, std::string_view name, std::span<const std::string> strings) {
  if (strings.empty()) return;
  json.name(name).open('[');
  for (const std::string& text : strings) json.text(text);
  json.close(']');
}

void write_omitted_keys(JsonWriter& json, OmittedKeys keys) {
  if (keys != OmittedKeys::none) json.name("omits").text(kOmittedNames[std::to_underlying(keys)]);
}

void write_handovers(JsonWriter& json, std::span<const Handover> handovers) {
  if (handovers.empty()) return;
  json.name("handovers").open('[');
  for (const Handover& one : handovers) {
    json.open('{').name("pointer").text(one.pointer).name("renamedTo").text(one.renamed_to);
    json.name("firstSchema").number(one.first_schema).name("takes").boolean(one.is_taker);
    json.close('}');
  }
  json.close(']');
}

void write_inferred(JsonWriter& json, const Inferred& inferred) {
  json.name("held").number(int{inferred.held.bits});
  if (inferred.widest != 0) json.name("widest").number(inferred.widest);
  if (inferred.source != TypeSource::values) json.name("source").text(name_of(inferred.source));
  write_strings(json, "aliases", inferred.aliases);
  if (!inferred.tag.empty()) json.name("tag").text(inferred.tag);
  if (inferred.is_text_sibling) json.name("textSibling").boolean(true);
  if (inferred.narrowest != 0) json.name("narrowest").number(inferred.narrowest);
  if (inferred.needs_schema) json.name("needsSchema").boolean(true);
  write_omitted_keys(json, inferred.omitted_keys);
}

void write_columns(JsonWriter& json, std::span<const Column> columns) {
  json.open('[');
  for (const Column& column : columns) {
    json.open('{');
    if (!column.name.empty()) json.name("name").text(column.name);
    json.name("pointer").text(column.pointer).name("type").text(type_name(column));
    if (column.unit != EpochUnit::none)
      json.name("unit").text(kUnitNames[static_cast<std::size_t>(column.unit)]);
    if (column.id != 0) json.name("id").number(column.id);

    if (column.since != 0) json.name("since").number(column.since);
    if (column.replaces != 0) json.name("replaces").number(column.replaces);
    if (column.lacks_values) json.name("lacks").boolean(true);
    write_strings(json, "renamedTo", column.renamed_to);
    write_handovers(json, column.handovers);
    if (column.inferred) write_inferred(json, *column.inferred);
    if (!column.fields.empty()) write_columns(json.name("fields"), column.fields);
    json.close('}');
  }
  json.close(']');
}

void write_overrides(JsonWriter& json, const Overrides& overrides) {
  write_strings(json, "ignored", overrides.ignored);
  if (!overrides.types.empty()) write_columns(json.name("types"), overrides.types);
}

}  // namespace

bool parse_type(std::string_view text, Column& column) {
  const auto name = std::ranges::find(kTypeNames, text.substr(0, text.find('(')));
  if (name == std::end(kTypeNames)) return false;
  column.type = static_cast<ColumnType>(name - std::begin(kTypeNames));
  if (column.type != ColumnType::decimal) return text == *name;
  return take_parameter(text, "decimal(", column.precision) && take_parameter(text, ",", column.scale) &&
         text == ")";
}

std::string_view name_of(TypeSource source) {
  return kSourceNames[static_cast<std::size_t>(source)];
}

std::string type_name(const Column& column) {
  if (column.type == ColumnType::decimal)
    return fmt::format("decimal({},{})", column.precision, column.scale);
  return std::string(kTypeNames[static_cast<std::size_t>(column.type)]);
}

std::string encode_columns(const Columns& columns) {
  std::string out;
  JsonWriter json(out);
  if (columns.revision == 0) {
    write_columns(json, columns);
    return out;
  }

  json.open('{').name("revision").number(columns.revision);
  if (columns.is_tree()) {
    json.name("lastId").number(columns.last_id).name("automatic").boolean(columns.automatic);
    json.name("fillBefore").number(columns.fill_before);
    if (columns.refill_before != 0) json.name("refillBefore").number(columns.refill_before);
    if (columns.purge_before != 0) json.name("purgeBefore").number(columns.purge_before);
    if (columns.former_names_before != 0) json.name("formerNamesBefore").number(columns.former_names_before);
    write_omitted_keys(json, columns.omitted_keys);
    if (columns.rules != TreeRules::v1) json.name("rules").number(int{std::to_underlying(columns.rules)});
    write_strings(json, "released", columns.released);
    if (columns.logical_types) json.name("logicalTypes").boolean(true);
    write_overrides(json, columns.overrides);
  }
  write_columns(json.name("columns"), columns);
  json.close('}');
  return out;
}

Result<Columns> parse_columns(std::string_view json) {
  Columns columns;
  const auto members = json.starts_with('{') ? members_of(json) : std::nullopt;
  if (const JsonValue* list = members ? members->find("columns") : nullptr) {
    columns.revision = integer_field(*members, "revision");
    json = list->text;
  }

  if (columns.is_tree()) {
    const int rules = integer_field(*members, "rules");
    if (rules != 0 && rules != 2) return Error{Errc::invalid, "rules must be 2, or absent"};
    columns.rules = rules == 0 ? TreeRules::v1 : TreeRules::v2;
    columns.last_id = integer_field(*members, "lastId");
    columns.automatic = is_true_field(*members, "automatic");
    columns.fill_before = integer_field(*members, "fillBefore");
    columns.refill_before = integer_field(*members, "refillBefore");
    columns.purge_before = integer_field(*members, "purgeBefore");
    columns.former_names_before = integer_field(*members, "formerNamesBefore");
    columns.omitted_keys = read_omitted_keys(*members);
    columns.logical_types = is_true_field(*members, "logicalTypes");
    if (!read_strings(*members, "released", columns.released))
      return Error{Errc::invalid, "released must be an array of strings"};
    if (auto read = parse_overrides(*members, columns.overrides); !read) return std::move(read).error();
  }

  ColumnsParser parser(columns.is_tree() ? ColumnsParser::Form::tree : ColumnsParser::Form::flat);
  if (const auto problem = parser.parse_list(json, 1, columns))
    return Error{Errc::invalid, "columns" + *problem};
  if (auto valid = validate_columns(columns); !valid) return std::move(valid).error();
  return columns;
}

std::string encode_declarations(const Declarations& declarations) {
  std::string out;
  JsonWriter json(out);
  write_columns(json.open('{').name("columns"), declarations.columns);
  write_overrides(json, declarations.overrides);
  json.close('}');
  return out;
}

Result<Declarations> parse_declarations(std::string_view json) {
  const auto members = members_of(json);
  const JsonValue* list = members ? members->find("columns") : nullptr;
  if (list == nullptr) return Error{Errc::invalid, "expected a JSON object with the field columns"};

  Declarations out;
  if (const auto problem =
          ColumnsParser(ColumnsParser::Form::declared).parse_list(list->text, 1, out.columns))
    return Error{Errc::invalid, "columns" + *problem};
  if (auto read = parse_overrides(*members, out.overrides); !read) return std::move(read).error();
  if (auto valid = validate_declarations(out); !valid) return std::move(valid).error();
  return out;
}

}  // namespace queen::lake
