// This node's index of the transaction ids whose append rows may be evicted from memory.
//
// Deduplication must be exact, but a queue's window may hold more ids than fit in memory, and the planner
// must not wait for the disk. So older ids are kept in sorted files (runs), behind a Bloom filter in memory:
//
//     log time  0 ---------------------------- evicted before ------ until_us() ------ now
//     rows                                           |----------- in the store -----------|
//     runs      |------ run ------|---- run ----|------- run -------|
//
// The planner calls select() for the ids of a push. Most are new, and the filter rules them out. For the
// rest it undoes the command; a reader thread calls look_up(), and the command is planned again with the
// answers. A run has only a 64-bit hash of each id, so a match is confirmed against the record in the log.
//
// No duplicate is missed, because:
// - The runs cover log time from 0 without a gap. While they end before the evicted rows do, as on a node
//   that has loaded a snapshot, select() rules out nothing and look_up() fails, so that the client retries.
// - A run is published only after the filter has all of its keys. A filter that is not built yet, or could
//   not be updated, rules out nothing.
//
// No id is reported that was never stored, because only appends that a checkpoint includes are indexed. A
// run could otherwise describe an entry that a crash undoes. The index is a cache of the logs, and is rebuilt
// from them if it is missing or damaged. See docs/internals/deduplication.md.
#pragma once

#include <array>
#include <atomic>
#include <span>

#include "base/mutex.h"
#include "broker/dedup/id_run.h"
#include "broker/dedup/run_chain.h"
#include "machine/model/evicted_ids.h"

namespace queen::broker {

// open(), extend() and maintain() block and must not run concurrently. The other methods are thread-safe.
class IdIndex final : public machine::EvictedIdFilter {
 public:
  // The objects that `context` refers to must outlive the index.
  explicit IdIndex(const ReplicaContext& context) : context_(context), chain_(context, cancelled_) {}

  // Loads the index's files. Until the first maintain() builds the Bloom filter, every id has to be searched
  // on disk.
  void open();
  // Indexes the transaction ids of the appends created before `until`. A checkpoint must already include all
  // of these appends. Errors: full, corrupt, unavailable, busy (cancelled); the call can be repeated.
  Status extend(std::int64_t until);
  // Discards a damaged index, merges the index's files, drops expired ids, and resizes the Bloom filter.
  // Errors: as for extend().
  Status maintain();
  // Makes a running extend() or maintain() fail soon, and later calls too.
  void cancel() { cancelled_ = true; }

  // Returns the log time up to which the index is complete: it has every transaction id that was appended
  // earlier and that a queue still needs.
  std::int64_t until_us() const;
  // True from when damage is found in the index's files until the next maintain() discards them.
  bool damaged() const { return damaged_; }

  void select(Pid pid, BytesView hashes, std::int64_t before_us,
              std::vector<std::uint32_t>& out) const override;
  // Searches the index for each transaction id in `lookups`, and adds an exact answer for it. Blocks on the
  // disk. Errors: busy (the index does not yet cover the rows that were evicted from memory), corrupt,
  // unavailable. The error texts are for clients; the cause is logged.
  Status look_up(std::span<const machine::IdLookup> lookups, machine::IdAnswers& answers);

  struct Stats {
    std::uint64_t ids = 0, filter_bytes = 0, lookups = 0;
  };
  Stats stats() const;

 private:
  // The Bloom filter is split into shards by the top bits of the key, so that it can be rebuilt one shard at
  // a time.
  static constexpr unsigned kShardShift = 58;
  using Filters = std::array<IdFilter, 1U << (64 - kShardShift)>;

  Status add_to_filter(const IdRun& run);
  Status fit_filter();
  Status rebuild_filter(std::uint64_t bytes);
  void publish_runs();
  Status checked(Status status);
  Error lookup_error(const Error& cause);

  const ReplicaContext context_;
  std::atomic<bool> cancelled_{false}, damaged_{false};
  std::atomic<std::uint64_t> lookups_{0};
  // Failed lookups are not logged before this monotonic time.
  std::atomic<std::int64_t> warn_at_us_{INT64_MIN};
  RunChain chain_;
  std::uint64_t filter_keys_ = 0;  // keys added to the Bloom filter, including those that have expired since
  // The size that the Bloom filter was built for. Empty if the filter is not built.
  std::optional<std::uint64_t> filter_bytes_;

  mutable Mutex mutex_;  // never held across I/O
  // The index files that lookups search. All of their keys are in `filters_`.
  IdRuns runs_ GUARDED_BY(mutex_);
  std::int64_t until_us_ GUARDED_BY(mutex_) = 0;
  Filters filters_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
