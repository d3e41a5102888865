// The files of the id index: runs that cover log time from 0 without a gap. Runs of similar size are merged,
// as in a size-tiered LSM tree, so the number of runs grows with the logarithm of the ids.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <span>
#include <string>

#include "broker/dedup/id_run.h"
#include "broker/replica_context.h"

namespace queen::broker {

// For each tag, the log time from which a queue with that tag needs its ids. No ids are needed for a tag that
// is missing.
using IdCutoffs = std::map<QueueTag, std::int64_t>;
// Returns the cutoffs of all queues. Ids are kept for the queue's deduplication window, and at least for
// QUEEN_RAFT_TXN_WINDOW_MIN_S. Takes the store's read lock.
IdCutoffs id_cutoffs(const ReplicaContext& context);

// Returns the key of a 16-byte transaction id hash. The seed keeps clients from choosing keys.
std::uint64_t id_key(std::uint64_t seed, Pid pid, BytesView hash);

// Use it on one thread at a time. Calls block. After an error (full, corrupt, unavailable), the chain is
// valid and covers what it did before.
class RunChain {
 public:
  // Both arguments must outlive the chain. Once `cancelled` is set, calls fail soon.
  RunChain(const ReplicaContext& context, const std::atomic<bool>& cancelled);

  // Loads the longest chain of valid runs that does not reach beyond the applied state, and removes all other
  // files.
  void open();
  // Adds a run for the appends from until_us() to `until`. A checkpoint must include all of them.
  Status extend(std::int64_t until);
  // Merges runs, and drops the entries that no queue needs.
  Status compact();
  void clear();

  const IdRuns& runs() const { return runs_; }  // oldest first
  std::uint64_t seed() const { return seed_; }
  std::int64_t until_us() const { return runs_.empty() ? 0 : runs_.back()->info().until_us; }

 private:
  using RunResult = Result<std::shared_ptr<const IdRun>>;
  using Inputs = std::span<const std::shared_ptr<const IdRun>>;
  // A deque avoids one large allocation. After a large buffer is freed, glibc lets every thread keep twice
  // that much free memory instead of returning it (see mallopt(3)).
  using SortBuffer = std::deque<IdEntry>;

  RunResult write(RunInfo info, const std::function<Status(RunWriter&)>& fill);
  RunResult merge(Inputs inputs, const IdCutoffs* cutoffs);
  Status spill(SortBuffer& entries, const RunInfo& info, IdRuns& parts);
  RunResult publish(const IdRun& temporary);
  void remove_unused_files();

  const ReplicaContext context_;
  const std::atomic<bool>& cancelled_;
  const std::string directory_;
  std::uint64_t seed_ = 0;
  std::uint64_t temporaries_ = 0;
  IdRuns runs_;
};

}  // namespace queen::broker
