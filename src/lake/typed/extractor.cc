#include "lake/typed/extractor.h"

#include <simdjson.h>

#include <algorithm>
#include <new>
#include <utility>

#include "base/invariant.h"
#include "json/reader.h"
#include "lake/typed/conversion.h"
#include "lake/typed/json_pointer.h"

namespace queen::lake {
namespace {

namespace ondemand = simdjson::ondemand;

// The pointers form a tree of reference tokens, whose depth bounds the recursion.
struct PointerNode {
  std::string token;
  std::uint64_t head = 0;  // see head_of()
  std::optional<std::size_t> array_index;
  std::vector<PointerNode> children;
  std::vector<std::size_t> columns_here, columns_below;
};

constexpr std::size_t kHeadBytes = sizeof(std::uint64_t);

// Returns the first bytes of `key`, filled up with zeros. kHeadBytes must be readable, whatever its size.
std::uint64_t head_of(std::string_view key) {
  const auto word = load_le<std::uint64_t>(key.data());
  return key.size() >= kHeadBytes ? word : word & ((1ULL << 8 * key.size()) - 1);
}

PointerNode node_for(const std::string& token) {
  const std::string padded = token + std::string(kHeadBytes, '\0');
  return {token, head_of(padded), array_index_of(token), {}, {}, {}};
}

PointerNode pointer_tree(const Columns& columns) {
  PointerNode root;
  for (std::size_t i = 0; i < columns.size(); ++i) {
    const auto tokens = parse_json_pointer(columns[i].pointer);
    INVARIANT(tokens.has_value(), "column {} was not validated", columns[i].name);
    PointerNode* node = &root;
    for (const std::string& token : *tokens) {
      node->columns_below.push_back(i);
      auto& children = node->children;
      auto child = std::ranges::find(children, token, &PointerNode::token);
      if (child == children.end()) child = children.insert(child, node_for(token));
      node = &*child;
    }
    node->columns_here.push_back(i);
  }
  return root;
}

template <class Key, class Member>
const PointerNode* child_of(const PointerNode& node, const Key& key, Member member) {
  for (const PointerNode& child : node.children)
    if (child.*member == key) return &child;
  return nullptr;
}

// `key` has no escapes and is followed by padding. Most keys are short, and need no call of memcmp.
const PointerNode* child_of_plain(const PointerNode& node, std::string_view key) {
  const std::uint64_t head = head_of(key);
  for (const PointerNode& child : node.children)
    if (child.head == head && child.token.size() == key.size() &&
        (key.size() <= kHeadBytes || child.token == key))
      return &child;
  return nullptr;
}

// `key` is the text between the quotes of a key that has escapes.
const PointerNode* child_of_escaped(const PointerNode& node, std::string_view key) {
  JsonValue quoted;
  if (!JsonScanner({key.data() - 1, key.size() + 2}).value(quoted)) return nullptr;
  return child_of(node, string_of(quoted), &PointerNode::token);
}

}  // namespace

// Locates values without converting them: simdjson rejects numbers and escapes that a push accepts.
class Extractor::Finder {
 public:
  explicit Finder(const Columns& columns) : root_(pointer_tree(columns)), tokens_(columns.size()) {}

  // Returns false if the payload is too large or malformed. Only the structure that pointers enter is
  // validated.
  bool find(BytesView payload) {
    if (payload.size() > kParsedPayloadBytesMax) return false;
    if (padded_.size() < payload.size() + simdjson::SIMDJSON_PADDING)
      padded_.resize(payload.size() + simdjson::SIMDJSON_PADDING);
    payload.copy(padded_.data(), payload.size());
    has_escapes_ = payload.find('\\') != BytesView::npos;
    ondemand::document document;
    const auto error = parser_.iterate(padded_.data(), payload.size(), padded_.size()).get(document);
    if (error == simdjson::MEMALLOC) throw std::bad_alloc();  // the output must not depend on free memory
    return !error && visit(root_, document);
  }

  // Returns `null` if the value is absent. An array is reported as an object, without its text.
  JsonValue value(std::size_t column) const {
    BytesView text = tokens_[column];
    if (text.empty() || text.front() == 'n') return {};
    if (text.front() == '{' || text.front() == '[') return {JsonKind::object, false, {}};
    while (static_cast<unsigned char>(text.back()) <= ' ' && text.size() > 1) text.remove_suffix(1);
    if (text.front() == '"')
      return {JsonKind::string, has_escapes_ && text.find('\\') != BytesView::npos, text};
    return {text.front() == 't' || text.front() == 'f' ? JsonKind::boolean : JsonKind::number, false, text};
  }

 private:
  // `Value` is a document or a value. Inlining keeps it in registers.
  template <class Value>
  [[gnu::always_inline]] bool visit(const PointerNode& node, Value& value) {
    BytesView token;
    if (simdjson::simdjson_result<BytesView>(value.raw_json_token()).get(token)) return false;
    for (const std::size_t column : node.columns_here) tokens_[column] = token;
    // The last of duplicate keys wins, as a whole.
    for (const std::size_t column : node.columns_below) tokens_[column] = {};
    if (node.children.empty()) return true;
    if (ondemand::object object; token.starts_with('{'))
      return !value.get_object().get(object) && visit_fields(node, object);
    if (ondemand::array array; token.starts_with('['))
      return !value.get_array().get(array) && visit_elements(node, array);
    return true;
  }

  bool visit_fields(const PointerNode& node, ondemand::object& object) {
    for (auto next : object) {
      if (next.error()) return false;
      ondemand::field& field = next.value_unsafe();
      const std::string_view key = field.escaped_key();
      const bool escaped = has_escapes_ && key.find('\\') != std::string_view::npos;
      const PointerNode* child = escaped ? child_of_escaped(node, key) : child_of_plain(node, key);
      if (child != nullptr && !visit(*child, field.value())) return false;
    }
    return true;
  }

  bool visit_elements(const PointerNode& node, ondemand::array& array) {
    std::size_t index = 0;
    for (auto next : array) {
      if (next.error()) return false;
      const PointerNode* child = child_of(node, index++, &PointerNode::array_index);
      if (child != nullptr && !visit(*child, next.value_unsafe())) return false;
    }
    return true;
  }

  const PointerNode root_;
  ondemand::parser parser_;
  Bytes padded_;
  bool has_escapes_ = false;
  std::vector<BytesView> tokens_;  // per column, with trailing whitespace; empty if absent
};

Extractor::Extractor(Columns columns)
    : columns_(std::move(columns)),
      finder_(std::make_unique<Finder>(columns_)),
      storage_(columns_.size()),
      misfits_(columns_.size()) {}

Extractor::~Extractor() = default;

void Extractor::extract(BytesView payload, Payload kind, std::span<Cell> cells) {
  if (columns_.empty() || payload.empty()) return std::fill(cells.begin(), cells.end(), Cell());
  const bool parsed = finder_->find(payload);
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    const JsonValue value = parsed ? finder_->value(i) : JsonValue();
    // Assigning would copy the result while its stores are still pending, which stalls the processor.
    new (&cells[i]) Cell(convert(value, columns_[i], storage_[i]));
    const bool plain_null = parsed && value.is_null() && kind == Payload::json;
    if (is_null(cells[i]) && !plain_null) ++misfits_[i];
  }
}

}  // namespace queen::lake
