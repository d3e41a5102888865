// Compacts topics: finds the partitions that are due, and runs their passes. It removes records; the
// Reclaimer then frees their files. See docs/internals/compaction.md.
#pragma once

#include <deque>
#include <list>
#include <map>

#include "broker/health.h"
#include "broker/jobs/cleaning_pass.h"
#include "broker/pipeline/submit.h"

namespace queen::broker {

// Tenants take turns: each has at most one pass at a time, and the passes in progress alternate block by
// block, so a large partition delays only its own tenant's.
class LogCleaner {
 public:
  // The references outlive it. For `majority_lacks_space`, see replica::Replicator.
  LogCleaner(const ReplicaContext& context, HeldMemory& memory, Submit submit,
             std::function<bool()> majority_lacks_space)
      : context_(context),
        memory_(memory),
        submit_(std::move(submit)),
        majority_lacks_space_(std::move(majority_lacks_space)),
        reader_(context.store, context.logs, context.settings.cipher, nullptr,
                context.settings.bounds.reads) {}

  Task<void> run(Job& job);
  // Thread-safe.
  CleanerStatus status() const { return {passes_, removed_, written_, due_}; }

 private:
  // What the cleaner knows during one term.
  struct Term {
    std::map<std::string, std::deque<Pid>> waiting;  // by tenant; no list is empty
    std::string last_tenant;                         // whose pass began last
    std::list<CleaningPass> passes;
    std::map<Pid, std::int64_t> failed_until;    // monotonic
    std::optional<std::uint64_t> full_at_bytes;  // the size of the logs when a majority passed the limit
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
