#include "broker/consume/pop_waiters.h"

#include <algorithm>

namespace queen::broker {
namespace {

constexpr std::int64_t kWakeNow = INT64_MIN;  // the PopCall::wake_at of a pop that must retry at once

}  // namespace

void PopWaiters::enter(const PopCall& pop) {
  MutexLock lock(mutex_);
  ++pops_;
  ++queues_[pop.name].pops;
}

void PopWaiters::leave(PopCall& pop) {
  MutexLock lock(mutex_);
  pop.index_hook.unlink();

  --pops_;
  const auto found = queues_.find(pop.name);
  if (--found->second.pops == 0) queues_.erase(found);
}

std::uint64_t PopWaiters::watch(PopCall& pop) {
  MutexLock lock(mutex_);
  if (pop.pinned && !pop.index_hook.is_linked()) pinned_.insert(pop);
  pop.wake_at = INT64_MAX;
  return queues_.at(pop.name).wakes;
}

Task<PopWake> PopWaiters::park(PopCall& pop, std::uint64_t wakes_before, std::int64_t recheck_mono_us) {
  const std::stop_callback on_cancel(pop.client.cancelled, [this, &pop] {
    MutexLock lock(mutex_);
    Resumer resume = wake({pop.ticket}, PopWake::interrupted);
    lock.unlock();
    resume();
  });
  co_return co_await completion<PopWake>([&](Completer<PopWake> resume) {
    MutexLock lock(mutex_);
    if (released_ || pop.client.cancelled.stop_requested()) return resume(PopWake::refused);

    Queue& queue = queues_.at(pop.name);
    const bool woken = pop.in_line ? queue.wakes != wakes_before : pop.wake_at == kWakeNow;
    if (woken) return resume(PopWake::retry);

    pop.resume = std::move(resume);
    if (!pop.paced || pop.ticket == 0) pop.ticket = ++last_ticket_;
    parked_.emplace(pop.ticket, &pop);
    ++queue.parked;

    set_timeout(pop, pop.in_line ? recheck_mono_us : std::min(recheck_mono_us, pop.wake_at));
    if (pop.in_line) join_line(queue, pop);
    set_timer();
  });
}

void PopWaiters::join_line(Queue& queue, PopCall& pop) {
  Tickets& line = queue.groups[pop.group];
  line.insert(pop.ticket);
  if (!pop.paced || line.size() == 1) return;

  // If a group has a rate or concurrency limit, only its oldest waiting pop keeps a retry timer, so cancel
  // the timer of `pop`. If `pop` is itself the oldest, cancel that of the next pop, which may have set one
  // while `pop` was away trying to lease.
  const bool is_oldest = *line.begin() == pop.ticket;
  PopCall& follower = is_oldest ? *parked_.at(*std::next(line.begin())) : pop;
  if (follower.paced) set_timeout(follower, follower.stop_claiming_at);
}

// Replaces the timeout of a parked pop. Call set_timer() afterwards.
void PopWaiters::set_timeout(PopCall& pop, std::int64_t mono_us) {
  timeouts_.erase({pop.parked_until, pop.ticket});
  pop.parked_until = std::min(mono_us, pop.stop_claiming_at);
  timeouts_.emplace(pop.parked_until, pop.ticket);
}

// Sets a timer for the earliest timeout, unless an earlier timer is pending. Timers cannot be cancelled, so a
// timer for each pop would wake a thread even for the pops that have long been served.
void PopWaiters::set_timer() {
  if (timeouts_.empty()) return;
  const std::int64_t at = timeouts_.begin()->first;
  if (!timers_set_.empty() && *timers_set_.begin() <= at) return;
  timers_set_.insert(at);
  timers_.post_at(at, [this, at] { on_timer(at); });
}

void PopWaiters::on_timer(std::int64_t mono_us) {
  const std::int64_t now_us = std::max(mono_us, timers_.clock().mono_us());
  MutexLock lock(mutex_);
  timers_set_.erase(mono_us);

  Woken due;
  for (auto at = timeouts_.begin(); at != timeouts_.end() && at->first <= now_us; at = timeouts_.erase(at))
    due.push_back(at->second);
  set_timer();

  Resumer resume = wake(due, PopWake::timer);
  lock.unlock();
  resume();
}

// Removes a pop from the parked ones, and returns the function that resumes it. The result is empty if the
// pop has been woken already.
Completer<PopWake> PopWaiters::unpark(std::uint64_t ticket) {
  const auto parked = parked_.extract(ticket);
  if (parked.empty()) return {};
  PopCall& pop = *parked.mapped();
  timeouts_.erase({pop.parked_until, ticket});

  Queue& queue = queues_.at(pop.name);
  --queue.parked;
  if (pop.in_line) {
    const auto line = queue.groups.find(pop.group);
    line->second.erase(ticket);
    if (line->second.empty()) queue.groups.erase(line);
  }
  return std::move(pop.resume);
}

PopWaiters::Resumer PopWaiters::wake(const Woken& tickets, PopWake why) {
  Resumer woken{{}, why};
  for (const std::uint64_t ticket : tickets)
    if (auto resume = unpark(ticket)) woken.pops.push_back(std::move(resume));
  return woken;
}

SmallVector<PopWaiters::Line, 2> PopWaiters::count_wake(const QueueName& name) {
  SmallVector<Line, 2> lines;
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  if (queue == queues_.end()) return lines;
  ++queue->second.wakes;
  for (const auto& [group, pops] : queue->second.groups)
    lines.push_back({group, parked_.at(*pops.begin())->paced});
  return lines;
}

bool PopWaiters::has_pinned() const {
  MutexLock lock(mutex_);
  return !pinned_.empty();
}

void PopWaiters::wake_pinned(const WakeUp& wake_up, std::optional<std::int64_t> mono_us) {
  // The index of waiting pops is ordered by partition and then by consumer group. A wake-up for one partition
  // and one group, as after an ack, therefore visits only the pops that it wakes.
  const bool one_key = wake_up.partition && wake_up.group;
  const PinnedKey::type first{wake_up.first_key(), one_key ? *wake_up.group : std::string_view()};

  MutexLock lock(mutex_);
  Woken woken;
  for (auto pop = pinned_.lower_bound(first); pop != pinned_.end() && wake_up.covers(*pop->pinned); ++pop) {
    if (wake_up.group && pop->group != *wake_up.group) {
      if (one_key) break;
      continue;
    }
    pop->wake_at = std::min(pop->wake_at, mono_us.value_or(kWakeNow));
    if (!parked_.contains(pop->ticket) || pop->in_line) continue;

    if (!mono_us)
      woken.push_back(pop->ticket);
    else if (*mono_us < pop->parked_until)
      set_timeout(*pop, *mono_us);
  }

  set_timer();
  Resumer resume = wake(woken, PopWake::retry);
  lock.unlock();
  resume();
}

bool PopWaiters::wake_oldest(const QueueName& name, const std::string& group, std::size_t count) {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  if (queue == queues_.end() || count == 0) return false;
  const auto found = queue->second.groups.find(group);
  if (found == queue->second.groups.end()) return false;

  Woken oldest(std::min(count, found->second.size()));
  std::copy_n(found->second.begin(), oldest.size(), oldest.begin());
  Resumer resume = wake(oldest, PopWake::retry);
  lock.unlock();
  resume();
  return true;
}

bool PopWaiters::has_lines(const QueueName& name) const {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  return queue != queues_.end() && !queue->second.groups.empty();
}

bool PopWaiters::has_parked(const QueueName& name, const std::string& group) const {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  return queue != queues_.end() && queue->second.groups.contains(group);
}

std::vector<ParkedPops> PopWaiters::parked() const {
  std::vector<ParkedPops> out;
  MutexLock lock(mutex_);
  for (const auto& [name, queue] : queues_)
    if (queue.parked > 0) out.push_back({name.tenant, name.queue, queue.parked});
  return out;
}

std::size_t PopWaiters::waiting() const {
  MutexLock lock(mutex_);
  return pops_;
}

bool PopWaiters::arm_wake(const QueueName& name, std::int64_t mono_us) {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  return queue != queues_.end() && queue->second.armed.insert(mono_us).second;
}

void PopWaiters::disarm_wake(const QueueName& name, std::int64_t mono_us) {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  if (queue != queues_.end()) queue->second.armed.erase(mono_us);
}

void PopWaiters::release_all() {
  MutexLock lock(mutex_);
  released_ = true;
  Woken tickets;
  tickets.reserve(parked_.size());
  for (const auto& [ticket, pop] : parked_) tickets.push_back(ticket);
  Resumer resume = wake(tickets, PopWake::interrupted);
  lock.unlock();
  resume();
}

}  // namespace queen::broker
