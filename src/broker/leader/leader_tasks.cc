#include "broker/leader/leader_tasks.h"

#include <atomic>

#include "broker/encryption_keys.h"
#include "broker/leader/retention_scanner.h"
#include "broker/leader/sweeps.h"
#include "broker/leader/timer_firing.h"

namespace queen::broker {
namespace {

// Lets tasks capture `this` in work that may be run after they were destroyed.
class TaskScope : public std::enable_shared_from_this<TaskScope> {
 public:
  void cancel() { cancelled_ = true; }

  // Wraps `work` so that it is dropped after cancel(), and keeps the scope alive while it runs.
  template <class... Args>
  UniqueFunction<void(Args...)> guard(UniqueFunction<void(Args...)> work) {
    return [weak = weak_from_this(), work = std::move(work)](Args... args) mutable {
      if (const auto scope = weak.lock(); scope && !scope->cancelled_) work(std::move(args)...);
    };
  }

 private:
  std::atomic<bool> cancelled_{false};
};

class ScopedExecutor final : public Executor {
 public:
  ScopedExecutor(Executor& thread, TaskScope& scope) : thread_(thread), scope_(scope) {}
  void post(Work work) override { thread_.post(scope_.guard(std::move(work))); }
  void post_at(std::int64_t mono_us, Work work) override {
    thread_.post_at(mono_us, scope_.guard(std::move(work)));
  }
  Clock& clock() override { return thread_.clock(); }
  void stop() override { scope_.cancel(); }
  void run_until(const std::function<bool()>& done) override { thread_.run_until(done); }

 private:
  Executor& thread_;
  TaskScope& scope_;
};

RetentionScanner::Submit retention_submit(const Submit& submit, const NodeContext& node) {
  return [&submit, &node](machine::RetentionCommand body, UniqueFunction<void(bool)> done) {
    submit(internal_command(std::move(body), node.clock, node.random),
           [done = std::move(done)](const RequestResult<machine::Outcome>& outcome) mutable {
             done(outcome && outcome->code.empty());
           });
  };
}

}  // namespace

struct LeaderTasks::Term : TaskScope {
  Term(const NodeContext& node, const Host& host)
      : timer_thread(*node.threads.timers, *this),
        retention_thread(*node.threads.retention, *this),
        submit([this, &host](machine::Command command, Callback<machine::Outcome> done) {
          host.submit(std::move(command), guard(std::move(done)));
        }),
        state(node.store),
        retention(node.store, node.logs, retention_thread, node.settings.retention,
                  retention_submit(submit, node), host.failed, host.clock_lead_us, node.log),
        sweeps(submit, node.store, node.settings, timer_thread, node.random),
        timers(submit, {state, timer_thread, node.clock, node.random, host.clock_lead_us, node.log},
               node.settings.timers, node.settings.entry_bytes_max) {}

  // Records the key before its first use, so that a node that joins later with a wrong key cannot be the
  // first. If this fails, the first request that needs the key tries again and reports the error.
  void record_key(const NodeContext& node) {
    timer_thread.post([this, &node] {
      EncryptionKeys(node.settings.cipher, state)
          .activate(submit, make_uuid_v7(node.clock.wall_us(), node.random),
                    [](const RequestResult<void>&) {});
    });
  }

  ScopedExecutor timer_thread, retention_thread;
  const Submit submit;
  const StateReads state;
  RetentionScanner retention;
  Sweeps sweeps;
  TimerFiring timers;
};

void LeaderTasks::start() {
  const std::lock_guard lock(mutex_);
  if (term_) return;
  term_ = std::make_shared<Term>(node_, host_);
  term_->retention.start();
  term_->sweeps.start();
  term_->timers.start();
  if (node_.settings.cipher != nullptr) term_->record_key(node_);
}

void LeaderTasks::stop() {
  const std::lock_guard lock(mutex_);
  if (const auto term = std::exchange(term_, nullptr)) term->cancel();
}

std::shared_ptr<LeaderTasks::Term> LeaderTasks::current() const {
  const std::lock_guard lock(mutex_);
  return term_;
}

void LeaderTasks::on_timer_scheduled(std::int64_t due_us) {
  if (const auto term = current()) term->timers.scheduled(due_us);
}

std::vector<RetentionHold> LeaderTasks::retention_holds() const {
  const auto term = current();
  return term ? term->retention.holds().list() : std::vector<RetentionHold>{};
}

std::optional<std::string> LeaderTasks::retention_warning() const {
  const auto term = current();
  return term ? term->retention.holds().warning(node_.logs.stats().bytes) : std::nullopt;
}

std::uint64_t LeaderTasks::retention_rounds() const {
  const auto term = current();
  return term ? term->retention.settled_rounds() : 0;
}

}  // namespace queen::broker
