#include "lake_verify/latest_comparison.h"

#include <algorithm>
#include <tuple>

#include "base/hash.h"
#include "json/pointer.h"
#include "json/writer.h"

namespace queen::lake_tools {
namespace {

std::uint64_t hash_of_cell(const lake::LeafCell& cell, std::uint64_t before) {
  const std::uint64_t seed = before + cell.value.index() +
                             (static_cast<std::uint64_t>(cell.definition) << 8U) +
                             (static_cast<std::uint64_t>(cell.repetition) << 24U);
  const auto hash = [seed]<class Value>(const Value& value) {
    if constexpr (std::is_arithmetic_v<Value>) {
      return xxh3_64({reinterpret_cast<const char*>(&value), sizeof value}, seed);
    } else if constexpr (std::is_same_v<Value, BytesView>) {
      return xxh3_64(value, seed);
    } else {
      return xxh3_64("", seed);
    }
  };
  return std::visit(hash, cell.value);
}

std::vector<std::string> unchanged_names(const latest::Change& change) {
  std::vector<std::string> names;
  JsonScanner scanner(change.unchanged);
  scanner.enter_array();
  for (JsonValue name; scanner.next_element() && scanner.value(name);)
    names.push_back(string_of(name).value_or(""));
  return names;
}

// Erasures by the hash of their partition.
class HashedErasures {
 public:
  explicit HashedErasures(const LakeErasures& erasures) {
    for (const auto& [partition, before] : erasures.before) {
      before_[xxh3_64(partition)] = before;
      last_ = std::max(last_, before);
    }
  }

  bool covers(std::uint64_t partition, std::int64_t ts) const {
    const auto found = before_.find(partition);
    return found != before_.end() && ts < found->second;
  }
  bool has_any_after(std::int64_t ts) const { return ts < last_; }

