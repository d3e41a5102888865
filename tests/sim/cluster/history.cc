#include "sim/cluster/history.h"

#include <algorithm>

#include "sim/cluster/faults.h"
#include "sim/cluster/old_founding.h"
#include "sim/workloads/fetches.h"

namespace queen::sim {
namespace {

constexpr std::uint64_t kClusterStepsMax = 10'000'000;   // more indicates a livelock
constexpr std::int64_t kConvergeUsMax = 60 * kSecondUs;  // a lost snapshot takes 15 s to notice
constexpr std::int64_t kClusterDrainUsMax = 300 * kSecondUs;
constexpr std::int64_t kConvergePollUs = 10 * kMsUs;
// See skip_idle_time(). A sink would lose its lease in a longer pause.
constexpr std::int64_t kRunBetweenSkipsUs = 60 * kMsUs, kSkipWithSinkUsMax = 250 * kMsUs;

class ClusterHistory {
 public:
  ClusterHistory(const HistoryPlan& plan, Trace::Keep keep);
  Verdict run(std::size_t trace_lines);

 private:
  Machines make_machines();
  void make_workloads();
  void run_with_faults();
  void heal();
  void drain();
  void check();
  void converge();
  std::string obstacle_to_convergence();
  void await_workloads(std::string_view what);
  void skip_idle_time();
  void step_until(const std::function<bool()>& done, std::int64_t until_us);

