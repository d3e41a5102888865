#include "machine/plan/dedup_index.h"

#include <algorithm>
#include <bit>
#include <limits>

#include "base/invariant.h"
#include "base/table_hash.h"
#include "machine/model/effects.h"
#include "machine/model/row_lookup.h"

namespace queen::machine {
namespace {

using namespace detail;

// Partitions with at most this many messages are scanned, which is cheaper than building a table.
constexpr std::int64_t kScanMessagesMax = 16;
constexpr std::size_t kSlotsMin = 64;
// The prefetch distance. Without prefetching, a large table costs one cache miss per message.
constexpr std::size_t kPrefetchAhead = 8;

std::uint32_t fingerprint_of(const char* hash) {
  return static_cast<std::uint32_t>(table_hash({hash, kHashBytes}));
}
// The slot depends only on the fingerprint, so a table can grow without the full hashes.
std::size_t slot_of(std::uint32_t fingerprint, std::size_t slots) {
  return static_cast<std::size_t>((fingerprint * 0x9E3779B97F4A7C15ULL) >> (64 - std::countr_zero(slots)));
}
std::size_t slots_for(std::size_t messages) {
  return std::max(kSlotsMin, std::bit_ceil(messages * 2));
}

}  // namespace

struct DedupIndex::Query {
  const store::View& view;
  Pid pid;
  const store::PartitionRow& partition;
  std::int64_t since_us;
};

namespace {

// Linear search, for small partitions.
void scan_rows(const View& view, Pid pid, std::int64_t since_us, BytesView hashes,
               std::vector<std::optional<std::uint64_t>>& offsets) {
  view.scan(Keyspace::txns, store::txns_prefix(pid), {}, [&](BytesView key, BytesView value) {
    const auto row = must(store::AppendRowView::decode(value));
    if (row.created_at < since_us) return true;
    const auto base = store::parse_txns_key(key)->base_offset;
    for (std::size_t i = 0; i < offsets.size(); ++i) {
      for (std::size_t j = 0; j < row.count() && !offsets[i]; ++j)
        if (hashes.substr(i * kHashBytes, kHashBytes) == row.hashes.substr(j * kHashBytes, kHashBytes))
          offsets[i] = static_cast<std::uint64_t>(base) + j;
    }
    return true;
  });
}

// Returns the first offset in the window. It may be below log_start, because hashes outlive payloads.
std::int64_t window_start(const View& view, Pid pid, const store::PartitionRow& partition,
                          std::int64_t since_us) {
  return first_offset_since(view, pid, partition, partition.rows_start, since_us);
}

// Returns whether the message at `offset` has the full hash and is within the window.
bool holds(const View& view, Pid pid, std::uint64_t offset, std::int64_t since_us, BytesView hash) {
  const auto append = append_at(view, pid, static_cast<std::int64_t>(offset));
  if (!append || append->row.created_at < since_us) return false;
  const std::size_t at = offset - static_cast<std::uint64_t>(append->base);
  return at < append->row.count() && append->row.hashes.substr(at * kHashBytes, kHashBytes) == hash;
}

}  // namespace

void DedupIndex::find(const store::View& view, Pid pid, const store::PartitionRow& partition,
                      BytesView hashes, std::int64_t since_us,
                      std::vector<std::optional<std::uint64_t>>& offsets) {
  const std::size_t count = hashes.size() / kHashBytes;
  offsets.assign(count, std::nullopt);
  if (partition.last_offset < 0 || partition.last_created_at < since_us) return;
  if (partition.last_offset + 1 - partition.rows_start <= kScanMessagesMax)
    return scan_rows(view, pid, since_us, hashes, offsets);
  const Query query{view, pid, partition, since_us};
  Table& table = table_of(query);
  rebuild_when_full(table, query, count);
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t ahead = i + kPrefetchAhead;
    if (ahead < count)
      __builtin_prefetch(
          &table.slots[slot_of(fingerprint_of(hashes.data() + ahead * kHashBytes), table.slots.size())]);
    offsets[i] = probe(table, query, hashes.data() + i * kHashBytes);
  }
  evict(pid);
}

DedupIndex::Table& DedupIndex::table_of(const Query& query) {
  const auto [found, fresh] = tables_.try_emplace(query.pid.value);
  Table& table = found->second;
  if (fresh) {
    lru_.push_front(query.pid);
    table.lru_position = lru_.begin();
  } else {
    lru_.splice(lru_.begin(), lru_, table.lru_position);
  }
  // Rebuild if the window was enlarged beyond what the table covers.
  if (fresh || query.since_us < table.covers_us) build(table, query);
  return table;
}

