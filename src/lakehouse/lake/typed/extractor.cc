#include "lake/typed/extractor.h"

#include <algorithm>
#include <ranges>
#include <set>
#include <utility>

#include "base/text.h"
#include "lake/announcement.h"
#include "lake/typed/conversion.h"
#include "lake/typed/decimal.h"
#include "lake/typed/tree_edits.h"

namespace queen::lake {
namespace {

const std::vector<std::string>& other_pointers(const Column& column) {
  return column.inferred ? column.inferred->aliases : column.renamed_to;
}

}  // namespace

std::size_t repeated_cells_max(std::size_t payload_bytes) {
  constexpr std::size_t kPerRow = 16'384;
  constexpr std::size_t kPerByteMax =
      4;  // more would give a wide table so many row groups that its footers are huge
  constexpr std::size_t kMax = 1 << 18;  // a row's cells are in memory together, outside the sink's budget
  return std::min({kPerRow + payload_bytes, kPerByteMax * payload_bytes, kMax});
}

RowSchemas RowSchemas::of(BytesView value, BytesView key) {
  // In Confluent's framing, four bytes of id follow a zero.
  constexpr std::size_t kPrefixBytes = 5;
  const auto id_in = [](BytesView framed) -> std::optional<std::uint32_t> {
    if (framed.size() < kPrefixBytes) return std::nullopt;
    return static_cast<std::uint32_t>(from_big_endian(framed.substr(0, kPrefixBytes)));
  };
  const auto body_of = [](BytesView framed) { return framed.substr(std::min(framed.size(), +kPrefixBytes)); };
  return {id_in(value), id_in(key), body_of(value), body_of(key)};
}

Extractor::Extractor(Columns columns, std::uint32_t first_leaf, AbsentFields absent)
    : columns_(std::move(columns)), first_leaf_(first_leaf), absent_(absent), end_leaf_(first_leaf) {
  root_.first_leaf = first_leaf;
  compile_fields(root_, columns_);
  root_.end_leaf = end_leaf_;
  top_values_.resize(columns_.size());
  for (std::size_t i = 0; i < root_.fields.size(); ++i)
    if (root_.fields[i].is_renamed()) renamed_fields_.push_back(i);
  if (!columns_.is_tree()) return;

  ++end_leaf_;
  misfits_.push_back(0);
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    if (columns_[i].pointer == kKeyPointer && !columns_[i].is_text_sibling()) key_fields_.push_back(i);
    if (columns_[i].inferred && columns_[i].inferred->tag == kKeyCopyTag) key_copy_ = i;
  }
  expects_key_ = columns_.automatic && std::ranges::count(columns_.overrides.ignored, kKeyPointer) == 0;
}

void Extractor::compile_fields(Node& parent, std::span<const Column> fields) {
  const ColumnType type = parent.column != nullptr ? parent.column->type : ColumnType::structure;
  const bool repeats = type != ColumnType::structure;
  parent.path_of_others = parent.path + "/?";
  std::set<int> replaced;
  for (const Column& column : fields)
    if (column.replaces != 0) replaced.insert(column.replaces);

  for (const Column& column : fields) {
    // Each optional or repeated group on the way adds a level. Only the key of a map is required.
    const bool is_key = type == ColumnType::map && parent.fields.empty();
    const bool is_repeated = column.type == ColumnType::list || column.type == ColumnType::map;
    Node node{
        .column = &column,
        .number = misfits_.size(),
        .first_leaf = end_leaf_,
        .definition = static_cast<std::int16_t>(parent.definition + (repeats ? 1 : 0) + (is_key ? 0 : 1)),
        .repetition = static_cast<std::int16_t>(parent.repetition + (is_repeated ? 1 : 0)),
        .path = parent.path + (repeats ? "/*" : column.pointer),
        .is_replaced = parent.is_replaced || replaced.contains(column.id),
        .has_successor = replaced.contains(column.id)};
    misfits_.push_back(0);

    if (column.is_leaf()) {
      ++end_leaf_;
    } else {
      compile_fields(node, column.fields);
    }
    node.end_leaf = end_leaf_;
    parent.fields.push_back(std::move(node));
  }
  if (!repeats) compile_pointers(parent);
  if (std::ranges::any_of(fields, &Column::is_text_sibling)) link_text_siblings(parent, fields);
}

