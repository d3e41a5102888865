#include "s3/request_limiter.h"

#include <pthread.h>
#include <signal.h>

#include <algorithm>
#include <utility>

#include "base/async/pool.h"

namespace queen::s3 {
namespace {

void set_up_request_thread() {
  pthread_setname_np(pthread_self(), "queen-s3-http");
  run_in_background();
  // OpenSSL may write to a closed socket, and libcurl is told not to change the handling of SIGPIPE.
  sigset_t pipes;
  sigemptyset(&pipes);
  sigaddset(&pipes, SIGPIPE);
  pthread_sigmask(SIG_BLOCK, &pipes, nullptr);
}

}  // namespace

RequestLimiter::Queue::~Queue() {
  MutexLock lock(limiter_.mutex_);
  limiter_.waiting_.remove(this);
  while (running_ != 0) limiter_.finished_.wait(limiter_.mutex_);
}

void RequestLimiter::Queue::post() {
  const MutexLock lock(limiter_.mutex_);
  if (waiting_++ == 0) limiter_.waiting_.push_back(this);
  const bool has_idle_thread = limiter_.idle_threads_ > limiter_.admitted_.size();
  if (!has_idle_thread && limiter_.threads_.size() == limiter_.threads_max_) return;
  Queue* const admitted = limiter_.admit();
  if (admitted == nullptr) return;

  if (has_idle_thread) {
    limiter_.admitted_.push_back(admitted);
    limiter_.admitted_or_closing_.notify_one();
    return;
  }
  const auto thread = limiter_.threads_.emplace(limiter_.threads_.end());
  *thread = std::thread(&RequestLimiter::work, &limiter_, thread, admitted);
}

RequestLimiter::~RequestLimiter() {
  MutexLock lock(mutex_);
  is_closing_ = true;
  admitted_or_closing_.notify_all();
  while (!threads_.empty()) finished_.wait(mutex_);
  if (exited_.joinable()) exited_.join();
}

RequestLimiter::Queue* RequestLimiter::admit() {
  const auto next = std::ranges::find_if(waiting_, [this](const Queue* queue) REQUIRES(mutex_) {
    return queue->running_ == 0 || (free_slots_ > 0 && queue->running_ < queue->running_max_);
  });
  if (next == waiting_.end()) return nullptr;
  Queue* const queue = *next;
  waiting_.erase(next);
  if (--queue->waiting_ > 0) waiting_.push_back(queue);
  if (queue->running_++ > 0) --free_slots_;
  return queue;
}

RequestLimiter::Queue* RequestLimiter::wait_for_call() {
  if (Queue* const queue = admit()) return queue;

  // A commit is a sequence of calls, and starting a thread costs more than a call to a directory.
  constexpr std::int64_t kLingerUs = 100'000;
  ++idle_threads_;
  for (std::int64_t left = kLingerUs; left > 0 && admitted_.empty() && !is_closing_;)
    left = admitted_or_closing_.wait_for(mutex_, left);
  --idle_threads_;
  if (admitted_.empty()) return nullptr;

  Queue* const queue = admitted_.front();
  admitted_.pop_front();
  return queue;
}

void RequestLimiter::work(Threads::iterator self, Queue* queue) {
  set_up_request_thread();
  MutexLock lock(mutex_);
  for (; queue != nullptr; queue = wait_for_call()) {
    lock.unlock();
    queue->run_one_();
    lock.lock();
    if (--queue->running_ > 0) ++free_slots_;
    finished_.notify_all();
  }
  std::thread previous = std::exchange(exited_, std::move(*self));
  threads_.erase(self);
  finished_.notify_all();
  lock.unlock();
  if (previous.joinable()) previous.join();
}

}  // namespace queen::s3
