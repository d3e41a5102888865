#include "store/overlay.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "store/table/key_order.h"

namespace queen::store {

std::optional<Bytes> Overlay::get(Keyspace keyspace, BytesView key) const {
  const Changes& changes = of(keyspace);
  const auto found = changes.find(key);
  return found == changes.end() ? base_.get(keyspace, key) : found->second.value;
}

void Overlay::put(Keyspace keyspace, BytesView key, BytesView value) {
  change(keyspace, key, Bytes(value));
}

bool Overlay::erase(Keyspace keyspace, BytesView key) {
  // An absent row needs no tombstone, because no in-flight entry can still create it.
  if (!get(keyspace, key)) return false;
  change(keyspace, key, std::nullopt);
  return true;
}

void Overlay::change(Keyspace keyspace, BytesView key, std::optional<Bytes> value) {
  Changes& changes = of(keyspace);
  auto found = changes.find(key);
  const bool fresh = found == changes.end();
  if (fresh) found = changes.try_emplace(Bytes(key)).first;
  Change& row = found->second;
  if (fresh || row.epoch != epoch_) journal_.push_back({epoch_, keyspace, Bytes(key)});
  Change before = std::exchange(row, Change{std::move(value), epoch_});
  if (!journal_size_at_savepoint_) return;
  undo_.push_back({keyspace, found, std::nullopt});
  if (!fresh) undo_.back().before = std::move(before);
}

void Overlay::savepoint() {
  undo_.clear();
  journal_size_at_savepoint_ = journal_.size();
}

void Overlay::drop_savepoint() {
  undo_.clear();
  journal_size_at_savepoint_.reset();
}

void Overlay::rollback() {
  INVARIANT(journal_size_at_savepoint_.has_value(), "rollback without a savepoint");
  for (; !undo_.empty(); undo_.pop_back()) {
    Undo& undo = undo_.back();
    if (undo.before)
      undo.row->second = std::move(*undo.before);
    else
      of(undo.keyspace).erase(undo.row);
  }
  journal_.resize(*journal_size_at_savepoint_);
}

// Merges the changes with the base rows in key order. A change shadows the base row with the same key.
void Overlay::scan(Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const {
  const Changes& changes = of(keyspace);
  auto next = changes.lower_bound(std::max(prefix, from));
  bool keep_going = true;
  const auto visit_changes_below = [&](const BytesView* bound) {
    for (; keep_going && next != changes.end() && next->first.starts_with(prefix); ++next) {
      if (bound != nullptr && next->first >= *bound) return;
      if (next->second.value) keep_going = visit(next->first, *next->second.value);
    }
  };
  base_.scan(keyspace, prefix, from, [&](BytesView key, BytesView value) {
    visit_changes_below(&key);
    if (!keep_going) return false;
    if (next == changes.end() || next->first != key) return keep_going = visit(key, value);
    if (next->second.value) keep_going = visit(key, *next->second.value);
    ++next;
    return keep_going;
  });
  visit_changes_below(nullptr);
}

std::optional<View::Row> Overlay::last_at_or_below(Keyspace keyspace, BytesView prefix, BytesView to) const {
  const Changes& changes = of(keyspace);
  if (to < prefix) return std::nullopt;
  // If `to` is past the prefix range, clamp it to the end of the range.
  const std::optional<Bytes> end = to.starts_with(prefix) ? std::nullopt : detail::prefix_successor(prefix);
  auto at = end ? changes.lower_bound(*end) : changes.upper_bound(to);
  const auto first = changes.lower_bound(prefix);
  std::optional<Row> planned;
  while (at != first && !planned) {
    --at;
    if (at->second.value) planned = Row{at->first, *at->second.value};
  }
  // Step back to the last base row that is not shadowed.
  std::optional<Row> base = base_.last_at_or_below(keyspace, prefix, to);
  while (base && changes.contains(base->key)) {
    if (planned && planned->key >= base->key) return planned;
    base = base_.last_at_or_below(keyspace, prefix, detail::key_predecessor(base->key));
  }
  if (!base || (planned && planned->key > base->key)) return planned;
  return base;
}

void Overlay::set_epoch(std::uint64_t epoch) {
  INVARIANT(epoch >= epoch_ || journal_.empty(), "overlay epoch decreased from {} to {}", epoch_, epoch);
  epoch_ = epoch;
}

void Overlay::prune(std::uint64_t applied) {
  drop_savepoint();
  while (!journal_.empty() && journal_.front().epoch <= applied) {
    const JournalEntry& entry = journal_.front();
    Changes& changes = of(entry.keyspace);
    const auto found = changes.find(entry.key);
    if (found != changes.end() && found->second.epoch <= applied) changes.erase(found);
    journal_.pop_front();
  }
}

void Overlay::clear() {
  drop_savepoint();
  for (Changes& changes : changes_) changes.clear();
  journal_.clear();
}

std::size_t Overlay::changes() const {
  std::size_t out = 0;
  for (const Changes& changes : changes_) out += changes.size();
  return out;
}

}  // namespace queen::store
