#include "base/async/shared_threads.h"

#include <fmt/format.h>
#include <pthread.h>
#include <semaphore.h>

#include <list>
#include <utility>

#include "base/async/wake_batch.h"
#include "base/ids.h"
#include "base/mutex.h"

namespace queen {

namespace {

// A thread that a condition variable wakes makes a second system call to unlock the mutex, and
// std::counting_semaphore spins.
class Semaphore {
 public:
  Semaphore() { ::sem_init(&count_, 0, 0); }
  ~Semaphore() { ::sem_destroy(&count_); }
  Semaphore(const Semaphore&) = delete;
  Semaphore& operator=(const Semaphore&) = delete;

  void release() { ::sem_post(&count_); }
  void acquire() {
    while (::sem_wait(&count_) != 0) continue;  // a signal interrupted it
  }

 private:
  sem_t count_;
};

}  // namespace

class SharedThreads::Scheduler {
 public:
  // The tasks of one executor or pool. A task that may start is given a turn, which a thread then takes.
  struct Lane {
    std::string name;  // empty for a pool, which is not timed
    std::int64_t cpu_us = 0;
    std::size_t running_max = 1;
    std::deque<Executor::Work> waiting;
    std::size_t turns = 0, running = 0;
    std::uint64_t finished = 0;
    bool stopped = false;
  };
  enum class Start : bool { at_once, after_caller };
  enum class Waiting : bool { run, discard };

  Scheduler(std::string name, Clock& clock) : name_(std::move(name)), timers_(name_ + "-tmr", clock) {}
  ~Scheduler() {
    timers_.stop();
    {
      const MutexLock lock(mutex_);
      stopping_ = true;
    }
    for (Worker& worker : workers_) worker.wake->release();
    for (Worker& worker : workers_) worker.thread.join();
  }

  ThreadExecutor& timers() { return timers_; }

  // The lane lives as long as the scheduler.
  Lane& add_lane(std::string lane_name, std::size_t running_max) {
    const MutexLock lock(mutex_);
    for (std::size_t i = 0; i < running_max; ++i) {
      const std::string name = fmt::format("{}-{}", name_, workers_.size());
      Worker& worker = workers_.emplace_back();
      worker.scheduler = this;
      worker.thread = std::thread([this, &worker, name] { run(worker, name); });
    }
    Lane& lane = lanes_.emplace_back();
    lane.name = std::move(lane_name);
    lane.running_max = running_max;
    return lane;
  }

  std::map<std::string, std::int64_t> cpu_us() {
    std::map<std::string, std::int64_t> out;
    const MutexLock lock(mutex_);
    for (const Lane& lane : lanes_)
      if (!lane.name.empty()) out[lane.name] += lane.cpu_us;
    return out;
  }

  // Returns false, leaving `work` unchanged, if the lane has been stopped.
  bool add(Lane& lane, Executor::Work& work, Start start) {
    MutexLock lock(mutex_);
    if (lane.stopped) return false;
    lane.waiting.push_back(std::move(work));
    if (!give_turn(lane)) return true;
    if (start == Start::after_caller && current_worker && current_worker->scheduler == this &&
        !current_worker->deferred) {
      current_worker->deferred = &lane;
      return true;
    }
    const Worker* idle = offer(lane);
    lock.unlock();
    wake(idle);
    return true;
  }

  void stop(Lane& lane, Waiting waiting) {
    std::deque<Executor::Work> discarded;  // destroyed outside the lock: their captures may post
    MutexLock lock(mutex_);
    lane.stopped = true;
    if (waiting == Waiting::discard) discarded.swap(lane.waiting);
    while (lane.running != 0 || !lane.waiting.empty()) wait_for_a_task();
  }

  // `done` is called without the mutex because it may take locks that callers of add() hold.
  void run_until(const Lane& lane, const std::function<bool()>& done) {
    MutexLock lock(mutex_);
    while (true) {
      const std::uint64_t seen = lane.finished;
      lock.unlock();
      if (done()) return;
      lock.lock();
      while (lane.finished == seen) wait_for_a_task();
    }
  }

 private:
  static constexpr std::int64_t kTasksPerTimed = 16;

  struct Worker {
    const Scheduler* scheduler = nullptr;
    Lane* deferred = nullptr;  // a turn that its running task has reserved for it
    // Shared with delayed wake-ups, which may outlive the scheduler.
    const std::shared_ptr<Semaphore> wake = std::make_shared<Semaphore>();
    std::thread thread;
  };

  bool give_turn(Lane& lane) REQUIRES(mutex_) {
    if (lane.turns >= lane.waiting.size() || lane.turns + lane.running >= lane.running_max) return false;
    ++lane.turns;
    return true;
  }

  // Returns the thread to wake once the lock is released, if one is idle: the one that ran last, whose caches
  // are the warmest.
  const Worker* offer(Lane& lane) REQUIRES(mutex_) {
    offered_.push_back(&lane);
    if (idle_.empty()) return nullptr;
    const Worker* worker = idle_.back();
    idle_.pop_back();
    return worker;
  }

  static void wake(const Worker* worker) {
    if (worker != nullptr) WakeBatch::add([semaphore = worker->wake] { semaphore->release(); });
  }

  void wait_for_a_task() REQUIRES(mutex_) {
    ++waiters_;
    task_finished_.wait(mutex_);
    --waiters_;
  }

