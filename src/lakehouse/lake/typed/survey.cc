#include "lake/survey.h"

#include <algorithm>

#include "base/text.h"
#include "json/reader.h"
#include "lake/typed/conversion.h"
#include "lake/typed/extractor.h"
#include "lake/typed/tree_edits.h"
#include "lake/writer_schema.h"

namespace queen::lake {
namespace {

constexpr std::size_t kPathsMax = 65'536;
// The payload itself cannot be a map. If it has too many keys, the most frequent get the columns.
constexpr std::size_t kRootKeysMax = 8'192;
// The keys of ordinary objects have this much room once wide ones may have taken all of kStructKeysMax.
constexpr std::size_t kKeysAfterStraysMax = 4 * kStructKeysMax;
constexpr std::size_t kSchemasMax = 256, kSchemaColumnsMax = 65'536;

void merge_part(std::unique_ptr<Shape>& part, const std::unique_ptr<Shape>& other) {
  if (!other) return;
  if (!part) part = std::make_unique<Shape>();
  part->merge(*other);
}

void skip_value(JsonScanner& scanner) {
  JsonValue skipped;
  scanner.value(skipped);
}

// `scanner` is before the value of the key at `position`.
bool is_in_ordinary_object(JsonScanner scanner, std::size_t position) {
  for (JsonValue key; position < kOrdinaryKeysMax; ++position) {
    skip_value(scanner);
    if (!scanner.next_field(key)) return true;
  }
  return false;
}

// Returns `column` if it has fields or its values are checked, and otherwise null.
const Column* if_needed(const Column* column) {
  return column != nullptr && (!column->is_leaf() || column->has_type_from(TypeSource::schema)) ? column
                                                                                                : nullptr;
}

// Returns the element or the value of the column of `shape`, if that has the type `type`.
const Column* part_column(const Shape& shape, ColumnType type) {
  return shape.column != nullptr && shape.column->type == type ? if_needed(&shape.column->fields.back())
                                                               : nullptr;
}

}  // namespace

bool looks_like_data(std::string_view key) {
  constexpr int kDigitsInARow = 4;
  if (key.empty()) return false;
  const bool has_long_number = !std::ranges::search_n(key, kDigitsInARow, true, {}, is_digit).empty();
  return has_long_number || key.contains('/') || key.substr(1).contains('@') ||
         std::ranges::all_of(key, is_digit);
}

std::uint64_t Shape::count(ValueKinds kinds) const {
  std::uint64_t sum = 0;
  for (std::size_t kind = 0; kind < counts.size(); ++kind)
    if (kinds.has(static_cast<ValueKind>(kind))) sum += counts[kind];
  return sum;
}

ValueKinds Shape::kinds() const {
  ValueKinds out;
  for (std::size_t kind = 0; kind < counts.size(); ++kind)
    if (counts[kind] > 0) out = out | ValueKinds::of({static_cast<ValueKind>(kind)});
  return out;
}

bool Shape::has_scalar() const {
  const auto has = [](const std::unique_ptr<Shape>& part) { return part && part->has_scalar(); };
  return count() > count(ValueKinds::of({ValueKind::object, ValueKind::array})) || has(elements) ||
         has(further_members) ||
         std::ranges::any_of(members, [](const auto& member) { return member.second.has_scalar(); });
}

void Shape::merge(const Shape& other) {
  std::ranges::transform(counts, other.counts, counts.begin(), std::plus());
  narrowest = std::min(narrowest, other.narrowest);
  has_keys_of_data = has_keys_of_data || other.has_keys_of_data;
  has_wide_objects = has_wide_objects || other.has_wide_objects;
  odd_rows += other.odd_rows;
  position = std::min(position, other.position);

  for (const auto& [key, member] : other.members) members[key].merge(member);
  merge_part(further_members, other.further_members);
  merge_part(elements, other.elements);
}

Shape Shape::all_members() const {
  Shape all;
  for (const auto& [key, member] : members) all.merge(member);
  if (further_members) all.merge(*further_members);
  return all;
}

Survey::Survey(std::optional<Announcement> announcement, TreeRules rules)
    : announcement_(std::move(announcement)),
      open_decimals_(announcement_ ? OpenDecimals(*announcement_) : OpenDecimals()),
      rules_(rules) {}

void Survey::expect(const Columns& tree) {
  if (tree.automatic) expected_ = tree;
}

void Survey::add(BytesView json, Part part) {
  ++rows_;
  if (part == Part::key && announcement_ && announcement_->key_in_payload) return;

  JsonScanner scanner(json);
  if (json.size() > kParsedPayloadBytesMax || scanner.peek() != '{' || !is_utf8(json)) return;

  if (ConnectEnvelope& envelope = envelopes_[static_cast<std::size_t>(part)]; envelope.open(json)) {
    if (takes_schemas() && envelope_schemas_.emplace(part, envelope.schema_hash()).second)
      add_schema(envelope.description(), part);
    return;
  }
  if (part == Part::value) {
    open_decimals_.add(json);
    add_value(scanner, root_, 0);
    return;
  }

  // The broker has checked that a value is JSON, but a key may only begin like it.
  if (is_json(json)) add_value(scanner, root_.members[std::string(kMessageKey)], 1);
}

bool Survey::takes_schemas() const {
  return schemas_taken_ < kSchemasMax && schema_columns_ < kSchemaColumnsMax;
}

void Survey::add_schema(Column schema, Part part, std::uint32_t id) {
  if (!takes_schemas()) return;
  ++schemas_taken_;
  if (part == Part::key) schema = schema_struct({schema_field(kMessageKey, std::move(schema))});
  if (schema.type != ColumnType::structure) return;

  each_column(schema.fields, [this](const Column&) { ++schema_columns_; });
  schema.id = static_cast<int>(std::min<std::uint32_t>(id, INT32_MAX));
  schemas_.push_back(std::move(schema));
}

bool Survey::add_value(JsonScanner& scanner, Shape& shape, int depth) {
  const auto count = [&](ValueKind kind, const JsonValue& value = {}) {
    ++shape.counts[static_cast<std::size_t>(kind)];
    if (shape.column != nullptr) check_type(*shape.column, kind, value);
  };
  const char first = scanner.peek();
  ++values_;

  // What is nested too deeply for a column of its own becomes JSON text as a whole.
  if (depth >= kNestingDepthMax || (first != '{' && first != '[')) {
    JsonValue value;
    if (!scanner.value(value) || value.is_null()) return false;
    count(kind_of(value, rules_), value);
    return true;
  }

  if (first == '{') {
    count(ValueKind::object);
    add_members(scanner, shape, depth);
    return true;
  }
  count(ValueKind::array);
  for (scanner.enter_array(); scanner.next_element();) {
    Shape* elements =
        shape.elements ? shape.elements.get() : part_of(shape.elements, part_column(shape, ColumnType::list));
    if (elements != nullptr) {
      add_value(scanner, *elements, depth + 1);
    } else {
      skip_value(scanner);
    }
  }
  return true;
}

void Survey::add_members(JsonScanner& scanner, Shape& shape, int depth) {
  std::size_t keys_max = depth == 0 ? kRootKeysMax : kStructKeysMax;
  bool may_get_more_room = shape.has_wide_objects && depth > 0 &&
                           (shape.column == nullptr || shape.column->type != ColumnType::map);

  StringArena unescaped;
  const std::size_t first_open = open_members_.size();
  std::size_t position = 0, keys_of_data = 0;
  bool has_long_key = false;
  scanner.enter_object();
  for (JsonValue key; scanner.next_field(key); ++position) {
    const auto text = key.escaped ? view_of(key, unescaped) : key.unquoted();
    if (may_get_more_room && text && shape.members.size() >= keys_max && !shape.members.contains(*text)) {
      may_get_more_room = false;
      if (is_in_ordinary_object(scanner, position)) keys_max = kKeysAfterStraysMax;
    }

    Shape* member = text ? member_of(shape, *text, keys_max) : nullptr;
    if (member == nullptr) {
      skip_value(scanner);
      continue;
    }

    member->position = std::min(member->position, position);
    if (member->key_is_data) ++keys_of_data;
    has_long_key = has_long_key || text->size() >= kPointerBytesMax;
    if (add_value(scanner, *member, depth + 1) && depth > 0) open_members_.push_back(member);
    unescaped.clear();
  }

  for (Shape* member : std::span(open_members_).subspan(first_open))
    member->narrowest = std::min(member->narrowest, position);
  open_members_.resize(first_open);
  if (2 * keys_of_data > position) shape.has_keys_of_data = true;
  if (position > kOrdinaryKeysMax) shape.has_wide_objects = true;
  const bool is_odd = 2 * keys_of_data > position || has_long_key || position > kOrdinaryKeysMax;
  if (is_odd && std::exchange(shape.last_odd_row, rows_) != rows_) ++shape.odd_rows;
}

// Returns null if there is no room for the path. A key that is too long for a pointer can only be that of a
// map.
Shape* Survey::member_of(Shape& shape, std::string_view key, std::size_t keys_max) {
  if (const auto known = shape.members.find(key); known != shape.members.end()) return &known->second;
  const Column* field = field_for(shape, key);
  if (field == nullptr && (shape.members.size() >= keys_max || key.size() >= kPointerBytesMax))
    return part_of(shape.further_members, part_column(shape, ColumnType::map));
  if (field != nullptr && !field->handovers.empty())
    may_have_misfits_ = true;  // the column depends on the row
  if (field == nullptr && !take_path()) return nullptr;

  Shape& member = shape.members[std::string(key)];
  member.key_is_data = looks_like_data(key);
  member.column = field != nullptr ? if_needed(field) : part_column(shape, ColumnType::map);
  return &member;
}

Shape* Survey::part_of(std::unique_ptr<Shape>& part, const Column* column) {
  if (!part && take_path()) {
    part = std::make_unique<Shape>();
    part->column = column;
  }
  return part.get();
}

// Returns the expected column of a key of the payload or of a struct, or null.
const Column* Survey::field_for(const Shape& shape, std::string_view key) const {
  if (&shape == &root_) return automatic_column_for(expected_, pointer_to(key));
  if (shape.column == nullptr || shape.column->type != ColumnType::structure) return nullptr;
  return automatic_column_for(shape.column->fields, pointer_to(key));
}

// `value` is `null` for an object or an array.
void Survey::check_type(const Column& column, ValueKind kind, const JsonValue& value) {
  if (may_have_misfits_ || !column.has_type_from(TypeSource::schema)) return;
  const bool kind_decides = column.type != ColumnType::decimal && column.type != ColumnType::timestamp;
  if (kind_decides && kinds_held_by(column).has(kind)) return;

  StringArena arena;
  may_have_misfits_ = !column.is_leaf() || value.is_null() || is_null(convert(value, column, arena, rules_));
}

bool Survey::take_path() {
  if (paths_ == kPathsMax) complete_ = false;
  paths_ += complete_ ? 1 : 0;
  return complete_;
}

}  // namespace queen::lake
