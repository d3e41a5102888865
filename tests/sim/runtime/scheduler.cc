#include "sim/runtime/scheduler.h"

#include <algorithm>
#include <cstdlib>

#include "base/hash.h"
#include "base/invariant.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kMillion = 1'000'000;
constexpr std::uint64_t kNestedStepsMax = 50'000'000;
constexpr std::int64_t kNever = INT64_MAX;

}  // namespace

Rng::Rng(std::uint64_t seed, std::string_view stream) : random_(seed ^ xxh3_64(stream)) {
  random_.next();
}

std::int64_t SimClock::mono_us() {
  const std::int64_t now = scheduler_.now_us();
  return now + now / kMillion * drift_ppm_ + now % kMillion * drift_ppm_ / kMillion;
}

std::int64_t SimClock::virtual_time_of(std::int64_t mono) const {
  std::int64_t guess = mono - mono / kMillion * drift_ppm_;
  const auto at = [this](std::int64_t now) {
    return now + now / kMillion * drift_ppm_ + now % kMillion * drift_ppm_ / kMillion;
  };
  while (at(guess) < mono) guess += std::max<std::int64_t>(1, (mono - at(guess)) / 2);
  return guess;
}

Scheduler::Scheduler(std::uint64_t seed) : rng_(seed, "world"), step_us_max_(rng_.pick({1, 5, 40, 400})) {}

std::shared_ptr<Lane> Scheduler::make_lane(std::string name) {
  auto lane = std::make_shared<Lane>();
  lane->name = std::move(name);
  lane->number = lanes_made_++;
  lane->slot = lanes_.size();
  lanes_.push_back(lane);
  idle_until_.push_back(kNever);
  return lane;
}

void Scheduler::post(Lane& lane, Executor::Work work) {
  if (lane.stopped) return;
  lane.ready.push_back(std::move(work));
  idle_until_[lane.slot] = 0;
}

void Scheduler::post_at(Lane& lane, std::int64_t at_us, Executor::Work work) {
  if (lane.stopped) return;
  lane.timers.emplace(at_us, std::move(work));
  idle_until_[lane.slot] = std::min(idle_until_[lane.slot], at_us);
}

void Scheduler::drop_unused_lanes() {
  std::size_t kept = 0;
  for (std::size_t slot = 0; slot < lanes_.size(); ++slot) {
    if (lanes_[slot].use_count() == 1 && lanes_[slot]->depth == 0) continue;
    lanes_[slot]->slot = kept;
    idle_until_[kept] = idle_until_[slot];
    std::swap(lanes_[kept++], lanes_[slot]);
  }
  lanes_.resize(kept);
  idle_until_.resize(kept);
}

void Scheduler::mix(std::uint64_t value) {
  digest_ = (digest_ ^ value) * 0x9E3779B97F4A7C15ULL;
  digest_ ^= digest_ >> 29;
}

void Scheduler::mix(std::string_view bytes) {
  mix(xxh3_64(bytes));
}

// A lane models one thread, so it cannot run while one of its tasks is blocked in run_until().
bool Scheduler::may_run(const Lane& lane) const {
  return !lane.stopped && lane.depth == 0 && (alone_ == nullptr || lane.process == alone_);
}

std::int64_t Scheduler::next_due() const {
  std::int64_t due = kNever;
  for (std::size_t slot = 0; slot < lanes_.size(); ++slot) {
    if (idle_until_[slot] >= due || !may_run(*lanes_[slot])) continue;
    const Lane& lane = *lanes_[slot];
    if (!lane.ready.empty()) due = std::min(due, lane.frozen_until);
    if (!lane.timers.empty()) due = std::min(due, std::max(lane.frozen_until, lane.timers.begin()->first));
  }
  return due;
}

void Scheduler::take_due(Lane& lane) {
  while (!lane.timers.empty() && lane.timers.begin()->first <= now_us_) {
    lane.ready.push_back(std::move(lane.timers.begin()->second));
    lane.timers.erase(lane.timers.begin());
  }
  idle_until_[lane.slot] = !lane.ready.empty()   ? 0
                           : lane.timers.empty() ? kNever
                                                 : lane.timers.begin()->first;
}

Lane* Scheduler::pick_ready() {
  runnable_.clear();
  std::uint64_t weights = 0;
  for (std::size_t slot = 0; slot < lanes_.size(); ++slot) {
    if (idle_until_[slot] > now_us_) continue;
    Lane& lane = *lanes_[slot];
    if (alone_ == nullptr || lane.process == alone_) take_due(lane);
    if (!may_run(lane) || lane.ready.empty() || lane.frozen_until > now_us_) continue;
    runnable_.push_back(&lane);
    weights += lane.weight;
  }
  if (weights == 0) return nullptr;
  std::uint64_t at = rng_.below(weights);
  for (Lane* lane : runnable_) {
    if (at < lane->weight) return lane;
    at -= lane->weight;
  }
  return nullptr;
}

