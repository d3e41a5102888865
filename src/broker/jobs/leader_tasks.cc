#include "broker/jobs/leader_tasks.h"

#include <algorithm>
#include <atomic>

#include "broker/encryption_keys.h"
#include "broker/jobs/redrive_runner.h"
#include "broker/jobs/retention_scanner.h"
#include "broker/jobs/timer_firing.h"
#include "broker/query/store_scan.h"
#include "machine/apply/apply.h"
#include "store/schema/tables.h"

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
  // The same for the coroutine that awaits `task`.
  OutcomeTask guard(OutcomeTask task) {
    co_return co_await completion<RequestResult<machine::Outcome>>(
        [&](Callback<machine::Outcome> done) { start(std::move(task), guard(std::move(done))); });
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
    start(submit(internal_command(std::move(body), node.clock, node.random)),
          [done = std::move(done)](const RequestResult<machine::Outcome>& outcome) mutable {
            done(outcome && outcome->ok());
          });
  };
}

constexpr std::int64_t kSweepIntervalUs = 1'000'000;
constexpr std::int64_t kSweepPauseUs = 5'000;  // leaves most of the pipeline to clients

template <class Outcome>
bool reports_more(const machine::Outcome& outcome) {
  const auto* body = std::get_if<Outcome>(&outcome.body);
  return body != nullptr && body->more;
}

bool has_expired_kv_row(const store::SharedStore& store) {
  const auto view = store.read();
  const auto first = store::kKvExpiry.first(view, {});
  return first && first->expires_at <= machine::safe_time_us(view);
}

}  // namespace

struct LeaderTasks::Term : TaskScope {
  Term(const NodeContext& node, const Host& host, std::int64_t node_started_at_us)
      : timer_thread(*node.threads.timers, *this),
        retention_thread(*node.threads.retention, *this),
        submit([this, &host](machine::Command command) { return guard(host.submit(std::move(command))); }),
        state(node.store),
        keys(node.settings.cipher, state),
        retention(node.store, node.logs, retention_thread, node.settings.retention,
                  retention_submit(submit, node), host.failed, host.clock_lead_us, node.log),
        redrives(submit, node.store, retention_thread, node.random),
        sweeps(submit, node.store, node.settings, timer_thread, node.random),
        timers(
            submit,
            {state, timer_thread, node.clock, node.random, host.clock_lead_us, node.log, node_started_at_us},
            node.settings.timers, node.settings.entry_bytes_max) {}

  // Records the key before its first use, so that a node that joins later with a wrong key cannot be the
  // first. If this fails, the first request that needs the key tries again and reports the error.
  void record_key(const NodeContext& node) {
    timer_thread.post([this, &node] {
      queen::start(keys.activate(submit, make_uuid_v7(node.clock.wall_us(), node.random)));
    });
  }

  ScopedExecutor timer_thread, retention_thread;
  const Submit submit;
  const StateReads state;
  const EncryptionKeys keys;
  RetentionScanner retention;
  RedriveRunner redrives;
  Sweeps sweeps;
  TimerFiring timers;
};

void LeaderTasks::start() {
  const std::lock_guard lock(mutex_);
  if (term_) return;
  term_ = std::make_shared<Term>(node_, host_, node_started_at_us_);
  term_->retention.start();
  term_->redrives.start();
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

std::optional<std::string> LeaderTasks::timers_warning() const {
  const auto term = current();
  return term ? term->timers.warning() : std::nullopt;
}

Task<void> Sweeps::sweep(decltype(machine::Command::body) body, HasMore has_more, std::int64_t interval_us) {
  for (bool more = false;;) {
    co_await sleep_for(executor_, more ? std::min(kSweepPauseUs, interval_us) : interval_us);
    const auto outcome = co_await submit_(internal_command(body, executor_.clock(), random_));
    more = outcome && has_more(*outcome);
  }
}

void Sweeps::start() {
  const auto more_kv = [this](const machine::Outcome&) { return has_expired_kv_row(store_); };
  queen::start(sweep(machine::KvSweepCommand{settings_.kv_sweep_limit}, more_kv, settings_.kv_sweep_us));
  queen::start(sweep(machine::GarbageCommand{}, reports_more<machine::GarbageOutcome>, kSweepIntervalUs));
  queen::start(sweep(machine::TraceExpireCommand{settings_.traces.retention_us, settings_.traces.trim_limit},
                     reports_more<machine::TraceExpireOutcome>, kSweepIntervalUs));
}

}  // namespace queen::broker
