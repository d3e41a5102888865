#include "json/reader.h"

#include <array>
#include <boost/locale/utf.hpp>
#include <cmath>
#include <cstring>
#include <iterator>
#include <utility>

#include "base/json_escape.h"
#include "base/strings.h"
#include "base/text.h"

namespace queen {
namespace {

bool is_whitespace(char c) {
  return c <= ' ' && (c == ' ' || c == '\n' || c == '\r' || c == '\t');
}

// Validates one value without recursion. Each method returns the position after the input it consumed, or
// null if the input is malformed or truncated.
class Validator {
 public:
  explicit Validator(const char* end) : end_(end) {}

  const char* whitespace(const char* at) const {
    while (at < end_ && is_whitespace(*at)) ++at;
    return at;
  }

  // Consumes a string through its closing quote. `at` points past the opening quote.
  [[gnu::always_inline]] const char* string_rest(const char* at, bool& escaped) const {
    for (;;) {
      at = find_json_escape(at, end_);
      if (at == end_ || static_cast<unsigned char>(*at) < 0x20) return nullptr;
      if (*at == '"') return at + 1;
      escaped = true;
      at = escape(at + 1);
      if (at == nullptr) return nullptr;
    }
  }

  const char* scalar(const char* at) const {
    bool escaped = false;
    switch (*at) {
      case '"':
        return string_rest(at + 1, escaped);
      case 't':
        return literal(at, "true");
      case 'f':
        return literal(at, "false");
      case 'n':
        return literal(at, "null");
      default:
        return *at == '-' || is_digit(*at) ? number(at) : nullptr;
    }
  }

  // Consumes one value. The caller must skip leading whitespace.
  [[gnu::noinline, gnu::flatten]] const char* value(const char* at) {
    depth_ = 0;
    at = begin_value(at);
    while (at != nullptr && depth_ > 0) at = after_value(at);
    return at;
  }

 private:
  [[gnu::noinline]] const char* escape(const char* at) const {
    if (at == end_) return nullptr;
    if (*at == 'u') {
      if (end_ - at < 5) return nullptr;
      for (int i = 1; i <= 4; ++i)
        if (hex_value(at[i]) < 0) return nullptr;
      return at + 5;
    }
    constexpr std::string_view kSimple = "\"\\/bfnrt";
    return kSimple.find(*at) == std::string_view::npos ? nullptr : at + 1;
  }

  const char* digits(const char* at) const {
    const char* from = at;
    while (at < end_ && is_digit(*at)) ++at;
    return at == from ? nullptr : at;
  }

  const char* number(const char* at) const {
    if (*at == '-') ++at;
    if (at == end_) return nullptr;
    at = *at == '0' ? at + 1 : digits(at);
    if (at != nullptr && at < end_ && *at == '.') at = digits(at + 1);
    if (at == nullptr || at == end_ || (*at != 'e' && *at != 'E')) return at;
    ++at;
    if (at < end_ && (*at == '+' || *at == '-')) ++at;
    return digits(at);
  }

  const char* literal(const char* at, std::string_view word) const {
    if (static_cast<std::size_t>(end_ - at) < word.size()) return nullptr;
    return std::memcmp(at, word.data(), word.size()) == 0 ? at + word.size() : nullptr;
  }

  // Consumes a field name and its colon.
  const char* name(const char* at) const {
    at = whitespace(at);
    if (at == end_ || *at != '"') return nullptr;
    bool escaped = false;
    at = string_rest(at + 1, escaped);
    if (at == nullptr) return nullptr;
    at = whitespace(at);
    return at < end_ && *at == ':' ? whitespace(at + 1) : nullptr;
  }

  // Descends into containers until it has consumed a scalar or an empty container.
  const char* begin_value(const char* at) {
    while (at != nullptr && at < end_) {
      if (*at != '{' && *at != '[') return scalar(at);
      const bool object = *at == '{';
      if (!push(object)) return nullptr;
      at = whitespace(at + 1);
      if (at < end_ && *at == (object ? '}' : ']')) {
        --depth_;
        return at + 1;
      }
      if (object) at = name(at);
    }
    return nullptr;
  }

  // Consumes the closing bracket, or a comma and the start of the next value.
  const char* after_value(const char* at) {
    at = whitespace(at);
    if (at == end_) return nullptr;
    const bool object = in_object();
    if (*at == ',') return begin_value(object ? name(at + 1) : whitespace(at + 1));
    if (*at != (object ? '}' : ']')) return nullptr;
    --depth_;
    return at + 1;
  }

