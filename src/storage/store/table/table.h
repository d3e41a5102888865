// An ordered in-memory table that tracks the keys changed since the last delta.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "store/table/block.h"
#include "store/view.h"

namespace queen::store::detail {

// Maps keys to blocks with two levels of sorted arrays. A search compares the eight bytes after the common
// prefix of the blocks' lower bounds, so it touches few cache lines.
class BlockIndex {
 public:
  // Valid until the index changes.
  struct Location {
    std::size_t run = 0, at = 0;
    bool operator==(const Location&) const = default;
  };

  // Starts with one empty block whose lower bound is the empty key, so every key maps to a block.
  BlockIndex();

  // Returns the last block whose lower bound is <= `key`.
  Location find(BytesView key) const;
  Block& block(Location location) { return runs_[location.run]->blocks[location.at]; }
  const Block& block(Location location) const { return runs_[location.run]->blocks[location.at]; }
  const Bytes& bound(Location location) const { return runs_[location.run]->bounds[location.at]; }
  static Location first() { return {}; }
  Location last() const { return {runs_.size() - 1, runs_.back()->blocks.size() - 1}; }
  // At either end, these return false and leave `location` unchanged.
  bool next(Location& location) const;
  bool previous(Location& location) const;
  std::size_t size() const { return size_; }

  // `bound` must be strictly between the bounds of the block at `location` and its successor.
  Location insert_after(Location location, Bytes bound, Block block);
  // The first block must not be erased.
  void erase(Location location);

 private:
  // Abbreviated keys. Each head is the eight bytes after `prefix` as a big-endian integer. The first key acts
  // as negative infinity: it is never compared and need not have the prefix.
  struct Heads {
    Bytes prefix;
    std::vector<std::uint64_t> heads;

    std::uint64_t head_of(BytesView key) const;
    // Returns the index of the last key that is <= `key`.
    template <class KeyAt>
    std::size_t find(BytesView key, std::size_t count, const KeyAt& key_at) const;
    template <class KeyAt>
    void rebuild(std::size_t count, const KeyAt& key_at);
  };
  struct Run {
    Heads order;
    std::vector<Bytes> bounds;
    std::vector<Block> blocks;
  };
  static constexpr std::size_t kRunMax = 256;  // blocks per run

  void insert_bound(Run& run, std::size_t at, Bytes bound);
  void split_run(std::size_t run);
  void rebuild(Run& run);
  void rebuild_top();

  std::vector<std::unique_ptr<Run>> runs_;
  Heads top_;  // over the first bound of each run
  std::size_t size_ = 1;
};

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

// Changes are grouped into generations (see store/delta.h). Starting a delta ends the current generation,
// whose rows are then collected while writes continue. If a write reaches such a row before it is collected,
// the old value is saved first.
class Table {
 public:
  struct RowRef {
    BytesView value;  // borrowed until the table changes
    std::uint64_t checksum = 0;
  };
  std::optional<RowRef> find(BytesView key) const;
  // put() and erase() mark the key as changed, so that the next delta includes it.
  void put(BytesView key, BytesView value, std::uint64_t checksum);
  bool erase(BytesView key);
  // Like View::scan(), but also passes the checksum.
  using VisitRow = FunctionRef<bool(BytesView key, const RowRef& row)>;
  void scan(BytesView prefix, BytesView from, const VisitRow& visit) const;
  std::optional<View::Row> last_at_or_below(BytesView prefix, BytesView to) const;
  std::size_t rows() const { return rows_; }
  std::size_t value_bytes() const { return value_bytes_; }

  // Bulk loading. append() requires a key greater than all existing ones and does not mark it dirty.
  void append(BytesView key, BytesView value, std::uint64_t checksum);

  // Ends the generation and returns its changed keys. The previous one must be fully collected.
  KeyList end_generation();
  // Returns the row as of the last end_generation(), or nullopt if it was deleted. Call once per changed key.
  // The value is valid until the next call or modification.
  std::optional<RowRef> take_changed(BytesView key);
  // Returns an upper bound on the keys changed in this generation.
  std::size_t dirty() const { return dirty_.size(); }
  // Estimates the size of those keys and their values.
  std::size_t dirty_bytes() const { return dirty_.bytes() + dirty_value_bytes_; }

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
