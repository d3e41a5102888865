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

// For each QueueTag (the low bits of a queue id), the log time from which a queue with that tag still needs
// its transaction ids for deduplication. No ids are needed for a tag that is missing.
using IdCutoffs = std::map<QueueTag, std::int64_t>;
// Returns for all queues the log time from which their transaction ids must be kept. Ids are kept for the
// queue's deduplication window, and at least for QUEEN_RAFT_TXN_WINDOW_MIN_S. Takes the store's read lock.
IdCutoffs id_cutoffs(const ReplicaContext& context);

// Returns the 64-bit key in the deduplication index for a partition and a 16-byte transaction id hash. The
// seed keeps clients from choosing keys.
std::uint64_t id_key(std::uint64_t seed, Pid pid, BytesView hash);

// The sorted files (runs) of the deduplication index, which cover log time from 0 without a gap. Use it on
// one thread at a time. Calls block. After an error (full, corrupt, unavailable), the files are valid and
// cover what they did before.
class RunChain {
 public:
  // Both arguments must outlive the chain. Once `cancelled` is set, calls fail soon.
  RunChain(const ReplicaContext& context, const std::atomic<bool>& cancelled);

  // Loads the longest sequence of valid index files that covers log time from 0 without a gap and does not
  // reach beyond the last applied entry. Removes all other files.
  void open();
  // Adds a file to the deduplication index, for the messages stored between the end of the last file and the
  // time `until`. A checkpoint must already include all of these messages.
  Status extend(std::int64_t until);
  // Merges index files, and drops the transaction ids that no queue needs any more.
  Status merge_files();
  void clear();

  const IdRuns& runs() const { return runs_; }  // the index files, oldest first
  std::uint64_t seed() const { return seed_; }
  std::int64_t until_us() const { return runs_.empty() ? 0 : runs_.back()->info().until_us; }

 private:
  using RunResult = Result<std::shared_ptr<const IdRun>>;
  using Inputs = std::span<const std::shared_ptr<const IdRun>>;
  // A deque, because a vector would be one large allocation. Freeing such an allocation raises glibc's trim
  // threshold to twice its size, and every thread then keeps that much free memory from the OS (see
  // mallopt(3)).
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
