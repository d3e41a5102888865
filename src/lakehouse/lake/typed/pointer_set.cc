#include "lake/typed/pointer_set.h"

#include "json/pointer.h"

namespace queen::lake {

bool has_scalar(const JsonValue& value) {
  if (value.kind != JsonKind::object && value.kind != JsonKind::array) return !value.is_null();

  // Without recursion: a scalar is a digit, `true`, `false`, or a string that no colon follows.
  for (std::string_view rest = value.text;;) {
    const std::size_t start = rest.find_first_of("\"0123456789tf");
    if (start == std::string_view::npos) return false;
    if (rest[start] != '"') return true;

    JsonValue string;
    JsonScanner scanner(rest.substr(start));
    if (!scanner.value(string) || scanner.peek() != ':') return true;
    rest.remove_prefix(start + string.text.size());
  }
}

PointerSet::PointerSet(std::span<const std::string_view> pointers) : values_(pointers.size()) {
  for (std::size_t i = 0; i < pointers.size(); ++i) {
    const auto texts = parse_json_pointer(pointers[i]);
    if (!texts) continue;

    Token* token = &root_;
    for (const std::string& text : *texts) {
      token->columns_below.push_back(i);
      const auto [at, is_new] = token->child_of.try_emplace(text, token->children.size());
      if (is_new) token->children.push_back({.text = text});
      token = &token->children[at->second];
    }
    token->columns_here.push_back(i);
  }
}

// Keys usually come in the order of the columns, so the child after the previous match is tried first.
const PointerSet::Token* PointerSet::Token::child(std::string_view key, std::size_t& expected) const {
  if (expected >= children.size() || children[expected].text != key) {
    const auto found = child_of.find(key);
    if (found == child_of.end()) return nullptr;
    expected = found->second;
  }
  return &children[expected++];
}

bool PointerSet::find(std::string_view json) {
  json_ = json;
  other_keys_ = false;
  JsonScanner scanner(json);

  // Most documents are objects that no column takes whole, and need only this one pass.
  if (root_.columns_here.empty() && scanner.peek() == '{') {
    std::ranges::fill(values_, JsonValue());
    other_keys_ = scan_fields(root_, scanner);
    return scanner.done();
  }

  JsonValue document;
  if (!scanner.value(document) || !scanner.done()) return false;
  enter(root_, document);
  return true;
}

void PointerSet::enter(const Token& token, const JsonValue& value) {
  for (const std::size_t column : token.columns_here) values_[column] = value;
  if (token.children.empty()) return;

  for (const std::size_t column : token.columns_below) values_[column] = {};
  JsonScanner scanner(value.text);
  if (value.kind == JsonKind::object) scan_fields(token, scanner);
  if (value.kind == JsonKind::array) scan_elements(token, scanner);
}

// Returns whether a key was no column's pointer.
bool PointerSet::scan_fields(const Token& token, JsonScanner& scanner) {
  bool other_keys = false;
  std::size_t expected = 0;
  scanner.enter_object();
  for (JsonValue key, value; scanner.next_field(key) && scanner.value(value);) {
    const Token* child = nullptr;
    if (!key.escaped) {
      child = token.child(key.unquoted(), expected);
    } else if (const auto text = string_of(key)) {
      child = token.child(*text, expected);
    }

    if (child != nullptr) enter(*child, value);
    other_keys = other_keys || child == nullptr || child->columns_here.empty();
  }
  return other_keys;
}

void PointerSet::scan_elements(const Token& token, JsonScanner& scanner) {
  std::size_t index = 0, expected = 0;
  scanner.enter_array();
  for (JsonValue value; scanner.next_element() && scanner.value(value); ++index)
    if (const Token* child = token.child(std::to_string(index), expected)) enter(*child, value);
}

bool PointerSet::has_other_member(
    FunctionRef<bool(std::string_view key, const JsonValue& value)> counts) const {
  if (!other_keys_) return false;

  JsonScanner scanner(json_);
  scanner.enter_object();
  std::size_t expected = 0;
  for (JsonValue key, value; scanner.next_field(key) && scanner.value(value);) {
    const auto text = string_of(key);
    const Token* child = text ? root_.child(*text, expected) : nullptr;
    if ((child == nullptr || child->columns_here.empty()) && counts(text.value_or(""), value)) return true;
  }
  return false;
}

}  // namespace queen::lake
