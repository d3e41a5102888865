#include "postgres/source/fingerprint.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "base/invariant.h"
#include "postgres/source/type_oids.h"
#include "wire/json.h"

namespace queen::postgres {
namespace {

// A change between varchar and text rewrites no row, and the events stay the same.
Oid type_in_events(Oid type) {
  return type == type_oid::kVarchar ? type_oid::kText : type;
}

std::uint64_t digest_with_column(std::uint64_t digest, std::string_view name, Oid type, bool is_array) {
  return xxh3_64(fmt::format("{} {} {} {}", digest, type_in_events(type), is_array, name));
}

std::vector<const FingerprintColumn*> columns_in_events(const Fingerprint& fingerprint) {
  std::vector<const FingerprintColumn*> columns;
  for (const FingerprintColumn& column : fingerprint.columns)
    if (column.is_in_events()) columns.push_back(&column);
  return columns;
}

template <class Item, class Key>
const Item* find_in_sorted(const std::vector<Item>& items, Key key, Key Item::* field) {
  const auto found = std::ranges::lower_bound(items, key, {}, field);
  return found != items.end() && (*found).*field == key ? &*found : nullptr;
}

// Each reason for a doubt about all rows is a method, which returns it or nothing.
class Comparison {
 public:
  Comparison(const Fingerprint& before, const Fingerprint& now, const Notes& notes)
      : before_(before), now_(now), notes_(notes) {}

  std::string doubt_about_all() const {
    for (const auto reason : {&Comparison::of_table, &Comparison::of_old_columns, &Comparison::of_new_columns,
                              &Comparison::of_labels, &Comparison::of_notes})
      if (std::string found = (this->*reason)(); !found.empty()) return found;
    return {};
  }

 private:
  std::string of_table() const {
    if (before_.oid != now_.oid) return "another table has got its name";
    if (before_.membership != now_.membership) return "its publication has been altered";
    return {};
  }

  std::string of_old_columns() const {
    for (std::size_t i = 0; i < old_.size(); ++i) {
      const FingerprintColumn& was = *old_[i];
      const bool is_kept = i < new_.size() && new_[i]->number == was.number && new_[i]->name == was.name;
      if (!is_kept) return "a column has been renamed, dropped, left out or taken in";

      const bool keeps_type = type_in_events(new_[i]->type) == type_in_events(was.type) &&
                              new_[i]->is_array == was.is_array && new_[i]->inner_types == was.inner_types;
      if (!keeps_type) return fmt::format("the type of the column {} has changed", was.name);
    }
    return {};
  }

  std::string of_new_columns() const {
    INVARIANT(old_.size() <= new_.size(), "a table has lost a column, which is a doubt of its own");
    const bool is_rewritten = std::ranges::any_of(now_.leaves, [&](const FingerprintLeaf& leaf) {
      const FingerprintLeaf* was = before_.find_leaf(leaf.oid);
      return was != nullptr && was->file != leaf.file;
    });

    for (const FingerprintColumn* column : std::span(new_).subspan(old_.size())) {
      if (column->number <= before_.last_column)
        return fmt::format("earlier events have lacked the column {}", column->name);
      // A rewrite moves the default into the rows, and so removes the catalog's trace of it.
      if (column->fills_old_rows || is_rewritten)
        return fmt::format("the new column {} may have a value in old rows", column->name);
      // Nothing tells whether its type was altered after the first events with it.
      if (column->inner_types != 0 && !notes_.columns.empty())
        return fmt::format("the type of the new column {} may have changed", column->name);
    }
    return {};
  }

  std::string of_labels() const {
    for (const FingerprintLabel& was : before_.labels) {
      const FingerprintLabel* label = now_.find_label(was.id);
      const auto has_type = [&](const FingerprintColumn* column) { return column->type == was.type; };
      if ((label == nullptr || *label != was) && std::ranges::any_of(old_, has_type))
        return "a label of an enum has been renamed";
    }
    return {};
  }

