// Virtual time and deterministic scheduling. A history runs on one thread, in an order chosen by its seed.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/executor.h"
#include "base/ids.h"
#include "base/time_units.h"

namespace queen::sim {

inline constexpr std::int64_t kEpochUs = 1'794'041'997'000'000;  // 2026-11-07T08:59:57Z, just before the hour

// A named random stream. Drawing from one stream does not affect streams with other names.
class Rng {
 public:
  Rng(std::uint64_t seed, std::string_view stream);
  std::uint64_t next() { return random_.next(); }
  Random& random() { return random_; }
  // Returns a value in [0, end), or 0 if `end` is 0.
  std::uint64_t below(std::uint64_t end) { return end == 0 ? 0 : next() % end; }
  std::int64_t between(std::int64_t low, std::int64_t high) {  // both inclusive
    return low + static_cast<std::int64_t>(below(static_cast<std::uint64_t>(high - low + 1)));
  }
  bool chance(std::uint64_t percent) { return below(100) < percent; }
  // Picks uniformly from `values`.
  template <class T>
  T pick(std::initializer_list<T> values) {
    return *(values.begin() + below(values.size()));
  }

 private:
  SeededRandom random_;
};

class Process;
class Scheduler;

// The clock of one process: virtual time with drift, and a wall clock that can jump.
class SimClock final : public Clock {
 public:
  // The clock runs `drift_ppm` parts per million faster than virtual time.
  SimClock(const Scheduler& scheduler, std::int64_t drift_ppm)
      : scheduler_(scheduler), drift_ppm_(drift_ppm) {}
  std::int64_t wall_us() override { return kEpochUs + mono_us() + jumped_us_; }
  std::int64_t mono_us() override;
  void jump_wall(std::int64_t us) {
    jumped_us_ += us;
    most_ahead_us_ = std::max(most_ahead_us_, jumped_us_);
  }
  // Returns the largest forward offset that jumps have ever given the wall clock.
  std::int64_t most_ahead_us() const { return most_ahead_us_; }
  // Returns the first virtual time at which mono_us() is at least `mono`.
  std::int64_t virtual_time_of(std::int64_t mono) const;

 private:
  const Scheduler& scheduler_;
  const std::int64_t drift_ppm_;
  std::int64_t jumped_us_ = 0, most_ahead_us_ = 0;
};

// The task queue of a simulated thread or pool, shared by the scheduler and the executor.
struct Lane {
  std::string name;
  std::uint32_t number = 0;  // creation order
  std::size_t slot = 0;      // position in the scheduler's tables
  const Process* process = nullptr;
  bool any_order = false;    // true for pools, which run tasks out of order
  std::uint32_t weight = 1;  // relative probability of being scheduled
  bool slow = false;         // randomly stalls before tasks, like slow I/O
  bool stopped = false;
  std::uint32_t depth = 0;        // tasks currently running
  std::int64_t frozen_until = 0;  // virtual time
  std::deque<Executor::Work> ready;
  std::multimap<std::int64_t, Executor::Work> timers;  // by virtual time
  std::function<void()> after_task;                    // may be empty
};

class Scheduler {
 public:
  explicit Scheduler(std::uint64_t seed);
  Scheduler(const Scheduler&) = delete;
  Scheduler& operator=(const Scheduler&) = delete;

  std::int64_t now_us() const { return now_us_; }
  // Advances virtual time without running anything.
  void pass(std::int64_t us) { now_us_ += us; }
  Rng& rng() { return rng_; }
  // Sets the longest stall of a slow lane; 0 disables stalls.
  void set_stall_us_max(std::int64_t us) { stall_us_max_ = us; }
  // Sets the longest time that a task takes. No two tasks overlap, whichever node they run on.
  void set_step_us_max(std::int64_t us) { step_us_max_ = us; }