  // Returns null when the scheduler stops.
  Lane* take_offered(Worker& worker) REQUIRES(mutex_) {
    while (offered_.empty() && !stopping_) {
      idle_.push_back(&worker);
      mutex_.unlock();
      worker.wake->acquire();
      mutex_.lock();
    }
    if (stopping_) return nullptr;
    Lane* lane = offered_.front();
    offered_.pop_front();
    return lane;
  }

  void run_turn(Lane& lane) REQUIRES(mutex_) {
    --lane.turns;
    if (lane.waiting.empty()) return;  // discarded by stop()
    Executor::Work work = std::move(lane.waiting.front());
    lane.waiting.pop_front();
    ++lane.running;
    // At random, because cheap and expensive tasks alternate.
    const bool timed = !lane.name.empty() && random_.next() % kTasksPerTimed == 0;
    mutex_.unlock();
    const std::int64_t began_us = timed ? timers_.clock().thread_cpu_us() : 0;
    work();
    work = nullptr;  // destroyed outside the lock: its captures may post
    const std::int64_t used_us = timed ? timers_.clock().thread_cpu_us() - began_us : 0;
    mutex_.lock();
    lane.cpu_us += used_us * kTasksPerTimed;
    --lane.running;
    ++lane.finished;
    if (waiters_ != 0) task_finished_.notify_all();
  }

  // A thread stays with its lane while that has tasks, and otherwise continues with the deferred turn.
  void run(Worker& worker, const std::string& name) {
    pthread_setname_np(pthread_self(), name.substr(0, 15).c_str());
    current_worker = &worker;
    MutexLock lock(mutex_);
    for (Lane* lane = nullptr; lane != nullptr || (lane = take_offered(worker)) != nullptr;) {
      run_turn(*lane);
      Lane* const deferred = std::exchange(worker.deferred, nullptr);
      if (!give_turn(*lane)) {
        lane = deferred;
      } else if (deferred != nullptr) {
        const Worker* idle = offer(*deferred);
        lock.unlock();
        wake(idle);
        lock.lock();
      }
    }
  }

  static inline thread_local Worker* current_worker = nullptr;

  const std::string name_;
  Mutex mutex_;
  std::list<Lane> lanes_ GUARDED_BY(mutex_);
  std::list<Worker> workers_ GUARDED_BY(mutex_);
  std::vector<Worker*> idle_ GUARDED_BY(mutex_);
  std::deque<Lane*> offered_ GUARDED_BY(mutex_);  // turns that any thread may take
  std::size_t waiters_ GUARDED_BY(mutex_) = 0;    // threads in wait_for_a_task()
  bool stopping_ GUARDED_BY(mutex_) = false;
  SeededRandom random_ GUARDED_BY(mutex_){1};
  ConditionVariable task_finished_;
  ThreadExecutor timers_;
};

class SharedThreads::SerialExecutor final : public Executor {
 public:
  SerialExecutor(std::shared_ptr<Scheduler> scheduler, std::string name)
      : scheduler_(std::move(scheduler)), lane_(scheduler_->add_lane(std::move(name), 1)) {}
  ~SerialExecutor() override { stop(); }

  void post(Work work) override { scheduler_->add(lane_, work, Scheduler::Start::at_once); }
  void defer(Work work) override { scheduler_->add(lane_, work, Scheduler::Start::after_caller); }
  void post_at(std::int64_t mono_us, Work work) override {
    scheduler_->timers().post_at(mono_us,
                                 [&scheduler = *scheduler_, &lane = lane_, work = std::move(work)]() mutable {
                                   scheduler.add(lane, work, Scheduler::Start::at_once);
                                 });
  }
  Clock& clock() override { return scheduler_->timers().clock(); }
  void stop() override { scheduler_->stop(lane_, Scheduler::Waiting::discard); }
  void run_until(const std::function<bool()>& done) override { scheduler_->run_until(lane_, done); }

 private:
  const std::shared_ptr<Scheduler> scheduler_;
  Scheduler::Lane& lane_;
};

class SharedThreads::LimitedPool final : public Pool {
 public:
  LimitedPool(std::shared_ptr<Scheduler> scheduler, std::size_t threads_max)
      : scheduler_(std::move(scheduler)), lane_(scheduler_->add_lane({}, threads_max)) {}
  ~LimitedPool() override { stop(); }

  void post(Executor::Work work) override {
    if (!scheduler_->add(lane_, work, Scheduler::Start::at_once)) work();
  }
  void defer(Executor::Work work) override {
    if (!scheduler_->add(lane_, work, Scheduler::Start::after_caller)) work();
  }
  void stop() override { scheduler_->stop(lane_, Scheduler::Waiting::run); }

 private:
  const std::shared_ptr<Scheduler> scheduler_;
  Scheduler::Lane& lane_;
};

SharedThreads::SharedThreads(std::string name, Clock& clock)
    : scheduler_(std::make_shared<Scheduler>(std::move(name), clock)) {}

std::unique_ptr<Executor> SharedThreads::thread(std::string name) {
  return std::make_unique<SerialExecutor>(scheduler_, std::move(name));
}

std::unique_ptr<Pool> SharedThreads::pool(std::string, std::size_t threads_max) {
  return std::make_unique<LimitedPool>(scheduler_, threads_max);
}

std::map<std::string, std::int64_t> SharedThreads::cpu_us() const {
  return scheduler_->cpu_us();
}

}  // namespace queen
