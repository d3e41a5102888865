// Finds the values of several JSON pointers in one pass over a document.
#pragma once

#include <boost/unordered/unordered_flat_map.hpp>
#include <span>
#include <string>
#include <vector>

#include "base/function_ref.h"
#include "json/reader.h"

namespace queen::lake {

// Hashes a key whether it is a string or a view.
struct KeyHash : std::hash<std::string_view> {
  using is_transparent = void;
};

// Returns whether `value` has a scalar anywhere, unlike `null`, `{}` and `[{"a":null}]`, for example.
bool has_scalar(const JsonValue& value);

// The pointers of sibling columns. Not thread-safe.
class PointerSet {
 public:
  // A pointer that is not valid finds nothing.
  explicit PointerSet(std::span<const std::string_view> pointers);

  // Looks the pointers up in `json`. Of duplicate keys the last counts, as a whole. Returns false if `json`
  // is malformed.
  bool find(std::string_view json);
  // Returns what find() has found for one of the pointers, or `null`. It borrows from the document.
  const JsonValue& value(std::size_t column) const { return values_[column]; }
  std::span<const JsonValue> values() const { return values_; }
  // Returns whether the document is an object, and has a member that `counts` under a key that is no column's
  // pointer. A key that is not Unicode text is passed as empty.
  bool has_other_member(FunctionRef<bool(std::string_view key, const JsonValue& value)> counts) const;

 private:
  // The pointers form a tree of reference tokens, whose depth bounds the recursion.
  struct Token {
    std::string text;
    std::vector<Token> children = {};
    boost::unordered_flat_map<std::string, std::size_t, KeyHash, std::equal_to<>> child_of = {};
    std::vector<std::size_t> columns_here = {}, columns_below = {};

    const Token* child(std::string_view key, std::size_t& expected) const;
  };

  void enter(const Token& token, const JsonValue& value);
  bool scan_fields(const Token& token, JsonScanner& scanner);
  void scan_elements(const Token& token, JsonScanner& scanner);

  Token root_;
  std::vector<JsonValue> values_;
  std::string_view json_;
  bool other_keys_ = false;  // the document has a key that is no column's pointer
};

}  // namespace queen::lake
