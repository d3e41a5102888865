// Removes the bytes of erased entities from this node's files, and finds out when all members have done so.
//
// An erasure deletes rows and messages in the replicated state, but their bytes remain on each node's disk:
// in log files, in free pages of the checkpoint file, in the copies under `cut/`, and in snapshots. Every
// node has to purge its own files, and an erasure may be reported as complete only when all have.
//
// Three entry indexes track that:
//
//     erased_through          a replicated flag: the entry that completed the latest erasure in the state
//     store/PURGED            a file of this node: its files have nothing that was erased up to this index
//     purged_through/<node>   a replicated flag: the node's report of the index in its file
//
// While the file is behind `erased_through`, purge() rewrites the logs, waits for a checkpoint that includes
// the erasure, copies the checkpoint file row by row, empties `cut/`, and waits for the snapshots that have
// links to the old files. It then syncs the directories, and writes the file last. After a crash at any
// earlier point the index is still the old one, and the purge is repeated.
//
// report() copies the index from the file to the node's flag. On the leader it also marks an erasure as
// purged once the flags of all members have reached the erasure's index.
//
// A node that gets its files from a snapshot or a backup may get erased bytes back. Neither contains
// `store/PURGED`, so that node withdraws its report and purges again. A report also names the data directory
// that it is for, so a node with a new directory does not inherit it. See docs/internals/erasure.md.
#pragma once

#include "broker/jobs/reclaimer.h"
#include "broker/pipeline/pipeline.h"
#include "query/state/erasure_reads.h"

namespace queen::broker {

// Removes erased client data from this node's files. purge() and report() must run on the same executor as
// the jobs of the Reclaimer.
class Eraser {
 public:
  // The referenced objects must outlive the Eraser.
  Eraser(const ReplicaContext& context, Pipeline& pipeline, Reclaimer& reclaimer)
      : context_(context),
        pipeline_(pipeline),
        reclaimer_(reclaimer),
        reads_(query::StateReads(context.store)) {}

  // Two background jobs: purge() removes erased data from this node's files, and report() publishes how far
  // it has got. Each costs one lookup a second until something is erased.
  Task<void> purge(Job& job);
  Task<void> report(Job& job);
  // Returns the number of requests to erase client data that were unfinished when report() last looked.
  // Thread-safe.
  std::uint64_t running() const { return running_; }

 private:
  std::uint64_t erased_index();
  Task<Status> purge_files(Job& job, std::uint64_t index);
  Task<Status> rewrite_store();
  Task<Status> wait_for_snapshots(Job& job);
  std::vector<machine::Command> progress_of_erasures() const;
  // The file with the entry index up to which erased data has been removed from this node's files. It is in
  // `store/`, which the installation of a snapshot replaces, and no snapshot or backup contains it.
  std::string marker_path() const { return context_.settings.directory + "/store/PURGED"; }

  const ReplicaContext& context_;
  Pipeline& pipeline_;
  Reclaimer& reclaimer_;
  const query::ErasureReads reads_;
  // The entry index up to which erased data is gone from this node's files; empty until store/PURGED has been
  // read.
  std::optional<std::uint64_t> purged_;
  std::atomic<std::uint64_t> running_{0};
};

}  // namespace queen::broker
