// Periodic deletion of expired KV rows, of the rows of deleted queues, and of old traces.
#pragma once

#include "base/async/executor.h"
#include "broker/pipeline/submit.h"
#include "broker/settings.h"
#include "store/store.h"

namespace queen::broker {

// Each sweep submits one bounded command per interval, and repeats it after a short pause while more is due.
// It runs on `executor`, which must be stopped before this is destroyed.
class Sweeps {
 public:
  // The references outlive it.
  Sweeps(Submit submit, const store::Store& store, const Settings& settings, Executor& executor,
         Random& random)
      : submit_(std::move(submit)),
        store_(store),
        settings_(settings),
        executor_(executor),
        random_(random) {}
  void start();

 private:
  template <class Body, class HasMore>
  void schedule(Body body, HasMore has_more, std::int64_t interval_us, std::int64_t delay_us);

  const Submit submit_;
  const store::Store& store_;
  const Settings& settings_;
  Executor& executor_;
  Random& random_;
};

}  // namespace queen::broker
