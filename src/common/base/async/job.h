// Runs the background work of a node, and records what each part of it does.
//
// A job is a coroutine on a lane, which is an executor that it may share with other jobs. It waits only
// through its Job, and the code between two waits is a step. A job that is stopped needs no code for that:
// its wait never returns, and its frame is destroyed, later and on any thread.
#pragma once

#include <deque>
#include <string>

#include "base/async/pacer.h"
#include "base/async/task.h"
#include "base/mutex.h"

namespace queen {

enum class Runs : bool { on_every_node, on_the_leader };

// Counts are since the process started. Times are wall times in µs, and 0 means never.
struct JobStatus {
  std::string name;
  bool leader_only = false;
  bool active = false;           // not while it waits for leadership, is turned off or has finished
  std::int64_t last_run_at = 0;  // when it last continued after a wait
  std::int64_t cpu_us = 0;       // on its lane
  std::uint64_t errors = 0;
  std::int64_t last_error_at = 0;
  std::string last_error = {};
};

class Jobs;

// What a job's coroutine is given. Except for wake(), fail() and ran(), use it only in that coroutine.
class Job {
 public:
  using Body = std::function<Task<void>(Job&)>;
  Job(Jobs& owner, JobStatus status, Executor& lane, Pace pace, Body body)
      : owner_(owner), lane_(lane), pace_(pace), body_(std::move(body)), status_(std::move(status)) {}

  Clock& clock() const { return lane_.clock(); }
  // For co_await: waits for `us`, or for as long as the pacer asks if that is longer.
  auto rest(std::int64_t us) {
    return detail::scheduled_by([this, us](detail::Suspended chain) { suspend(us, std::move(chain)); });
  }
  // The same until a monotonic time, which may have passed.
  auto rest_until(std::int64_t mono_us) { return rest(mono_us - clock().mono_us()); }
  // Runs `task`, which may end on any thread, and continues on the lane. Stopping the job does not end it.
  template <class T>
  Task<T> wait(Task<T> task) {
    const std::uint64_t run = stepping_;
    T result = co_await task;
    co_await detail::scheduled_by(
        [this, run](detail::Suspended chain) { lane_.post(step(run, std::move(chain))); });
    co_return result;
  }
  // Records an error, but does not log it. It is shown outside any tenant, so `what` must not name a tenant,
  // a queue or a key.
  void fail(std::string what);
  // Records a step of a job from Jobs::list(), which has used `cpu_us` on any thread.
  void ran(std::int64_t cpu_us = 0);
  // Ends the current rest, if the job is in one. Thread-safe.
  void wake();

 private:
  friend class Jobs;
  struct Rest {
    std::uint64_t run = 0;
    Executor::Work chain;  // empty once the rest has ended
  };
  Executor::Work step(std::uint64_t run, Executor::Work work);
  void run_step(std::uint64_t run, Executor::Work work);
  void suspend(std::int64_t us, Executor::Work chain);
  void count_cpu();

  Jobs& owner_;
  Executor& lane_;
  const Pace pace_;
  const Body body_;
  JobStatus status_;                   // guarded by Jobs::mutex_
  std::atomic<std::uint64_t> run_{0};  // changes at every start and stop, which drops the earlier steps
  std::atomic<bool> waking_{false};
  // These belong to the lane.
  std::uint64_t stepping_ = 0;  // the run of the current step
  std::int64_t counted_cpu_us_ = 0, unpaced_us_ = 0;
  std::weak_ptr<Rest> resting_;  // owned by its timer, so that a lane that stops destroys the frame
  std::shared_ptr<Rest> spare_;  // one whose timer has fired, so that an idle job allocates nothing
};

// Thread-safe, and never blocks. Stop the lanes before destroying it.
class Jobs {
 public:
  // `pacer` outlives it. `short_of_space` is thread-safe, and says whether a watermark is closed.
  explicit Jobs(
      Pacer& pacer, std::function<bool()> short_of_space = [] { return false; })
      : pacer_(pacer), short_of_space_(std::move(short_of_space)) {}

  // Calls `run(arguments..., job)` on `lane`: once, or at the start of each term in which this node leads.
  // It keeps copies of `run` and the arguments, to which the coroutine may refer.
  void add(std::string name, Runs runs, Executor& lane, Pace pace, auto run, auto... arguments) {
    insert({std::move(name), runs == Runs::on_the_leader}, lane, pace,
           std::bind_front(std::move(run), std::move(arguments)...));
  }
  // Shows work in the status that is started, stopped and paced elsewhere. It calls ran() and fail().
  Job& list(std::string name, Executor& lane) { return insert({std::move(name)}, lane, Pace::none, nullptr); }
  // After these two, a step that is running completes, and no other step of a stopped job begins.
  void set_leading(bool leading);
  void stop();

  bool leading() const { return leading_; }
  bool stopped() const { return stopped_; }
  Pacer& pacer() const { return pacer_; }
  // In the order of add().
  std::vector<JobStatus> status() const;

 private:
  friend class Job;
  Job& insert(JobStatus status, Executor& lane, Pace pace, Job::Body body);
  void set_active(Job& job, bool active);

  Pacer& pacer_;
  const std::function<bool()> short_of_space_;
  mutable Mutex mutex_;  // also held to change the two flags
  std::deque<Job> jobs_ GUARDED_BY(mutex_);
  std::atomic<bool> leading_{false}, stopped_{false};
};

}  // namespace queen
