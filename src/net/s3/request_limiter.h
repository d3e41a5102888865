// Runs the blocking S3 calls of all clients of a node, on threads that exist only while there is work.
#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <list>
#include <thread>

#include "base/mutex.h"

namespace queen::s3 {

// The slots of a node. Each client may also run one call without a slot, so unresponsive buckets that occupy
// every slot slow the other clients down but do not stop them.
inline constexpr int kNodeRequestsMax = 32;
// When this many calls are running, the clients with waiting calls take turns.
inline constexpr std::size_t kNodeThreadsMax = 512;

// The threads are named `queen-s3-http` and have a reduced priority. Thread-safe.
class RequestLimiter {
 public:
  // The calls of one client. The limiter must outlive it.
  class Queue {
   public:
    Queue(RequestLimiter& limiter, int running_max, std::function<void()> run_one)
        : limiter_(limiter), running_max_(running_max), run_one_(std::move(run_one)) {}
    // Drops the waiting calls and blocks until the running ones return.
    ~Queue();
    // Has `run_one` called once, as soon as the limits allow.
    void post();

   private:
    friend class RequestLimiter;
    RequestLimiter& limiter_;
    const int running_max_;
    const std::function<void()> run_one_;
    int waiting_ = 0;  // this and running_ are guarded by the limiter's mutex
    int running_ = 0;
  };

  explicit RequestLimiter(int slots, std::size_t threads_max = kNodeThreadsMax)
      : threads_max_(threads_max), free_slots_(slots) {}
  ~RequestLimiter();

 private:
  using Threads = std::list<std::thread>;

  // Counts the next call that may start as running and returns its queue, or null.
  Queue* admit() REQUIRES(mutex_);
  // Returns the queue of the calling thread's next call, or null if the thread should exit.
  Queue* wait_for_call() REQUIRES(mutex_);
  void work(Threads::iterator self, Queue* queue);

  const std::size_t threads_max_;
  Mutex mutex_;
  ConditionVariable finished_;
  int free_slots_ GUARDED_BY(mutex_);
  std::list<Queue*> waiting_
      GUARDED_BY(mutex_);  // the queues with waiting calls, least recently served first
  ConditionVariable admitted_or_closing_;
  std::size_t idle_threads_ GUARDED_BY(mutex_) = 0;
  std::deque<Queue*> admitted_ GUARDED_BY(mutex_);  // for the idle threads, so never more than those
  bool is_closing_ GUARDED_BY(mutex_) = false;
  Threads threads_ GUARDED_BY(mutex_);
  std::thread exited_ GUARDED_BY(mutex_);  // joined by the next thread that exits
};

}  // namespace queen::s3
