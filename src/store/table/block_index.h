// Maps keys to blocks with two levels of sorted arrays. A search compares the eight bytes after the common
// prefix of the blocks' lower bounds, so it touches few cache lines.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "base/bytes.h"
#include "store/table/block.h"

namespace queen::store::detail {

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

}  // namespace queen::store::detail