void DedupIndex::build(Table& table, const Query& query) {
  const std::int64_t from = window_start(query.view, query.pid, query.partition, query.since_us);
  table.base = static_cast<std::uint64_t>(from);
  table.covers_us = query.since_us;
  table.used = 0;
  const auto messages = static_cast<std::size_t>(query.partition.last_offset + 1 - from);
  resize(table, slots_for(messages));
  std::fill(table.slots.begin(), table.slots.end(), Slot{});
  const auto start = append_at(query.view, query.pid, from);
  const Bytes first = store::txns_key(query.pid, start ? start->base : from);
  query.view.scan(Keyspace::txns, store::txns_prefix(query.pid), first, [&](BytesView key, BytesView value) {
    const auto row = must(store::AppendRowView::decode(value));
    const auto base = static_cast<std::uint64_t>(store::parse_txns_key(key)->base_offset);
    for (std::size_t i = 0; i < row.count(); ++i)
      if (base + i >= table.base) insert(table, fingerprint_of(row.hashes.data() + i * kHashBytes), base + i);
    return true;
  });
}

// Ensures capacity for `incoming` messages. Expired slots are dropped, so a steady load does not grow the
// table.
void DedupIndex::rebuild_when_full(Table& table, const Query& query, std::size_t incoming) {
  const bool far = static_cast<std::uint64_t>(query.partition.last_offset) + incoming + 2 - table.base >=
                   std::numeric_limits<std::uint32_t>::max();
  if ((table.used + incoming) * 4 <= table.slots.size() * 3 && !far) return;
  const auto low =
      static_cast<std::uint64_t>(window_start(query.view, query.pid, query.partition, query.since_us));
  const std::uint64_t old_base = table.base;
  if (low > table.base) {
    table.base = low;
    table.covers_us = query.since_us;
  }
  const auto messages = static_cast<std::size_t>(query.partition.last_offset + 1) - table.base;
  std::vector<Slot> old = std::move(table.slots);
  bytes_ -= old.size() * sizeof(Slot);
  table.slots = {};
  table.used = 0;
  resize(table, slots_for(messages + incoming));
  for (const Slot& slot : old) {
    if (slot.ordinal == 0) continue;
    const std::uint64_t offset = old_base + slot.ordinal - 1;
    if (offset >= table.base) insert(table, slot.fingerprint, offset);
  }
}

void DedupIndex::resize(Table& table, std::size_t slots) {
  bytes_ += slots * sizeof(Slot);
  bytes_ -= table.slots.size() * sizeof(Slot);
  table.slots.resize(slots);
}

void DedupIndex::insert(Table& table, std::uint32_t fingerprint, std::uint64_t offset) {
  INVARIANT(offset >= table.base && table.used < table.slots.size(), "dedup: offset {} below {}", offset,
            table.base);
  const std::size_t mask = table.slots.size() - 1;
  std::size_t at = slot_of(fingerprint, table.slots.size());
  while (table.slots[at].ordinal != 0) at = (at + 1) & mask;
  table.slots[at] = {fingerprint, static_cast<std::uint32_t>(offset - table.base + 1)};
  ++table.used;
}

std::optional<std::uint64_t> DedupIndex::probe(const Table& table, const Query& query,
                                               const char* hash) const {
  const std::uint32_t fingerprint = fingerprint_of(hash);
  const std::size_t mask = table.slots.size() - 1;
  std::optional<std::uint64_t> earliest;
  for (std::size_t at = slot_of(fingerprint, table.slots.size()); table.slots[at].ordinal != 0;
       at = (at + 1) & mask) {
    if (table.slots[at].fingerprint != fingerprint) continue;
    const std::uint64_t offset = table.base + table.slots[at].ordinal - 1;
    if (earliest && *earliest <= offset) continue;
    if (holds(query.view, query.pid, offset, query.since_us, {hash, kHashBytes})) earliest = offset;
  }
  return earliest;
}

void DedupIndex::appended(Pid pid, std::uint64_t base_offset, BytesView hashes) {
  const auto found = tables_.find(pid.value);
  if (found == tables_.end()) return;
  Table& table = found->second;
  const std::size_t count = hashes.size() / kHashBytes;
  // Only find() grows a table, and it is not called while deduplication is off. Drop a table that would
  // overflow; it is rebuilt on demand.
  if ((table.used + count) * 4 > table.slots.size() * 3 ||
      base_offset + count - table.base >= std::numeric_limits<std::uint32_t>::max())
    return drop(pid);
  for (std::size_t i = 0; i < count; ++i)
    insert(table, fingerprint_of(hashes.data() + i * kHashBytes), base_offset + i);
}

void DedupIndex::forget(Pid pid) {
  if (tables_.contains(pid.value)) drop(pid);
}

void DedupIndex::drop(Pid pid) {
  const auto found = tables_.find(pid.value);
  bytes_ -= found->second.slots.size() * sizeof(Slot);
  lru_.erase(found->second.lru_position);
  tables_.erase(found);
}

void DedupIndex::evict(Pid keep) {
  while (bytes_ > bytes_max_ && lru_.back() != keep) drop(lru_.back());
}

void DedupIndex::clear() {
  tables_.clear();
  lru_.clear();
  bytes_ = 0;
}

}  // namespace queen::machine
