// An ordered in-memory table that tracks the keys changed since the last delta.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "store/schema/view.h"
#include "store/table/block.h"

namespace queen::store::detail {

// Finds the block of sorted rows that holds a key, through two levels of sorted arrays. A search compares the
// eight bytes after the common prefix of the blocks' lower bounds, so it touches few cache lines.
class BlockIndex {
 public:
  // The position of a block of rows in the BlockIndex. Valid until the index changes.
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
  // next() and previous() move `location` to the adjacent block. If there is none, they return false and
  // leave it unchanged.
  bool next(Location& location) const;
  bool previous(Location& location) const;
  std::size_t size() const { return size_; }

  // Inserts `block` after `location`. `bound`, the lower bound of its keys, must be strictly between the
  // bounds of the block at `location` and its successor.
  Location insert_after(Location location, Bytes bound, Block block);
  // Removes the block at `location`, which must not be the table's first block.
  void erase(Location location);

 private:
  // Abbreviations of a sorted list of keys, for fast search. Each head is the eight bytes of a key after the
  // common `prefix`, as a big-endian integer. The first key acts as negative infinity: it is never compared
  // and need not have the prefix.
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
  static constexpr std::size_t kRunMax = 256;  // most blocks in one second-level array (a Run) of the index

  void insert_bound(Run& run, std::size_t at, Bytes bound);
  void split_run(std::size_t run);
  void rebuild(Run& run);
  void rebuild_top();

  std::vector<std::unique_ptr<Run>> runs_;
  Heads top_;  // the top level of the index: the abbreviated lowest key of each array of blocks in `runs_`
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

// An in-memory table of keys and values in key order. The changes between the starts of two checkpoints are a
// generation (see store/table/delta.h). A checkpoint copies the rows of the ended generation while writes
// continue; if a write reaches such a row before it is copied, the old value is saved first.
class Table {
 public:
  enum class Changes : bool { ignored, tracked };
  explicit Table(Changes changes) : generation_(changes == Changes::tracked ? Mark::odd : Mark::clean) {}
  Table() = default;

  struct RowRef {
    BytesView value;  // points into the table, and is valid until the table changes
    std::uint64_t checksum = 0;
  };
  std::optional<RowRef> find(BytesView key) const;
  // put() and erase() mark the key as changed, so that the next checkpoint includes it.
  void put(BytesView key, BytesView value, std::uint64_t checksum);
  bool erase(BytesView key);
  // scan() visits the rows whose key starts with `prefix` and is >= `from`, with their checksums, in key
  // order until `visit` returns false. It passes over the first `skipped` of them by whole blocks.
  using VisitRow = FunctionRef<bool(BytesView key, const RowRef& row)>;
  void scan(BytesView prefix, BytesView from, const VisitRow& visit, std::size_t skipped = 0) const;
  // Returns the number of keys from `from` on and before `end`, by whole blocks.
  std::size_t count(BytesView from, BytesView end) const;
  std::optional<View::Row> last_at_or_below(BytesView prefix, BytesView to) const;
  std::size_t rows() const { return rows_; }
  std::size_t value_bytes() const { return value_bytes_; }

  // Adds a row while a checkpoint is loaded, without marking it as changed. `key` must be greater than all
  // existing keys.
  void append(BytesView key, BytesView value, std::uint64_t checksum);

  // Starts a checkpoint: returns the keys changed since the previous call. take_changed() must have been
  // called for all keys that the previous call returned.
  KeyList end_generation();
  // Returns the row as it was when the checkpoint began (see end_generation()), or nullopt if it was deleted.
  // Call once per changed key. The value is valid until the next call or modification.
  std::optional<RowRef> take_changed(BytesView key);
  // Returns an upper bound on the number of keys changed since the last checkpoint began.
  std::size_t dirty() const { return dirty_.size(); }
  // Estimates the size of the keys and values changed since the last checkpoint began.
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
  // Splits the block at `at` before row `index`, and returns the location of the right half.
  Location split(Location at, std::size_t index);
  void record_change(Block& block, std::size_t index, BytesView key);
  void shrink(Location at);

  BlockIndex blocks_;
  std::size_t rows_ = 0, value_bytes_ = 0, dirty_value_bytes_ = 0;
  Mark generation_ = Mark::odd;  // clean if changes are ignored
  KeyList dirty_;                // keys changed since the last checkpoint began
  // The old values of rows that were overwritten or erased before the checkpoint in progress had copied them.
  std::map<Bytes, SavedRow, std::less<>> saved_;
  SavedRow taken_;
};

}  // namespace queen::store::detail
