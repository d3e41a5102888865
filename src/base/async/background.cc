#include "base/async/background.h"

#include <sched.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>

namespace queen {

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
}

}  // namespace queen
