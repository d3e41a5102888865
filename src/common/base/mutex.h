// Mutexes whose rules the compiler checks. Mark data with GUARDED_BY(mutex_), and a function whose caller
// must hold the lock with REQUIRES(mutex_). Clang then rejects any other access (-Wthread-safety); GCC
// ignores the marks. The types of libstdc++ have no such annotations.
//
// The analysis sees one function at a time, and compares locks by how they are spelled. A lambda that runs
// under a lock therefore needs its own REQUIRES, or assume_held() if it is passed to one of our templates.
#pragma once

#include <pthread.h>

#include <cstdint>
#include <mutex>
#include <shared_mutex>

// Takes an attribute of https://clang.llvm.org/docs/ThreadSafetyAnalysis.html.
#ifdef __clang__
#define THREAD_SAFETY(attribute) __attribute__((attribute))
#else
#define THREAD_SAFETY(attribute)
#endif
#define GUARDED_BY(mutex) THREAD_SAFETY(guarded_by(mutex))
#define REQUIRES(mutex) THREAD_SAFETY(requires_capability(mutex))
#define REQUIRES_SHARED(mutex) THREAD_SAFETY(requires_shared_capability(mutex))

namespace queen {

class THREAD_SAFETY(capability("mutex")) Mutex {
 public:
  void lock() THREAD_SAFETY(acquire_capability()) { mutex_.lock(); }
  void unlock() THREAD_SAFETY(release_capability()) { mutex_.unlock(); }
  // Tells the analysis that the mutex is held, and checks nothing.
  void assume_held() const THREAD_SAFETY(assert_capability()) {}

 private:
  friend class ConditionVariable;
  std::mutex mutex_;
};

// Data that it guards may be read under a SharedLock, and changed only under a MutexLock.
class THREAD_SAFETY(capability("mutex")) SharedMutex {
 public:
  void lock() THREAD_SAFETY(acquire_capability()) { mutex_.lock(); }
  void unlock() THREAD_SAFETY(release_capability()) { mutex_.unlock(); }

 private:
  friend class SharedLock;
  std::shared_mutex mutex_;
};

// Holds a mutex exclusively until the end of its scope, except between unlock() and lock().
template <class M>
class THREAD_SAFETY(scoped_lockable) MutexLock {
 public:
  explicit MutexLock(M& mutex) THREAD_SAFETY(acquire_capability(mutex)) : lock_(mutex) {}
  // Takes over a mutex that the caller has locked.
  MutexLock(M& mutex, std::adopt_lock_t adopt) REQUIRES(mutex) : lock_(mutex, adopt) {}
  MutexLock(const MutexLock&) = delete;
  MutexLock& operator=(const MutexLock&) = delete;
  ~MutexLock() THREAD_SAFETY(release_capability()) = default;

  void lock() THREAD_SAFETY(acquire_capability()) { lock_.lock(); }
  void unlock() THREAD_SAFETY(release_capability()) { lock_.unlock(); }

 private:
  std::unique_lock<M> lock_;
};

class THREAD_SAFETY(scoped_lockable) SharedLock {
 public:
  explicit SharedLock(SharedMutex& mutex) THREAD_SAFETY(acquire_shared_capability(mutex))
      : lock_(mutex.mutex_) {}
  SharedLock(const SharedLock&) = delete;
  SharedLock& operator=(const SharedLock&) = delete;
  ~SharedLock() THREAD_SAFETY(release_capability()) = default;

 private:
  std::shared_lock<std::shared_mutex> lock_;
};

// A wait releases the mutex and takes it again. It may end without a notification, so call it in a loop.
//
// Timeouts use the monotonic clock. Built against glibc before 2.30, std::condition_variable uses the wall
// clock, and a step back would stop all timers, Raft's heartbeats among them, for as long as the step.
class ConditionVariable {
 public:
  ConditionVariable();
  ConditionVariable(const ConditionVariable&) = delete;
  ConditionVariable& operator=(const ConditionVariable&) = delete;
  ~ConditionVariable() { pthread_cond_destroy(&condition_); }

  void wait(Mutex& mutex) REQUIRES(mutex) { pthread_cond_wait(&condition_, mutex.mutex_.native_handle()); }
  // Returns the µs that are left of `us`, which is 0 once the time has passed.
  std::int64_t wait_for(Mutex& mutex, std::int64_t us) REQUIRES(mutex);
  void notify_one() { pthread_cond_signal(&condition_); }
  void notify_all() { pthread_cond_broadcast(&condition_); }

 private:
  pthread_cond_t condition_{};
};

}  // namespace queen
