// An index of the transaction ids within each partition's deduplication window. It caches the `txns` rows,
// which are authoritative. Each partition has an open-addressing table of 32-bit fingerprints and 32-bit
// relative offsets. Matches are verified against the row's full hash, so stale slots are harmless.
// push.cc looks up every pushed message here, and drops the duplicates.
#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <unordered_map>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "store/schema/rows.h"
#include "store/view.h"

namespace queen::machine {

// Not thread-safe; used only by the planner.
class DedupIndex {
 public:
  // Tables are evicted in LRU order when their total size exceeds `bytes_max`. The one in use is never
  // evicted.
  explicit DedupIndex(std::size_t bytes_max = 256ULL << 20) : bytes_max_(bytes_max) {}

  // Sets offsets[i] to the earliest message at or after `since_us` that has the i-th 16-byte hash, or to
  // nullopt. Resizes `offsets`. `view` must include every planned append.
  void find(const store::View& view, Pid pid, const store::PartitionRow& partition, BytesView hashes,
            std::int64_t since_us, std::vector<std::optional<std::uint64_t>>& offsets);
  // Must be called for every planned append; otherwise find() misses duplicates.
  void appended(Pid pid, std::uint64_t base_offset, BytesView hashes);
  // Drops the partition's table.
  void forget(Pid pid);
  // Drops all tables.
  void clear();

  std::size_t bytes() const { return bytes_; }
  std::size_t tables() const { return tables_.size(); }

 private:
  struct Slot {
    std::uint32_t fingerprint = 0;
    std::uint32_t ordinal = 0;  // offset - base + 1; 0 = free
  };
  struct Table {
    std::vector<Slot> slots;  // a power of two, at most 3/4 used
    std::size_t used = 0;
    std::uint64_t base = 0;      // the offset of ordinal 1
    std::int64_t covers_us = 0;  // all messages from this time on are indexed
    std::list<Pid>::iterator lru_position;
  };
  struct Query;

  Table& table_of(const Query& query);
  void build(Table& table, const Query& query);
  void rebuild_when_full(Table& table, const Query& query, std::size_t incoming);
  void insert(Table& table, std::uint32_t fingerprint, std::uint64_t offset);
  std::optional<std::uint64_t> probe(const Table& table, const Query& query, const char* hash) const;
  void resize(Table& table, std::size_t slots);
  void evict(Pid keep);
  void drop(Pid pid);

  std::size_t bytes_max_;
  std::size_t bytes_ = 0;
  std::unordered_map<std::uint64_t, Table> tables_;
  std::list<Pid> lru_;  // most recently used first
};

}  // namespace queen::machine
