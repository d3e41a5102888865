#include "broker/consume/pop_waiters.h"

#include <algorithm>

namespace queen::broker {

void PopWaiters::enter(const QueueName& name) {
  MutexLock lock(mutex_);
  ++pops_;
  ++queues_[name].pops;
}

void PopWaiters::leave(const QueueName& name) {
  MutexLock lock(mutex_);
  --pops_;
  const auto found = queues_.find(name);
  if (--found->second.pops == 0) queues_.erase(found);
}

std::uint64_t PopWaiters::wakes(const QueueName& name) const {
  MutexLock lock(mutex_);
  const auto found = queues_.find(name);
  return found == queues_.end() ? 0 : found->second.wakes;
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
    Queue& queue = queues_[pop.name];
    if (queue.wakes != wakes_before) return resume(PopWake::retry);
    pop.resume = std::move(resume);
    if (!pop.paced || pop.ticket == 0) pop.ticket = ++last_ticket_;
    parked_.emplace(pop.ticket, &pop);
    Tickets& tickets = pop.in_line ? queue.groups[pop.group] : queue.pinned;
    tickets.insert(pop.ticket);
    const bool follows = pop.paced && pop.in_line && *tickets.begin() != pop.ticket;
    pop.parked_until = follows ? pop.stop_claiming_at : std::min(pop.stop_claiming_at, recheck_mono_us);
    timeouts_.emplace(pop.parked_until, pop.ticket);
    // The next one may have set a timer while this one was claiming.
    PopCall* next = pop.paced && pop.in_line && !follows && tickets.size() > 1
                        ? parked_.at(*std::next(tickets.begin()))
                        : nullptr;
    if (next != nullptr && next->paced) {
      timeouts_.erase({std::exchange(next->parked_until, next->stop_claiming_at), next->ticket});
      timeouts_.emplace(next->parked_until, next->ticket);
    }
    set_timer();
  });
}

// Timers cannot be cancelled, so one for each pop would wake a thread for each in vain.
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

// The result is empty if the pop has been woken already.
Completer<PopWake> PopWaiters::unpark(std::uint64_t ticket) {
  const auto parked = parked_.extract(ticket);
  if (parked.empty()) return {};
  PopCall& pop = *parked.mapped();
  Queue& queue = queues_[pop.name];
  Tickets& tickets = pop.in_line ? queue.groups[pop.group] : queue.pinned;
  tickets.erase(ticket);
  timeouts_.erase({pop.parked_until, ticket});
  if (pop.in_line && tickets.empty()) queue.groups.erase(pop.group);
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

void PopWaiters::wake_pinned(const QueueName& name) {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  if (queue == queues_.end()) return;
  Resumer resume = wake({queue->second.pinned.begin(), queue->second.pinned.end()}, PopWake::retry);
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

bool PopWaiters::has_parked(const QueueName& name) const {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  return queue != queues_.end() && (!queue->second.groups.empty() || !queue->second.pinned.empty());
}

bool PopWaiters::has_parked(const QueueName& name, const std::string& group) const {
  MutexLock lock(mutex_);
  const auto queue = queues_.find(name);
  return queue != queues_.end() && queue->second.groups.contains(group);
}

std::vector<ParkedPops> PopWaiters::parked() const {
  std::vector<ParkedPops> out;
  MutexLock lock(mutex_);
  for (const auto& [name, queue] : queues_) {
    std::size_t count = queue.pinned.size();
    for (const auto& [group, pops] : queue.groups) count += pops.size();
    if (count > 0) out.push_back({name.tenant, name.queue, count});
  }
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
