// Removes the bytes of erased entities from this node's files, and reports that. On the leader it also notes
// in each erasure when all members have done so. See docs/internals/erasure.md.
#pragma once

#include "broker/jobs/reclaimer.h"
#include "broker/pipeline/pipeline.h"
#include "query/state/erasure_reads.h"

namespace queen::broker {

// Its jobs run on the lane of the reclaimer.
class Eraser {
 public:
  // The references outlive it.
  Eraser(const ReplicaContext& context, Pipeline& pipeline, Reclaimer& reclaimer)
      : context_(context),
        pipeline_(pipeline),
        reclaimer_(reclaimer),
        reads_(query::StateReads(context.store)) {}

  // The two jobs. Each costs one lookup a second until something is erased.
  Task<void> purge(Job& job);
  Task<void> report(Job& job);
  // The erasures that were not completed at the last poll. Thread-safe.
  std::uint64_t running() const { return running_; }

 private:
  std::uint64_t erased_index();
  Task<Status> purge_files(Job& job, std::uint64_t index);
  Task<Status> rewrite_store();
  Task<Status> wait_for_snapshots(Job& job);
  std::vector<machine::Command> progress_of_erasures() const;
  // It is among the files that a snapshot replaces, and in no snapshot or backup.
  std::string marker_path() const { return context_.settings.directory + "/store/PURGED"; }

  const ReplicaContext& context_;
  Pipeline& pipeline_;
  Reclaimer& reclaimer_;
  const query::ErasureReads reads_;
  std::optional<std::uint64_t> purged_;  // the entry index in the marker, once that has been read
  std::atomic<std::uint64_t> running_{0};
};

}  // namespace queen::broker
