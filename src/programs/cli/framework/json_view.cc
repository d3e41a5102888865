#include "cli/framework/json_view.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>

namespace queen::cli {
namespace {

constexpr int kEnclosingLevelsMax = 16;

void skip_json_whitespace(std::string_view& rest) {
  rest.remove_prefix(std::min(rest.find_first_not_of(" \t\r\n"), rest.size()));
}

bool take_token(std::string_view& rest, char token) {
  skip_json_whitespace(rest);
  if (!rest.starts_with(token)) return false;
  rest.remove_prefix(1);
  return true;
}

bool take_value(std::string_view& rest, int extra_levels, JsonValue& out);

// Consumes an object or an array. `visit(key, value)` returns false to stop. An element's key is null.
template <class Visit>
bool take_members(std::string_view& rest, int extra_levels, const Visit& visit) {
  const bool object = take_token(rest, '{');
  if (!object && !take_token(rest, '[')) return false;
  const char closing = object ? '}' : ']';
  if (take_token(rest, closing)) return true;
  do {
    JsonValue key, value;
    if (object && !(take_value(rest, 0, key) && key.kind == JsonKind::string && take_token(rest, ':')))
      return false;
    if (!take_value(rest, extra_levels, value) || !visit(key, value)) return false;
  } while (take_token(rest, ','));
  return take_token(rest, closing);
}

// JsonScanner reads at most kNestingMax levels at once, so a deeper value is read member by member.
bool take_value(std::string_view& rest, int extra_levels, JsonValue& out) {
  skip_json_whitespace(rest);
  if (JsonScanner(rest).value(out)) {
    rest.remove_prefix(out.text.size());
    return true;
  }
  const std::string_view start = rest;
  const auto any = [](const JsonValue&, const JsonValue&) { return true; };
  if (extra_levels == 0 || !take_members(rest, extra_levels - 1, any)) return false;
  out = {.kind = start.starts_with('{') ? JsonKind::object : JsonKind::array,
         .text = start.substr(0, start.size() - rest.size())};
  return true;
}

template <class Visit>
void each_member(const JsonValue& container, JsonKind kind, const Visit& visit) {
  std::string_view rest = container.text;
  if (container.kind == kind) take_members(rest, kEnclosingLevelsMax, visit);
}

}  // namespace

JsonView::JsonView(std::string_view json) {
  JsonValue value;
  if (!take_value(json, kEnclosingLevelsMax, value)) return;
  skip_json_whitespace(json);
  if (json.empty()) value_ = value;
}

std::optional<JsonView> JsonView::of_payload(std::string_view json) {
  JsonScanner scanner(json);
  JsonValue value;
  return scanner.value(value) && scanner.done() ? std::optional(JsonView(value)) : std::nullopt;
}

JsonView JsonView::operator[](std::string_view path) const {
  if (path.empty()) return *this;
  const std::size_t dot = path.find('.');
  JsonView found;
  each_member(value_, JsonKind::object, [&](const JsonValue& key, const JsonValue& value) {
    if (key.unquoted() != path.substr(0, dot)) return true;
    found = JsonView(value);
    return false;
  });
  return dot == std::string_view::npos ? found : found[path.substr(dot + 1)];
}

std::vector<JsonView> JsonView::elements() const {
  std::vector<JsonView> out;
  each_member(value_, JsonKind::array, [&out](const JsonValue&, const JsonValue& element) {
    out.push_back(JsonView(element));
    return true;
  });
  return out;
}

std::vector<std::pair<std::string, JsonView>> JsonView::fields() const {
  std::vector<std::pair<std::string, JsonView>> out;
  each_member(value_, JsonKind::object, [&out](const JsonValue& key, const JsonValue& value) {
    out.emplace_back(JsonView(key).text(), JsonView(value));
    return true;
  });
  return out;
}

std::string JsonView::text() const {
  if (is_null()) return {};
  return string_of(value_, LoneSurrogate::replace).value_or(std::string(value_.text));
}

double JsonView::number() const {
  double value = 0;
  std::from_chars(json().data(), json().data() + json().size(), value);
  return value;
}

bool JsonView::is_nothing() const {
  return is_null() || json() == "false" || json() == "0" || json() == "[]";
}

std::string json_array(const std::vector<std::string>& elements) {
  return fmt::format("[{}]", fmt::join(elements, ","));
}

}  // namespace queen::cli
