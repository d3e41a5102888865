#include "qlog/index/active_index.h"

#include <algorithm>
#include <bit>
#include <numeric>

#include "base/invariant.h"
#include "base/prefetch.h"

namespace queen::qlog::detail {
namespace {

// The index stores its records in chunks whose sizes double from kFirstChunk to kLastChunk. A small index
// thus wastes at most half of its memory, and a large one at most one chunk.
constexpr std::size_t kFirstChunk = 8;
constexpr std::size_t kDoublings = 7;
constexpr std::size_t kLastChunk = kFirstChunk << kDoublings;
constexpr std::size_t kInDoubling = kLastChunk - kFirstChunk;

constexpr std::size_t kFirstTable = 8;
// How many elements ahead to prefetch in the loops that visit the index's records in random memory order.
constexpr std::size_t kPrefetch = 16;

struct ChunkSlot {
  std::size_t chunk = 0, at = 0;
};

ChunkSlot chunk_slot_of(std::size_t i) {
  if (i >= kInDoubling) return {kDoublings + (i - kInDoubling) / kLastChunk, (i - kInDoubling) % kLastChunk};
  const std::size_t chunk = static_cast<std::size_t>(std::bit_width(i / kFirstChunk + 1)) - 1;
  return {chunk, i - kFirstChunk * ((std::size_t{1} << chunk) - 1)};
}

std::size_t chunk_records(std::size_t chunk) {
  return kFirstChunk << std::min(chunk, kDoublings);
}

// Partition ids are sequential; multiplicative hashing keeps them from clustering in the hash table.
std::size_t hash_of(std::uint64_t pid) {
  const std::uint64_t mixed = pid * 0x9E37'79B9'7F4A'7C15ULL;
  return mixed ^ mixed >> 32;
}

}  // namespace

IndexRecord ActiveIndex::record_of(const Node& node) {
  return {.pid = node.pid,
          .base_offset = node.base_offset,
          .end = node.end(),
          .created_at = node.created_at,
          .position = node.position,
          .count = node.count,
          .length = node.length};
}

ActiveIndex::Node& ActiveIndex::at(std::size_t i) const {
  const ChunkSlot location = chunk_slot_of(i);
  return chunks_[location.chunk][location.at];
}

ActiveIndex::Node& ActiveIndex::push() {
  const ChunkSlot location = chunk_slot_of(size_++);
  if (location.chunk == chunks_.size())
    chunks_.push_back(std::make_unique_for_overwrite<Node[]>(chunk_records(location.chunk)));
  return chunks_[location.chunk][location.at];
}

std::size_t ActiveIndex::slot_of(std::uint64_t pid) const {
  INVARIANT(pids_ < table_.size(), "{} partitions fill a table of {} slots", pids_, table_.size());
  const std::size_t mask = table_.size() - 1;
  std::size_t slot = hash_of(pid) & mask;
  while (table_[slot] != 0 && at(table_[slot] - 1).pid != pid) slot = (slot + 1) & mask;
  return slot;
}

void ActiveIndex::grow_table() const {
  const std::vector<std::uint32_t> old =
      std::exchange(table_, std::vector<std::uint32_t>(std::max(kFirstTable, table_.size() * 2)));
  INVARIANT(std::has_single_bit(table_.size()), "a table of {} slots", table_.size());
  const std::size_t mask = table_.size() - 1;
  for (std::size_t i = 0; i < old.size(); ++i) {
    if (i + kPrefetch < old.size() && old[i + kPrefetch] != 0)
      __builtin_prefetch(&at(old[i + kPrefetch] - 1));
    if (old[i] == 0) continue;
    std::size_t slot = hash_of(at(old[i] - 1).pid) & mask;
    while (table_[slot] != 0) slot = (slot + 1) & mask;
    table_[slot] = old[i];
  }
}

void ActiveIndex::add(const IndexRecord& record) {
  INVARIANT(size_ < UINT32_MAX, "an index of {} records", size_);
  const auto self = static_cast<std::uint32_t>(size_);
  push() = {.pid = record.pid,
            .base_offset = record.base_offset,
            .position = record.position,
            .created_at = record.created_at,
            .count = record.count,
            .length = record.length,
            .previous = self,
            .jump = self,
            .depth = 0};
}

void ActiveIndex::link(std::uint32_t number) const {
  if ((std::size_t{pids_} + 1) * 5 > table_.size() * 4) grow_table();

  Node& node = at(number);
  const std::size_t slot = slot_of(node.pid);
  if (table_[slot] == 0) {
    ++pids_;
  } else {
    node.previous = table_[slot] - 1;
    const Node& previous = at(node.previous);
    const Node& far = at(previous.jump);
    node.depth = previous.depth + 1;
    // The skew-binary rule for skip pointers: if the predecessor's jump and the jump after it cover equally
    // many records, the new record jumps over both. Otherwise it jumps only to its predecessor.
    const bool joins = previous.depth - far.depth == far.depth - at(far.jump).depth;
    node.jump = joins ? far.jump : node.previous;
  }
  table_[slot] = number + 1;
}

const ActiveIndex::Node& ActiveIndex::at_depth(const Node& from, std::uint32_t depth) const {
  const Node* node = &from;
  while (node->depth > depth) {
    const Node& far = at(node->jump);
    node = far.depth >= depth ? &far : &at(node->previous);
  }
  INVARIANT(node->depth == depth, "found record {} of a partition instead of {}", node->depth, depth);
  return *node;
}

IndexResult ActiveIndex::find(const IndexQuery& query, std::size_t records_max) const {
  while (linked_ < size_) link(linked_++);

  IndexResult result;
  if (table_.empty()) return result;
  const std::uint32_t newest = table_[slot_of(query.pid)];
  if (newest == 0) return result;

  const auto satisfies = [&](const Node& node) { return query.satisfied_by(node.end(), node.created_at); };
  const Node& last = at(newest - 1);
  result.conclusive = true;
  if (!satisfies(last)) return result;

  // Walk back to the partition's oldest record that satisfies the query, following a record's skip pointer
  // (`jump`) whenever its target still satisfies the query.
  const Node* first = &last;
  while (first->depth > 0) {
    if (const Node& far = at(first->jump); satisfies(far)) {
      first = &far;
    } else if (const Node& previous = at(first->previous); satisfies(previous)) {
      first = &previous;
    } else {
      break;
    }
  }
  result.conclusive = first->depth > 0 || first->base_offset <= query.offset;

  const std::size_t count = std::min<std::size_t>(records_max, last.depth - first->depth + 1);
  if (count == 0) return result;
  result.records.resize(count);
  const Node* node = &at_depth(last, first->depth + static_cast<std::uint32_t>(count) - 1);
  for (std::size_t i = count; i-- > 0; node = &at(node->previous)) result.records[i] = record_of(*node);
  return result;
}

ActiveIndex ActiveIndex::before(std::uint64_t end) const {
  ActiveIndex kept;
  for (std::size_t i = 0; i < size_ && at(i).position < end; ++i) kept.add(record_of(at(i)));
  return kept;
}

Bytes ActiveIndex::encode(std::uint64_t file_id, std::uint64_t file_bytes) const {
  // Sort the records by partition id, with a stable radix sort, which keeps each partition's records in
  // offset order. Writes to the logs wait for this, so the ids are first copied into one array to avoid cache
  // misses.
  using Key = std::pair<std::uint64_t, const Node*>;
  std::vector<Key> order, sorted(size_);
  order.reserve(size_);
  std::uint64_t differing = 0;
  for (std::size_t i = 0; i < size_; ++i) {
    order.emplace_back(at(i).pid, &at(i));
    differing |= order.back().first ^ order.front().first;
  }

  for (unsigned shift = 0; differing != 0; shift += 8, differing >>= 8) {
    std::array<std::size_t, 256> starts{};
    for (const Key& key : order) ++starts[key.first >> shift & 0xFF];
    std::exclusive_scan(starts.begin(), starts.end(), starts.begin(), std::size_t{0});
    for (const Key& key : order) sorted[starts[key.first >> shift & 0xFF]++] = key;
    order.swap(sorted);
  }

  IndexEncoder encoder(size_);
  for (std::size_t i = 0; i < size_; ++i) {
    if (i + kPrefetch < size_) prefetch_bytes(order[i + kPrefetch].second, sizeof(Node));
    encoder.add(record_of(*order[i].second));
  }
  return std::move(encoder).finish(file_id, file_bytes);
}

std::size_t ActiveIndex::memory_bytes() const {
  std::size_t records = 0;
  for (std::size_t chunk = 0; chunk < chunks_.size(); ++chunk) records += chunk_records(chunk);
  return records * sizeof(Node) + chunks_.capacity() * sizeof chunks_[0] +
         table_.capacity() * sizeof table_[0];
}

}  // namespace queen::qlog::detail
