// Synchronous handling of SIGTERM and SIGINT.
#pragma once

#include <csignal>

namespace queen::app {

// Blocks both signals and ignores SIGPIPE. Call before starting any thread, so that all inherit the mask.
sigset_t block_stop_signals();
// Waits for one of `signals` and returns its number.
int wait_for_stop(const sigset_t& signals);
// Makes the next stop signal exit the process immediately with status 1.
void exit_on_next_signal(const sigset_t& signals);

}  // namespace queen::app
