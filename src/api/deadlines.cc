#include "api/deadlines.h"

#include <map>
#include <mutex>
#include <set>
#include <vector>

namespace queen::api {

struct Deadlines::State : std::enable_shared_from_this<State> {
  explicit State(Executor& on) : executor(on) {}

  Executor& executor;
  std::mutex mutex;  // guards everything below
  std::map<Key, UniqueFunction<void()>> calls;
  std::uint64_t serial = 0;
  std::set<std::int64_t> armed;  // times of the pending executor timers, which cannot be cancelled

  // Requires the mutex.
  void arm(std::int64_t at) {
    if (!armed.empty() && *armed.begin() <= at) return;
    armed.insert(at);
    executor.post_at(at, [weak = weak_from_this(), at] {
      if (const auto self = weak.lock()) self->fire(at);
    });
  }

  void fire(std::int64_t at) {
    std::vector<UniqueFunction<void()>> expired;
    {
      const std::lock_guard lock(mutex);
      armed.erase(at);
      const std::int64_t now = executor.clock().mono_us();
      while (!calls.empty() && calls.begin()->first.first <= now)
        expired.push_back(std::move(calls.extract(calls.begin()).mapped()));
      if (!calls.empty()) arm(calls.begin()->first.first);
    }
    for (auto& call : expired) call();
  }
};

Deadlines::Deadlines(Executor& executor) : state_(std::make_shared<State>(executor)) {}

Deadlines::Timer Deadlines::add(std::int64_t mono_us, UniqueFunction<void()> on_expiry) {
  const std::lock_guard lock(state_->mutex);
  const Key key{mono_us, ++state_->serial};
  state_->calls.emplace_hint(state_->calls.end(), key, std::move(on_expiry));
  state_->arm(mono_us);
  return {state_.get(), Cancel{key}};
}

void Deadlines::Cancel::operator()(State* state) const {
  decltype(state->calls)::node_type dropped;  // destroyed after unlocking: it may own other timers
  const std::lock_guard lock(state->mutex);
  dropped = state->calls.extract(key);
}

std::size_t Deadlines::waiting() const {
  const std::lock_guard lock(state_->mutex);
  return state_->calls.size();
}

std::int64_t Deadlines::now_us() const {
  return state_->executor.clock().mono_us();
}

}  // namespace queen::api
