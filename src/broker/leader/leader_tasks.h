// Everything that only the leader runs: the retention scan, timer firing and the sweeps.
#pragma once

#include <memory>
#include <mutex>

#include "broker/health.h"
#include "broker/node_context.h"
#include "broker/pipeline/submit.h"

namespace queen::broker {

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

 private:
  struct Term;
  std::shared_ptr<Term> current() const;

  const NodeContext& node_;
  const Host host_;
  mutable std::mutex mutex_;    // guards term_
  std::shared_ptr<Term> term_;  // shared with the steps that are running; null while stopped
};

}  // namespace queen::broker
