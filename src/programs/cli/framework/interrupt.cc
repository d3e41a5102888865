#include "cli/framework/interrupt.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <thread>

namespace queen::cli {
namespace {

std::atomic<bool> interrupt_received = false;  // global, because a signal handler sets it

}  // namespace

void catch_interrupts() {
  struct sigaction action{};
  action.sa_handler = [](int) { interrupt_received = true; };
  action.sa_flags = static_cast<int>(SA_RESETHAND);
  for (const int number : {SIGINT, SIGTERM}) sigaction(number, &action, nullptr);
}

bool interrupted() {
  return interrupt_received;
}

bool sleep_ms(std::int64_t ms) {
  constexpr std::int64_t kStepMs = 50;
  for (; ms > 0 && !interrupted(); ms -= kStepMs)
    std::this_thread::sleep_for(std::chrono::milliseconds(std::min(ms, kStepMs)));
  return !interrupted();
}

}  // namespace queen::cli
