#include "broker/dedup/id_filter.h"

#include <algorithm>

namespace queen::broker {
namespace {

// The keys of one block have similar high bits, so the bit positions are taken from a product of all bits.
std::uint64_t filter_bit(std::uint64_t key, std::size_t word) {
  return std::uint64_t{1} << ((key * 0x9E3779B97F4A7C15ULL) >> (16 + 6 * word) & 63);
}

}  // namespace

IdFilter::IdFilter(std::uint64_t bytes) : blocks_(std::max<std::uint64_t>(bytes / sizeof(Block), 1)) {}

void IdFilter::add(std::uint64_t key) {
  if (blocks_.empty()) return;
  auto& words = blocks_[block_of(key)].words;
  for (std::size_t i = 0; i < words.size(); ++i) words[i] |= filter_bit(key, i);
}

bool IdFilter::may_contain(std::uint64_t key) const {
  if (blocks_.empty()) return true;
  const auto& words = blocks_[block_of(key)].words;
  std::uint64_t missing = 0;
  for (std::size_t i = 0; i < words.size(); ++i) missing |= filter_bit(key, i) & ~words[i];
  return missing == 0;
}

}  // namespace queen::broker
