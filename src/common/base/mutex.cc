#include "base/mutex.h"

#include <algorithm>
#include <ctime>

namespace queen {
namespace {

std::int64_t monotonic_now_us() {
  timespec now{};
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1'000'000 + now.tv_nsec / 1000;
}

}  // namespace

ConditionVariable::ConditionVariable() {
  pthread_condattr_t attributes;
  pthread_condattr_init(&attributes);
  pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
  pthread_cond_init(&condition_, &attributes);
  pthread_condattr_destroy(&attributes);
}

std::int64_t ConditionVariable::wait_for(Mutex& mutex, std::int64_t us) {
  const std::int64_t until_us = monotonic_now_us() + std::clamp<std::int64_t>(us, 0, INT64_MAX / 2);
  const timespec until{until_us / 1'000'000, until_us % 1'000'000 * 1000};
  pthread_cond_timedwait(&condition_, mutex.mutex_.native_handle(), &until);
  return std::max<std::int64_t>(until_us - monotonic_now_us(), 0);
}

}  // namespace queen
