#include "request/deadlines.h"

#include <map>
#include <set>
#include <vector>

#include "base/mutex.h"

namespace queen::request {

struct Deadlines::State : std::enable_shared_from_this<State> {
  explicit State(Executor& on) : executor(on) {}

  Executor& executor;
  Mutex mutex;
  using Calls = std::map<Key, UniqueFunction<void()>>;
  Calls calls GUARDED_BY(mutex);
  // Nearly every request adds a call and cancels it, so the nodes are used again.
  static constexpr std::size_t kSpareNodesMax = 1024;
  std::vector<Calls::node_type> spare_nodes GUARDED_BY(mutex);
  std::uint64_t serial GUARDED_BY(mutex) = 0;
  std::set<std::int64_t> armed
      GUARDED_BY(mutex);  // times of the pending executor timers, which cannot be cancelled

  void insert(Key key, UniqueFunction<void()>&& call) REQUIRES(mutex) {
    if (spare_nodes.empty()) {
      calls.emplace_hint(calls.end(), key, std::move(call));
      return;
    }
    spare_nodes.back().key() = key;
    spare_nodes.back().mapped() = std::move(call);
    calls.insert(calls.end(), std::move(spare_nodes.back()));
    spare_nodes.pop_back();
  }

  void arm(std::int64_t at) REQUIRES(mutex) {
    if (!armed.empty() && *armed.begin() <= at) return;
    armed.insert(at);
    executor.post_at(at, [weak = weak_from_this(), at] {
      if (const auto self = weak.lock()) self->fire(at);
    });
  }

  void fire(std::int64_t at) {
    std::vector<UniqueFunction<void()>> expired;
    {
      const MutexLock lock(mutex);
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
  const MutexLock lock(state_->mutex);
  const Key key{mono_us, ++state_->serial};
  state_->insert(key, std::move(on_expiry));
  state_->arm(mono_us);
  return {state_.get(), Cancel{key}};
}

void Deadlines::Cancel::operator()(State* state) const {
  UniqueFunction<void()> dropped;  // destroyed after unlocking: it may own other timers
  const MutexLock lock(state->mutex);
  auto node = state->calls.extract(key);
  if (!node) return;
  dropped = std::move(node.mapped());
  if (state->spare_nodes.size() < State::kSpareNodesMax) state->spare_nodes.push_back(std::move(node));
}

std::size_t Deadlines::waiting() const {
  const MutexLock lock(state_->mutex);
  return state_->calls.size();
}

std::int64_t Deadlines::now_us() const {
  return state_->executor.clock().mono_us();
}

}  // namespace queen::request
