#include "base/async/fair_pool.h"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "base/ids.h"
#include "base/mutex.h"

namespace queen {

class FairPool::Queue : public std::enable_shared_from_this<Queue> {
 public:
  // One of `pool` and `executor` is null.
  Queue(Pool* pool, Executor* executor, std::size_t threads, Clock& clock)
      : pool_(pool), executor_(executor), threads_(threads), clock_(clock) {}

  void post(std::string_view name, std::uint64_t bytes, UniqueFunction<void()> step) {
    constexpr std::uint64_t kBytesPerUs = 4;  // 64 MiB can be overtaken for 17 s
    if (name.empty()) name = kDefaultTenant;
    const std::int64_t due_us = clock_.mono_us() + static_cast<std::int64_t>(bytes / kBytesPerUs);
    {
      const MutexLock lock(mutex_);
      auto found = tenants_.find(name);
      if (found == tenants_.end()) found = tenants_.emplace(name, Tenant{}).first;
      Tenant& tenant = found->second;
      if (tenant.idle()) {
        tenant.start_us = std::max(tenant.start_us, virtual_us_);
        tenant.last_turn = ++turns_;
      }
      tenant.waiting.emplace(due_us, std::move(step));
      ++waiting_;
      if (runners_ == threads_) return;
      ++runners_;
    }
    start_runner();
  }

  bool has_waiting() {
    const MutexLock lock(mutex_);
    return waiting_ > 0;
  }

 private:
  struct Tenant {
    bool idle() const { return waiting.empty() && running == 0; }

    std::int64_t start_us = 0;    // the virtual time at which its next step starts
    std::uint64_t last_turn = 0;  // breaks ties, in favour of the tenant that has waited longest
    std::size_t running = 0;
    std::multimap<std::int64_t, UniqueFunction<void()>> waiting{};  // by the end of their being overtaken
  };
  using Tenants = std::map<std::string, Tenant, std::less<>>;

  // A task that runs steps. An executor that has stopped destroys it instead.
  struct Runner {
    explicit Runner(std::shared_ptr<Queue> owner) : queue(std::move(owner)) {}
    Runner(Runner&&) noexcept = default;
    ~Runner() {
      if (queue) queue->discard_steps();
    }
    void operator()() { std::exchange(queue, nullptr)->run(); }

    std::shared_ptr<Queue> queue;
  };

  void start_runner() {
    if (pool_ != nullptr) return pool_->post(Runner(shared_from_this()));
    executor_->post(Runner(shared_from_this()));
  }

  void run() {
    while (run_step())
      if (executor_ != nullptr) return start_runner();  // its other tasks run between the steps
  }

  // Returns false, and ends the runner, if no step may start.
  bool run_step() {
    MutexLock lock(mutex_);
    Tenant* const tenant = next_tenant();
    if (tenant == nullptr) {
      // Time that was used while nobody else waited is not held against a tenant.
      if (--runners_ == 0) tenants_.clear();
      return false;
    }
    UniqueFunction<void()> step = std::move(tenant->waiting.extract(tenant->waiting.begin()).mapped());
    --waiting_;
    ++tenant->running;
    tenant->last_turn = ++turns_;
    virtual_us_ = std::max(virtual_us_, tenant->start_us);
    lock.unlock();

    const std::int64_t before_us = clock_.thread_cpu_us();
    step();
    step = nullptr;
    const std::int64_t used_us = clock_.thread_cpu_us() - before_us;

    lock.lock();
    tenant->start_us += std::max<std::int64_t>(used_us, 1);
    --tenant->running;
    return true;
  }

  // An idle tenant is remembered until the others have caught up with it, or a pause would cancel its debt.
  Tenant* next_tenant() REQUIRES(mutex_) {
    std::erase_if(tenants_, [now_us = virtual_us_](const auto& entry) {
      return entry.second.idle() && entry.second.start_us <= now_us;
    });
    Tenant* next = nullptr;
    for (auto& [name, tenant] : tenants_) {
      const bool takes_last_thread = tenant.running > 0 && tenant.running + 1 == threads_;
      if (tenant.waiting.empty() || (takes_last_thread && name != kDefaultTenant)) continue;
      if (next == nullptr ||
          std::pair(tenant.start_us, tenant.last_turn) < std::pair(next->start_us, next->last_turn))
        next = &tenant;
    }
    return next;
  }

  // Only an executor's runner is discarded, so no step is running.
  void discard_steps() {
    Tenants discarded;  // destroyed after the unlock, because a step's destructor may post
    const MutexLock lock(mutex_);
    discarded.swap(tenants_);
    waiting_ = runners_ = 0;
  }

  Pool* const pool_;
  Executor* const executor_;
  const std::size_t threads_;
  Clock& clock_;
  Mutex mutex_;
  Tenants tenants_ GUARDED_BY(mutex_);
  std::int64_t virtual_us_ GUARDED_BY(mutex_) = 0;  // the latest start of a step
  std::uint64_t turns_ GUARDED_BY(mutex_) = 0;
  std::size_t waiting_ GUARDED_BY(mutex_) = 0;
  std::size_t runners_ GUARDED_BY(mutex_) = 0;  // posted or running; at most threads_
};

FairPool::FairPool(Pool& pool, std::size_t threads, Clock& clock)
    : queue_(std::make_shared<Queue>(&pool, nullptr, threads, clock)) {}

FairPool::FairPool(Executor& executor)
    : queue_(std::make_shared<Queue>(nullptr, &executor, 1, executor.clock())) {}

void FairPool::post(std::string_view tenant, std::uint64_t bytes, UniqueFunction<void()> step) {
  queue_->post(tenant, bytes, std::move(step));
}

bool FairPool::has_waiting() const {
  return queue_->has_waiting();
}

}  // namespace queen
