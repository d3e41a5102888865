// A blocked Bloom filter over 64-bit keys: a key sets one bit in each of the eight words of one cache line
// (Putze, Sanders and Singler, "Cache-, Hash- and Space-Efficient Bloom Filters", 2007).
#pragma once

#include <array>
#include <cstdint>
#include <vector>

namespace queen::broker {

// Keys must be uniform in their low 58 bits. Not thread-safe.
class IdFilter {
 public:
  // A filter without memory, which may contain every key.
  IdFilter() = default;
  // An empty filter of about `bytes`, and at least one block.
  explicit IdFilter(std::uint64_t bytes);

  void add(std::uint64_t key);
  bool may_contain(std::uint64_t key) const;
  void prefetch(std::uint64_t key) const { __builtin_prefetch(blocks_.data() + block_of(key)); }
  std::uint64_t bytes() const { return blocks_.size() * sizeof(Block); }

 private:
  struct alignas(64) Block {
    std::array<std::uint64_t, 8> words{};
  };
  // Uses bits 26 to 57, so that ascending keys with the same top bits are added in memory order.
  std::size_t block_of(std::uint64_t key) const { return ((key << 6 >> 32) * blocks_.size()) >> 32; }

  std::vector<Block> blocks_;
};

}  // namespace queen::broker
