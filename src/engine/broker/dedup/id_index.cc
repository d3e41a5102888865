#include "broker/dedup/id_index.h"

#include <algorithm>
#include <limits>

#include "broker/dedup/dedup_budget.h"
#include "machine/model/retention_policy.h"

namespace queen::broker {
namespace {

using machine::kHashBytes;

// The Bloom filter is built with 6 bytes per key, and rebuilt when it has fewer than 3 or far more than it
// needs.
constexpr std::uint64_t kBytesPerKeyBuilt = 6, kBytesPerKeyMin = 3, kBytesPerKeyMax = 24;
// The Bloom filter's keys that are added or tested per acquisition of the mutex, which the planner also
// takes.
constexpr std::size_t kKeysPerLock = 256;
constexpr std::int64_t kLookupWarnEveryUs = 10 * kSecondUs;

std::uint64_t entries_of(const IdRuns& runs) {
  std::uint64_t entries = 0;
  for (const auto& run : runs) entries += run->entries();
  return entries;
}

// Searches the files of the deduplication index for `key`, and returns the message offsets stored with it in
// ascending order. Skips files that end at or before `since_us`.
Result<std::vector<std::uint64_t>> offsets_of(const IdRuns& runs, std::uint64_t key, std::int64_t since_us) {
  std::vector<std::uint64_t> offsets;
  for (const auto& run : runs) {
    if (run->info().until_us <= since_us) continue;
    RunCursor cursor(*run, key);
    for (; cursor.valid() && cursor.entry().key == key; cursor.advance())
      offsets.push_back(cursor.entry().offset());
    if (!cursor.status()) return cursor.status().error();
  }
  std::ranges::sort(offsets);
  return offsets;
}

// Reads the log to find the earliest of `offsets`, if any, whose message really has the transaction id. The
// index alone cannot tell, because its keys are hashes and can collide.
Status confirm_in_log(qlog::QueueLogs& logs, const machine::IdLookup& lookup,
                      std::span<const std::uint64_t> offsets, machine::IdAnswer& answer) {
  if (offsets.empty()) return {};
  const LogId log = logs.layout().of_partition(LogId{lookup.queue_id}, lookup.pid);
  const auto first =
      logs.offset_for_timestamp(log, lookup.pid, offsets.front(), offsets.back() + 1, lookup.since_us);
  if (!first) return first.error();

  for (const std::uint64_t offset : offsets) {
    if (offset < *first) continue;
    const auto read = logs.hashes_at(log, lookup.pid, offset);
    if (!read && read.error().code != Errc::corrupt) return read.error();

    // If the log record is damaged, the match cannot be confirmed, so trust the index and treat the pushed
    // message as a duplicate. The push then fails when it reads the original's message id, so the client
    // learns of the damage.
    answer.created_at = std::numeric_limits<std::int64_t>::max();
    if (read) {
      const auto& append = *read;
      if (!append || AppendIds{append->hashes}.hash_at(offset - append->base_offset) != lookup.hash) continue;
      answer.created_at = append->created_at;
    }
    answer.offset = offset;
    break;
  }
  return {};
}

}  // namespace

void IdIndex::open() {
  chain_.open();
  publish_runs();
}

void IdIndex::publish_runs() {
  const MutexLock lock(mutex_);
  runs_ = chain_.runs();
  until_us_ = chain_.until_us();
}

Status IdIndex::extend(std::int64_t until) {
  if (until <= chain_.until_us()) return {};
  if (Status status = chain_.extend(until); !status) return status;

  Status status = checked(add_to_filter(*chain_.runs().back()));
  if (!status) {
    const MutexLock lock(mutex_);
    // The Bloom filter may now lack keys of the new index file, so discard it. A filter that is not built
    // rules out no id, which is safe.
    filters_ = {};
    filter_bytes_.reset();
  }
  publish_runs();
  return status ? checked(fit_filter()) : status;
}

Status IdIndex::add_to_filter(const IdRun& run) {
  filter_keys_ += run.entries();
  RunCursor cursor(run);
  std::vector<std::uint64_t> keys;
  while (cursor.valid()) {
    for (keys.clear(); cursor.valid() && keys.size() < kKeysPerLock; cursor.advance())
      keys.push_back(cursor.entry().key);
    const MutexLock lock(mutex_);
    for (const std::uint64_t key : keys) filters_[key >> kShardShift].add(key);
  }
  return cursor.status();
}

Status IdIndex::maintain() {
  if (damaged_.exchange(false)) chain_.clear();
  const Status merged = checked(chain_.merge_files());
  publish_runs();
  // Resize the Bloom filter even if merging the index files has failed, perhaps for lack of space. The filter
  // matters more than the merge.
  const Status fitted = checked(fit_filter());
  return merged ? fitted : merged;
}

Status IdIndex::fit_filter() {
  if (chain_.runs().empty()) return {};
  const std::uint64_t keys = entries_of(chain_.runs());
  const std::uint64_t bytes =
      std::min(keys * kBytesPerKeyBuilt, DedupBudget{context_.settings.dedup.bytes_max}.filter_bytes_max());
  if (!filter_bytes_) return rebuild_filter(bytes);

  const bool crowded = filter_keys_ * kBytesPerKeyMin > *filter_bytes_;
  const bool can_improve = bytes > *filter_bytes_ || filter_keys_ > keys + keys / 4;
  const bool oversized = *filter_bytes_ > keys * kBytesPerKeyMax;
  return (crowded && can_improve) || oversized ? rebuild_filter(bytes) : Status();
}

// Rebuilds the Bloom filter one shard at a time. Every shard, rebuilt or not, has all of its keys, so an
// error leaves the filter correct.
Status IdIndex::rebuild_filter(std::uint64_t bytes) {
  for (std::uint64_t shard = 0; shard < std::tuple_size_v<Filters>; ++shard) {
    if (cancelled_) return Error{Errc::busy, "this node is stopping"};
    IdFilter filter(bytes / std::tuple_size_v<Filters>);
    for (const auto& run : chain_.runs()) {
      RunCursor cursor(*run, shard << kShardShift);
      for (; cursor.valid() && cursor.entry().key >> kShardShift == shard; cursor.advance())
        filter.add(cursor.entry().key);
      if (!cursor.status()) return cursor.status();
    }
    const MutexLock lock(mutex_);
    std::swap(filters_[shard], filter);
  }

  filter_bytes_ = bytes;
  filter_keys_ = entries_of(chain_.runs());
  return {};
}

// Returns `status`, the result of reading the index's files. If it reports damage, marks the index so that
// maintain() discards it.
Status IdIndex::checked(Status status) {
  if (!status && status.error().code == Errc::corrupt && !damaged_.exchange(true))
    Logger(context_.log).warn("dedup_index_damaged", {{"reason", status.error().what}});
  return status;
}

std::int64_t IdIndex::until_us() const {
  const MutexLock lock(mutex_);
  return until_us_;
}

void IdIndex::select(Pid pid, BytesView hashes, std::int64_t before_us,
                     std::vector<std::uint32_t>& out) const {
  std::array<std::uint64_t, kKeysPerLock> keys;
  const std::size_t total = hashes.size() / kHashBytes;
  for (std::size_t first = 0; first < total; first += keys.size()) {
    const std::size_t count = std::min(keys.size(), total - first);
    const MutexLock lock(mutex_);
    for (std::size_t i = 0; i < count; ++i)
      keys[i] = id_key(chain_.seed(), pid, hashes.substr((first + i) * kHashBytes, kHashBytes));
    // Prefetch the Bloom filter's memory for all keys before testing any, so that the TLB misses overlap.
    for (std::size_t i = 0; i < count; ++i) filters_[keys[i] >> kShardShift].prefetch(keys[i]);
    for (std::size_t i = 0; i < count; ++i)
      if (until_us_ < before_us || filters_[keys[i] >> kShardShift].may_contain(keys[i]))
        out.push_back(static_cast<std::uint32_t>(first + i));
  }
}

Status IdIndex::look_up(std::span<const machine::IdLookup> lookups, machine::IdAnswers& answers) {
  const std::int64_t evicted_before = machine::evicted_before_us(context_.store.read());
  MutexLock lock(mutex_);
  const IdRuns runs = runs_;
  const std::int64_t until = until_us_;
  lock.unlock();
  if (until < evicted_before)
    return Error{Errc::busy, "the deduplication index is being rebuilt from the logs; nothing was changed"};

  lookups_ += lookups.size();
  for (const machine::IdLookup& lookup : lookups) {
    const auto offsets =
        offsets_of(runs, id_key(chain_.seed(), lookup.pid, lookup.hash.view()), lookup.since_us);
    if (!offsets) return lookup_error(checked(offsets.error()).error());

    machine::IdAnswer answer{lookup.since_us, until, std::nullopt, 0};
    if (Status status = confirm_in_log(context_.logs, lookup, *offsets, answer); !status)
      return lookup_error(status.error());
    answers.insert_or_assign({lookup.pid, lookup.hash}, answer);
  }
  return {};
}

// Logs `cause` and returns an error for the client. `cause` names files of this node, which a client must not
// see.
Error IdIndex::lookup_error(const Error& cause) {
  if (const std::int64_t now_us = context_.clock.mono_us(); now_us >= warn_at_us_) {
    warn_at_us_ = now_us + kLookupWarnEveryUs;
    Logger(context_.log).warn("dedup_lookup_failed", {{"reason", cause.what}});
  }
  return {cause.code, "earlier transaction ids could not be read from disk; nothing was changed"};
}

IdIndex::Stats IdIndex::stats() const {
  const MutexLock lock(mutex_);
  Stats out{entries_of(runs_), 0, lookups_};
  for (const IdFilter& filter : filters_) out.filter_bytes += filter.bytes();
  return out;
}

}  // namespace queen::broker
