#include "base/async/job.h"

namespace queen {

Executor::Work Job::step(std::uint64_t run, Executor::Work work) {
  return [this, run, work = std::move(work)]() mutable { run_step(run, std::move(work)); };
}

void Job::run_step(std::uint64_t run, Executor::Work work) {
  if (!work || run != run_) return;
  if (std::exchange(stepping_, run) == run) {
    const MutexLock lock(owner_.mutex_);
    status_.last_run_at = clock().wall_us();
  }
  counted_cpu_us_ = clock().thread_cpu_us();
  work();
  count_cpu();
}

void Job::count_cpu() {
  const std::int64_t used_us = clock().thread_cpu_us() - counted_cpu_us_;
  counted_cpu_us_ += used_us;
  unpaced_us_ += used_us;
  const MutexLock lock(owner_.mutex_);
  status_.cpu_us += used_us;
}

void Job::suspend(std::int64_t us, Executor::Work chain) {
  count_cpu();
  const bool urgent = pace_ == Pace::reclaim && owner_.short_of_space_();
  const std::int64_t pause_us =
      owner_.pacer_.charge(urgent ? Pace::none : pace_, std::exchange(unpaced_us_, 0));
  auto next = spare_ ? std::exchange(spare_, nullptr) : std::make_shared<Rest>();
  *next = {stepping_, std::move(chain)};
  resting_ = next;
  lane_.post_after(std::max(us, pause_us), [this, next] {
    spare_ = next;
    run_step(next->run, std::exchange(next->chain, nullptr));
  });
}

void Job::wake() {
  if (waking_.exchange(true)) return;
  lane_.post([this] {
    waking_.exchange(false);  // unlike a store, this acquires the writes of the callers that found it set
    if (const auto next = resting_.lock(); next) run_step(next->run, std::exchange(next->chain, nullptr));
  });
}

void Job::ran(std::int64_t cpu_us) {
  const MutexLock lock(owner_.mutex_);
  status_.last_run_at = clock().wall_us();
  status_.cpu_us += cpu_us;
}

void Job::fail(std::string what) {
  const MutexLock lock(owner_.mutex_);
  ++status_.errors;
  status_.last_error_at = clock().wall_us();
  status_.last_error = std::move(what);
}

Job& Jobs::insert(JobStatus status, Executor& lane, Pace pace, Job::Body body) {
  const MutexLock lock(mutex_);
  Job& job = jobs_.emplace_back(*this, std::move(status), lane, pace, std::move(body));
  set_active(job, !stopped_ && (leading_ || !job.status_.leader_only));
  return job;
}

void Jobs::set_leading(bool leading) {
  const MutexLock lock(mutex_);
  if (stopped_ || leading_.exchange(leading) == leading) return;
  for (Job& job : jobs_)
    if (job.status_.leader_only) set_active(job, leading);
}

void Jobs::stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  leading_ = false;
  for (Job& job : jobs_) set_active(job, false);
}

void Jobs::set_active(Job& job, bool active) {
  const std::uint64_t run = ++job.run_;
  job.status_.active = active;
  if (!active || !job.body_) return;
  const auto ended = [this, &job, run] {
    const MutexLock lock(mutex_);
    if (run == job.run_) job.status_.active = false;
  };
  job.lane_.post(job.step(run, [&job, ended] { start(job.body_(job), ended); }));
}

std::vector<JobStatus> Jobs::status() const {
  const MutexLock lock(mutex_);
  std::vector<JobStatus> all;
  all.reserve(jobs_.size());
  for (const Job& job : jobs_) all.push_back(job.status_);
  return all;
}

}  // namespace queen
