// An array indexed by ids that ascend and are never reused.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

namespace queen::store::detail {

// An ordered set with a bit per id.
class IdSet {
 public:
  void insert(std::uint64_t id) {
    // An insertion hint for the map: ids mostly ascend, so a new one usually belongs at the end.
    const auto last = words_.empty() ? words_.end() : std::prev(words_.end());
    words_.try_emplace(last, id / 64)->second |= std::uint64_t{1} << (id % 64);
  }
  bool contains(std::uint64_t id) const {
    const auto word = words_.find(id / 64);
    return word != words_.end() && (word->second >> (id % 64) & 1) != 0;
  }
  // Removes `id`, which must be in the set.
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

// A sparse array of rows by id. Each chunk of 64 ids holds only the rows that exist, so memory is
// proportional to the rows, however many ids have been used. Inserting or erasing moves the rows of one
// chunk.
template <class Row>
class IdArray {
 public:
  const Row* find(std::uint64_t id) const {
    const auto chunk = chunk_from(id / 64);
    if (chunk == chunks_.end() || chunk->number != id / 64 || (chunk->present & bit_of(id)) == 0)
      return nullptr;
    return chunk->rows.data() + chunk->rank(id);
  }
  Row* find(std::uint64_t id) { return const_cast<Row*>(std::as_const(*this).find(id)); }

  // Returns the row with this id, after inserting a default row if there is none.
  Row& operator[](std::uint64_t id) {
    if (Row* row = find(id)) return *row;
    Chunk& chunk = chunk_of(id);
    if (chunk.present == 0) ++used_chunks_;
    // A chunk of 64 ids that follows a full one usually fills up too, so reserve all its rows instead of
    // growing its vector six times.
    if (chunk.present == 0 && &chunk != chunks_.data() && std::prev(&chunk)->rows.size() == 64)
      chunk.rows.reserve(64);
    chunk.present |= bit_of(id);
    return *chunk.rows.emplace(chunk.rows.begin() + chunk.rank(id));
  }
  // Erases the row with this id, which must exist.
  void erase(std::uint64_t id) {
    Chunk& chunk = chunk_of(id);
    chunk.rows.erase(chunk.rows.begin() + chunk.rank(id));
    chunk.present &= ~bit_of(id);
    if (chunk.rows.size() * 2 < chunk.rows.capacity()) chunk.rows.shrink_to_fit();
    if (chunk.present != 0 || --used_chunks_ * 4 > chunks_.size()) return;
    std::erase_if(chunks_, [](const Chunk& one) { return one.present == 0; });
    chunks_.shrink_to_fit();
  }

  // Calls `visit(id, row)` in ascending order from `from` on, until it returns false.
  void scan(std::uint64_t from, const auto& visit) const {
    for (const Chunk& chunk : std::ranges::subrange(chunk_from(from / 64), chunks_.end())) {
      const std::uint64_t first = std::max(from, chunk.number * 64);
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
    std::uint64_t number = 0;  // this chunk holds the ids for which id / 64 equals this number
    std::uint64_t present = 0;
    std::vector<Row> rows;

    // Returns the position of `id` in `rows`, which is the number of lower ids present in this chunk. Most
    // chunks have no gaps, and that case avoids std::popcount, which is a function call on baseline x86-64.
    int rank(std::uint64_t id) const {
      const std::uint64_t gaps = ~present & (bit_of(id) - 1);
      return static_cast<int>(id % 64) - (gaps <= 1 ? static_cast<int>(gaps) : std::popcount(gaps));
    }
  };

  // Returns the first chunk with at least this number. Numbers are distinct and sorted, so the distance of
  // `number` from the first and the last chunk narrows the search, to one position if no chunk is missing.
  std::vector<Chunk>::const_iterator chunk_from(std::uint64_t number) const {
    if (chunks_.empty() || number > chunks_.back().number) return chunks_.end();
    if (number <= chunks_.front().number) return chunks_.begin();
    const auto steps = [this](std::uint64_t distance) {
      return static_cast<std::ptrdiff_t>(std::min<std::uint64_t>(distance, chunks_.size() - 1));
    };
    return std::ranges::lower_bound(chunks_.end() - 1 - steps(chunks_.back().number - number),
                                    chunks_.begin() + steps(number - chunks_.front().number), number, {},
                                    &Chunk::number);
  }
  Chunk& chunk_of(std::uint64_t id) {
    const auto at = chunks_.begin() + (chunk_from(id / 64) - chunks_.cbegin());
    return at != chunks_.end() && at->number == id / 64 ? *at : *chunks_.insert(at, {id / 64, 0, {}});
  }

  std::vector<Chunk> chunks_;  // chunks of 64 ids each, in id order; up to three quarters may be empty
  std::size_t used_chunks_ = 0;
};

}  // namespace queen::store::detail