  bool push(bool object) {
    if (depth_ == kNestingMax) return false;
    const std::uint64_t bit = std::uint64_t{1} << (depth_ % 64);
    auto& word = objects_[depth_ / 64];
    word = object ? word | bit : word & ~bit;
    ++depth_;
    return true;
  }
  bool in_object() const { return (objects_[(depth_ - 1) / 64] >> ((depth_ - 1) % 64) & 1) != 0; }

  const char* end_;
  std::uint32_t depth_ = 0;
  std::array<std::uint64_t, kNestingMax / 64> objects_;  // bit set: that level is an object
};

JsonKind kind_of(char first) {
  switch (first) {
    case '"':
      return JsonKind::string;
    case '{':
      return JsonKind::object;
    case '[':
      return JsonKind::array;
    case 'n':
      return JsonKind::null;
    case 't':
    case 'f':
      return JsonKind::boolean;
    default:
      return JsonKind::number;
  }
}

// Requires four valid hex digits at `at`.
std::uint32_t unit_at(std::string_view text, std::size_t at) {
  std::uint32_t unit = 0;
  for (std::size_t i = 0; i < 4; ++i) unit = unit << 4 | static_cast<std::uint32_t>(hex_value(text[at + i]));
  return unit;
}

// Decodes the escape or surrogate pair whose first hex digit is at `at`, and advances `at` past it. Returns
// nullopt for a lone surrogate.
std::optional<std::uint32_t> code_point(std::string_view text, std::size_t& at) {
  const std::uint32_t unit = unit_at(text, at);
  at += 4;
  if (unit < 0xD800 || unit > 0xDFFF) return unit;
  if (unit > 0xDBFF || text.size() - at < 6 || text.substr(at, 2) != "\\u") return std::nullopt;
  const std::uint32_t low = unit_at(text, at + 2);
  if (low < 0xDC00 || low > 0xDFFF) return std::nullopt;
  at += 6;
  return 0x10000 + ((unit - 0xD800) << 10) + (low - 0xDC00);
}

char simple_escape(char letter) {
  switch (letter) {
    case 'b':
      return '\b';
    case 'f':
      return '\f';
    case 'n':
      return '\n';
    case 'r':
      return '\r';
    case 't':
      return '\t';
    default:
      return letter;
  }
}

bool unescape(std::string_view text, LoneSurrogate lone, std::string& out) {
  constexpr std::uint32_t kReplacement = 0xFFFD;
  out.reserve(text.size());
  for (std::size_t at = 0; at < text.size();) {
    if (text[at] != '\\') {
      out.push_back(text[at++]);
      continue;
    }
    const char letter = text[at + 1];
    at += 2;
    if (letter != 'u') {
      out.push_back(simple_escape(letter));
      continue;
    }
    const auto point = code_point(text, at);
    if (!point && lone == LoneSurrogate::reject) return false;
    boost::locale::utf::utf_traits<char>::encode(point.value_or(kReplacement), std::back_inserter(out));
  }
  return true;
}

}  // namespace

inline void JsonScanner::skip_whitespace() {
  at_ = Validator(end_).whitespace(at_);
}

[[gnu::flatten]] bool JsonScanner::value(JsonValue& out) {
  if (!ok_) return false;
  skip_whitespace();
  if (at_ == end_) return fail();
  const char* from = at_;
  out.kind = kind_of(*from);
  out.escaped = false;
  Validator validator(end_);
  const char* after = out.kind == JsonKind::string  ? validator.string_rest(from + 1, out.escaped)
                      : out.kind < JsonKind::string ? validator.scalar(from)
                                                    : validator.value(from);
  if (after == nullptr) return fail();
  out.text = {from, static_cast<std::size_t>(after - from)};
  at_ = after;
  return true;
}

char JsonScanner::peek() {
  skip_whitespace();
  return ok_ && at_ < end_ ? *at_ : '\0';
}

bool JsonScanner::enter(char bracket) {
  if (!ok_) return false;
  skip_whitespace();
  if (at_ == end_ || *at_ != bracket) return fail();
  ++at_;
  first_ = true;
  return true;
}

inline bool JsonScanner::next(char closing) {
  if (!ok_) return false;
  skip_whitespace();
  if (at_ == end_) return fail();
  const bool first = std::exchange(first_, false);
  if (*at_ == closing) {
    ++at_;
    return false;
  }
  if (first) return true;
  if (*at_ != ',') return fail();
  ++at_;
  skip_whitespace();
  // A trailing comma is rejected when the caller reads the next value.
  return at_ < end_ || fail();
}

bool JsonScanner::next_element() {
  return next(']');
}

[[gnu::flatten]] bool JsonScanner::next_field(JsonValue& key) {
  if (!next('}')) return false;
  if (*at_ != '"') return fail();
  key = {JsonKind::string, false, {}};
  const char* after = Validator(end_).string_rest(at_ + 1, key.escaped);
  if (after == nullptr) return fail();
  key.text = {std::exchange(at_, after), after};
  skip_whitespace();
  if (at_ == end_ || *at_ != ':') return fail();
  ++at_;
  return true;
}

bool JsonScanner::done() {
  skip_whitespace();
  return ok_ && at_ == end_;
}

bool is_json(std::string_view text) {
  JsonScanner scanner(text);
  JsonValue value;
  return scanner.value(value) && scanner.done();
}

std::optional<std::string> string_of(const JsonValue& value, LoneSurrogate lone) {
  if (value.kind != JsonKind::string) return std::nullopt;
  if (!value.escaped) return std::string(value.unquoted());
  std::string out;
  if (!unescape(value.unquoted(), lone, out)) return std::nullopt;
  return out;
}

std::optional<std::string_view> view_of(const JsonValue& value, StringArena& arena) {
  if (value.kind == JsonKind::string && !value.escaped) return value.unquoted();
  auto text = string_of(value);
  if (!text) return std::nullopt;
  return arena.emplace_front(std::move(*text));
}

std::optional<std::int64_t> integer_of(const JsonValue& value) {
  if (value.kind != JsonKind::number) return std::nullopt;
  return to_number<std::int64_t>(value.text);
}

std::optional<std::int64_t> integral_of(const JsonValue& value) {
  if (const auto plain = integer_of(value)) return plain;
  if (value.kind != JsonKind::number) return std::nullopt;
  const auto out = to_number<double>(value.text);
  // Above 2^53 a double cannot represent every integer.
  constexpr double kExactMax = 9007199254740992.0;
  if (!out || std::abs(*out) > kExactMax || *out != std::floor(*out)) return std::nullopt;
  return static_cast<std::int64_t>(*out);
}

std::optional<JsonFields> JsonFields::of(const JsonValue& value) {
  if (value.kind != JsonKind::object) return std::nullopt;
  JsonFields out;
  JsonScanner scanner(value.text);
  if (!out.read(scanner)) return std::nullopt;
  return out;
}

bool JsonFields::read(JsonScanner& scanner) {
  constexpr std::size_t kUsualFields = 8;
  fields_.clear();
  fields_.reserve(kUsualFields);
  unescaped_.clear();
  if (!scanner.enter_object()) return false;
  for (JsonValue key; scanner.next_field(key);) {
    Field& field = fields_.emplace_back();
    field.name = key.unquoted();
    if (key.escaped) {
      auto name = string_of(key);
      if (!name) return false;
      field.name = unescaped_.emplace_front(std::move(*name));
    }
    if (!scanner.value(field.value)) return false;
  }
  return scanner.ok();
}

const JsonValue* JsonFields::find(std::string_view name) const {
  for (auto field = fields_.rbegin(); field != fields_.rend(); ++field)
    if (field->name == name) return &field->value;
  return nullptr;
}

const JsonValue* JsonFields::find_set(std::string_view name) const {
  const JsonValue* value = find(name);
  return value != nullptr && value->is_null() ? nullptr : value;
}

std::vector<std::string_view> JsonFields::names() const {
  std::vector<std::string_view> out;
  out.reserve(fields_.size());
  for (const Field& field : fields_) out.push_back(field.name);
  return out;
}

std::optional<std::vector<JsonValue>> elements_of(const JsonValue& value) {
  if (value.kind != JsonKind::array) return std::nullopt;
  std::vector<JsonValue> out;
  JsonScanner scanner(value.text);
  scanner.enter_array();
  for (JsonValue element; scanner.next_element() && scanner.value(element);) out.push_back(element);
  if (!scanner.ok()) return std::nullopt;
  return out;
}

std::size_t compact_bytes(std::string_view json) {
  std::size_t bytes = 0;
  bool in_string = false;
  for (std::size_t at = 0; at < json.size(); ++at) {
    const char c = json[at];
    if (!in_string && is_whitespace(c)) continue;
    ++bytes;
    if (c == '"') in_string = !in_string;
    if (in_string && c == '\\') {
      ++bytes;
      ++at;
    }
  }
  return bytes;
}

}  // namespace queen
