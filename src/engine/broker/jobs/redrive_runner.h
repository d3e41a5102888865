// Advances the running redrives. A redriven dead letter is deleted, so a new leader needs no position: it
// selects the oldest dead letters that still match the redrive's filter.
#pragma once

#include <map>

#include "broker/bounds.h"
#include "broker/pipeline/submit.h"
#include "query/browse/redrive_selection.h"

namespace queen::broker {

// Redrives take turns, with one step in flight.
class RedriveRunner {
 public:
  // The referenced objects must outlive the runner.
  RedriveRunner(Submit submit, const store::SharedStore& store, Random& random, const Bounds& bounds)
      : submit_(std::move(submit)), store_(store), random_(random), bounds_(bounds) {}
  Task<void> run(Job& job);

 private:
  struct Redrive {
    query::RedriveSelection selection;
    std::size_t taken = 0;  // how many dead letters of selection.oldest are done
    std::int64_t rate = 0;  // per second
    std::int64_t due_mono_us = 0, step_took_us = 0;
  };

  void refresh(Clock& clock);
  std::optional<machine::Command> next_step(Clock& clock, const Bytes& key, Redrive& redrive);

  const Submit submit_;
  const store::SharedStore& store_;
  Random& random_;
  const Bounds& bounds_;
  std::map<Bytes, Redrive> redrives_;                      // by key in `redrives`
  std::map<std::string, std::int64_t> next_scan_mono_us_;  // by tenant: when it may scan again
};

}  // namespace queen::broker
