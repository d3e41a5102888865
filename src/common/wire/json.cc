#include "wire/json.h"

#include <boost/container/small_vector.hpp>
#include <cmath>
#include <ranges>
#include <set>

#include "base/spelling.h"
#include "base/time_units.h"
#include "wire/client_forms.h"

namespace queen::wire {
namespace {

Fault check_range(const Rule& rule, std::int64_t value) {
  if (value < rule.min) return Fault::too_small;
  return value > rule.max ? Fault::too_large : Fault::none;
}

template <class T>
bool parse_number(std::string_view text, T& out) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), out);
  return error == std::errc{} && end == text.data() + text.size();
}

bool is_optional(const Shape& shape) {
  return shape.kind == Kind::nullable || shape.kind == Kind::omitted;
}

// Returns the shape inside any optionals.
const Shape& content_of(const Shape& shape) {
  // NOLINTNEXTLINE(bugprone-return-const-ref-from-parameter): shapes are static
  return is_optional(shape) || shape.kind == Kind::deferred ? content_of(*shape.children[0]) : shape;
}

// Returns true if a field of this shape can tell a null from its absence.
bool holds_null(const Shape& shape) {
  if (shape.kind == Kind::omitted)
    return shape.children[0]->kind == Kind::nullable || holds_null(*shape.children[0]);
  return shape.kind == Kind::scalar && shape.schema.empty();
}

std::string expectation(const Shape& shape, const Rule& rule, Fault fault) {
  if (!rule.expected_text.empty()) return std::string(rule.expected_text);
  if (fault == Fault::too_small || fault == Fault::too_large) {
    const std::string_view measure = shape.json == JsonKind::string ? "bytes" : rule.unit;
    const std::string unit = measure.empty() ? "" : fmt::format(" {}", measure);
    if (shape.json == JsonKind::number && rule.min != INT64_MIN && rule.max != INT64_MAX)
      return fmt::format("between {} and {}{}", rule.min, rule.max, unit);
    if (fault == Fault::too_small && rule.min != INT64_MIN)
      return fmt::format("at least {}{}", rule.min, unit);
    if (fault == Fault::too_large && rule.max != INT64_MAX)
      return fmt::format("at most {}{}", rule.max, unit);
    return fault == Fault::too_small ? "a larger integer" : "a smaller integer";
  }
  std::string text(shape.expected);
  const std::size_t count = shape.kind == Kind::variant ? shape.children.size() : shape.enumerators.size();
  for (std::size_t i = 0; i < count; ++i) {
    if (i > 0) text += i + 1 == count ? " or " : ", ";
    text += shape.kind == Kind::variant ? content_of(*shape.children[i]).expected : shape.enumerators[i];
  }
  return text;
}

enum class Source : bool { client, stored };

// Where a value is in the document, for its limits and its errors.
struct Site {
  std::string_view name;
  const Rule& rule;
  ErrorCode code;
  Source source;
  bool is_element = false;  // the name and the rule are those of its container

  const Rule& limits() const { return is_element ? kNoRule : rule; }
  Site of(const Shape& object, const Field& field) const {
    return {field.name, *field.rule, field.rule->error_code.value_or(object.code.value_or(code)), source};
  }
  Site of_element(const Shape& element) const {
    return element.noun.empty() ? Site{name, rule, code, source, true}
                                : Site{element.noun, kNoRule, code, source};
  }

  ReadError error(const Shape& shape, Fault fault) const {
    std::string_view format = rule.error_text;
    if (fault == Fault::missing && !rule.missing_text.empty()) format = rule.missing_text;
    if (fault >= Fault::too_small && !rule.range_text.empty() && !is_element) format = rule.range_text;
    if (is_element && !rule.element_text.empty()) format = rule.element_text;
    std::string text(format);
    if (const std::size_t at = text.find("{}"); at != std::string::npos) text.replace(at, 2, name);
    const bool names_element = is_element && rule.expected_text.empty();
    if (text.empty())
      text = fmt::format("{}{} must be {}", names_element ? "each element of " : "", name,
                         expectation(content_of(shape), names_element ? kNoRule : rule, fault));
    const bool own_reason = fault == Fault::missing && !rule.missing_reason_text.empty();
    return {{code, std::move(text)}, fault, name, own_reason ? rule.missing_reason_text : rule.reason_text};
  }

