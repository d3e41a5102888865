// Advances the running redrives. A redriven dead letter is deleted, so a new leader needs no position: it
// selects the oldest dead letters that still match the redrive's filter.
#pragma once

#include <map>

#include "broker/bounds.h"
#include "broker/pipeline/submit.h"
#include "query/browse/redrive_selection.h"

namespace queen::broker {

// Carries out redrives, the requests to redeliver a queue's dead letters. They take turns, with one command
// in flight.
class RedriveRunner {
 public:
  // The referenced objects must outlive the runner.
  RedriveRunner(Submit submit, const store::SharedStore& store, Random& random, const Bounds& bounds)
      : submit_(std::move(submit)), store_(store), random_(random), bounds_(bounds) {}
  Task<void> run(Job& job);

 private:
  struct Redrive {
    query::RedriveSelection selection;
    // How many of the dead letters in `selection.oldest` have been sent back for delivery or skipped.
    std::size_t taken = 0;
    std::int64_t rate = 0;  // the dead letters to redeliver per second
    std::int64_t due_mono_us = 0, step_took_us = 0;
  };

  void refresh(Clock& clock);
  std::optional<machine::Command> next_step(Clock& clock, const Bytes& key, Redrive& redrive);

  const Submit submit_;
  const store::SharedStore& store_;
  Random& random_;
  const Bounds& bounds_;
  std::map<Bytes, Redrive> redrives_;  // The running redrives, by their key in the store's table `redrives`.
  // For each tenant, the earliest time at which its dead letters may be scanned again.
  std::map<std::string, std::int64_t> next_scan_mono_us_;
};

}  // namespace queen::broker
