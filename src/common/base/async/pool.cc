#include "base/async/pool.h"

#include <fmt/format.h>
#include <pthread.h>
#include <sched.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <latch>
#include <memory>
#include <utility>

#include "base/async/give_way.h"

namespace queen {

void Pool::run_all(std::vector<UniqueFunction<void()>> tasks) {
  if (tasks.size() > 1) {
    auto left = std::make_shared<std::latch>(static_cast<std::ptrdiff_t>(tasks.size() - 1));
    for (std::size_t i = 1; i < tasks.size(); ++i) {
      post([task = std::move(tasks[i]), left]() mutable {
        task();
        left->count_down();
      });
    }
    tasks[0]();
    left->wait();
  } else if (!tasks.empty()) {
    tasks[0]();
  }
}

ThreadPool::ThreadPool(std::string name, std::size_t threads_max)
    : name_(std::move(name)), threads_max_(threads_max) {}
ThreadPool::~ThreadPool() {
  stop();
}

// Notifies while holding the mutex: once the work has run, the owner may destroy this pool.
void ThreadPool::post(UniqueFunction<void()> work) {
  MutexLock lock(mutex_);
  if (stopping_) {
    lock.unlock();
    return work();
  }
  queue_.push_back(std::move(work));
  if (idle_ < queue_.size() && threads_.size() < threads_max_) {
    threads_.emplace_back([this, number = threads_.size()] { run(number); });
  }
  wake_.notify_one();
}

void ThreadPool::stop() {
  MutexLock lock(mutex_);
  stopping_ = true;
  std::vector<std::thread> threads = std::exchange(threads_, {});
  lock.unlock();
  wake_.notify_all();
  for (auto& thread : threads) thread.join();
}

void ThreadPool::run(std::size_t number) {
  pthread_setname_np(pthread_self(), fmt::format("{}-{}", name_, number).substr(0, 15).c_str());
  MutexLock lock(mutex_);
  while (true) {
    ++idle_;
    while (!stopping_ && queue_.empty()) wake_.wait(mutex_);
    --idle_;
    if (queue_.empty()) return;
    auto work = std::move(queue_.front());
    queue_.pop_front();
    lock.unlock();
    work();
    work = nullptr;
    lock.lock();
  }
}

void run_in_background() {
  // The first version of `struct sched_attr`, which glibc before 2.41 does not declare.
  struct {
    std::uint32_t size = 48;
    std::uint32_t policy = SCHED_BATCH;
    std::uint64_t flags = 0;
    std::int32_t nice = std::min(::getpriority(PRIO_PROCESS, static_cast<id_t>(::getpid())) + 5, 19);
    std::uint32_t priority = 0;
    // Threads with a shorter slice preempt this one. A nice value alone did not improve p99 latency.
    std::uint64_t slice_ns = 20'000'000;
    std::uint64_t deadline = 0, period = 0;
  } attributes;
  static_assert(sizeof attributes == 48);
  ::syscall(SYS_sched_setattr, 0, &attributes, 0);
  start_giving_way();
}

}  // namespace queen