  // Only the sender knows which of the two values is meant.
  ReadError repeated(std::string_view key) const {
    return {{code, fmt::format("{} occurs twice in {}; send it once", json_string(key), name)},
            Fault::invalid,
            name,
            rule.reason_text};
  }
};

std::optional<ReadError> read_value(const JsonValue& json, const Shape& shape, void* out, const Site& site);

// Keeps only the values of known fields, so unknown ones cost no memory.
std::optional<ReadError> read_object(const JsonValue& json, const Shape& shape, void* out, const Site& site) {
  struct Found {
    JsonValue value, alias;  // their text is empty if they are absent
  };
  boost::container::small_vector<Found, 24> found(shape.fields.size());
  JsonScanner scanner(json.text);
  scanner.enter_object();
  for (JsonValue key, value; scanner.next_field(key) && scanner.value(value);) {
    const auto unescaped = key.escaped ? string_of(key) : std::string();
    if (!unescaped) return site.error(shape, Fault::invalid);
    const std::string_view name = key.escaped ? *unescaped : key.unquoted();
    for (std::size_t i = 0; i < found.size() && !name.empty(); ++i) {
      const bool is_name = name == shape.fields[i].name;
      if (!is_name && name != shape.fields[i].rule->alias_name) continue;
      JsonValue& kept = is_name ? found[i].value : found[i].alias;
      if (!kept.text.empty() && site.source == Source::client) return site.repeated(name);
      kept = value;
    }
  }
  for (std::size_t i = 0; i < found.size(); ++i) {
    const Field& field = shape.fields[i];
    const bool by_alias = found[i].value.is_null() && !found[i].alias.text.empty();
    const JsonValue& value = by_alias ? found[i].alias : found[i].value;
    const Site inner = site.of(shape, field);
    if (value.text == "null" && field.rule->rejects_null) return inner.error(*field.shape, Fault::invalid);
    if (value.text.empty() || (value.is_null() && !holds_null(*field.shape))) {
      if (field.rule->is_required) return inner.error(*field.shape, Fault::missing);
    } else if (auto error = read_value(value, *field.shape, field.in(out), inner)) {
      return error;
    }
  }
  return std::nullopt;
}

std::int64_t count_elements(const JsonValue& array) {
  std::int64_t count = 0;
  JsonScanner scanner(array.text);
  scanner.enter_array();
  for (JsonValue value; scanner.next_element() && scanner.value(value);) ++count;
  return count;
}

std::optional<ReadError> read_array(const JsonValue& json, const Shape& shape, void* out, const Site& site) {
  if (const Rule& rule = site.limits(); rule.min > 0 || rule.max < std::ssize(json.text) / 2)
    if (const Fault fault = check_range(rule, count_elements(json)); fault != Fault::none)
      return site.error(shape, fault);
  const Shape& element = *shape.children[0];
  shape.clear(out);
  JsonScanner scanner(json.text);
  scanner.enter_array();
  for (JsonValue value; scanner.next_element() && scanner.value(value);)
    if (auto error = read_value(value, element, shape.add(out, 0, {}), site.of_element(element)))
      return error;
  return std::nullopt;
}

std::optional<ReadError> read_map(const JsonValue& json, const Shape& shape, void* out, const Site& site) {
  const Shape& element = *shape.children[0];
  shape.clear(out);
  JsonScanner scanner(json.text);
  scanner.enter_object();
  std::set<std::string> names;
  for (JsonValue key, value; scanner.next_field(key) && scanner.value(value);) {
    const auto name = string_of(key);
    if (!name) return site.error(shape, Fault::invalid);
    if (site.source == Source::client && !names.insert(*name).second) return site.repeated(*name);
    if (auto error = read_value(value, element, shape.add(out, 0, *name), site.of_element(element)))
      return error;
  }
  return std::nullopt;
}

bool accepts_kind(const Shape& shape, const JsonValue& json) {
  return shape.json == JsonKind::null || shape.json == json.kind;
}

// Reports a value that `shape` does not accept, unless it stands for an empty object and that is accepted.
std::optional<ReadError> read_other_kind(const JsonValue& json, const Shape& shape, void* out,
                                         const Site& site) {
  const JsonValue object = as_object(json);
  if (site.source == Source::client && object.kind != json.kind) return read_value(object, shape, out, site);
  return site.error(shape, Fault::invalid);
}