void Extractor::link_text_siblings(Node& parent, std::span<const Column> fields) {
  for (Node& field : parent.fields) {
    const auto text = field.has_successor ? std::nullopt : text_sibling_of(fields, *field.column);
    if (text && !std::exchange(parent.fields[*text].is_emitted_with_field, true)) field.text_sibling = text;
  }
}

void Extractor::compile_pointers(Node& parent) {
  std::vector<std::string_view> pointers;
  pointers.reserve(parent.fields.size());
  for (const Node& field : parent.fields) pointers.push_back(field.column->pointer);

  for (Node& field : parent.fields) {
    field.first_alias = pointers.size();
    const auto& aliases = other_pointers(*field.column);
    pointers.insert(pointers.end(), aliases.begin(), aliases.end());
    field.end_alias = pointers.size();
    for (const Handover& handover : field.column->handovers)
      if (!handover.renamed_to.empty()) pointers.push_back(handover.renamed_to);
  }

  for (const std::string_view path : columns_.overrides.ignored)
    if (path.starts_with(parent.path) && path.rfind('/') == parent.path.size())
      pointers.push_back(path.substr(parent.path.size()));
  parent.pointers.emplace(pointers);
}

void Extractor::begin_row(std::vector<LeafCell>& row, BytesView payload, BytesView key,
                          const RowSchemas& schemas) {
  row_ = &row;
  value_ = {schemas.value, schemas.value_body, payload};
  key_ = {schemas.key, schemas.key_body, key};
  part_ = &value_;
  arena_.clear();
  misfit_paths_.clear();
  has_unplaced_ = false;
  cells_left_ = repeated_cells_max(payload.size() + key.size());
}

void Extractor::extract(BytesView payload, std::vector<LeafCell>& row, BytesView key, RowSchemas schemas) {
  if (leaves() == 0) return;
  begin_row(row, payload, key, schemas);
  if (payload.empty()) {
    std::ranges::fill(top_values_, JsonValue());
  } else if (!find_top_values(payload)) {
    if (columns_.automatic) ++misfits_.back();
    return reject(row, key, schemas);
  }
  emit_row(key);
}

void Extractor::extract_message(const MessageTexts& message, std::vector<LeafCell>& row) {
  const BytesView key = key_document(message.key, message.decoded_key);
  const auto schemas = RowSchemas::of(message.binary.value_or(""),
                                      message.decoded_key.empty() ? "" : message.key.value_or(""));
  if (message.binary && message.json.empty()) return reject(row, key, schemas);
  extract(message.json, row, key, schemas);
}

// For a value that is not JSON, and so fits no column.
void Extractor::reject(std::vector<LeafCell>& row, BytesView key, RowSchemas schemas) {
  begin_row(row, {}, key, schemas);
  std::ranges::fill(top_values_, JsonValue());
  for (const Node& node : root_.fields)
    if (!node.column->inferred) ++misfits_[node.number];
  misfit_paths_.push_back(root_.path);
  emit_row(key);
}

