// A strict, single-pass JSON reader (RFC 8259). Values are slices of the input, so payloads are preserved
// byte for byte. Lone surrogate escapes and numbers of any size are accepted. The caller validates UTF-8.
#pragma once

#include <cstdint>
#include <forward_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace queen {

// Maximum nesting depth of one value. The request levels that enclose a payload do not count.
inline constexpr std::uint32_t kNestingMax = 1024;

enum class JsonKind : std::uint8_t { null, boolean, number, string, array, object };

// A well-formed value that borrows from the input.
struct JsonValue {
  JsonKind kind = JsonKind::null;
  bool escaped = false;   // a string with at least one backslash
  std::string_view text;  // raw text without surrounding whitespace; includes a string's quotes

  bool is_null() const { return kind == JsonKind::null; }
  bool is_true() const { return text == "true"; }
  // Returns a string's text without its quotes. Escapes are not decoded.
  std::string_view unquoted() const { return text.substr(1, text.size() - 2); }
};

// A pull parser. After the first error, ok() and all other methods return false.
class JsonScanner {
 public:
  explicit JsonScanner(std::string_view text) : at_(text.data()), end_(text.data() + text.size()) {}

  // Reads one complete value, including nested values.
  bool value(JsonValue& out);
  // Returns the first character of the next value without consuming it, or 0 at the end or after an error.
  char peek();
  // Enters an object or array. Fails if the next value has another type.
  bool enter_object() { return enter('{'); }
  bool enter_array() { return enter('['); }
  // Advances to the next value of the current container. At the end, consumes the bracket and returns false.
  bool next_field(JsonValue& key);
  bool next_element();
  // Returns true if there was no error and only whitespace remains.
  bool done();
  bool ok() const { return ok_; }

 private:
  bool enter(char bracket);
  bool next(char closing);
  void skip_whitespace();
  bool fail() {
    ok_ = false;
    return false;
  }

  const char* at_;
  const char* end_;
  bool first_ = true;  // at the start of the current container
  bool ok_ = true;
};

// Returns true if `text` is exactly one JSON value. Does not validate UTF-8.
bool is_json(std::string_view text);

// How to handle an unpaired surrogate escape, which has no UTF-8 encoding.
enum class LoneSurrogate : bool { reject, replace };
// Returns the unescaped string, or nullopt for another type or a rejected lone surrogate.
std::optional<std::string> string_of(const JsonValue& value, LoneSurrogate lone = LoneSurrogate::reject);
// Owns strings that views point to. It allocates nothing while it is empty, and moving it moves no string.
using StringArena = std::forward_list<std::string>;
// Like string_of(), but returns a view into the input, or into `arena` if the string has escapes.
std::optional<std::string_view> view_of(const JsonValue& value, StringArena& arena);

// Accepts only 64-bit integer literals, without a fraction or exponent.
std::optional<std::int64_t> integer_of(const JsonValue& value);
// Like integer_of(), but also accepts forms such as `30.0` and `3e1`.
std::optional<std::int64_t> integral_of(const JsonValue& value);

// Looks up the fields of an object by name. The last duplicate wins.
class JsonFields {
 public:
  // Returns nullopt if `value` is not an object or a name has a lone surrogate.
  static std::optional<JsonFields> of(const JsonValue& value);
  // Replaces the fields with those of the scanner's next value, which saves of() its second pass. Returns
  // false where of() returns nullopt, and if the input is malformed; the scanner is then unusable.
  bool read(JsonScanner& scanner);
  // Returns null if the field is absent.
  const JsonValue* find(std::string_view name) const;
  // Like find(), but treats a JSON null as absent.
  const JsonValue* find_set(std::string_view name) const;
  // Returns the unescaped field names, which borrow from this object and the input.
  std::vector<std::string_view> names() const;
  // Visits the field names without allocating.
  template <class Visit>
  void each_name(const Visit& visit) const {
    for (const Field& field : fields_) visit(field.name);
  }

 private:
  struct Field {
    std::string_view name;
    JsonValue value;
  };
  std::vector<Field> fields_;
  std::forward_list<std::string> unescaped_;  // names that have escapes
};

// Returns the elements, or nullopt if `value` is not an array.
std::optional<std::vector<JsonValue>> elements_of(const JsonValue& value);

// Returns the size of `json` without insignificant whitespace.
std::size_t compact_bytes(std::string_view json);

}  // namespace queen
