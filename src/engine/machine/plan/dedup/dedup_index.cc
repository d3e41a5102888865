#include "machine/plan/dedup/dedup_index.h"

#include <algorithm>
#include <utility>

#include "base/table_hash.h"
#include "machine/model/effects.h"
#include "machine/model/row_lookup.h"
#include "machine/plan/consume/appends.h"

namespace queen::machine {
namespace {

using namespace detail;

constexpr std::size_t kShardSlotsMin = 16;

std::uint32_t fingerprint_of(Pid pid, BytesView hash) {
  const std::uint64_t mixed = table_hash(hash) + pid.value * 0x9E3779B97F4A7C15ULL;
  return std::max<std::uint32_t>(static_cast<std::uint32_t>(mixed >> 32), 1);
}

// Returns whether the message at `offset` has this transaction id hash and is within the deduplication
// window. Offsets below `low` are known to be outside the window. When the message turns out to be too old,
// `low` is raised to the start of the window, because a reused id can have many old messages.
bool holds(const IdQuery& query, std::int64_t offset, BytesView hash, std::int64_t& low) {
  if (offset < low) return false;
  const auto append = store::append_at(query.view, query.pid, offset);
  if (!append) return false;
  if (append->created_at < query.since_us) {
    low = store::first_offset_since(query.view, query.pid, query.partition, offset, query.since_us);
    return false;
  }
  return append->hash_at(offset).view() == hash;
}

std::optional<std::uint64_t> search_rows(const IdQuery& query, BytesView hash) {
  const store::Partition& partition = query.partition;
  const std::int64_t first =
      store::first_offset_since(query.view, query.pid, partition, partition.rows_start, query.since_us);
  std::optional<std::uint64_t> found;
  for_each_append(query.view, {}, query.pid, first, partition.last_offset,
                  [&](const store::AppendView& append) {
                    const BytesView hashes = AppendIds{append.hashes}.deduplicated();
                    for (std::size_t i = 0; !found && i * kHashBytes < hashes.size(); ++i)
                      if (hashes.substr(i * kHashBytes, kHashBytes) == hash)
                        found = static_cast<std::uint64_t>(append.base) + i;
                    return !found;
                  });
  return found;
}

}  // namespace

// Returns the slot at which probing for a fingerprint begins. It depends only on the fingerprint, so the
// table can grow without the full hashes.
std::size_t DedupIndex::Shard::home_of(std::uint32_t fingerprint) const {
  return (std::uint64_t{fingerprint << kShardBits} * slots.size()) >> 32;
}

void DedupIndex::Shard::reserve(std::size_t count) {
  if (count * 5 <= slots.size() * 4) return;
  const std::size_t size = std::max({kShardSlotsMin, slots.size() * 3 / 2, count * 3 / 2});
  for (const Slot slot : std::exchange(slots, std::vector<Slot>(size)))
    if (slot.fingerprint != 0) place(slot);
}

void DedupIndex::Shard::place(Slot slot, std::size_t repeats_max) {
  std::size_t at = home_of(slot.fingerprint);
  for (std::size_t repeats = 0; slots[at].fingerprint != 0;) {
    if (slots[at].fingerprint == slot.fingerprint && ++repeats == repeats_max) return;
    if (++at == slots.size()) at = 0;
  }
  slots[at] = slot;
}

void DedupIndex::find(const IdQuery& query, FoundOffsets& offsets) {
  offsets.assign(query.hashes.size() / kHashBytes, std::nullopt);
  const store::Partition& partition = query.partition;
  if (partition.last_offset < partition.rows_start || partition.last_created_at < query.since_us) return;
  if (!is_loaded(query.pid)) load(query);
  prepare(query.pid, query.hashes);
  for (std::size_t i = 0; i < offsets.size(); ++i) offsets[i] = probe(query, i);
}

bool DedupIndex::is_loaded(Pid pid) const {
  const auto found = loaded_.find(pid.value / 64);
  return found != loaded_.end() && (found->second >> (pid.value % 64) & 1) != 0;
}

void DedupIndex::load(const IdQuery& query) {
  loaded_[query.pid.value / 64] |= std::uint64_t{1} << (query.pid.value % 64);
  std::size_t messages = 0;
  store::each_append(query.view, query.pid, 0, [&messages](const store::AppendView& append) {
    messages += AppendIds{append.hashes}.deduplicated().size() / kHashBytes;
    return true;
  });

  if (messages >= shards_.size())
    for (Shard& shard : shards_) shard.reserve(shard.used + messages / shards_.size());
  store::each_append(query.view, query.pid, 0, [&](const store::AppendView& append) {
    insert(query.pid, static_cast<std::uint64_t>(append.base), append.hashes);
    return true;
  });
}

// Computes the fingerprints of `hashes` and prefetches their slots. Without the prefetch, each lookup in a
// large table would wait for its own cache miss.
void DedupIndex::prepare(Pid pid, BytesView hashes) {
  fingerprints_.clear();
  for (std::size_t at = 0; at < hashes.size(); at += kHashBytes)
    fingerprints_.push_back(fingerprint_of(pid, hashes.substr(at, kHashBytes)));
  // The prefetches have a loop of their own, so that their TLB misses overlap.
  for (const std::uint32_t fingerprint : fingerprints_) {
    const Shard& shard = shard_of(fingerprint);
    __builtin_prefetch(shard.slots.data() + shard.home_of(fingerprint));
  }
}

void DedupIndex::insert(Pid pid, std::uint64_t base_offset, BytesView hashes) {
  prepare(pid, AppendIds{hashes}.deduplicated());
  for (std::size_t i = 0; i < fingerprints_.size(); ++i) {
    Shard& shard = shard_of(fingerprints_[i]);
    shard.reserve(++shard.used);
    shard.place({fingerprints_[i], static_cast<std::uint32_t>(base_offset + i)}, repeats_max_);
  }
  used_ += fingerprints_.size();
}

std::optional<std::uint64_t> DedupIndex::probe(const IdQuery& query, std::size_t index) {
  const std::uint32_t fingerprint = fingerprints_[index];
  const Shard& shard = shard_of(fingerprint);
  if (shard.slots.empty()) return std::nullopt;

  const std::int64_t last = query.partition.last_offset;
  std::int64_t low = query.partition.rows_start;
  const BytesView hash = query.hashes.substr(index * kHashBytes, kHashBytes);
  std::optional<std::int64_t> earliest;
  std::size_t repeats = 0;
  for (std::size_t at = shard.home_of(fingerprint); shard.slots[at].fingerprint != 0;
       at = at + 1 == shard.slots.size() ? 0 : at + 1) {
    if (shard.slots[at].fingerprint != fingerprint) continue;
    if (++repeats == repeats_max_) return search_rows(query, hash);
    // The hash table stores only the low 32 bits of a message's offset, but a partition can span more than
    // 2^32 offsets. So check every offset in range that has those low bits, newest first.
    for (std::int64_t offset = last - (static_cast<std::uint32_t>(last) - shard.slots[at].offset);
         offset >= low; offset -= 1LL << 32)
      if (offset < earliest.value_or(INT64_MAX) && holds(query, offset, hash, low)) earliest = offset;
  }
  return earliest;
}

void DedupIndex::appended(Pid pid, std::uint64_t base_offset, BytesView hashes) {
  if (is_loaded(pid)) insert(pid, base_offset, hashes);
}

// A slot of the index does not name its partition, so the slots of removed messages cannot be freed one by
// one. Instead the index is cleared when a third of it is stale, so at most two slots are reloaded for each
// stale one.
void DedupIndex::removed(Pid pid, std::int64_t messages) {
  if (messages == 0 || !is_loaded(pid)) return;
  stale_ += static_cast<std::size_t>(messages);
  if (stale_ * 3 >= used_) clear();
}

std::size_t DedupIndex::bytes() const {
  std::size_t slots = 0;
  for (const Shard& shard : shards_) slots += shard.slots.size();
  return slots * sizeof(Slot);
}

}  // namespace queen::machine
