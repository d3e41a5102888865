#include "sim/placement/history.h"

#include "sim/cluster/faults.h"
#include "sim/placement/resizer.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kObstacleUsMax = 90 * kSecondUs, kObstaclePollUs = 30 * kMsUs;

// The clients of one group. A broker serves any tenant, so they all use the default one.
struct Audience {
  Audience(PlacementStage& stage, ClusterAccess& access, std::uint64_t seed)
      : messages(stage.trace),
        cursors(stage.trace),
        clients{stage.scheduler,   stage.network, *access.nodes.front(),
                stage.client_lane, stage.trace,   &access},
        harness{stage.scheduler, clients, clients.node, stage.bucket,      stage.trace,
                messages,        cursors, seed,         stage.cipher.get()} {}

  MessageModel messages;
  CursorModel cursors;
  ClientContext clients;
  Harness harness;
};

class PlacementHistory {
 public:
  PlacementHistory(const HistoryPlan& plan, Trace::Keep keep);
  Verdict run(std::size_t trace_lines);

 private:
  void make_workloads();
  void route(std::size_t group, ClientRequest request, Delivery reset);
  void await(const std::function<std::string()>& obstacle);
  void await_workloads();
  std::string obstacle_to_convergence();
  void resize_with_faults();
  void check_spread();
  void check_data();
  void kill_all();

  PlacementStage stage_;
  const HistoryPlan& plan_ = stage_.plan;
  Scheduler& scheduler_ = stage_.scheduler;
  Trace& trace_ = stage_.trace;
  Machine::World world_{scheduler_,   stage_.network_lane, stage_.bucket,
                        trace_,       stage_.peers,        stage_.groups.front().observer,
                        stage_.counts};
  Machines machines_;
  SimHosts hosts_;
  std::deque<Audience> audiences_;  // by group
  std::optional<Operator> operator_;
  std::optional<FaultInjector> faults_;
  Resizer resizer_{stage_, hosts_};
  Tasks resizing_{stage_.client_lane};
  std::vector<std::unique_ptr<Workload>> workloads_;
};

PlacementHistory::PlacementHistory(const HistoryPlan& plan, Trace::Keep keep) : stage_(plan, keep) {
  NodePlan node = plan.node;
  node.cipher = stage_.cipher.get();
  node.directory = stage_.tenants.directory_of(kDataDirectory, placement::kDirectoryGroup);
  for (std::size_t i = 0; i < plan.cluster->nodes; ++i) {
    machines_.push_back(std::make_unique<Machine>(world_, NodeId{i + 1}, node, plan.cluster->drift_ppm[i]));
    machines_.back()->settings().standby = i + 1 == kStandbyNode;
    hosts_.emplace_back(stage_, *machines_.back());
    broker::claim_groups(machines_.back()->disk(), kDataDirectory, stage_.tenants).value();
    if (i >= kFounders) machines_.back()->hold();
  }
  for (std::size_t group = 0; group < stage_.groups.size(); ++group) {
    ClusterAccess& access = stage_.groups[group].access;
    if (group > 0) access.route = std::bind_front(&PlacementHistory::route, this, group);
    audiences_.emplace_back(stage_, access, plan.seed ^ group << 40);
  }
  world_.on_exit = [this](const SimNode& dead) { audiences_[kDefaultGroup].clients.reset_connections(dead); };
  faults_.emplace(world_, machines_, operator_.emplace(audiences_.front().harness, world_, machines_));
  make_workloads();
}

// The lake workload drains last, because it waits for the messages that the others push.
void PlacementHistory::make_workloads() {
  Harness& mirrored = audiences_[kDefaultGroup].harness;
  if (plan_.state.kafka) workloads_.push_back(make_kafka(mirrored, *plan_.state.kafka));
  for (std::size_t group = 1; group < audiences_.size(); ++group) {
    Harness& harness = audiences_[group].harness;
    if (!plan_.messages.queues.empty() && !(plan_.mixed && group == kDefaultGroup))
      workloads_.push_back(make_messages(harness, plan_.messages));
    if (plan_.cluster->counters) workloads_.push_back(make_counters(harness, *plan_.cluster->counters));
  }
  if (plan_.mixed) {
    NodePlan settings = plan_.node;
    settings.cipher = stage_.cipher.get();
    settings.sink = plan_.lake.sink;
    workloads_.push_back(make_mixed(mirrored, *plan_.mixed, std::move(settings)));
  } else if (plan_.lake.sink) {
    workloads_.push_back(make_lake(mirrored, plan_.lake));
  }
}

