// Synchronous handling of SIGTERM and SIGINT.
#pragma once

#include <csignal>
#include <functional>

namespace queen::app {

// Blocks both signals and ignores SIGPIPE. Call before starting any thread, so that all inherit the mask.
sigset_t block_stop_signals();
// Waits for one of `signals` and returns its number.
int wait_for_stop(const sigset_t& signals);
// Returns a function that any thread may call to end the calling thread's wait_for_stop(), even before it
// starts.
std::function<void()> stop_trigger();
// Makes the next stop signal exit the process immediately with status 1.
void exit_on_next_signal(const sigset_t& signals);

}  // namespace queen::app