// Returns false if `payload` is too large or not JSON.
bool Extractor::find_top_values(BytesView payload) {
  if (payload.size() > kParsedPayloadBytesMax || !is_utf8(payload)) return false;
  const bool has_envelope = columns_.is_tree() && value_envelope_.open(payload);
  const BytesView document = has_envelope ? value_envelope_.content() : payload;
  if (has_envelope) value_ = {.schema = value_.schema.value_or(0), .has_base64 = true};
  if (!root_.pointers->find(document)) return false;
  std::ranges::copy(root_.pointers->values().first(top_values_.size()), top_values_.begin());
  for (const std::size_t field : renamed_fields_) top_values_[field] = value_of(root_, field);

  if (columns_.automatic) {
    JsonScanner scanner(document);
    if (JsonValue other; scanner.peek() != '{' && scanner.value(other) && has_scalar(other))
      report_unplaced(root_.path);
    if (has_other_values(root_)) report_other_keys(root_);
  }

  // A declared pointer that leads to a value from outside the envelope keeps that meaning, which it has in a
  // flat list.
  const auto is_declared = [](const Column& column) { return !column.inferred; };
  if (has_envelope && std::ranges::any_of(columns_, is_declared) && root_.pointers->find(payload))
    for (std::size_t i = 0; i < top_values_.size(); ++i)
      if (is_declared(columns_[i]) && !root_.pointers->value(i).is_null())
        top_values_[i] = root_.pointers->value(i);
  return true;
}

void Extractor::find_key(BytesView key) {
  if (key_fields_.empty() && key_copy_ && top_values_[*key_copy_].text == key) return;

  JsonValue value;
  const bool is_text = is_utf8(key);
  const bool has_envelope = is_text && key_envelope_.open(key);
  if (has_envelope) key_ = {.schema = key_.schema.value_or(0), .has_base64 = true};
  JsonScanner scanner(has_envelope ? key_envelope_.content() : key);
  if (!is_text || !scanner.value(value) || !scanner.done()) {
    for (const std::size_t field : key_fields_) ++misfits_[root_.fields[field].number];
    if (!key_fields_.empty()) name_misfit(kKeyPointer);
    return;
  }

  for (const std::size_t field : key_fields_) top_values_[field] = value;
  if (key_fields_.empty() && ignored_.has_wanted_scalar(value, std::string(kKeyPointer)))
    report_unplaced(kKeyPointer);
}

// Returns the value under the pointer or an alias of a field. If there are several, only the first has a
// place.
JsonValue Extractor::value_of(const Node& parent, std::size_t field) {
  const Node& node = parent.fields[field];
  JsonValue value = parent.pointers->value(field);
  if (!node.is_renamed()) return value;
  if (!owns_key(parent, node, node.column->pointer)) value = {};

  for (std::size_t alias = node.first_alias; alias < node.end_alias; ++alias) {
    const JsonValue& other = parent.pointers->value(alias);
    if (other.is_null() || other.text.data() == value.text.data()) continue;
    if (!owns_key(parent, node, other_pointers(*node.column)[alias - node.first_alias])) continue;

    // For a declared column, the newest name counts: an older one beside it is another field's.
    if (!value.is_null() && (node.column->inferred || columns_.automatic)) report_other_keys(parent);
    if (value.is_null() || !node.column->inferred) value = other;
  }
  return value;
}

// Returns whether the row means `node` by `pointer`, and not a field that had the key before or after it.
bool Extractor::owns_key(const Node& parent, const Node& node, std::string_view pointer) const {
  std::size_t renamed = node.end_alias;
  for (const Handover& handover : node.column->handovers) {
    // Where fields have exchanged their keys, none shows the version, and only the schema's id does.
    const bool has_renamed_key =
        !handover.renamed_to.empty() && !parent.pointers->value(renamed++).text.empty();
    const bool is_done = handover.is_done(has_renamed_key, part_->schema.value_or(0));
    if (handover.pointer == pointer && is_done != handover.is_taker) return false;
  }
  return true;
}

// Only a decoder writes bytes as base64. A value of a JSON Schema has a schema too, but was produced as the
// text that it still is, except for white space.
bool Extractor::has_base64() {
  if (!part_->has_base64) {
    const auto printed = std::views::filter([](char c) { return static_cast<unsigned char>(c) > ' '; });
    part_->has_base64 = part_->schema && !std::ranges::equal(part_->body | printed, part_->json | printed);
  }
  return *part_->has_base64;
}