  std::string of_notes() const {
    if (notes_.is_restored) return "the broker has been restored";
    if (notes_.is_incomplete) return "the events of a change are incomplete";

    // A column that was dropped and added again has its name and type, and has lost its values.
    const auto is_new = [&](const FingerprintColumn& column) { return column.number > before_.last_column; };
    const bool has_lost_new_column =
        std::ranges::count_if(now_.columns, is_new) < now_.last_column - before_.last_column;
    if (has_lost_new_column && !notes_.columns.empty())
      return "events may have had a column that has been dropped";

    const auto is_current = [&](const NotedColumns& columns) { return columns.begin(now_); };
    const auto is_leaf = [&](Oid leaf) { return before_.find_leaf(leaf) || now_.find_leaf(leaf); };
    const auto is_label = [&](std::uint64_t id) { return now_.find_label(id) != nullptr; };
    if (!std::ranges::all_of(notes_.columns, is_current))
      return "events have had columns that it has no more";
    if (!std::ranges::all_of(notes_.leaves, is_leaf)) return "events have come from a partition that is gone";
    if (!std::ranges::all_of(notes_.labels, is_label)) return "events have had a label that is gone";
    return {};
  }

  const Fingerprint& before_;
  const Fingerprint& now_;
  const Notes& notes_;
  const std::vector<const FingerprintColumn*> old_ = columns_in_events(before_),
                                              new_ = columns_in_events(now_);
};

// Returns the leaves of both fingerprints whose rows are in doubt.
std::vector<const FingerprintLeaf*> doubted_leaves(const Fingerprint& before, const Fingerprint& now,
                                                   const std::set<Oid>& harmless, const Notes& notes) {
  std::vector<const FingerprintLeaf*> doubted;
  for (const FingerprintLeaf& was : before.leaves) {
    const FingerprintLeaf* leaf = now.find_leaf(was.oid);
    const bool is_kept = leaf != nullptr && leaf->attachment == was.attachment &&
                         (leaf->file == was.file || harmless.contains(was.oid));
    if (is_kept) continue;

    doubted.push_back(&was);
    if (leaf != nullptr) doubted.push_back(leaf);
  }

  // One that is empty now may have been truncated after its events.
  for (const FingerprintLeaf& leaf : now.leaves) {
    const bool had_no_row = harmless.contains(leaf.oid) && std::ranges::count(notes.leaves, leaf.oid) == 0;
    if (before.find_leaf(leaf.oid) == nullptr && !had_no_row) doubted.push_back(&leaf);
  }
  return doubted;
}

// Each range costs a marker in every partition of the queue, so neighbours become one.
void join_range(std::vector<RowRange>& ranges, RowRange added) {
  std::erase_if(ranges, [&](const RowRange& other) {
    const bool precedes = other.to && other.to == added.from, follows = other.from && other.from == added.to;
    if (precedes) added.from = other.from;
    if (follows) added.to = other.to;
    return precedes || follows;
  });
  ranges.push_back(std::move(added));
}

template <class Item>
bool add_missing(std::vector<Item>& items, const std::vector<Item>& others, bool& overflows) {
  constexpr std::size_t kNotesMax = 1'000;  // they are written with each commit
  const std::size_t count = items.size();
  for (const Item& other : others) {
    if (std::ranges::count(items, other) > 0) continue;
    if (items.size() < kNotesMax)
      items.push_back(other);
    else
      overflows = true;
  }
  return items.size() > count;
}

}  // namespace

std::uint64_t label_id(Oid type, std::string_view label) {
  return xxh3_64(label) + type;
}

const FingerprintColumn* Fingerprint::find_column(std::string_view name) const {
  const auto found = std::ranges::find(columns, name, &FingerprintColumn::name);
  return found == columns.end() ? nullptr : &*found;
}

const FingerprintLeaf* Fingerprint::find_leaf(Oid leaf) const {
  return find_in_sorted(leaves, leaf, &FingerprintLeaf::oid);
}

const FingerprintLabel* Fingerprint::find_label(std::uint64_t id) const {
  return find_in_sorted(labels, id, &FingerprintLabel::id);
}

std::uint64_t selection_of(const SourceTable& table) {
  return table.leaves_out_columns() ? xxh3_64(wire::to_json(table.columns) + wire::to_json(table.exclude))
                                    : 0;
}

void select_columns(Fingerprint& fingerprint, const SourceTable& table) {
  fingerprint.selection = selection_of(table);
  for (FingerprintColumn& column : fingerprint.columns) column.is_selected = table.selects(column.name);
}

bool has_shape(const Fingerprint& fingerprint, const Shape& shape) {
  const auto is_same = [](const ShapeColumn& known, const ShapeColumn& read) { return known == read; };
  return fingerprint.oid == shape.oid && std::ranges::equal(fingerprint.columns, shape.columns, is_same);
}

bool still_has_columns(const Fingerprint& fingerprint, const Shape& shape,
                       std::span<const Column> published) {
  if (fingerprint.oid != shape.oid) return false;

  for (const ShapeColumn& column : shape.columns) {
    if (published.empty()) break;
    const auto known = std::ranges::find(fingerprint.columns, column.number, &FingerprintColumn::number);
    if (known != fingerprint.columns.end() && !known->is_published) continue;

    const Column& sent = published.front();
    if (const FingerprintColumn* named = fingerprint.find_column(sent.name);
        named != nullptr && named->number != column.number)
      return false;
    if (sent.name != column.name || type_in_events(sent.type.oid) != type_in_events(column.type))
      return false;
    published = published.subspan(1);
  }
  return published.empty();
}

NotedColumns NotedColumns::of(std::span<const Column> columns) {
  NotedColumns noted{.count = static_cast<std::uint32_t>(columns.size())};
  for (const Column& column : columns)
    noted.digest = digest_with_column(noted.digest, column.name, column.type.oid, column.type.is_array);
  return noted;
}

bool NotedColumns::begin(const Fingerprint& fingerprint) const {
  const std::vector<const FingerprintColumn*> columns = columns_in_events(fingerprint);
  if (columns.size() < count) return false;

  std::uint64_t current = 0;
  for (const FingerprintColumn* column : std::span(columns).first(count))
    current = digest_with_column(current, column->name, column->type, column->is_array);
  return current == digest;
}

bool Notes::add(const Notes& other) {
  bool becomes_incomplete = other.is_incomplete;
  bool has_changed = add_missing(columns, other.columns, becomes_incomplete);
  has_changed |= add_missing(leaves, other.leaves, becomes_incomplete);
  has_changed |= add_missing(labels, other.labels, becomes_incomplete);

  has_changed |= other.is_truncated && !std::exchange(is_truncated, true);
  has_changed |= other.is_restored && !std::exchange(is_restored, true);
  has_changed |= becomes_incomplete && !std::exchange(is_incomplete, true);
  return has_changed;
}

Doubts find_doubts(const Fingerprint& before, const Fingerprint& now, const std::set<Oid>& harmless,
                   const Notes& notes) {
  if (std::string reason = Comparison(before, now, notes).doubt_about_all(); !reason.empty())
    return {.reason = std::move(reason)};
  if (notes.is_truncated) return {.reason = "it has been truncated"};

  const std::vector<const FingerprintLeaf*> doubted = doubted_leaves(before, now, harmless, notes);
  if (doubted.empty()) return {};

  Doubts doubts{.reason = now.is_partitioned
                              ? "a partition has been attached, removed, truncated or rewritten"
                              : "it has been truncated or rewritten"};
  std::set<std::pair<std::optional<std::string>, std::optional<std::string>>> joined;
  for (const FingerprintLeaf* leaf : doubted) {
    if (!leaf->range) return {.reason = std::move(doubts.reason)};
    if (joined.emplace(leaf->range->from, leaf->range->to).second) join_range(doubts.ranges, *leaf->range);
  }
  return doubts;
}

// In another table of the same name, only a name that has gone and one that has come suggest a rename.
Done check_selection_is_kept(const SourceTable& table, const Fingerprint& before, const Fingerprint& now) {
  if (before.selection != now.selection) return {};
  const std::string_view list = table.columns.empty() ? "exclude" : "columns";

  for (const FingerprintColumn& was : before.columns) {
    const auto same = std::ranges::find(now.columns, was.number, &FingerprintColumn::number);
    if (was.is_selected && before.oid == now.oid && same != now.columns.end() && !same->is_selected)
      return ConnectorError{
          Code::columns,
          fmt::format("the column {} of {} is now named {}, which is left out; correct the table's {}",
                      was.name, table.table.text(), same->name, list)};
    if (was.is_selected) continue;

    const bool has_gone = now.find_column(was.name) == nullptr;
    const auto renamed = std::ranges::find_if(now.columns, [&](const FingerprintColumn& column) {
      if (!column.is_in_events()) return false;
      return before.oid == now.oid ? column.number == was.number
                                   : has_gone && !before.find_column(column.name);
    });
    if (renamed == now.columns.end()) continue;

    return ConnectorError{
        Code::columns,
        fmt::format("the column {} of {} is left out, and now seems to be named {}; correct the table's {}",
                    was.name, table.table.text(), renamed->name, list)};
  }
  return {};
}

}  // namespace queen::postgres
