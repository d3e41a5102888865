// The planned rows of one typed table (internal).
#pragma once

#include <algorithm>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

namespace queen::store::detail {

template <class Row>
struct Planned {
  std::uint64_t epoch = 0;
  Row row{};

  Planned() {}  // NOLINT(modernize-use-equals-default): a map would first zero all the bytes
};

// How many rows' worth of memory each container of planned changes keeps for reuse: enough that a steady load
// allocates nothing, but little compared with what one large command may need.
inline constexpr std::size_t kKeptRowsMax = 4096;

void erase_front(auto& list, auto kept) {
  list.erase(list.begin(), kept);
  if (list.capacity() > 4 * std::max(kKeptRowsMax, list.size())) list.shrink_to_fit();
}

void shrink_table(auto& map) {
  if (map.bucket_count() > 4 * std::max(kKeptRowsMax, 2 * map.size())) map.rehash(0);
}

template <class Key, class Row>
struct HashedRows {
  boost::unordered_flat_map<Key, Planned<Row>> map;

  auto insert(const Key& key) { return map.try_emplace(key); }
  void erase(auto at) { map.erase(at); }
  void shrink() { shrink_table(map); }
};

// A map of rows in key order, at stable addresses. Its nodes are reused, so a newly inserted row may still
// have the contents of an erased one.
template <class Key, class Row>
struct SortedRows {
  using Map = std::map<Key, Planned<Row>>;
  Map map;
  std::vector<typename Map::node_type> spare;

  std::pair<typename Map::iterator, bool> insert(const Key& key) {
    const auto at = map.lower_bound(key);
    if (at != map.end() && at->first == key) return {at, false};
    if (spare.empty()) return {map.try_emplace(at, key), true};
    auto node = std::move(spare.back());
    spare.pop_back();
    node.key() = key;
    return {map.insert(at, std::move(node)), true};
  }
  void erase(typename Map::iterator at) {
    auto node = map.extract(at);
    if (spare.size() < kKeptRowsMax) spare.push_back(std::move(node));
  }
  void shrink() {}
};

// Holds one table's planned but unapplied rows, each until the log entry that last wrote it is applied.
// rollback() undoes the writes since savepoint(), and prune() drops those of applied entries.
template <class Key, class Row, template <class, class> class Rows>
class Shadow {
 public:
  const auto& map() const { return rows_.map; }
  std::size_t size() const { return rows_.map.size(); }
  const Row* find(const Key& key) const {
    if (rows_.map.empty()) return nullptr;
    const auto found = rows_.map.find(key);
    return found == rows_.map.end() ? nullptr : &found->second.row;
  }

  // Returns the row for `key`, to be written by the log entry with index `epoch`. Its contents are
  // unspecified, so the caller must assign all of it.
  Row& write(const Key& key, std::uint64_t epoch) {
    const auto [at, is_new] = rows_.insert(key);
    if (is_new || at->second.epoch != epoch) written_.emplace_back(epoch, key);
    if (!undo_.empty() && undo_.back().first == key && at->second.epoch == epoch) return at->second.row;
    undo_.emplace_back(key, is_new);
    if (!is_new) replaced_.push_back(std::move(at->second));
    at->second.epoch = epoch;
    return at->second.row;
  }

  // Returns the row for `key` if the latest write() since savepoint() was for it, and by the same log entry.
  // It may be changed in place, because rollback() already has what that write replaced.
  Row* last_written(const Key& key, std::uint64_t epoch) {
    if (undo_.empty() || undo_.back().first != key) return nullptr;
    Planned<Row>& planned = rows_.map.find(key)->second;
    return planned.epoch == epoch ? &planned.row : nullptr;
  }

  void savepoint() {
    undo_.clear();
    replaced_.clear();
    if (undo_.capacity() > kKeptRowsMax) {
      undo_.shrink_to_fit();
      replaced_.shrink_to_fit();
    }
    written_before_ = written_.size();
  }
  void rollback() {
    for (; !undo_.empty(); undo_.pop_back()) {
      const auto& [key, was_new] = undo_.back();
      const auto at = rows_.map.find(key);
      if (was_new) {
        rows_.erase(at);
      } else {
        at->second = std::move(replaced_.back());
        replaced_.pop_back();
      }
    }
    written_.resize(written_before_);
  }
  void prune(std::uint64_t applied) {
    auto kept = written_.begin();
    for (; kept != written_.end() && kept->first <= applied; ++kept) {
      const auto at = rows_.map.find(kept->second);
      if (at->second.epoch == kept->first) rows_.erase(at);
    }
    erase_front(written_, kept);
    rows_.shrink();
    savepoint();
  }

 private:
  Rows<Key, Row> rows_;
  // Each written key with the index of the log entry that wrote it, once per entry, oldest first.
  std::vector<std::pair<std::uint64_t, Key>> written_;
  std::size_t written_before_ = 0;  // size of `written_` at the last savepoint(), for rollback()
  // For rollback(): the keys written since savepoint(), and whether each write added its key.
  std::vector<std::pair<Key, bool>> undo_;
  // For rollback(): the rows that writes since savepoint() have overwritten, oldest first.
  std::vector<Planned<Row>> replaced_;
};

}  // namespace queen::store::detail
