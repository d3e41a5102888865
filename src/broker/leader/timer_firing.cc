#include "broker/leader/timer_firing.h"

#include "broker/leader/due_timers.h"

namespace queen::broker {

TimerFiring::TimerFiring(Submit submit, Dependencies deps, TimerSettings settings,
                         std::uint64_t entry_bytes_max)
    : submit_(std::move(submit)),
      deps_(std::move(deps)),
      settings_(settings),
      entry_bytes_max_(entry_bytes_max) {}

void TimerFiring::start() {
  if (enabled()) deps_.timers.post([this] { tick(); });
}

void TimerFiring::scheduled(std::int64_t due_us) {
  if (!enabled() || due_us > now_us() || woken_.exchange(true)) return;
  deps_.timers.post([this] {
    woken_ = false;
    poll();
  });
}

void TimerFiring::tick() {
  poll();
  deps_.timers.post_after(settings_.tick_us, [this] { tick(); });
}

void TimerFiring::poll() {
  if (in_flight_ > 0 || deps_.clock.mono_us() < retry_at_ || !deps_.state.on(kTimersFireSwitch)) return;
  submit_step();
}

void TimerFiring::submit_step() {
  DueTimers due = due_timers(deps_.state.rows(), now_us(), settings_, entry_bytes_max_);
  in_flight_ = due.tenants.size();
  progressed_ = false;
  for (auto& [tenant, fire] : due.tenants) {
    machine::Command command{std::move(tenant), make_uuid_v7(deps_.clock.wall_us(), deps_.random),
                             std::move(fire)};
    submit_(std::move(command), [this](const RequestResult<machine::Outcome>& response) {
      deps_.timers.post([this, result = classify(response)] { on_result(result); });
    });
  }
}

// The failure of a whole command is caused by the node, so it does not count against the timers' attempts.
// The planner handles the failures of individual timers.
TimerFiring::StepResult TimerFiring::classify(const RequestResult<machine::Outcome>& response) {
  const auto* outcome = response ? std::get_if<machine::TimerFireOutcome>(&response->body) : nullptr;
  if (outcome == nullptr) {
    const std::string& code = response ? response->code : response.error().code;
    deps_.timers.post([this, code] {
      if (last_error_ != code) deps_.log.warn("timer_firing_delayed", {{"code", code}});
      last_error_ = code;
    });
    return {true, false};
  }
  if (outcome->dead_lettered > 0) deps_.log.warn("timers_dead_lettered", {{"count", outcome->dead_lettered}});
  return {false, outcome->fired + outcome->duplicates + outcome->failed + outcome->dead_lettered > 0};
}

void TimerFiring::on_result(StepResult result) {
  if (result.failed)
    retry_at_ = deps_.clock.mono_us() + settings_.transient_backoff_us;
  else
    last_error_.clear();
  progressed_ = progressed_ || result.progressed;
  // A step without progress read timers that have since been rescheduled; wait for the next tick.
  if (--in_flight_ == 0 && progressed_) poll();
}

}  // namespace queen::broker
