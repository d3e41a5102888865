#include "sim/placement/resizer.h"

#include "broker/cluster_service.h"
#include "placement/balancer.h"

namespace queen::sim {
namespace {

using placement::ReplicaState;
using ChangeKind = replica::MemberChange::Kind;

constexpr std::int64_t kResizerPollUs = 30 * kMsUs;

Task<bool> try_draining(SimHost& host, NodeId id, bool draining) {
  const auto done = co_await host.agent()->set_draining(id, draining);
  if (!done) host.machine().node().env().trace.note("operator", "{}", done.error().error);
  co_return done.has_value();
}

Task<bool> try_change(SimHost& host, ChangeKind kind, NodeId id) {
  const replica::MemberChange change{
      kind, {id}, fmt::format("node-{}:7400", id.value), fmt::format("node-{}:6632", id.value)};
  if (!host.agent()->check(change)) co_return false;
  SimNode& node = host.machine().node();
  const auto result = co_await completion<replica::MemberChangeResult>([&](auto done) {
    node.broker().cluster()->replication().change_members(change, node.clock().mono_us() + kSecondUs,
                                                          std::move(done));
  });
  if (!result.ok()) node.env().trace.note("operator", "{}", result.error);
  co_return result.ok() || result.code == ErrorCode::already_voter;
}

bool is_in_doubt(SimNode* node) {
  return *node->alive() &&
         node->broker().cluster()->replication().status().problem == replica::Problem::log_in_doubt;
}

}  // namespace

// After a torn write an election needs every voter, so the operator then repairs the dead node.
Task<void> Resizer::poll(std::string what) {
  if (std::exchange(step_, what) != what) stage_.trace.note("operator", "waits for {}", what);
  for (const PlacementStage::Group& group : stage_.groups)
    if (dead_ != nullptr && std::ranges::any_of(group.access.nodes, is_in_doubt))
      std::exchange(dead_, nullptr)->machine().release();
  return sleep_for(stage_.client_lane, kResizerPollUs);
}

// An attempt is destroyed with its process.
Task<void> Resizer::repeat(std::string what, std::function<Task<bool>(SimHost&)> attempt) {
  for (const auto done = std::make_shared<bool>(); !*done;) {
    SimHost& host = *members_[rng_.below(members_.size())];
    if (done.use_count() == 1 && host.agent() != nullptr &&
        host.machine().health().value_or(broker::Health{}).ready)
      start(attempt(host), [done](bool succeeded) { *done = succeeded; });
    co_await poll(what);
  }
}

Task<void> Resizer::set_draining(NodeId id, bool draining) {
  return repeat(fmt::format("draining={} of node {}", draining, id.value),
                [=](SimHost& host) { return try_draining(host, id, draining); });
}

Task<void> Resizer::change_members(ChangeKind kind, NodeId id) {
  return repeat(fmt::format("{} of node {}", boost::describe::enum_to_string(kind, ""), id.value),
                [=](SimHost& host) { return try_change(host, kind, id); });
}

std::string Resizer::obstacle_to_rest() {
  for (SimHost* host : members_) {
    const std::uint64_t id = host->machine().id().value;
    if (host->agent() == nullptr) return fmt::format("node {} to run", id);
    const auto view = host->agent()->view();
    if (view->map.revision != stage_.map.revision || view->reports.size() != members_.size() ||
        view->map.nodes.size() != members_.size())
      return fmt::format("node {} to know the cluster", id);
    for (std::size_t group = 1; group < stage_.groups.size(); ++group) {
      const placement::Replica* own = view->map.groups[group].on(view->self);
      const placement::ReplicaReport* report = view->report(view->self)->of(group);
      if (own == nullptr ? report != nullptr
                         : own->state != ReplicaState::active || report == nullptr || !report->ready)
        return fmt::format("group {} on node {}, which is {}", group, id,
                           own ? boost::describe::enum_to_string(own->state, "") : "not listed");
    }
  }
  const auto view = members_.front()->agent()->view();
  for (const placement::NodeReport& node : view->reports)
    if (!std::ranges::all_of(node.replicas, &placement::ReplicaReport::ready) ||
        node.zone != view->map.node(node.id)->zone)
      return "reports";
  const placement::Plan next = placement::plan(*view);
  for (const std::string& blocked : next.blocked)
    if (!blocked.empty()) return blocked;
  return next.map == view->map ? "" : "a move";
}

Task<void> Resizer::await_rest() {
  for (std::string obstacle; !(obstacle = obstacle_to_rest()).empty();) co_await poll(obstacle);
}

bool Resizer::is_founded_everywhere(std::size_t group) const {
  const placement::GroupEntry& entry = stage_.map.groups[group];
  const auto lacks_copy = [&](SimHost* host) {
    const placement::Replica* listed = entry.on(host->machine().id());
    if (listed == nullptr || listed->state != ReplicaState::active) return false;
    if (host->agent() == nullptr) return true;

    const auto view = host->agent()->view();
    const placement::NodeReport* node = view->report(view->self);
    const placement::ReplicaReport* report = node != nullptr ? node->of(group) : nullptr;
    return report == nullptr || !report->ready;
  };
  return entry.founded && std::ranges::none_of(members_, lacks_copy);
}

Task<void> Resizer::run() {
  for (std::size_t i = 0; i < kFounders; ++i) members_.push_back(&hosts_[i]);
  if (rng_.chance(80)) co_await await_rest();
  for (std::size_t i = kFounders; i < hosts_.size(); ++i) co_await add(hosts_[i]);
  // A group is founded only by all of its first nodes, and one of them has no vote until it has a copy. So no
  // node may be lost before that.
  for (std::size_t group = 1; group < stage_.groups.size(); ++group)
    while (!is_founded_everywhere(group)) co_await poll("the founding");
  for (const Order order : stage_.plan.placement->orders) {
    ++orders_begun_;
    auto work = order == Order::empty ? empty() : drain(order);
    co_await std::move(work);
  }
}

Task<void> Resizer::add(SimHost& host) {
  Machine& machine = host.machine();
  if (machine.id().value == kStandbyNode) stage_.counts.add(ClusterEvent::standby);
  machine.settings().join = true;
  machine.release();
  co_await change_members(ChangeKind::add_learner, machine.id());
  members_.push_back(&host);
}

bool Resizer::holds(NodeId id, ReplicaState state) const {
  return std::ranges::any_of(stage_.map.groups, [&](const auto& group) {
    return group.on(id) != nullptr && group.on(id)->state == state;
  });
}

SimHost& Resizer::choose(Order order) {
  std::vector<SimHost*> all = members_;
  std::erase_if(all, [](SimHost* host) { return host->machine().id().value == kStandbyNode; });
  std::ranges::rotate(all, all.begin() + rng_.between(0, std::ssize(all) - 1));
  const bool receiver = order == Order::drain_receiver || rng_.chance(20);
  return *std::ranges::max(all, {}, [&](SimHost* host) {
    return holds(host->machine().id(), receiver ? ReplicaState::joining : ReplicaState::active);
  });
}

Task<void> Resizer::drain(Order order) {
  if (order != Order::drain_receiver && rng_.chance(25)) co_await await_rest();
  co_await sleep_for(stage_.client_lane, rng_.between(0, 600 * kMsUs));
  SimHost& host = choose(order);
  Machine& machine = host.machine();
  const NodeId id = machine.id();
  if (holds(id, ReplicaState::joining)) stage_.counts.add(ClusterEvent::drain_of_receiver);
  if (order == Order::drain_dead) {
    stage_.counts.add(ClusterEvent::drain_of_dead);
    machine.hold();
    machine.crash({});
    dead_ = &host;
  }
  co_await set_draining(id, true);
  if (order == Order::cancel_drain) {
    stage_.counts.add(ClusterEvent::drain_cancelled);
    co_await sleep_for(stage_.client_lane, rng_.between(0, 500 * kMsUs));
    co_return co_await set_draining(id, false);
  }
  const std::string what = fmt::format("the drain of node {}", id.value);
  while (holds(id, ReplicaState::joining) || holds(id, ReplicaState::active) ||
         holds(id, ReplicaState::leaving) || (dead_ == nullptr && holds(id, ReplicaState::removed)))
    co_await poll(what);
  if (dead_ != nullptr) {
    co_await sleep_for(stage_.client_lane, stage_.plan.placement->dead_us);
    // By removing a dead node, the operator declares that its replicas are destroyed.
    for (std::size_t group = 1; group < stage_.groups.size(); ++group)
      for (const char* suffix : {"", ".removed"})
        if (const auto path = stage_.tenants.directory_of(kDataDirectory, group) + suffix;
            machine.disk().exists(path).value_or(false))
          machine.disk().lose_file(path);
  }
  std::erase(members_, &host);
  co_await change_members(ChangeKind::remove, id);
  dead_ = nullptr;
  machine.hold();
  machine.crash({});
  stage_.counts.add(ClusterEvent::drain);
}

// No other node is lost until this one has its data again.
Task<void> Resizer::empty() {
  co_await sleep_for(stage_.client_lane, rng_.between(0, 600 * kMsUs));
  Machine& machine = choose(Order::empty).machine();
  machine.hold();
  machine.crash({});
  while (!machine.down()) co_await poll("a node to empty");
  machine.replace_disk(disk::RamDisk());
  broker::claim_groups(machine.disk(), kDataDirectory, stage_.tenants).value();
  machine.release();
  stage_.counts.add(ClusterEvent::node_emptied);
  co_await await_rest();
}

}  // namespace queen::sim
