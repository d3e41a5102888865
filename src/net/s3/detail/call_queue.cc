#include "s3/detail/call_queue.h"

#include <algorithm>

namespace queen::s3 {

CallQueue::CallQueue(const ClientSettings& settings)
    : limiter_(settings.node_limiter ? settings.node_limiter
                                     : std::make_shared<RequestLimiter>(settings.requests_in_flight_max)),
      queue_(*limiter_, settings.requests_in_flight_max, [this] { run_next(); }) {}

void CallQueue::cancel() {
  MutexLock lock(mutex_);
  open_ = false;
  lock.unlock();
  cancel_keys({""});
}

void CallQueue::cancel_keys(const std::vector<std::string>& prefixes) {
  const auto matches = [&](const Job& job) {
    return std::ranges::any_of(prefixes, [&](const auto& prefix) { return job.subject.starts_with(prefix); });
  };
  std::list<Job> not_started;
  MutexLock lock(mutex_);
  for (Job& job : running_)
    if (matches(job)) job.stop.request_stop();
  for (auto next = waiting_.begin(); next != waiting_.end();)
    if (const auto job = next++; matches(*job)) not_started.splice(not_started.end(), waiting_, job);
  lock.unlock();
  for (Job& job : not_started) job.reject();
}

void CallQueue::add(Job job) {
  MutexLock lock(mutex_);
  if (!open_) {
    lock.unlock();
    return job.reject();
  }
  waiting_.push_back(std::move(job));
  queue_.post();
}

void CallQueue::run_next() {
  MutexLock lock(mutex_);
  if (waiting_.empty()) return;  // it was cancelled
  const auto job = waiting_.begin();
  running_.splice(running_.end(), waiting_, job);
  lock.unlock();
  std::exchange(job->finish, nullptr)(job->stop.get_token());
  lock.lock();
  running_.erase(job);
}

}  // namespace queen::s3