void PlacementHistory::route(std::size_t group, ClientRequest request, Delivery reset) {
  std::vector<SimHost*> running;
  for (SimHost& host : hosts_)
    if (host.agent() != nullptr) running.push_back(&host);
  if (!running.empty())
    running[scheduler_.rng().below(running.size())]->accept(group, std::move(request), std::move(reset));
}

// Runs until `obstacle` returns nothing.
void PlacementHistory::await(const std::function<std::string()>& obstacle) {
  const std::int64_t until_us = scheduler_.now_us() + kObstacleUsMax;
  for (std::string what; !trace_.failed() && !(what = obstacle()).empty();) {
    if (scheduler_.now_us() > until_us) return trace_.violate("progress", "still waiting for {}", what);
    for (const std::int64_t next_us = scheduler_.now_us() + kObstaclePollUs;
         scheduler_.now_us() < next_us && !trace_.failed();) {
      for (const auto& machine : machines_) machine->supervise();
      if (!scheduler_.step()) scheduler_.pass(kMsUs);
    }
    stage_.observe_all();
  }
}

void PlacementHistory::await_workloads() {
  await([this] {
    const auto busy = std::ranges::find(workloads_, false, &Workload::ended);
    return busy == workloads_.end() ? obstacle_to_convergence() : std::string((*busy)->name());
  });
}

std::string PlacementHistory::obstacle_to_convergence() {
  if (std::string obstacle = resizer_.obstacle_to_rest(); !obstacle.empty()) return obstacle;
  for (std::size_t number = 0; number < stage_.groups.size(); ++number) {
    const PlacementStage::Group& group = stage_.groups[number];
    const std::size_t members =
        number == 0 ? resizer_.members().size() : kFounders + (hosts_.size() == kStandbyNode ? 1 : 0);
    // The directory group keeps a voter that it gained during a drain that was cancelled.
    if (group.membership.members.size() != members || group.membership.voters() < kFounders)
      return fmt::format("the membership of group {}", number);
    for (const replica::Member& member : group.membership.members) {
      SimHost& host = hosts_[member.id.value - 1];
      if (!host.machine().health() || !host.replica(number).up() ||
          host.replica(number).broker().admin().health().applied != group.observer.applied())
        return fmt::format("node {} to apply the log of group {}", member.id.value, number);
    }
  }
  return {};
}

void PlacementHistory::resize_with_faults() {
  for (const auto& workload : workloads_) workload->start();
  resizing_.start(resizer_.run());
  std::int64_t last_fault_us = 0;
  const auto schedule = [&](const ClusterFault& fault, std::int64_t at_us) {
    last_fault_us = std::max(last_fault_us, at_us);
    stage_.network_lane.post_at(at_us, [this, &fault] { faults_->begin(fault); });
  };
  for (const ClusterFault& fault : plan_.cluster->faults)
    if (fault.at_us < kLastOrderUs) schedule(fault, fault.at_us);
  await([this] { return resizer_.began_last_order() ? "" : "the operator: " + resizer_.step(); });
  for (const ClusterFault& fault : plan_.cluster->faults)
    if (fault.at_us >= kLastOrderUs) schedule(fault, scheduler_.now_us() + fault.at_us - kLastOrderUs);
  await([&] {
    return !resizing_.ended() || scheduler_.now_us() < last_fault_us + kObstaclePollUs
               ? "the operator: " + resizer_.step()
               : "";
  });
  trace_.note("sim", "quiet");
  faults_->heal();
  stage_.bucket.faults = {};
  scheduler_.set_stall_us_max(0);
  for (Audience& audience : audiences_) audience.harness.quiet = true;
  await_workloads();
}