// A guessed `double` takes no string, but this one was a number until it was decoded.
Cell Extractor::decoded_non_finite(const Column& column, const JsonValue& value) {
  if (value.kind != JsonKind::string || columns_.rules == TreeRules::v1) return {};
  const Cell cell = to_non_finite(value.unquoted(), column.type);
  return !is_null(cell) && has_base64() ? cell : Cell();
}

void Extractor::name_misfit(std::string_view path) {
  if (misfit_paths_.empty() || misfit_paths_.back() != path) misfit_paths_.push_back(path);
}

void Extractor::report_unplaced(std::string_view path) {
  name_misfit(path);
  if (!std::exchange(has_unplaced_, true)) ++misfits_.back();
}

// Requires that the pointers of the struct `node` have been looked up.
bool Extractor::has_other_values(const Node& node) const {
  return node.pointers->has_other_member([&](std::string_view key, const JsonValue& value) {
    return ignored_.has_wanted_scalar(value, node.path + pointer_to(key));
  });
}

// The keys that a replaced struct lacks are in its successor. As misfits of the struct, they make maintenance
// rewrite the object once the struct is gone.
void Extractor::report_other_keys(const Node& node) {
  if (!node.is_replaced) return report_unplaced(node.path_of_others);
  name_misfit(node.path_of_others);
  ++misfits_[node.number];
}

void Extractor::emit_row(BytesView key) {
  if (!key.empty() && (expects_key_ || !key_fields_.empty())) find_key(key);
  for (std::size_t i = 0; i < top_values_.size(); ++i) {
    if (absent_ == AbsentFields::omitted && top_values_[i].is_null()) continue;
    if (!key_fields_.empty()) part_ = std::ranges::contains(key_fields_, i) ? &key_ : &value_;
    emit_field(root_, i, top_values_[i], 0);
  }
  emit_misfits();
}

void Extractor::emit_field(Node& parent, std::size_t index, const JsonValue& value, std::int16_t repetition) {
  Node& field = parent.fields[index];
  if (field.is_emitted_with_field) return;
  if (!field.has_successor && !field.text_sibling) return emit(field, value, repetition);

  const bool had_unheld = std::exchange(has_unheld_, false);
  emit(field, value, repetition);
  const bool is_unheld = std::exchange(has_unheld_, had_unheld);
  if (!field.text_sibling) return;

  const Node& text = parent.fields[*field.text_sibling];
  if (!is_unheld) return emit_nulls(text, text.definition - 1, repetition);
  const Cell scalar = convert(value, *text.column, arena_);
  row_->push_back({.leaf = text.first_leaf,
                   .definition = text.definition,
                   .repetition = repetition,
                   .value = is_null(scalar) ? Cell(value.text) : scalar});
}

void Extractor::emit(Node& node, const JsonValue& value, std::int16_t repetition) {
  if (value.is_null()) return emit_nulls(node, node.definition - 1, repetition);

  const ColumnType type = node.column->type;
  if (node.column->is_leaf()) {
    const bool is_plain_text = type == ColumnType::binary && node.column->inferred &&
                               node.column->inferred->needs_schema && !has_base64();

    // The cell is made in its place, because copying one that has just been written stalls the processor.
    LeafCell& cell = row_->emplace_back(node.first_leaf, node.definition, repetition);
    if (!is_plain_text) new (&cell.value) Cell(convert(value, *node.column, arena_, columns_.rules));
    if (is_null(cell.value)) cell.value = decoded_non_finite(*node.column, value);
    if (!is_null(cell.value)) return;
    row_->pop_back();
  } else if (type == ColumnType::structure && value.kind == JsonKind::object) {
    node.pointers->find(value.text);
    if (node.column->inferred && has_other_values(node)) report_other_keys(node);
    for (std::size_t i = 0; i < node.fields.size(); ++i) emit_field(node, i, value_of(node, i), repetition);
    return;
  } else {
    const std::size_t before = row_->size();
    if (type == ColumnType::list && value.kind == JsonKind::array && emit_elements(node, value, repetition))
      return;
    if (type == ColumnType::map && value.kind == JsonKind::object && emit_entries(node, value, repetition))
      return;
    row_->resize(before);
  }

  if (observer_) observer_(*node.column, value);
  ++misfits_[node.number];
  has_unheld_ = true;
  name_misfit(node.path);
  emit_nulls(node, node.definition - 1, repetition);
}

