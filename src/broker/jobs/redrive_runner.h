// Advances the running redrives. A redriven dead letter is deleted, so a new leader needs no position: it
// selects the oldest that still match.
#pragma once

#include <map>

#include "base/async/executor.h"
#include "broker/pipeline/submit.h"
#include "broker/query/browse/redrive_selection.h"

namespace queen::broker {

// Redrives take turns, with one step in flight. Everything runs on `executor`, which may block, and must be
// stopped before this is destroyed.
class RedriveRunner {
 public:
  // The references outlive it.
  RedriveRunner(Submit submit, const store::SharedStore& store, Executor& executor, Random& random)
      : submit_(std::move(submit)), store_(store), executor_(executor), random_(random) {}

  // Thread-safe.
  void start() { queen::start(run()); }

 private:
  struct Job {
    RedriveSelection selection;
    std::size_t taken = 0;  // of selection.oldest
    std::int64_t due_mono_us = 0;
  };

  Task<void> run();
  void refresh_jobs();
  std::optional<machine::Command> next_step(const Bytes& key, Job& job);

  const Submit submit_;
  const store::SharedStore& store_;
  Executor& executor_;
  Random& random_;
  std::map<Bytes, Job> jobs_;                              // by key in `redrives`
  std::map<std::string, std::int64_t> next_scan_mono_us_;  // of the tenants that must wait
};

}  // namespace queen::broker
