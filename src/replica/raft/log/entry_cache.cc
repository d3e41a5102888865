#include "replica/raft/log/entry_cache.h"

#include <algorithm>

#include "replica/raft/log/entries.h"

namespace queen::replica {
namespace {

constexpr std::uint64_t kLoadBytes = 4ULL << 20;
constexpr std::uint64_t kLoadEntriesMax = 4096;
constexpr std::int64_t kLoadRetryUs = 20'000;

// The proposer's decoded form about doubles what an entry without payloads takes.
std::uint64_t memory_of(const LogEntry& entry) {
  return 512 + entry.bytes + entry.entry.size() + 256 * entry.messages.size();
}

Result<std::deque<EntryPtr>> load_entries(qlog::QueueLogs& logs, EntryIndex first, EntryIndex last) {
  auto stored = logs.read_entries(first, last, kLoadBytes);
  if (!stored) return std::move(stored).error();
  std::deque<EntryPtr> out;
  for (qlog::StoredEntry& each : *stored) {
    auto entry = std::make_shared<LogEntry>();
    static_cast<qlog::StoredEntry&>(*entry) = std::move(each);
    if (auto described = describe(*entry); !described) return std::move(described).error();
    out.push_back(std::move(entry));
  }
  return out;
}

}  // namespace

void EntryCache::append(std::span<const EntryPtr> entries) {
  const EntryIndex from = entries.front()->index;
  for (; !entries_.empty() && entries_.back()->index >= from; entries_.pop_back())
    bytes_ -= memory_of(*entries_.back());
  if (entries_.empty()) first_ = from;
  for (const EntryPtr& entry : entries) {
    bytes_ += memory_of(*entry);
    entries_.push_back(entry);
  }
}

void EntryCache::evict(EntryIndex up_to, std::uint64_t bytes_max) {
  for (; bytes_ > bytes_max && first_ <= up_to; ++first_.value) {
    bytes_ -= memory_of(*entries_.front());
    entries_.pop_front();
  }
}

std::vector<EntryPtr> EntryReader::read(EntryIndex first, EntryIndex last, std::uint64_t bytes_max) {
  auto& loaded = loaded_->entries;
  while (!loaded.empty() && loaded.front()->index != first) loaded.pop_front();
  const EntryIndex cached = source_.cache.first();
  std::vector<EntryPtr> out;
  std::uint64_t bytes = 0;
  EntryIndex next = first;
  for (; next <= last && (next >= cached || !loaded.empty()); ++next.value) {
    const EntryPtr& entry = loaded.empty() ? source_.cache.at(next) : loaded.front();
    bytes += entry->bytes;
    if (!out.empty() && bytes > bytes_max) return out;
    out.push_back(entry);
    if (!loaded.empty()) loaded.pop_front();
  }
  if (next <= last)
    load(next, EntryIndex{std::min({last.value, cached.value - 1, next.value + kLoadEntriesMax})});
  return out;
}

void EntryReader::load(EntryIndex first, EntryIndex last) {
  if (std::exchange(loaded_->loading, true)) return;
  source_.loader.post([&source = source_, weak = std::weak_ptr(loaded_), first, last] {
    auto entries = load_entries(source.logs, first, last);
    const std::int64_t delay_us = entries ? 0 : kLoadRetryUs;
    source.thread.post_after(delay_us, [&source, weak, first, entries = std::move(entries)]() mutable {
      const auto loaded = weak.lock();
      if (!loaded) return;
      loaded->loading = false;
      if (!entries) return source.on_loaded(first, entries.error());
      loaded->entries = std::move(*entries);
      source.on_loaded(first, {});
    });
  });
}

}  // namespace queen::replica
