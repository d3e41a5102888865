#include "query/filter/literal.h"

#include <algorithm>

#include "base/strings.h"
#include "base/text.h"

namespace queen::query {
namespace {

std::vector<std::string_view> distinct_names(const JsonFields& fields) {
  std::vector<std::string_view> names = fields.names();
  std::ranges::sort(names);
  names.erase(std::ranges::unique(names).begin(), names.end());
  return names;
}

}  // namespace

FieldValue FieldValue::of(const JsonValue& json, StringArena& unescaped) {
  if (json.kind != JsonKind::string) return {json.kind, json.text};
  if (!json.escaped) return {json.kind, json.unquoted()};
  return {json.kind, unescaped.emplace_front(string_of(json, LoneSurrogate::replace).value_or(""))};
}

std::optional<Literal> Literal::of(const JsonValue& json, std::size_t levels_max) {
  Literal out;
  out.kind_ = json.kind;

  std::vector<JsonValue> parts;
  if (json.kind == JsonKind::array) {
    parts = elements_of(json).value_or(parts);
  } else if (json.kind == JsonKind::object) {
    const auto fields = JsonFields::of(json);
    if (!fields) return std::nullopt;
    for (const std::string_view name : distinct_names(*fields)) {
      out.names_.emplace_back(name);
      parts.push_back(*fields->find(name));
    }
  } else if (json.kind == JsonKind::number) {
    const auto number = machine::Decimal::parse(json.text);
    if (!number) return std::nullopt;
    out.number_ = *number;
    out.text_ = number->text();
    out.integer_ = to_number<std::int64_t>(out.text_);
  } else {
    auto text = json.kind == JsonKind::string ? string_of(json) : std::string(json.text);
    if (!text) return std::nullopt;
    out.text_ = *std::move(text);
  }

  for (const JsonValue& part : parts) {
    auto element = levels_max > 0 ? of(part, levels_max - 1) : std::nullopt;
    if (!element) return std::nullopt;
    out.elements_.push_back(*std::move(element));
  }
  return out;
}

void Literal::append_to(std::string& out) const {
  if (kind_ != JsonKind::array && kind_ != JsonKind::object) {
    out += kind_ == JsonKind::string ? json_string(text_) : text_;
    return;
  }

  out += kind_ == JsonKind::array ? '[' : '{';
  for (std::size_t i = 0; i < elements_.size(); ++i) {
    if (i > 0) out += ',';
    if (kind_ == JsonKind::object) out += json_string(names_[i]) + ':';
    elements_[i].append_to(out);
  }
  out += kind_ == JsonKind::array ? ']' : '}';
}

bool Literal::equals(const FieldValue& value) const {
  if (value.kind != kind_) return false;
  if (kind_ == JsonKind::number) return std::is_eq(order_of(value));
  if (kind_ == JsonKind::array) return has_elements({.kind = kind_, .text = value.text});
  if (kind_ == JsonKind::object) return has_fields({.kind = kind_, .text = value.text});
  return value.text == text_;
}

bool Literal::has_elements(const JsonValue& array) const {
  StringArena unescaped;
  JsonScanner scanner(array.text);
  scanner.enter_array();

  JsonValue found;
  const auto is_next = [&](const Literal& element) {
    return scanner.next_element() && scanner.value(found) && element.equals(FieldValue::of(found, unescaped));
  };
  return std::ranges::all_of(elements_, is_next) && !scanner.next_element();
}

bool Literal::has_fields(const JsonValue& object) const {
  const auto fields = JsonFields::of(object);
  if (!fields || !std::ranges::equal(distinct_names(*fields), names_)) return false;

  StringArena unescaped;
  return std::ranges::equal(names_, elements_, [&](const std::string& name, const Literal& element) {
    return element.equals(FieldValue::of(*fields->find(name), unescaped));
  });
}

std::partial_ordering Literal::order_of(const FieldValue& value) const {
  if (value.kind != kind_) return std::partial_ordering::unordered;
  if (kind_ == JsonKind::string) return value.text <=> text_;
  if (kind_ != JsonKind::number) return std::partial_ordering::unordered;

  if (const auto whole = integer_ ? to_number<std::int64_t>(value.text) : std::nullopt)
    return *whole <=> *integer_;
  if (const auto number = machine::Decimal::parse(value.text))
    return machine::Decimal::compare(*number, number_);

  // It is beyond a double, which no literal is.
  return value.text.starts_with('-') ? std::partial_ordering::less : std::partial_ordering::greater;
}

}  // namespace queen::query
