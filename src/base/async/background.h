// Scheduling priority for background threads.
#pragma once

namespace queen {

// Lowers the priority of the calling thread and of threads that it starts. They get a third of a normal
// thread's CPU share and, since Linux 6.12, are preempted when one wakes up. Failures are ignored.
void run_in_background();

}  // namespace queen