// Pays for an element of a list or a map after the first, which has no more cells than a NULL. What a failed
// list has paid is not given back, so that the work for a row is bounded as well.
bool Extractor::take_cells(const Node& node) {
  const std::size_t cells = node.end_leaf - node.first_leaf;
  if (cells > cells_left_) {
    cells_left_ = 0;
    return false;
  }
  cells_left_ -= cells;
  return true;
}

// Returns false if the list has too many cells.
bool Extractor::emit_elements(Node& node, const JsonValue& value, std::int16_t repetition) {
  JsonScanner scanner(value.text);
  scanner.enter_array();
  bool empty = true;
  for (JsonValue element; scanner.next_element() && scanner.value(element); empty = false) {
    if (!empty && !take_cells(node)) return false;
    emit(node.fields.front(), element, empty ? repetition : node.repetition);
  }

  if (empty) emit_nulls(node, node.definition, repetition);
  return true;
}

// Returns false if the map has too many cells, or a key that is not Unicode text.
bool Extractor::emit_entries(Node& node, const JsonValue& value, std::int16_t repetition) {
  // Readers reject a map with a duplicate key, so the last value replaces the earlier ones.
  std::vector<std::pair<BytesView, JsonValue>> entries;
  boost::unordered_flat_map<BytesView, std::size_t, KeyHash> entry_of;
  JsonScanner scanner(value.text);
  scanner.enter_object();
  for (JsonValue key, member; scanner.next_field(key) && scanner.value(member);) {
    const auto text = view_of(key, arena_);
    if (!text || (!entries.empty() && !take_cells(node))) return false;
    const auto [at, is_new] = entry_of.try_emplace(*text, entries.size());
    if (is_new) entries.emplace_back(*text, member);
    entries[at->second].second = member;
  }

  const Node& keys = node.fields.front();
  for (const auto& [key, member] : entries) {
    const std::int16_t level = std::exchange(repetition, node.repetition);
    row_->push_back(
        {.leaf = keys.first_leaf, .definition = keys.definition, .repetition = level, .value = key});
    emit(node.fields.back(), member, level);
  }
  if (entries.empty()) emit_nulls(node, node.definition, repetition);
  return true;
}

void Extractor::emit_nulls(const Node& node, int definition, std::int16_t repetition) {
  for (std::uint32_t leaf = node.first_leaf; leaf < node.end_leaf; ++leaf)
    row_->emplace_back(leaf, static_cast<std::int16_t>(definition), repetition);
}

void Extractor::emit_misfits() {
  if (!columns_.is_tree()) return;
  const std::uint32_t leaf = root_.end_leaf;
  if (misfit_paths_.empty()) {
    row_->emplace_back(leaf);
    return;
  }

  std::ranges::sort(misfit_paths_);
  misfit_paths_.erase(std::ranges::unique(misfit_paths_).begin(), misfit_paths_.end());
  constexpr std::int16_t kElementPresent = 3;
  std::int16_t repetition = 0;
  for (const std::string_view path : misfit_paths_)
    row_->push_back({.leaf = leaf,
                     .definition = kElementPresent,
                     .repetition = std::exchange(repetition, 1),
                     .value = path});
}

}  // namespace queen::lake
