// Shares threads among tenants by the processor time that their steps take, so that a tenant with much or
// expensive work delays another by about one step.
//
// This is start-time fair queuing (Goyal, Vin and Cheng, SIGCOMM 1996), which needs the cost of a step only
// after it has run. A step is never interrupted, so long work must be cut into steps with turn().
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "base/async/task.h"

namespace queen {

// The next step is one of the tenant that has used the least time. An idle tenant earns no credit. If there
// are several threads, only the default tenant may occupy all of them. Among the steps of one tenant, smaller
// ones overtake larger ones, for a time that is proportional to the difference in size.
//
// The callers bound the number of waiting steps. Thread-safe.
class FairPool {
 public:
  // Uses up to `threads` threads of `pool`. After pool.stop(), steps run on the threads that post them.
  // `pool` and `clock` must outlive the last step.
  FairPool(Pool& pool, std::size_t threads, Clock& clock);
  // Runs each step as one task of `executor`. When that stops, the waiting steps are destroyed.
  explicit FairPool(Executor& executor);

  // `tenant` is empty for the default tenant. `bytes` is the size of the step's input, or 0.
  void post(std::string_view tenant, std::uint64_t bytes, UniqueFunction<void()> step);
  // co_await pool.turn(tenant) continues as such a step, which lasts until the coroutine next waits.
  auto turn(std::string_view tenant, std::uint64_t bytes = 0) {
    return detail::scheduled_by(
        [this, tenant, bytes](detail::Suspended chain) { post(tenant, bytes, std::move(chain)); });
  }
  bool has_waiting() const;

 private:
  class Queue;
  std::shared_ptr<Queue> queue_;  // shared with the tasks that run its steps
};

}  // namespace queen
