// A sink must be able to write these values back unchanged. It passes a JSON string to the input
// function of the column's type. So PostgreSQL's text is right for any value, and is used wherever another
// form would lose something. Each append_…() that returns false has appended nothing.
#include "postgres/source/values.h"

#include <algorithm>

#include "base/text.h"
#include "json/reader.h"
#include "postgres/source/type_oids.h"

namespace queen::postgres {
namespace {

constexpr int kArrayDimensionsMax = 6;  // PostgreSQL's limit
// Leaves room for the event, its row and the dimensions of an array, and for a reader that wraps the event.
constexpr std::size_t kJsonColumnDepthMax = kNestingMax - 16;

bool append_boolean(std::string& out, std::string_view text) {
  if (text != "t" && text != "f") return false;
  out += text == "t" ? "true" : "false";
  return true;
}

// `NaN` and `Infinity` are not numbers in JSON.
bool append_number(std::string& out, std::string_view text) {
  JsonValue value;
  if (!JsonScanner(text).value(value) || value.kind != JsonKind::number || value.text.size() != text.size())
    return false;
  out += text;
  return true;
}

// Requires well-formed JSON.
bool is_nested_too_deeply(std::string_view json) {
  if (json.size() <= 2 * kJsonColumnDepthMax) return false;

  std::size_t depth = 0;
  bool in_string = false;
  for (std::size_t at = 0; at < json.size() && depth <= kJsonColumnDepthMax; ++at) {
    const char c = json[at];
    if (c == '\\') ++at;
    if (c == '"') in_string = !in_string;
    if (in_string) continue;
    if (c == '[' || c == '{') ++depth;
    if (c == ']' || c == '}') --depth;
  }
  return depth > kJsonColumnDepthMax;
}

bool append_document(std::string& out, std::string_view text) {
  JsonScanner scanner(text);
  JsonValue value;
  if (!scanner.value(value) || !scanner.done() || is_nested_too_deeply(value.text)) return false;
  out += value.text;
  return true;
}

// `2031-04-05 06:07:08.5` becomes `2031-04-05T06:07:08.5` and `zone`. Refuses `infinity`, a year BC and one
// above 9999, which few readers of ISO 8601 accept.
bool append_timestamp(std::string& out, std::string_view text, std::string_view zone) {
  constexpr std::string_view kLongestForm = "0000-00-00 00:00:00.000000";
  constexpr std::size_t kDateBytes = kLongestForm.find(' '), kSecondsEnd = kLongestForm.find('.');
  const auto has_form = [](char c, char form) { return form == '0' ? is_digit(c) : c == form; };
  if (text.size() < kSecondsEnd || !std::ranges::equal(text, kLongestForm.substr(0, text.size()), has_form))
    return false;

  out += '"';
  out += text;
  out[out.size() - text.size() + kDateBytes] = 'T';
  out += zone;
  out += '"';
  return true;
}

// Returns false if the value is to be a string of its text.
bool append_typed_scalar(std::string& out, Oid type, std::string_view text) {
  constexpr std::string_view kUtcOffset = "+00";
  switch (type) {
    case type_oid::kBool:
      return append_boolean(out, text);
    case type_oid::kInt2:
    case type_oid::kInt4:
    case type_oid::kInt8:
    case type_oid::kFloat4:
    case type_oid::kFloat8:
    case type_oid::kNumeric:
      return append_number(out, text);
    case type_oid::kJson:
    case type_oid::kJsonb:
      return append_document(out, text);
    case type_oid::kTimestamp:
      return append_timestamp(out, text, "");
    case type_oid::kTimestampTz:
      return text.ends_with(kUtcOffset) &&
             append_timestamp(out, text.substr(0, text.size() - kUtcOffset.size()), "Z");
    default:
      return false;
  }
}

// Turns the text of an array, such as `{{1,NULL},{"a \"b\"",c}}`, into JSON arrays.
class ArrayConverter {
 public:
  ArrayConverter(std::string& out, const ValueType& type, std::string_view text)
      : out_(out), type_(type), rest_(text) {}

  // Refuses an array that does not start at index 1, whose text begins like `[0:1]=`. JSON has no place for
  // the bounds.
  bool append() {
    const std::size_t size_before = out_.size();
    if (skip('{') && append_dimension(1) && rest_.empty()) return true;
    out_.resize(size_before);
    return false;
  }

 private:
  bool skip(char c) {
    if (!rest_.starts_with(c)) return false;
    rest_.remove_prefix(1);
    return true;
  }

  // Starts after the opening brace.
  bool append_dimension(int dimension) {
    if (dimension > kArrayDimensionsMax) return false;
    out_ += '[';

    for (bool is_first = true; !skip('}'); is_first = false) {
      if (!is_first && !skip(type_.delimiter)) return false;
      if (!is_first) out_ += ',';
      if (!(skip('{') ? append_dimension(dimension + 1) : append_element())) return false;
    }

    out_ += ']';
    return true;
  }

  bool append_element() {
    if (skip('"')) return unquote() && append_present(unquoted_);

    // A delimiter outside ASCII could cut a character in two.
    const auto is_end = [this](char c) { return c == '}' || (c == type_.delimiter && (c & 0x80) == 0); };
    const std::string_view text(rest_.begin(), std::ranges::find_if(rest_, is_end));
    rest_.remove_prefix(text.size());
    if (text != "NULL") return !text.empty() && append_present(text);

    out_ += "null";
    return true;
  }

  // Starts after the opening quote.
  bool unquote() {
    unquoted_.clear();
    while (!skip('"')) {
      skip('\\');
      if (rest_.empty()) return false;
      unquoted_ += rest_.front();
      rest_.remove_prefix(1);
    }
    return true;
  }

  bool append_present(std::string_view text) {
    if (type_.oid != type_oid::kJson && type_.oid != type_oid::kJsonb) {
      if (!append_typed_scalar(out_, type_.oid, text)) append_json_string(out_, text);
      return true;
    }

    // A document that is an array would be read back as another dimension, and the document `null` as NULL.
    const char first = JsonScanner(text).peek();
    return first != '[' && first != 'n' && append_document(out_, text);
  }

  std::string& out_;
  const ValueType& type_;
  std::string_view rest_;
  std::string unquoted_;
};

}  // namespace

void append_json_value(std::string& out, const ValueType& type, std::string_view text) {
  const bool is_typed =
      type.is_array ? ArrayConverter(out, type, text).append() : append_typed_scalar(out, type.oid, text);
  if (!is_typed) append_json_string(out, text);
}

}  // namespace queen::postgres