void Scheduler::run_one(Lane& lane) {
  std::size_t at = 0;
  if (lane.any_order) at = rng_.below(lane.ready.size());
  Executor::Work work = std::move(lane.ready[at]);
  lane.ready.erase(lane.ready.begin() + static_cast<std::ptrdiff_t>(at));
  mix(static_cast<std::uint64_t>(now_us_) << 8 | lane.number % 256);
  if (!lane.any_order) ++lane.depth;
  work();
  if (!lane.any_order) --lane.depth;
  if (lane.after_task) lane.after_task();
}

bool Scheduler::step(std::int64_t wake_us) {
  ++steps_;
  if (steps_ % 64 == 0) drop_unused_lanes();
  if (Lane* lane = pick_ready()) {
    if (lane->slow && stall_us_max_ > 0 && rng_.chance(50)) {
      lane->frozen_until = now_us_ + rng_.between(1, stall_us_max_);
      return true;
    }
    // Hold a reference, because the task may destroy the lane's owner.
    const auto held = lanes_[lane->slot];
    run_one(*held);
    now_us_ += rng_.between(0, step_us_max_);
    return true;
  }
  const std::int64_t due = next_due();
  if (due == kNever) return false;
  now_us_ = std::max(now_us_, std::min(due, wake_us));
  return true;
}

bool Scheduler::run_until(const std::function<bool()>& done, std::uint64_t steps_max) {
  for (std::uint64_t i = 0; i < steps_max; ++i) {
    if (done()) return true;
    if (!step()) return done();
  }
  return false;
}

void Scheduler::run_alone(const Process& process, const std::function<void()>& work) {
  const std::int64_t before = now_us_;
  alone_ = &process;
  work();
  alone_ = nullptr;
  now_us_ = before;
}

void SimExecutor::stop() {
  lane_->stopped = true;
  // Detach the queues first, because destroying a task may re-enter the executor.
  auto ready = std::exchange(lane_->ready, {});
  auto timers = std::exchange(lane_->timers, {});
}

void SimExecutor::run_until(const std::function<bool()>& done) {
  INVARIANT(scheduler_.run_until(done, kNestedStepsMax), "{} is blocked forever", lane_->name);
}

SimPool::SimPool(Scheduler& scheduler, std::string name)
    : scheduler_(scheduler), lane_(scheduler.make_lane(std::move(name))) {
  lane_->any_order = true;
}

void SimPool::run_all(std::vector<UniqueFunction<void()>> tasks) {
  while (!tasks.empty()) {
    const auto at = static_cast<std::ptrdiff_t>(scheduler_.rng().below(tasks.size()));
    auto task = std::move(tasks[static_cast<std::size_t>(at)]);
    tasks.erase(tasks.begin() + at);
    task();
  }
}

void SimPool::post(UniqueFunction<void()> work) {
  if (lane_->stopped) return work();
  scheduler_.post(*lane_, std::move(work));
}

void SimPool::stop() {
  if (lane_->stopped) return;
  lane_->stopped = true;
  while (!lane_->ready.empty()) {
    auto work = std::move(lane_->ready.front());
    lane_->ready.pop_front();
    work();
  }
}

namespace {

void weigh_lane(Lane& lane, std::uint64_t weights) {
  if (weights == 0) return;
  SeededRandom random(weights ^ xxh3_64(lane.name));
  random.next();
  const std::uint64_t draw = random.next() % 8;
  lane.weight = draw == 0 ? 1 : draw == 1 ? 64 : 8;
  const bool syncs = lane.name == "queen-syncer" || lane.name == "queen-ckpt";
  lane.slow = random.next() % 100 < (syncs ? 80 : 15);
}

}  // namespace

std::unique_ptr<Executor> Process::thread(std::string name) {
  auto made = std::make_unique<SimExecutor>(scheduler_, clock_, std::move(name));
  keep(made->shared_lane());
  return made;
}

std::unique_ptr<Pool> Process::pool(std::string name, std::size_t /*threads_max*/) {
  auto made = std::make_unique<SimPool>(scheduler_, std::move(name));
  keep(made->shared_lane());
  return made;
}

void Process::keep(const std::shared_ptr<Lane>& lane) {
  weigh_lane(*lane, weights_);
  lane->process = this;
  lanes_.push_back(lane);
}

Lane& Process::lane(std::string_view name) const {
  const auto found = std::ranges::find_if(lanes_, [name](const auto& weak) {
    const auto held = weak.lock();
    return held && held->name == name;
  });
  INVARIANT(found != lanes_.end(), "no thread is named {}", name);
  return *found->lock();
}

void Process::freeze(std::int64_t us) {
  for (const auto& weak : lanes_) {
    if (const auto lane = weak.lock()) lane->frozen_until = scheduler_.now_us() + us;
  }
}

}  // namespace queen::sim