 private:
  boost::unordered_flat_map<std::uint64_t, std::int64_t> before_;
  std::int64_t last_ = INT64_MIN;
};

}  // namespace

LatestComparison::LatestComparison(const latest::Version& version, const latest::RowLayout& layout)
    : version_(version), layout_(layout), reader_(version.definition, layout.kind()), encoder_(layout) {
  // The same fields have several texts, and a restored source sends an event again at a later time.
  const bool is_source = layout.kind() == latest::RowKind::source;
  lake::each_column(layout.schema().columns, [&](const lake::Column& column) {
    const bool varies = column.id == latest::kFieldsFieldId || (is_source && column.id == lake::kTsFieldId);
    if (column.is_leaf()) leaves_.push_back({.is_compared = !varies});
  });
}

const latest::RowFile* LatestComparison::file_of(BytesView key) const {
  if (version_.files.empty()) return nullptr;
  const auto first_key = [](const latest::RowFile& file) { return BytesView(file.first_key); };
  const auto after = std::ranges::upper_bound(version_.files, key, {}, first_key);
  return after == version_.files.begin() ? &*after : &*std::prev(after);
}

// A file of an earlier shape lacks some leaves, and so cannot say at which level they are NULL. There, a leaf
// counts only if it has a value.
std::uint64_t LatestComparison::digest_of(const std::vector<lake::LeafCell>& row,
                                          const latest::RowFile* file) {
  for (const lake::LeafCell& cell : row) {
    Leaf& leaf = leaves_[cell.leaf];
    leaf.hash = hash_of_cell(cell, leaf.hash);
    leaf.has_value = leaf.has_value || !lake::is_null(cell.value);
  }

  const bool has_all_leaves = file != nullptr && file->shape == version_.shape->id;
  std::uint64_t digest = 0;
  for (Leaf& leaf : leaves_) {
    const bool counts = leaf.is_compared && (leaf.has_value || has_all_leaves);
    digest = xxh3_64("", digest + (counts ? leaf.hash : 1));
    leaf = {.is_compared = leaf.is_compared};
  }
  return digest;
}

Status LatestComparison::add_file(std::size_t index, BytesView content) {
  auto labels = latest::RowDecoder::open(layout_, content, latest::RowDecoder::Part::labels);
  const auto rows = lake::PlainReader::open(content, layout_.schema().columns);
  if (!labels || !rows) return labels ? rows.error() : labels.error();

  std::vector<lake::LeafCell> cells;
  for (std::uint64_t i = 0; i < labels->rows(); ++i) {
    const auto row = labels->read(i);
    if (!row) return row.error();
    if (Status read = (*rows)->read(i, cells); !read) return read;

    Entry& entry = entries_[Bytes(row->key)];
    entry.row = {.cells = digest_of(cells, &version_.files[index]),
                 .partition = xxh3_64(row->partition),
                 .ts = row->ts,
                 .gen = row->gen};
    entry.row_index = static_cast<std::uint32_t>(i);
    entry.has_row = true;
  }
  return {};
}

void LatestComparison::add_message(const lake::Record& record) {
  reader_.read(record, [this](const latest::Change& change) { add_change(change); });
}

void LatestComparison::add_change(const latest::Change& change) {
  const Bytes key(change.key);
  Entry& entry = entries_[key];
  if (entry.has_change && std::tie(change.position, change.ts) < std::tie(entry.position, entry.change.ts))
    return;

  entry.change = {.partition = xxh3_64(change.partition), .ts = change.ts, .gen = change.gen};
  entry.position = change.position;
  entry.has_change = true;
  entry.is_delete = change.is_delete;
  partial_rows_.erase(key);
  if (change.is_delete) return;

  if (change.unchanged.empty()) {
    if (entry.has_row) entry.change.cells = digest_of(encoder_.encode(change), file_of(key));
    return;
  }
  PartialRow& partial = partial_rows_[key];
  latest::append_change(partial.change, change);
  for (std::string& name : unchanged_names(change)) partial.values.push_back({.name = std::move(name)});
}

void LatestComparison::add_message_again(const lake::Record& record) {
  reader_.read(record, [this](const latest::Change& change) { add_earlier_change(change); });
}

void LatestComparison::add_earlier_change(const latest::Change& change) {
  const auto partial = partial_rows_.find(Bytes(change.key));
  if (partial == partial_rows_.end()) return;

  const std::vector<std::string> lacking = unchanged_names(change);
  for (PartialRow::Value& value : partial->second.values) {
    if (value.position > change.position || std::ranges::contains(lacking, value.name)) continue;
    value.position = change.position;
    value.gen = change.gen;
    value.json = value_at_pointer(change.fields, {&value.name, 1}).value_or(JsonValue()).text;
  }
}

// Returns nullopt if history cannot tell. `may_lack_messages` says that an erasure may have taken some of the
// key.
std::optional<std::uint64_t> LatestComparison::expected_cells(const Bytes& key, const Entry& entry,
                                                              const KeptHistory& history,
                                                              bool may_lack_messages) {
  const auto partial = partial_rows_.find(key);
  if (partial == partial_rows_.end()) return entry.change.cells;
  if (may_lack_messages) return std::nullopt;

  Bytes fields, storage;
  JsonWriter earlier(fields);
  earlier.open('{');
  for (const PartialRow::Value& value : partial->second.values) {
    // A value outlives a marker only if both changes were in one refresh.
    const bool is_known =
        value.position
            ? !reader_.removals().covers({.key = key, .position = *value.position, .gen = value.gen})
            : history.from <= version_.definition.from;
    if (!is_known) return std::nullopt;
    if (!value.json.empty()) earlier.key(value.name).raw(value.json);
  }
  earlier.close('}');

  ByteReader encoded(partial->second.change);
  const latest::Change whole = latest::completed(latest::read_change(encoded), {.fields = fields}, storage);
  return digest_of(encoder_.encode(whole), file_of(key));
}

std::uint64_t LatestComparison::finish(const KeptHistory& history,
                                       const std::function<void(const RowDifference&)>& report) {
  using enum RowDifference::Kind;
  const HashedErasures erasures(history.erasures), running(history.running);
  const latest::KeyKind key_kind = version_.definition.key;
  const bool spans_partitions = key_kind == latest::KeyKind::key || key_kind == latest::KeyKind::pointers;

  std::uint64_t compared = 0;
  for (const auto& [key, entry] : entries_) {
    const Side &row = entry.row, &change = entry.change;
    const auto differs = [&](RowDifference::Kind kind) {
      compared += entry.has_row ? 1 : 0;
      report({.kind = kind,
              .file = file_of(key),
              .row = entry.row_index,
              .ts = entry.has_change ? change.ts : row.ts});
    };
    if (entry.has_change && erasures.covers(change.partition, change.ts)) continue;
    if (entry.has_row && running.covers(row.partition, row.ts)) continue;

    const bool is_removed =
        entry.is_delete ||
        reader_.removals().covers(
            {.key = key, .position = entry.position, .gen = entry.has_change ? change.gen : row.gen});
    const bool may_lack_messages =
        spans_partitions ? erasures.has_any_after(0) : erasures.covers(row.partition, 0);
    if (!entry.has_row) {
      if (!is_removed && !(spans_partitions && erasures.has_any_after(change.ts))) differs(missing);
    } else if (row.ts >= history.from && erasures.covers(row.partition, row.ts)) {
      differs(erased);
    } else if (is_removed || !entry.has_change) {
      if (is_removed || row.ts >= history.from) differs(surplus);
    } else if (const auto expected = expected_cells(key, entry, history, may_lack_messages);
               expected == row.cells) {
      ++compared;
    } else if (expected) {
      differs(cells);
    }
  }
  return compared;
}

}  // namespace queen::lake_tools