// Uses the memberships and the disks, not the map.
void PlacementHistory::check_spread() {
  const auto zone_of = [this](NodeId id) { return plan_.placement->zones[id.value - 1]; };
  std::map<NodeId, int> counts;
  std::set<std::string> zones;
  for (const replica::Member& member : stage_.groups.front().membership.members) {
    counts[member.id] = 0;
    zones.insert(zone_of(member.id));
  }
  for (std::size_t group = 1; group < stage_.groups.size(); ++group) {
    const replica::Membership& membership = stage_.groups[group].membership;
    std::set<std::string> used;
    for (const replica::Member& member : membership.members) {
      ++counts[member.id];
      used.insert(zone_of(member.id));
    }
    if (used != zones)
      trace_.violate("zones end apart", "group {} is in {} of {}", group, used.size(), zones.size());
    for (const auto& machine : machines_)
      for (const disk::DirEntry& entry : machine->disk()
                                             .list(fmt::format("{}/groups", kDataDirectory))
                                             .value_or(std::vector<disk::DirEntry>()))
        if (entry.name.starts_with(fmt::format("g{}", group)) && membership.find(machine->id()) == nullptr)
          trace_.violate("only members keep files", "node {} has {}", machine->id().value, entry.name);
  }
  for (const auto& [one, more] : counts)
    for (const auto& [other, fewer] : counts)
      if (zone_of(one) == zone_of(other) && more > fewer + 1)
        trace_.violate("replicas end evenly spread", "node {} has {}, and node {} has {}", one.value, more,
                       other.value, fewer);
}

void PlacementHistory::check_data() {
  for (PlacementStage::Group& group : stage_.groups)
    std::erase_if(group.access.nodes, std::not_fn(&SimNode::up));
  for (const auto& workload : workloads_) {
    workload->drain();
    await_workloads();
    if (trace_.failed()) return;
  }
  for (std::size_t group = 0; group < stage_.groups.size(); ++group) {
    stage_.groups[group].observer.compare_stores();
    for (SimNode* node : stage_.groups[group].access.nodes) audiences_[group].messages.check(*node);
  }
  for (const auto& workload : workloads_)
    if (!trace_.failed()) workload->check();
}

void PlacementHistory::kill_all() {
  for (const auto& machine : machines_) {
    machine->crash({.loss = PowerLoss::none});
    machine->disk().power_off_after(0);
    machine->supervise();
  }
}

Verdict PlacementHistory::run(std::size_t trace_lines) {
  resize_with_faults();
  if (!trace_.failed()) check_spread();
  if (!trace_.failed()) check_data();
  if (plan_.mixed && !trace_.failed()) {
    kill_all();
    workloads_.back()->after_stop();
  }
  Verdict verdict;
  if (trace_.keeps()) verdict.trace = trace_.tail(trace_lines);
  for (const auto& machine : machines_) {
    for (const auto& [path, bytes] : machine->disk().files()) scheduler_.mix(path + bytes);
    verdict.boots += machine->node().boots();
  }
  for (const auto& [key, bytes] : stage_.bucket.objects()) scheduler_.mix(key + *bytes);
  kill_all();
  for (const Audience& audience : audiences_) {
    verdict.messages += audience.messages.messages();
    verdict.calls += audience.harness.calls;
    verdict.responses += audience.harness.responses;
  }
  verdict.digest = scheduler_.digest();
  verdict.rule = trace_.rule();
  verdict.what = trace_.what();
  verdict.steps = scheduler_.steps();
  verdict.sink_scenarios = audiences_[kDefaultGroup].harness.sink_scenarios;
  verdict.mixed_counts = audiences_[kDefaultGroup].harness.mixed_counts;
  verdict.cluster_counts = stage_.counts;
  verdict.virtual_us = scheduler_.now_us();
  return verdict;
}

}  // namespace

Verdict run_placement_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines) {
  PlacementHistory history(plan, keep);
  return history.run(trace_lines);
}

}  // namespace queen::sim
