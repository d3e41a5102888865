// Compacts Kafka topics: finds the partitions that are due, and runs their passes (cleaning_pass.h).
//
// Compaction keeps the last record of each key. The log cannot drop single records, because pops need
// consecutive offsets, and repair needs log records that are identical on all nodes. So the leader copies
// the survivors into a base, a chain of blocks that is written through Raft, and then moves `log_start`:
//
//     before    base: a0 b2 | log: a3 c4 a5 b6 c7
//     after     base: a5 b6 | log: c7                 (key and offset; the last record stays in the log)
//
// A pass is a series of commands. `begin` starts a new chain, each `write` adds a block to it, and
// `finish` replaces the old base and moves `log_start` in one entry. The Reclaimer then frees the files.
//
// The pass reads without a lock while clients write, and its leader may be deposed. That is safe, because:
// - Readers see nothing of a pass before `finish`. An abandoned pass leaves only unused blocks, which the
//   next `begin` drops.
// - Every command names the `log_start` and the base that it expects, and does nothing if either has changed.
//   A pass that a deletion of records has overtaken could otherwise bring the deleted records back.
// - `finish` checks again that no sink and no group that takes leases still needs the records in the log.
//
// See docs/internals/compaction.md.
#pragma once

#include <deque>
#include <list>
#include <map>

#include "broker/health.h"
#include "broker/jobs/cleaning_pass.h"
#include "broker/pipeline/submit.h"

namespace queen::broker {

// Compacts the partitions of Kafka topics. Tenants take turns: each has at most one compaction at a time, and
// the running compactions alternate block by block, so a large partition delays only its own tenant.
class LogCleaner {
 public:
  // The referenced objects must outlive the cleaner. `majority_lacks_space` returns true while no majority of
  // the Raft voters is below its disk limit.
  LogCleaner(const ReplicaContext& context, HeldMemory& memory, Submit submit,
             std::function<bool()> majority_lacks_space)
      : context_(context),
        memory_(memory),
        submit_(std::move(submit)),
        majority_lacks_space_(std::move(majority_lacks_space)),
        reader_(context.store, context.logs, context.settings.cipher, nullptr,
                context.settings.bounds.reads) {}

  Task<void> run(Job& job);
  // Returns the statistics of compaction. Thread-safe.
  CleanerStatus status() const { return {passes_, removed_, written_, due_}; }

 private:
  // The waiting, running and failed compactions of Kafka partitions while this node leads. A new leader
  // starts with none.
  struct Term {
    // The partitions that wait for compaction, by tenant. An empty list is removed.
    std::map<std::string, std::deque<Pid>> waiting;
    std::string last_tenant;  // the tenant whose compaction began most recently
    std::list<CleaningPass> passes;
    // For each partition whose compaction has failed, the monotonic time before which it is not tried again.
    std::map<Pid, std::int64_t> failed_until;
    // The size of the logs when a majority of the voters reached the disk limit. Empty while they are below
    // it.
    std::optional<std::uint64_t> full_at_bytes;
  };

  void find_due(Term& term);
  std::optional<CleaningJob> examine(const store::View& view, Pid pid,
                                     const machine::CleaningPolicy& policy) const;
  bool is_due(const CleaningJob& job) const;
  Result<std::optional<CleaningJob>> prepare(Pid pid) const;
  void begin_pass(Job& job, Term& term);
  Task<bool> advance(Job& job, Term& term, CleaningPass& pass);
  Task<std::optional<machine::CleanOutcome>> send(Job& job, machine::CleanCommand command);
  void fail(Job& job, Term& term, Pid pid, const Error& error) const;

  const ReplicaContext& context_;
  HeldMemory& memory_;
  const Submit submit_;
  const std::function<bool()> majority_lacks_space_;
  const query::Reader reader_;
  std::atomic<std::uint64_t> passes_{0}, removed_{0}, written_{0}, due_{0};
};

}  // namespace queen::broker
