#include "app/signals.h"

#include <pthread.h>
#include <unistd.h>

#include <thread>

namespace queen::app {

sigset_t block_stop_signals() {
  std::signal(SIGPIPE, SIG_IGN);
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  return signals;
}

int wait_for_stop(const sigset_t& signals) {
  int number = 0;
  while (sigwait(&signals, &number) != 0) {
  }
  return number;
}

// The signal is directed at one thread, so it never counts as the second signal of exit_on_next_signal().
std::function<void()> stop_trigger() {
  // NOLINTNEXTLINE(bugprone-bad-signal-to-kill-thread): the thread has blocked it and receives it with
  // sigwait()
  // NOLINTNEXTLINE(bugprone-bad-signal-to-kill-thread): the signal is blocked, and the thread waits for it
  return [waiter = pthread_self()] { pthread_kill(waiter, SIGTERM); };
}

void exit_on_next_signal(const sigset_t& signals) {
  std::thread([signals] {
    wait_for_stop(signals);
    _exit(1);
  }).detach();
}

}  // namespace queen::app
