#include "lake/typed/extractor.h"

#include <simdjson.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <limits>
#include <new>
#include <utility>

#include "base/invariant.h"
#include "base/text.h"
#include "base/time_units.h"
#include "json/pointer.h"
#include "json/reader.h"
#include "lake/columns.h"
#include "lake/typed/cell.h"
#include "lake/typed/decimal.h"

namespace queen::lake {
namespace {

std::optional<BytesView> text_of(const JsonValue& value, Bytes& storage) {
  constexpr std::size_t kEscapeBytesMax = 6;
  if (value.kind != JsonKind::string) return std::nullopt;
  BytesView text = value.unquoted();
  if (value.escaped) {
    if (text.size() > kEscapeBytesMax * kStringValueBytesMax || !is_json(value.text)) return std::nullopt;
    auto unescaped = string_of(value);
    if (!unescaped) return std::nullopt;
    storage = *std::move(unescaped);
    text = storage;
  }
  if (text.size() > kStringValueBytesMax) return std::nullopt;
  return text;
}

// Amounts and ids are often sent as strings, to keep them out of floating point.
std::optional<BytesView> number_of(const JsonValue& value) {
  if (value.kind == JsonKind::number) return value.text;
  if (value.kind != JsonKind::string) return std::nullopt;
  JsonValue inner;
  const bool whole =
      JsonScanner(value.unquoted()).value(inner) && inner.text.size() == value.unquoted().size();
  if (!whole || inner.kind != JsonKind::number) return std::nullopt;
  return inner.text;
}

Cell to_boolean(const JsonValue& value) {
  const BytesView text = value.kind == JsonKind::string ? value.unquoted() : value.text;
  return text == "true" || text == "false" ? Cell(text == "true") : Cell();
}

Cell to_long(const JsonValue& value) {
  using Limits = std::numeric_limits<std::int64_t>;
  const auto text = number_of(value);
  const auto number = text ? unscaled_of(*text, Limits::digits10 + 1, 0) : std::nullopt;
  if (!number || *number < Limits::min() || *number > Limits::max()) return {};
  return static_cast<std::int64_t>(*number);
}

Cell to_double(const JsonValue& value) {
  const auto text = number_of(value);
  if (!text) return {};
  double number = 0;
  const auto parsed = std::from_chars(text->data(), text->data() + text->size(), number);
  return parsed.ec == std::errc{} && std::isfinite(number) ? Cell(number) : Cell();
}

Cell to_text(const JsonValue& value, Bytes& storage) {
  if (value.kind == JsonKind::number || value.kind == JsonKind::boolean)
    return value.text.size() <= kStringValueBytesMax && is_json(value.text) ? Cell(value.text) : Cell();
  const auto text = text_of(value, storage);
  return text ? Cell(*text) : Cell();
}

// Rounds down to microseconds.
std::optional<Int128> epoch_micros(BytesView number, EpochUnit unit) {
  constexpr int kDigitsMax = 24;
  constexpr Int128 kMicrosecondPs = 1'000'000;
  const int scale = unit == EpochUnit::s ? 12 : unit == EpochUnit::ms ? 9 : unit == EpochUnit::us ? 6 : 3;
  const auto value =
      unscaled_of(number, kDigitsMax, unit == EpochUnit::d ? 0 : scale);  // days or picoseconds
  if (!value) return std::nullopt;
  if (unit == EpochUnit::d) return *value * kDayUs;
  return *value / kMicrosecondPs - (*value % kMicrosecondPs < 0 ? 1 : 0);
}

std::optional<Int128> text_micros(const JsonValue& value, Bytes& storage) {
  constexpr std::size_t kSecondsEnd = sizeof "2026-11-07T09:04:50" - 1;
  const auto text = text_of(value, storage);
  const std::size_t offset = text ? text->find_first_of("Zz+-", kSecondsEnd) : BytesView::npos;
  // A time without an offset is not an instant, although parse_iso_micros() takes it for UTC.
  if (offset == BytesView::npos) return std::nullopt;
  // PostgreSQL leaves out the minutes of an offset, as ISO 8601 allows.
  if (text->size() - offset == sizeof "+00" - 1) return parse_iso_micros(Bytes(*text) + ":00");
  return parse_iso_micros(*text);
}

Cell to_timestamp(const JsonValue& value, EpochUnit unit, Bytes& storage) {
  // The years 1 to 9999, outside which Python's readers fail.
  constexpr std::int64_t kFirstUs = -719'162 * kDayUs, kEndUs = 2'932'897 * kDayUs;
  const auto number = unit != EpochUnit::none ? number_of(value) : std::nullopt;
  const auto us = number ? epoch_micros(*number, unit) : text_micros(value, storage);
  return us && *us >= kFirstUs && *us < kEndUs ? Cell(static_cast<std::int64_t>(*us)) : Cell();
}

Cell to_decimal(const JsonValue& value, const Column& column, Bytes& storage) {
  const auto number = number_of(value);
  const auto unscaled = number ? unscaled_of(*number, column.precision, column.scale) : std::nullopt;
  if (!unscaled) return {};
  if (column.precision <= kInt32DigitsMax) return static_cast<std::int32_t>(*unscaled);
  if (column.precision <= kInt64DigitsMax) return static_cast<std::int64_t>(*unscaled);
  storage = to_big_endian(*unscaled, decimal_bytes(column.precision));
  return BytesView(storage);
}

// Converts a JSON value to the type of a column (docs/formats/lake.md, "Typed columns").
// `value` must be valid UTF-8, but its number or escapes may be malformed. Returns NULL if `value` does not
// fit. The result borrows from `value` or from `storage`.
[[gnu::flatten]] Cell convert(const JsonValue& value, const Column& column, Bytes& storage) {
  switch (column.type) {
    case ColumnType::boolean:
      return to_boolean(value);
    case ColumnType::int64:
      return to_long(value);
    case ColumnType::float64:
      return to_double(value);
    case ColumnType::string:
      return to_text(value, storage);
    case ColumnType::timestamp:
      return to_timestamp(value, column.unit, storage);
    case ColumnType::decimal:
      break;
  }
  return to_decimal(value, column, storage);
}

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

void Extractor::extract(BytesView payload, std::span<Cell> cells) {
  if (columns_.empty() || payload.empty()) return std::fill(cells.begin(), cells.end(), Cell());
  const bool parsed = finder_->find(payload);
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    const JsonValue value = parsed ? finder_->value(i) : JsonValue();
    // Assigning would copy the result while its stores are still pending, which stalls the processor.
    new (&cells[i]) Cell(convert(value, columns_[i], storage_[i]));
    const bool plain_null = parsed && value.is_null();
    if (is_null(cells[i]) && !plain_null) ++misfits_[i];
  }
}

}  // namespace queen::lake
