// An array indexed by ids that ascend and are never reused.
#pragma once

#include <bit>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

namespace queen::store::detail {

// An ordered set with a bit per id.
class IdSet {
 public:
  void insert(std::uint64_t id) { words_[id / 64] |= std::uint64_t{1} << (id % 64); }
  // The id must be present.
  void erase(std::uint64_t id) {
    const auto word = words_.find(id / 64);
    word->second &= ~(std::uint64_t{1} << (id % 64));
    if (word->second == 0) words_.erase(word);
  }
  // Returns the lowest id that is at least `from`.
  std::optional<std::uint64_t> next(std::uint64_t from) const {
    for (auto word = words_.lower_bound(from / 64); word != words_.end(); ++word) {
      const std::uint64_t first = std::max(from, word->first * 64);
      if (const std::uint64_t bits = word->second >> (first % 64); bits != 0)
        return first + static_cast<std::uint64_t>(std::countr_zero(bits));
    }
    return std::nullopt;
  }
  bool operator==(const IdSet&) const = default;

 private:
  std::map<std::uint64_t, std::uint64_t> words_;
};

// Chunks of 64 ids hold only the rows that exist, so memory follows the rows, however many ids have been
// used. Inserting or erasing moves the rows of one chunk.
template <class Row>
class IdArray {
 public:
  const Row* find(std::uint64_t id) const {
    const auto chunk = chunks_.find(id / 64);
    if (chunk == chunks_.end() || (chunk->second.present & bit_of(id)) == 0) return nullptr;
    return chunk->second.rows.data() + chunk->second.rank(id);
  }
  Row* find(std::uint64_t id) { return const_cast<Row*>(std::as_const(*this).find(id)); }

  // Inserts a default row if there is none.
  Row& operator[](std::uint64_t id) {
    if (Row* row = find(id)) return *row;
    Chunk& chunk = chunks_[id / 64];
    if (chunk.present == 0) chunk_ids_.insert(id / 64);
    chunk.present |= bit_of(id);
    return *chunk.rows.emplace(chunk.rows.begin() + chunk.rank(id));
  }
  // The id must be present.
  void erase(std::uint64_t id) {
    Chunk& chunk = chunks_.at(id / 64);
    chunk.rows.erase(chunk.rows.begin() + chunk.rank(id));
    chunk.present &= ~bit_of(id);
    if (chunk.rows.size() * 2 < chunk.rows.capacity()) chunk.rows.shrink_to_fit();
    if (chunk.present != 0) return;
    chunks_.erase(id / 64);
    chunk_ids_.erase(id / 64);
  }

  // Calls `visit(id, row)` in ascending order from `from` on, until it returns false.
  void scan(std::uint64_t from, const auto& visit) const {
    for (auto at = chunk_ids_.next(from / 64); at; at = chunk_ids_.next(*at + 1)) {
      const Chunk& chunk = chunks_.at(*at);
      const std::uint64_t first = std::max(from, *at * 64);
      const Row* row = chunk.rows.data() + chunk.rank(first);
      for (std::uint64_t bits = chunk.present >> (first % 64); bits != 0; bits &= bits - 1)
        if (!visit(first + static_cast<std::uint64_t>(std::countr_zero(bits)), *row++)) return;
    }
  }
  void each(const auto& visit) const {
    scan(0, [&](std::uint64_t id, const Row& row) {
      visit(id, row);
      return true;
    });
  }

 private:
  static std::uint64_t bit_of(std::uint64_t id) { return std::uint64_t{1} << (id % 64); }
  struct Chunk {
    std::uint64_t present = 0;
    std::vector<Row> rows;

    // Most chunks have no gaps, and std::popcount is a function call on baseline x86-64.
    int rank(std::uint64_t id) const {
      const std::uint64_t gaps = ~present & (bit_of(id) - 1);
      return static_cast<int>(id % 64) - (gaps <= 1 ? static_cast<int>(gaps) : std::popcount(gaps));
    }
  };

  boost::unordered_flat_map<std::uint64_t, Chunk> chunks_;
  IdSet chunk_ids_;
};

}  // namespace queen::store::detail
