#include "query/filter/spelling.h"

#include <algorithm>

#include "base/strings.h"
#include "base/text.h"
#include "json/reader.h"

namespace queen::query {
namespace {

constexpr std::string_view kBlanks = " \t\r\n", kOperatorSigns = "=!<>", kWordEnds = " \t\r\n=!<>(),'\"";

//   filter    = condition {"and" condition}
//   condition = field "exists" | field "in" "(" value {"," value} ")" | field operator value
class TextReader {
 public:
  explicit TextReader(std::string_view text) : rest_(text) {}

  RequestResult<std::vector<SpelledCondition>> filter() {
    std::vector<SpelledCondition> all;
    while (true) {
      auto next = condition();
      if (!next) return std::move(next).error();
      all.push_back(*std::move(next));

      skip_blanks();
      if (rest_.empty()) return all;
      const std::string_view before = rest_;
      if (lower_ascii(word()) != "and") return expected("and, which alone joins conditions,", before);
    }
  }

 private:
  static RequestError expected(std::string_view what, std::string_view found) {
    constexpr std::size_t kQuotedBytesMax = 40;
    if (found.empty()) return bad_where("expected {} at the end", what);
    return bad_where("expected {} at {}", what, json_string(truncate_utf8(found, kQuotedBytesMax)));
  }

  RequestResult<SpelledCondition> condition() {
    SpelledCondition out{.field = std::string(word()), .op = {}};
    if (out.field.empty()) return expected("a field such as data.total", rest_);
    if (out.field.find_first_of("[]*") != std::string::npos)
      return expected("a path without [ ] or *, such as data.items.0.price,", out.field);

    skip_blanks();
    out.op = take(rest_.find_first_not_of(kOperatorSigns));
    if (out.op.empty() || out.op == "!") out.op += lower_ascii(word());
    if (out.op.empty()) return expected("an operator", rest_);
    if (out.op == "exists") return out;

    auto json = out.op == "in" ? values() : value();
    if (!json) return std::move(json).error();
    out.value = *std::move(json);
    return out;
  }

  RequestResult<std::string> values() {
    if (!accept('(')) return expected("a list such as ('a', 'b')", rest_);

    std::string list;
    do {
      const auto next = value();
      if (!next) return next;
      list += (list.empty() ? '[' : ',') + *next;
    } while (accept(','));

    if (!accept(')')) return expected("a comma or )", rest_);
    return list + ']';
  }

  RequestResult<std::string> value() {
    if (accept('\'')) return quoted('\'');
    if (accept('"')) return quoted('"');

    const std::string_view before = rest_;
    std::string literal = lower_ascii(word());
    if (is_json(literal) && !literal.starts_with('[') && !literal.starts_with('{')) return literal;
    return expected("text in ' or \", a number, true, false or null", before);
  }

  RequestResult<std::string> quoted(char quote) {
    std::string text;
    while (true) {
      text += take(rest_.find(quote));
      if (take(1).empty()) return expected(fmt::format("a closing {}", quote), rest_);
      if (!rest_.starts_with(quote)) return json_string(text);
      text += take(1);
    }
  }

  std::string_view word() {
    skip_blanks();
    return take(rest_.find_first_of(kWordEnds));
  }
  bool accept(char sign) {
    skip_blanks();
    return rest_.starts_with(sign) && !take(1).empty();
  }
  void skip_blanks() { take(rest_.find_first_not_of(kBlanks)); }
  std::string_view take(std::size_t bytes) {
    const std::string_view taken = rest_.substr(0, bytes);
    rest_.remove_prefix(taken.size());
    return taken;
  }

  std::string_view rest_;
};

// Returns the field, the operator and perhaps the value of an element of the list.
std::vector<JsonValue> parts_of(const JsonValue& element) {
  const auto fields = JsonFields::of(element);
  if (!fields) return elements_of(element).value_or(std::vector<JsonValue>());

  std::vector<JsonValue> parts;
  for (const std::string_view name : {"field", "op", "value"}) {
    const JsonValue* part = fields->find(name);
    if (part == nullptr) break;
    parts.push_back(*part);
  }
  if (parts.size() != fields->names().size()) parts.clear();
  return parts;
}

RequestResult<std::vector<SpelledCondition>> read_list(std::string_view text) {
  JsonScanner scanner(text);
  JsonValue list;
  if (!scanner.value(list) || !scanner.done()) return bad_where("the list is not valid JSON");

  std::vector<SpelledCondition> all;
  for (const JsonValue& element : elements_of(list).value_or(std::vector<JsonValue>())) {
    const std::vector<JsonValue> parts = parts_of(element);
    const bool is_complete = parts.size() == 2 || parts.size() == 3;
    const auto field = is_complete ? string_of(parts[0]) : std::nullopt;
    const auto op = is_complete ? string_of(parts[1]) : std::nullopt;
    if (!field || !op)
      return bad_where(R"(condition {} must be {{"field":…,"op":…,"value":…}} or [field, op, value])",
                       all.size() + 1);

    all.push_back({.field = *field,
                   .op = lower_ascii(*op),
                   .value = std::string(parts.size() == 3 ? parts[2].text : "")});
  }
  return all;
}

}  // namespace

RequestResult<std::vector<SpelledCondition>> read_conditions(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(kBlanks), text.size()));
  return text.starts_with('[') ? read_list(text) : TextReader(text).filter();
}

}  // namespace queen::query
