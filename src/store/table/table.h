// An ordered in-memory table that tracks the keys changed since the last delta.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "store/table/block.h"
#include "store/table/block_index.h"
#include "store/view.h"

namespace queen::store::detail {

// An append-only list of keys in one buffer. May contain duplicates.
class KeyList {
 public:
  void add(BytesView key);
  // Returns the sorted, distinct keys as views into the list.
  std::vector<BytesView> sorted() const;
  std::size_t size() const { return ends_.size(); }
  std::size_t bytes() const { return bytes_.size(); }

 private:
  Bytes bytes_;
  std::vector<std::size_t> ends_;
};

enum class Dirty : bool { no, yes };

// Changes are grouped into generations. Starting a delta ends the current generation, whose rows are then
// collected while writes continue. A row modified before it is collected has its old value saved first.
class Table {
 public:
  struct RowRef {
    BytesView value;  // borrowed until the table changes
    std::uint64_t checksum = 0;
  };
  std::optional<RowRef> find(BytesView key) const;
  // Dirty::yes includes the key in the next delta.
  void put(BytesView key, BytesView value, std::uint64_t checksum, Dirty dirty);
  bool erase(BytesView key);
  void scan(BytesView prefix, BytesView from, const View::Visit& visit) const;
  // Like scan(), but also passes the checksum.
  using VisitRow = std::function<bool(BytesView key, const RowRef& row)>;
  void scan_rows(BytesView prefix, BytesView from, const VisitRow& visit) const;
  std::optional<View::Row> last_at_or_below(BytesView prefix, BytesView to) const;
  std::size_t rows() const { return rows_; }
  std::size_t value_bytes() const { return value_bytes_; }

  // Bulk loading. append() requires a key greater than all existing ones and does not mark it dirty.
  struct NewRow {
    BytesView key;
    BytesView value;
    std::uint64_t checksum = 0;
  };
  void append(const NewRow& row);

  // Ends the generation and returns its changed keys. The previous one must be fully collected.
  KeyList end_generation();
  // Returns the row as of the last end_generation(), or nullopt if it was deleted. Call once per changed key.
  // The value is valid until the next call or modification.
  std::optional<RowRef> take_changed(BytesView key);
  // Returns an upper bound on the keys changed in this generation.
  std::size_t dirty() const { return dirty_.size(); }
  // Estimates the size of those keys and their values.
  std::size_t dirty_bytes() const { return dirty_.bytes() + dirty_value_bytes_; }
  // Marks `key` as changed in this generation, even if it has no row.
  void mark_dirty(BytesView key);

  // Bytes allocated for rows, without the allocator's own overhead.
  std::size_t block_bytes() const;
  std::size_t blocks() const { return blocks_.size(); }

 private:
  using Location = BlockIndex::Location;
  struct SavedRow {
    Bytes value;
    std::uint64_t checksum = 0;
  };
  // Returns a block with space for the new row, splitting or adding blocks as needed.
  Location find_space(Location at, BytesView key, BytesView value);
  Location add_block_before(Location at, BytesView key);
  Location add_block_after(Location at, BytesView key);
  // Returns the location of the right half.
  Location split(Location at, std::size_t index);
  void record_change(Block& block, std::size_t index, BytesView key);
  void shrink(Location at);

  BlockIndex blocks_;
  std::size_t rows_ = 0, value_bytes_ = 0, dirty_value_bytes_ = 0;
  Mark generation_ = Mark::odd;
  KeyList dirty_;                                 // keys changed in this generation
  std::map<Bytes, SavedRow, std::less<>> saved_;  // old values of uncollected rows
  SavedRow taken_;
};

}  // namespace queen::store::detail