  std::shared_ptr<Lane> make_lane(std::string name);
  // Both drop `work` if the lane is stopped. `at_us` is virtual time.
  void post(Lane& lane, Executor::Work work);
  void post_at(Lane& lane, std::int64_t at_us, Executor::Work work);
  // Runs one ready task or advances time to the next, but not beyond `wake_us`. Returns false if nothing is
  // left to run.
  bool step(std::int64_t wake_us = INT64_MAX);
  // Steps until `done`. Returns false if the tasks or `steps_max` run out first.
  bool run_until(const std::function<bool()>& done, std::uint64_t steps_max);
  // Calls `work`, during which only the lanes of `process` run, and then sets the time back.
  void run_alone(const Process& process, const std::function<void()>& work);
  std::uint64_t steps() const { return steps_; }

  // Returns a hash of the execution so far, used to check determinism.
  std::uint64_t digest() const { return digest_; }
  void mix(std::uint64_t value);
  void mix(std::string_view bytes);

 private:
  Lane* pick_ready();
  std::int64_t next_due() const;
  void take_due(Lane& lane);
  bool may_run(const Lane& lane) const;
  void drop_unused_lanes();
  void run_one(Lane& lane);

  Rng rng_;
  std::int64_t now_us_ = 0;
  std::int64_t step_us_max_;
  std::int64_t stall_us_max_ = 0;
  std::uint64_t steps_ = 0;
  std::uint64_t digest_ = 0;
  std::uint32_t lanes_made_ = 0;
  std::vector<std::shared_ptr<Lane>> lanes_;
  // For each lane, a time before which it has no task. Scanning these is much faster than scanning the lanes.
  std::vector<std::int64_t> idle_until_;
  std::vector<Lane*> runnable_;  // reused by pick_ready()
  const Process* alone_ = nullptr;
};

// An executor backed by one lane. Executors may share a clock.
class SimExecutor final : public Executor {
 public:
  SimExecutor(Scheduler& scheduler, SimClock& clock, std::string name)
      : scheduler_(scheduler), clock_(clock), lane_(scheduler.make_lane(std::move(name))) {}
  ~SimExecutor() override { stop(); }
  void post(Work work) override { scheduler_.post(*lane_, std::move(work)); }
  void post_at(std::int64_t mono_us, Work work) override {
    scheduler_.post_at(*lane_, clock_.virtual_time_of(mono_us), std::move(work));
  }
  Clock& clock() override { return clock_; }
  void stop() override;
  void run_until(const std::function<bool()>& done) override;
  const std::shared_ptr<Lane>& shared_lane() const { return lane_; }

 private:
  Scheduler& scheduler_;
  SimClock& clock_;
  std::shared_ptr<Lane> lane_;
};

class SimPool final : public Pool {
 public:
  SimPool(Scheduler& scheduler, std::string name);
  ~SimPool() override { stop(); }
  void run_all(std::vector<UniqueFunction<void()>> tasks) override;
  void post(UniqueFunction<void()> work) override;
  void stop() override;
  const std::shared_ptr<Lane>& shared_lane() const { return lane_; }

 private:
  Scheduler& scheduler_;
  std::shared_ptr<Lane> lane_;
};

// Creates the threads and pools of one process. The scheduler and the clock must outlive them.
class Process final : public Executors {
 public:
  // `weights` seeds the relative speed of the lanes; 0 makes them equal.
  Process(Scheduler& scheduler, SimClock& clock, std::uint64_t weights)
      : scheduler_(scheduler), clock_(clock), weights_(weights) {}
  std::unique_ptr<Executor> thread(std::string name) override;
  std::unique_ptr<Pool> pool(std::string name, std::size_t threads_max) override;
  // Suspends every lane for `us`, like a paused virtual machine.
  void freeze(std::int64_t us);
  // Returns the lane of a thread that is running.
  Lane& lane(std::string_view name) const;

 private:
  void keep(const std::shared_ptr<Lane>& lane);

  Scheduler& scheduler_;
  SimClock& clock_;
  const std::uint64_t weights_;
  std::vector<std::weak_ptr<Lane>> lanes_;
};

}  // namespace queen::sim
