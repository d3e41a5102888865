#include "broker/sequencer/admission.h"

#include <algorithm>
#include <deque>
#include <vector>

#include "base/mutex.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kAdmissionPollUs = 100'000;
constexpr std::uint64_t kRejectionsPerLine = 1000;

}  // namespace

struct Admission::State : std::enable_shared_from_this<State> {
  State(Limits limits_in, Executor& timers_in, Random& random_in, Logger log_in)
      : limits(limits_in), timers(timers_in), random(random_in), log(std::move(log_in)) {}

  struct Waiting {
    std::uint64_t bytes;
    std::int64_t until;
    Decided decided;
  };

  bool fits(std::uint64_t bytes) const REQUIRES(mutex) {
    return held == 0 || (bytes <= limits.bytes_max && held <= limits.bytes_max - bytes);
  }
  bool must_wait(std::uint64_t bytes) const REQUIRES(mutex) { return !waiting.empty() || !fits(bytes); }
  // Returns how long a command may wait for admission. The time has ±25% jitter, so that clients that arrived
  // together do not retry together.
  std::int64_t hold_us() {
    const std::int64_t quarter = limits.hold_us / 4;
    if (quarter == 0) return limits.hold_us;
    return limits.hold_us - quarter +
           static_cast<std::int64_t>(random.next() % static_cast<std::uint64_t>(2 * quarter));
  }
  void release(std::uint64_t bytes);
  void arm() REQUIRES(mutex);
  void expire_waiters();

  const Limits limits;
  Executor& timers;
  Random& random;
  Logger log;
  mutable Mutex mutex;
  std::uint64_t held GUARDED_BY(mutex) = 0;
  std::deque<Waiting> waiting GUARDED_BY(mutex);
  bool armed GUARDED_BY(mutex) = false, closed GUARDED_BY(mutex) = false;
  std::uint64_t rejected GUARDED_BY(mutex) = 0;
};

void Admission::State::release(std::uint64_t bytes) {
  std::vector<Waiting> admitted;
  {
    const MutexLock lock(mutex);
    held -= bytes;
    while (!waiting.empty() && fits(waiting.front().bytes)) {
      held += waiting.front().bytes;
      admitted.push_back(std::move(waiting.front()));
      waiting.pop_front();
    }
  }
  for (auto& next : admitted) next.decided(Permit(shared_from_this(), next.bytes));
}

void Admission::State::arm() {
  if (armed) return;
  armed = true;
  timers.post_after(kAdmissionPollUs, [weak = weak_from_this()] {
    if (const auto state = weak.lock()) state->expire_waiters();
  });
}

void Admission::State::expire_waiters() {
  std::vector<Decided> expired;
  std::uint64_t before = 0;
  {
    const MutexLock lock(mutex);
    armed = false;
    const std::int64_t now = timers.clock().mono_us();
    for (auto& one : waiting)
      if (one.until <= now) expired.push_back(std::move(one.decided));
    std::erase_if(waiting, [now](const Waiting& one) { return one.until <= now; });
    before = rejected;
    rejected += expired.size();
    if (!waiting.empty()) arm();
  }

  // Log the first rejection, and then one in every kRejectionsPerLine.
  const auto lines_for = [](std::uint64_t count) {
    return (count + kRejectionsPerLine - 1) / kRejectionsPerLine;
  };
  const std::uint64_t after = before + expired.size();
  if (lines_for(after) != lines_for(before))
    log.warn("admission_rejected", {{"times", after}, {"budget_bytes", limits.bytes_max}});

  for (auto& decided : expired) decided(std::nullopt);
  // Commands that were queued behind one that timed out may fit the byte budget now. Releasing zero bytes
  // admits them.
  release(0);
}

Admission::Permit& Admission::Permit::operator=(Permit&& other) noexcept {
  if (this == &other) return *this;
  release();
  state_ = std::move(other.state_);
  bytes_ = other.bytes_;
  return *this;
}

void Admission::Permit::release() {
  if (const auto state = std::move(state_)) state->release(bytes_);
}

Admission::Admission(Limits limits, Executor& timers, Random& random, Logger log)
    : state_(std::make_shared<State>(limits, timers, random, std::move(log))) {}
Admission::~Admission() {
  close();
}

void Admission::enter(std::uint64_t bytes, Decided decided) {
  if (state_->limits.bytes_max == 0) return decided(Permit());

  bool closed = false;
  {
    const MutexLock lock(state_->mutex);
    closed = state_->closed;
    if (!closed && state_->must_wait(bytes)) {
      state_->waiting.push_back(
          {bytes, state_->timers.clock().mono_us() + state_->hold_us(), std::move(decided)});
      return state_->arm();
    }
    if (!closed) state_->held += bytes;
  }

  if (closed) return decided(std::nullopt);
  decided(Permit(state_, bytes));
}

std::optional<Admission::Permit> Admission::try_enter(std::uint64_t bytes) {
  if (state_->limits.bytes_max == 0) return Permit();
  const MutexLock lock(state_->mutex);
  if (state_->closed || state_->must_wait(bytes)) return std::nullopt;
  state_->held += bytes;
  return Permit(state_, bytes);
}

void Admission::close() {
  std::deque<State::Waiting> waiting;
  {
    const MutexLock lock(state_->mutex);
    state_->closed = true;
    waiting.swap(state_->waiting);
  }
  for (auto& one : waiting) one.decided(std::nullopt);
}

Admission::Stats Admission::stats() const {
  const MutexLock lock(state_->mutex);
  return {.held_bytes = state_->held, .waiting = state_->waiting.size(), .rejected = state_->rejected};
}

}  // namespace queen::broker
