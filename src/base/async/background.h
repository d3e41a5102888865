// Threads whose work no client waits for.
#pragma once

namespace queen {

// From now on the calling thread, and each that it starts, gives way to the others: a third of their share of
// a busy core, and one of them that wakes up takes the core at once (sched_setattr(2); the latter from
// Linux 6.12 on). It never starves. Where the system refuses, the thread stays as it is.
void run_in_background();

}  // namespace queen