std::optional<ReadError> read_value(const JsonValue& json, const Shape& shape, void* out, const Site& site) {
  if (!accepts_kind(shape, json)) return read_other_kind(json, shape, out, site);
  switch (shape.kind) {
    case Kind::scalar:
    case Kind::deferred:
      if (const Fault fault = shape.read(json, site.limits(), out); fault != Fault::none)
        return site.error(shape, fault);
      return std::nullopt;
    case Kind::enumeration: {
      const auto named = std::ranges::find(shape.enumerators, string_of(json).value_or(""));
      if (named == shape.enumerators.end()) break;
      shape.add(out, static_cast<std::size_t>(named - shape.enumerators.begin()), {});
      return std::nullopt;
    }
    case Kind::object:
      return read_object(json, shape, out, site);
    case Kind::array:
      return read_array(json, shape, out, site);
    case Kind::map:
      return read_map(json, shape, out, site);
    case Kind::nullable:
      if (json.is_null()) return std::nullopt;
      [[fallthrough]];
    case Kind::omitted:
      return read_value(json, *shape.children[0], shape.add(out, 0, {}), site);
    case Kind::variant:
      for (std::size_t i = 0; i < shape.children.size(); ++i)
        if (accepts_kind(content_of(*shape.children[i]), json))
          return read_value(json, *shape.children[i], shape.add(out, i, {}), site);
      return read_other_kind(json, shape, out, site);
  }
  return site.error(shape, Fault::invalid);
}

// Returns a parameter as a value of the wanted kind, or else as a string. The result may borrow `buffer`.
JsonValue parameter_value(const std::string& text, JsonKind wanted, std::string& buffer) {
  if (std::int64_t number = 0; wanted == JsonKind::number && parse_number(text, number))
    return {wanted, false, text};
  if (wanted == JsonKind::boolean) {
    buffer = lower_ascii(text);
    if (buffer == "true" || buffer == "1") return {wanted, false, "true"};
    if (buffer == "false" || buffer == "0") return {wanted, false, "false"};
  }
  buffer = json_string(text);
  return {JsonKind::string, buffer.size() != text.size() + 2, buffer};
}

void write_fields(JsonWriter& out, const Shape& shape, const void* object) {
  if (is_optional(shape)) {
    if (const void* content = shape.content(object)) write_fields(out, *shape.children[0], content);
    return;
  }
  for (const Field& field : shape.fields) {
    const void* value = field.in(const_cast<void*>(object));  // only computes an address
    if (field.rule->is_flattened)
      write_fields(out, *field.shape, value);
    else if (field.shape->kind != Kind::omitted || field.shape->content(value) != nullptr)
      write(out.name(field.name), *field.shape, value);
  }
}

}  // namespace

Fault Scalar<bool>::read(const JsonValue& json, const Rule&, bool& out) {
  out = json.is_true();
  return Fault::none;
}

Fault read_integer(const JsonValue& json, const Rule& rule, std::int64_t& out) {
  const auto number = rule.is_literal ? integer_of(json) : integral_of(json);
  if (!number) return Fault::invalid;
  out = rule.clamps ? std::clamp(*number, rule.min, rule.max) : *number;
  return check_range(rule, out);
}

// Only a field without limits has the upper half of the unsigned range.
Fault read_integer(const JsonValue& json, const Rule& rule, std::uint64_t& out) {
  if (rule.min == INT64_MIN && rule.max == INT64_MAX && parse_number(json.text, out)) return Fault::none;
  std::int64_t number = 0;
  const Fault fault = read_integer(json, rule, number);
  out = static_cast<std::uint64_t>(number);
  return fault == Fault::none && number < 0 ? Fault::too_small : fault;
}

Fault Scalar<double>::read(const JsonValue& json, const Rule& rule, double& out) {
  if (!parse_number(json.text, out)) return Fault::invalid;
  if (rule.min != INT64_MIN && out < static_cast<double>(rule.min)) return Fault::too_small;
  return rule.max != INT64_MAX && out > static_cast<double>(rule.max) ? Fault::too_large : Fault::none;
}

