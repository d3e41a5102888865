#include "sim/models/timer_model.h"

#include <algorithm>

namespace queen::sim {

void TimerModel::sending(const TimerName& name, const std::string& transaction_id) {
  Timer& timer = timers_[name];
  ++timer.in_flight;
  if (!transaction_id.empty()) timer.sent.insert(transaction_id);
}

void TimerModel::scheduled(const TimerName& name, const TimerSet& set, CallTimes times) {
  Timer& timer = timers_[name];
  --timer.in_flight;
  timer.sets.push_back(set);
  if (set.timestamp_us <= times.before_us || set.timestamp_us > times.after_us)
    trace_.violate("timers count from log time", "{}/{} {}: timestamp {} outside ({}, {}]", name.queue,
                   name.key, set.transaction_id, set.timestamp_us, times.before_us, times.after_us);
}

void TimerModel::cancelled(const TimerName& name, const std::string& transaction_id, CallTimes times) {
  Timer& timer = timers_[name];
  --timer.in_flight;
  if (!timer.sent.contains(transaction_id))
    trace_.violate("no phantom timers", "{}/{}: cancelled {}", name.queue, name.key, transaction_id);
  for (const Cancel& other : timer.cancels)
    if (other.transaction_id == transaction_id)
      trace_.violate("a timer ends once", "{}/{} {} cancelled twice", name.queue, name.key, transaction_id);
  timer.cancels.push_back({transaction_id, times});
}

void TimerModel::absent(const TimerName& name, CallTimes times) {
  Timer& timer = timers_[name];
  --timer.in_flight;
  timer.absences.push_back(times);
}

void TimerModel::rejected(const TimerName& name, const std::string& transaction_id) {
  Timer& timer = timers_[name];
  --timer.in_flight;
  if (!transaction_id.empty()) timer.rejected.insert(transaction_id);
}

void TimerModel::check(const std::map<PartitionName, PartitionRead>& logs) {
  FiredById fired;
  for (const auto& [where, log] : logs) {
    for (const auto& record : log.records) {
      const auto [at, fresh] = fired.try_emplace(record.transaction_id, Fired{where, record.ts_us});
      if (!fresh)
        trace_.violate("timers fire once", "{} in {}/{} and in {}/{}", record.transaction_id,
                       at->second.where.queue, at->second.where.partition, where.queue, where.partition);
    }
  }
  for (const auto& [name, timer] : timers_) check_timer(name, timer, fired);
}

void TimerModel::check_timer(const TimerName& name, const Timer& timer, const FiredById& fired) {
  for (const auto& transaction_id : timer.rejected)
    if (fired.contains(transaction_id))
      trace_.violate("rejected operations have no effect", "{}/{} {} fired", name.queue, name.key,
                     transaction_id);
  for (const TimerSet& set : timer.sets) check_set(name, timer, set, fired);
  check_cancels(name, timer, fired);
}

void TimerModel::check_set(const TimerName& name, const Timer& timer, const TimerSet& set,
                           const FiredById& fired) {
  const auto it = fired.find(set.transaction_id);
  if (set.rescheduled && !may_replace(timer, set, fired))
    trace_.violate("rescheduled means pending", "{}/{} {} timestamp {}: no timer was pending", name.queue,
                   name.key, set.transaction_id, set.timestamp_us);
  if (it != fired.end()) {
    const Fired& firing = it->second;
    if (firing.ts_us < set.deliver_at)
      trace_.violate("timers do not fire early", "{}/{} {} for {} fired at {}", name.queue, name.key,
                     set.transaction_id, set.deliver_at, firing.ts_us);
    if (firing.where != PartitionName{name.queue, set.partition})
      trace_.violate("timers fire where they should", "{}/{} {} in {}/{}", name.queue, name.key,
                     set.transaction_id, firing.where.queue, firing.where.partition);
    for (const TimerSet& other : timer.sets)
      if (other.timestamp_us > set.timestamp_us && other.timestamp_us < firing.ts_us)
        trace_.violate("a reschedule replaces", "{}/{} {} fired at {}, replaced by {} at {}", name.queue,
                       name.key, set.transaction_id, firing.ts_us, other.transaction_id, other.timestamp_us);
    return;
  }
  const bool replaced = std::any_of(timer.sets.begin(), timer.sets.end(), [&](const TimerSet& other) {
    return other.timestamp_us >= set.timestamp_us && other.rescheduled &&
           other.transaction_id != set.transaction_id;
  });
  const bool cancelled = std::any_of(timer.cancels.begin(), timer.cancels.end(), [&](const Cancel& cancel) {
    return cancel.transaction_id == set.transaction_id;
  });
  if (!replaced && !cancelled && timer.in_flight == 0)
    trace_.violate("timers fire", "{}/{} {} for {} never fired", name.queue, name.key, set.transaction_id,
                   set.deliver_at);
}

// Returns true if another timer could have been pending when `set` was applied.
bool TimerModel::may_replace(const Timer& timer, const TimerSet& set, const FiredById& fired) const {
  if (timer.in_flight > 0) return true;
  return std::any_of(timer.sets.begin(), timer.sets.end(), [&](const TimerSet& other) {
    if (other.transaction_id == set.transaction_id || other.timestamp_us > set.timestamp_us) return false;
    const auto firing = fired.find(other.transaction_id);
    if (firing != fired.end()) return false;  // a fired timer was not replaced
    return std::none_of(timer.cancels.begin(), timer.cancels.end(),
                        [&](const Cancel& cancel) { return cancel.transaction_id == other.transaction_id; });
  });
}

void TimerModel::check_cancels(const TimerName& name, const Timer& timer, const FiredById& fired) {
  for (const Cancel& cancel : timer.cancels) {
    if (fired.contains(cancel.transaction_id))
      trace_.violate("cancelled timers never fire", "{}/{} {}", name.queue, name.key, cancel.transaction_id);
    for (const TimerSet& set : timer.sets) {
      if (set.transaction_id != cancel.transaction_id) continue;
      for (const TimerSet& other : timer.sets)
        if (other.timestamp_us > set.timestamp_us && other.timestamp_us < cancel.times.before_us)
          trace_.violate("a reschedule replaces", "{}/{} {} cancelled after {}, replaced by {} at {}",
                         name.queue, name.key, set.transaction_id, cancel.times.before_us,
                         other.transaction_id, other.timestamp_us);
    }
  }
  for (const CallTimes& absence : timer.absences) {
    for (const TimerSet& set : timer.sets) {
      const auto firing = fired.find(set.transaction_id);
      if (firing != fired.end() && set.timestamp_us <= absence.before_us &&
          firing->second.ts_us > absence.after_us)
        trace_.violate("absent means not pending", "{}/{} {} of {} in ({}, {}], fired at {}", name.queue,
                       name.key, set.transaction_id, set.timestamp_us, absence.before_us, absence.after_us,
                       firing->second.ts_us);
    }
  }
}

}  // namespace queen::sim