  HistoryPlan plan_;
  Scheduler scheduler_;
  Trace trace_;
  std::unique_ptr<crypto::PayloadCipher> cipher_;
  SimClock outside_clock_{scheduler_, 0};
  SimExecutor network_lane_{scheduler_, outside_clock_, "network"};
  SimExecutor client_lane_{scheduler_, outside_clock_, "clients"};
  SimBucket bucket_;
  Network network_{scheduler_, network_lane_};
  PeerNetwork peers_{scheduler_, outside_clock_, trace_};
  ClusterAccess access_;
  ClusterCounts counts_;
  ClusterObserver observer_{trace_, access_, counts_};
  Machine::World world_{scheduler_, network_lane_, bucket_, trace_, peers_, observer_, counts_};
  Machines machines_ = make_machines();
  MessageModel messages_{trace_};
  CursorModel cursors_{trace_};
  ClientContext clients_{scheduler_, network_, machines_.front()->node(), client_lane_, trace_, &access_};
  Harness harness_{scheduler_, clients_, clients_.node, bucket_,      trace_,
                   messages_,  cursors_, plan_.seed,    cipher_.get()};
  Operator operator_{harness_, world_, machines_};
  FaultInjector faults_{world_, machines_, operator_};
  std::vector<std::unique_ptr<Workload>> workloads_;
  std::int64_t next_skip_us_ = 0;
};

ClusterHistory::ClusterHistory(const HistoryPlan& plan, Trace::Keep keep)
    : plan_(plan),
      scheduler_(plan.seed ^ plan.salt << 48),
      trace_(scheduler_, keep),
      cipher_(plan.encrypted ? std::move(*crypto::PayloadCipher::from_hex(kEncryptionKey)) : nullptr) {
  scheduler_.set_step_us_max(plan_.cluster->step_us_max);
  scheduler_.set_stall_us_max(plan_.stall_us_max);
  bucket_.faults = plan_.bucket;
  bucket_.conditional_writes = Rng(plan_.seed, "conditional writes").chance(50);
  bucket_.draw_paging(plan_.seed);
  peers_.faults = plan_.cluster->network;
  peers_.on_send[0] = std::bind_front(&ClusterObserver::on_send, &observer_);
  world_.on_exit = [this](const SimNode& node) { clients_.reset_connections(node); };
  for (const auto& machine : machines_) access_.nodes.push_back(&machine->node());
  access_.timeout_us = plan_.node.request_us + 100 * kMsUs;
  access_.haste = plan_.cluster->haste;
  if (machines_.size() == 5) counts_.add(ClusterEvent::five_nodes);
}

Machines ClusterHistory::make_machines() {
  plan_.node.cipher = cipher_.get();
  plan_.node.sink = plan_.lake.sink;
  if (upgrades(*plan_.cluster)) plan_.node.broker.raft->data_version_max = machine::kLastReleaseVersion;
  Machines machines;
  for (std::size_t i = 0; i < plan_.cluster->nodes; ++i)
    machines.push_back(
        std::make_unique<Machine>(world_, NodeId{i + 1}, plan_.node, plan_.cluster->drift_ppm[i]));

  // Some clusters that are upgraded come from an even older release, and so begin with the raise.
  constexpr std::uint32_t kSecondRelease = 16;
  if (Rng rng(plan_.seed, "old release"); upgrades(*plan_.cluster) && rng.chance(60))
    found_at_old_version(machines, rng.pick({machine::kDataVersionMin, kSecondRelease}), plan_.seed);
  return machines;
}

// The lake workload drains last, because it waits for the messages that the others push.
void ClusterHistory::make_workloads() {
  if (!plan_.messages.queues.empty()) workloads_.push_back(make_messages(harness_, plan_.messages));
  if (plan_.cluster->fetches) workloads_.push_back(make_fetches(harness_));
  if (plan_.cluster->counters) workloads_.push_back(make_counters(harness_, *plan_.cluster->counters));
  make_state_workloads(harness_, plan_.state, workloads_);
  if (plan_.postgres) workloads_.push_back(make_postgres(harness_, *plan_.postgres));
  if (plan_.mixed)
    workloads_.push_back(make_mixed(harness_, *plan_.mixed, plan_.node));
  else if (plan_.lake.sink && !plan_.postgres)
    workloads_.push_back(make_lake(harness_, plan_.lake));
}

void ClusterHistory::step_until(const std::function<bool()>& done, std::int64_t until_us) {
  while (!trace_.failed() && scheduler_.now_us() < until_us && !done()) {
    for (const auto& machine : machines_) machine->supervise();
    if (scheduler_.steps() > kClusterStepsMax)
      return trace_.violate("progress", "{} steps and no end", scheduler_.steps());
    if (!scheduler_.step()) scheduler_.pass(kMsUs);
  }
}

// A graceful stop blocks this thread, so the faults run as tasks.
void ClusterHistory::run_with_faults() {
  for (const auto& machine : machines_) machine->supervise();
  for (const auto& workload : workloads_) workload->start();
  std::size_t left = plan_.cluster->faults.size();
  for (const ClusterFault& fault : plan_.cluster->faults) {
    network_lane_.post_at(fault.at_us, [this, &fault, &left] {
      faults_.begin(fault);
      --left;
    });
  }
  step_until([&] { return left == 0 && scheduler_.now_us() >= plan_.active_us; }, INT64_MAX);
  if (left > 0) network_lane_.stop();
}

void ClusterHistory::heal() {
  trace_.note("sim", "quiet");
  faults_.heal();
  bucket_.faults = {};
  scheduler_.set_stall_us_max(0);
  harness_.quiet = true;
  step_until([this] { return operator_.idle(); }, scheduler_.now_us() + kConvergeUsMax);
  if (!operator_.idle()) trace_.violate("progress", "the operator still waits for {}", operator_.step());
  converge();
}

// Returns nothing if every node is a ready voter and has applied the whole log of the same leader.
std::string ClusterHistory::obstacle_to_convergence() {
  for (const auto& machine : machines_) {
    const auto health = machine->health();
    if (!health) return fmt::format("node {} is not running", machine->id().value);
    const replica::ClusterStatus& status = *health->cluster;
    const bool level = health->applied == observer_.applied() && status.last.value == health->applied;
    if (health->ready && level && status.leader == observer_.leader() &&
        status.membership.voters() == machines_.size()) {
      const std::string file = machine->damaged() ? unreadable_log_file(machine->disk()) : "";
      if (file.empty() && health->damaged.empty()) continue;
      return fmt::format("node {} has not repaired {}", machine->id().value,
                         file.empty() ? health->damaged.front().path : file);
    }
    return fmt::format(
        "node {} is {} with leader {} and problem {}, and has applied {} of its {} entries; {} were applied",
        machine->id().value, name_of(status.role), status.leader.value, name_of(status.problem),
        health->applied, status.last.value, observer_.applied());
  }
  return {};
}

void ClusterHistory::converge() {
  const std::int64_t until_us = scheduler_.now_us() + kConvergeUsMax;
  while (!trace_.failed()) {
    const std::string obstacle = obstacle_to_convergence();
    if (obstacle.empty()) return trace_.note("sim", "converged at entry {}", observer_.applied());
    if (scheduler_.now_us() >= until_us) return trace_.violate("the cluster converges", "{}", obstacle);
    step_until([] { return false; }, scheduler_.now_us() + kConvergePollUs);
  }
}

// Heartbeats would take most of the CPU time while the clients only wait for leases and timers. So the whole
// world pauses until the next client wakes up.
void ClusterHistory::skip_idle_time() {
  const Lane& clients = *client_lane_.shared_lane();
  if (scheduler_.now_us() < next_skip_us_ || !clients_.waiting.empty() || !clients.ready.empty() ||
      clients.timers.empty())
    return;
  const std::int64_t idle_us = clients.timers.begin()->first - scheduler_.now_us();
  if (idle_us < kRunBetweenSkipsUs) return;
  scheduler_.pass(plan_.lake.sink ? std::min(idle_us, kSkipWithSinkUsMax) : idle_us);
  next_skip_us_ = scheduler_.now_us() + kRunBetweenSkipsUs;
}

void ClusterHistory::await_workloads(std::string_view what) {
  const auto ended = [this] { return std::ranges::all_of(workloads_, &Workload::ended); };
  step_until(
      [&] {
        if (ended()) return true;
        skip_idle_time();
        return false;
      },
      scheduler_.now_us() + kClusterDrainUsMax);
  if (!ended()) trace_.violate("progress", "{} not drained", what);
  converge();
}

void ClusterHistory::drain() {
  await_workloads("clients");
  access_.haste = 1;
  for (const auto& workload : workloads_) {
    if (trace_.failed()) return;
    workload->drain();
    await_workloads(workload->name());
  }
  const auto completed = [this] {
    return std::ranges::all_of(access_.nodes, [](SimNode* node) { return node->open_calls() == 0; });
  };
  step_until(completed, scheduler_.now_us() + kConvergeUsMax);
  if (!completed()) trace_.violate("callbacks run once", "a call is still open");
  converge();
}

// The workloads check the first node. The others have the same rows, but logs of their own.
void ClusterHistory::check() {
  if (trace_.failed()) return;
  observer_.compare_stores();
  for (auto node = access_.nodes.rbegin(); node != access_.nodes.rend(); ++node) messages_.check(**node);
  for (const auto& workload : workloads_) {
    if (trace_.failed()) return;
    workload->check();
  }
}

Verdict ClusterHistory::run(std::size_t trace_lines) {
  make_workloads();
  run_with_faults();
  if (!trace_.failed()) heal();
  if (!trace_.failed()) drain();
  check();
  if (plan_.cluster->final_crash && !trace_.failed()) {
    for (const auto& machine : machines_) machine->crash({.loss = PowerLoss::arbitrary});
    converge();
    check();
  }
  if (plan_.mixed && !trace_.failed()) {
    for (const auto& machine : machines_) {
      machine->crash({.loss = PowerLoss::none});
      machine->supervise();
    }
    workloads_.back()->after_stop();
  }
  Verdict verdict;
  for (const auto& machine : machines_) {
    for (const auto& [path, bytes] : machine->disk().files()) scheduler_.mix(path + bytes);
    verdict.boots += machine->node().boots();
  }
  for (const auto& [key, bytes] : bucket_.objects()) scheduler_.mix(key + *bytes);
  verdict.digest = scheduler_.digest();
  verdict.rule = trace_.rule();
  verdict.what = trace_.what();
  if (trace_.keeps()) verdict.trace = trace_.tail(trace_lines);
  verdict.steps = scheduler_.steps();
  verdict.messages = messages_.messages();
  verdict.calls = harness_.calls;
  verdict.responses = harness_.responses;
  verdict.sink_scenarios = harness_.sink_scenarios;
  verdict.control_counts = harness_.control_counts;
  verdict.cluster_counts = counts_;
  verdict.mixed_counts = harness_.mixed_counts;
  verdict.virtual_us = scheduler_.now_us();
  return verdict;
}

}  // namespace

Verdict run_cluster_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines) {
  ClusterHistory history(plan, keep);
  return history.run(trace_lines);
}

}  // namespace queen::sim