void Scalar<double>::write(JsonWriter& out, double value) {
  out.raw(std::isfinite(value) ? fmt::to_string(value) : "null");
}

Fault Scalar<std::string>::read(const JsonValue& json, const Rule& rule, std::string& out) {
  auto text = string_of(json);
  if (!text) return Fault::invalid;
  out = *std::move(text);
  return check_range(rule, std::ssize(out));
}

Fault Scalar<Uuid>::read(const JsonValue& json, const Rule&, Uuid& out) {
  const auto id = Uuid::parse(string_of(json).value_or(""));
  out = id.value_or(Uuid{});
  return id ? Fault::none : Fault::invalid;
}

bool Instant::read(const JsonValue& json) {
  const auto parsed = parse_iso_micros(string_of(json).value_or(""));
  us = parsed.value_or(0);
  return parsed.has_value();
}

std::optional<std::int64_t> InstantMs::parse(std::string_view text) {
  const auto instant = parse_iso_micros(trim(text));
  if (!instant) return std::nullopt;
  return *instant - (*instant % kMsUs + kMsUs) % kMsUs;  // also rounds down before 1970
}

bool InstantMs::read(const JsonValue& json) {
  const auto parsed = parse(string_of(json).value_or(""));
  us = parsed.value_or(0);
  return parsed.has_value();
}

std::optional<ReadError> read(const JsonValue& json, const Shape& shape, void* out, std::string_view name) {
  return read_value(json, shape, out, {name, kNoRule, ErrorCode::bad_body, Source::client});
}

std::optional<ReadError> read_parameters(const Parameters& parameters, const Shape& shape, void* out) {
  const Site query{"the query", kNoRule, ErrorCode::bad_request, Source::client};
  std::string buffer;
  for (const Field& field : shape.fields) {
    const JsonKind kind = content_of(*field.shape).json;
    const bool is_text = kind != JsonKind::number && kind != JsonKind::boolean;
    const bool reads_empty = field.rule->allows_empty ? is_text : !is_text;
    const auto find = [&](std::string_view name) -> const std::string* {
      const auto found = std::ranges::find(parameters, name, &Parameters::value_type::first);
      if (name.empty() || found == parameters.end()) return nullptr;
      return !found->second.empty() || reads_empty ? &found->second : nullptr;
    };
    const std::string* text = find(field.name);
    if (text == nullptr) text = find(field.rule->alias_name);
    const Site site = query.of(shape, field);
    if (text == nullptr && field.rule->is_required) return site.error(*field.shape, Fault::missing);
    if (text == nullptr) continue;
    if (auto error = read_value(parameter_value(*text, kind, buffer), *field.shape, field.in(out), site))
      return error;
  }
  return std::nullopt;
}

std::string spelling_hint(std::string_view name, const Shape& object) {
  const auto meant = intended_name(name, object.fields | std::views::transform(&Field::name));
  return meant ? fmt::format("; use {}", *meant) : "";
}

Status read_document(std::string_view text, const Shape& shape, void* out, std::string_view what) {
  JsonScanner scanner(text);
  JsonValue json;
  if (!is_utf8(text) || !scanner.value(json) || !scanner.done())
    return Error{Errc::corrupt, fmt::format("{} is not JSON", what)};
  if (const auto error = read_value(json, shape, out, {"it", kNoRule, ErrorCode::bad_body, Source::stored}))
    return Error{Errc::corrupt, fmt::format("{} is invalid: {}", what, error->error)};
  return {};
}

void write(JsonWriter& out, const Shape& shape, const void* value) {
  if (shape.kind == Kind::object) {
    write_fields(out.open('{'), shape, value);
    out.close('}');
  } else if (!is_optional(shape)) {
    shape.write(out, value);
  } else if (const void* content = shape.content(value)) {
    write(out, *shape.children[0], content);
  } else {
    out.null();
  }
}

std::string to_json(const Shape& shape, const void* value) {
  std::string text;
  JsonWriter out(text);
  write(out, shape, value);
  return text;
}

std::size_t json_size(const Shape& shape, const void* value) {
  constexpr std::size_t kScratchBytes = 1024;
  std::string scratch;
  JsonWriter out(scratch, kScratchBytes);
  write(out, shape, value);
  return out.total_bytes();
}

}  // namespace queen::wire
