// Everything that only the leader runs: the retention scan, redrives, timer firing and the sweeps.
#pragma once

#include <memory>
#include <mutex>

#include "base/async/executor.h"
#include "broker/health.h"
#include "broker/node_context.h"
#include "broker/pipeline/submit.h"
#include "broker/settings.h"
#include "store/store.h"

namespace queen::broker {

// Periodic deletion of expired KV rows, of the rows of deleted queues, and of old traces.
// Each sweep submits one bounded command per interval, and repeats it after a short pause while more is due.
// It runs on `executor`, which must be stopped before this is destroyed.
class Sweeps {
 public:
  // The references outlive it.
  Sweeps(Submit submit, const store::SharedStore& store, const Settings& settings, Executor& executor,
         Random& random)
      : submit_(std::move(submit)),
        store_(store),
        settings_(settings),
        executor_(executor),
        random_(random) {}
  void start();

 private:
  using HasMore = std::function<bool(const machine::Outcome&)>;
  Task<void> sweep(decltype(machine::Command::body) body, HasMore has_more, std::int64_t interval_us);

  const Submit submit_;
  const store::SharedStore& store_;
  const Settings& settings_;
  Executor& executor_;
  Random& random_;
};

// May be started and stopped any number of times; no state is kept from one term to the next. Thread-safe.
class LeaderTasks {
 public:
  // The pipeline, as far as the tasks use it. All are thread-safe.
  struct Host {
    Submit submit;
    std::function<bool()> failed;                 // the node accepts no more writes
    std::function<std::int64_t()> clock_lead_us;  // log time minus wall time
  };
  // `node` outlives it.
  LeaderTasks(const NodeContext& node, Host host) : node_(node), host_(std::move(host)) {}

  // Both are idempotent and do not block. A step that is running during stop() completes, and may still
  // submit commands; no further step begins.
  void start();
  void stop();

  // A timer that is due at `due_us` (log time) has been applied.
  void on_timer_scheduled(std::int64_t due_us);

  // Results of the retention scan in this term; empty or 0 while stopped.
  std::vector<RetentionHold> retention_holds() const;
  std::optional<std::string> retention_warning() const;
  std::uint64_t retention_rounds() const;
  std::optional<std::string> timers_warning() const;  // see TimerFiring::warning()

 private:
  struct Term;
  std::shared_ptr<Term> current() const;

  const NodeContext& node_;
  const Host host_;
  const std::int64_t node_started_at_us_ = node_.clock.wall_us();
  mutable std::mutex mutex_;    // guards term_
  std::shared_ptr<Term> term_;  // shared with the steps that are running; null while stopped
};

}  // namespace queen::broker
