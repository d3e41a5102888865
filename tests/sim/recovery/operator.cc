// GCC 12 destroys the temporaries of a co_await expression twice, so the arguments here have names.
#include "sim/recovery/operator.h"

#include <fmt/ranges.h>

#include <boost/describe/enum_to_string.hpp>

#include "broker/cluster_service.h"
#include "replica/join.h"

namespace queen::sim {
namespace {

using replica::MemberChange;
using replica::MemberChangeResult;

constexpr std::int64_t kOutcomePollUs = 2 * kMsUs, kCommandRetryUs = 50 * kMsUs;
constexpr std::int64_t kUntilHealedUs = 3600 * kSecondUs;
constexpr std::int64_t kPatienceUs =
    2 * kSecondUs;  // how long a step waits for something that may not happen

std::string describe_plan(const replica::RecoveryPlan& plan) {
  std::string text = "reached";
  for (const NodeId node : plan.reached) text += fmt::format(" {}", node.value);

  for (const replica::GroupPlan& group : plan.groups) {
    text += fmt::format("; group {}: {}, {} choices", group.group,
                        boost::describe::enum_to_string(group.finding, ""), group.choices.size());
    if (!group.kept) continue;
    text +=
        fmt::format(", keep {} on node {} at entry {}{}", name_of(group.kept->history),
                    group.kept->node.value, group.kept->entry.value, group.kept->set_aside ? " (aside)" : "");
    for (const replica::Loss& loss : group.kept->losses)
      text += fmt::format(", lose {} to {} of {}", loss.from.value, loss.to.value, name_of(loss.history));
  }
  return text;
}

bool knows_of_a_plan(Machine& machine) {
  const replica::HistoryStore* store = machine.settings().histories;
  return store != nullptr && std::ranges::any_of(store->histories(0).known, &replica::History::given_up);
}

Task<MemberChangeResult> change_on(SimNode& node, MemberChange change) {
  co_return co_await completion<MemberChangeResult>([&](auto done) {
    node.broker().cluster()->replication().change_members(change, node.clock().mono_us() + 500 * kMsUs,
                                                          std::move(done));
  });
}

MemberChange change_for(MemberChange::Kind kind, NodeId node) {
  MemberChange change;
  change.kind = kind;
  change.ids = {node};
  return change;
}

}  // namespace

bool changes_a_group(const replica::RecoveryPlan& plan) {
  return std::ranges::any_of(plan.groups,
                             [](const replica::GroupPlan& group) { return group.kept.has_value(); });
}

// Returns nullopt if the process that runs `task` ends first, which destroys it.
template <class T>
Task<std::optional<T>> RecklessOperator::outcome_of(Task<T> task) {
  const auto outcome = std::make_shared<std::optional<T>>();
  start(std::move(task), [outcome](T value) { outcome->emplace(std::move(value)); });
  while (!*outcome && outcome.use_count() > 1) co_await site_.sleep(kOutcomePollUs);
  co_return std::move(*outcome);
}

std::vector<NodeId> RecklessOperator::nodes() const {
  std::vector<NodeId> ids;
  for (std::uint64_t id = 1; id <= started_; ++id)
    if (!removed_.contains(NodeId{id})) ids.push_back(NodeId{id});
  return ids;
}

Task<void> RecklessOperator::run_script() {
  for (const RecoveryStep& step : site_.script().steps) {
    co_await site_.sleep(step.after_us);
    site_.stage.trace.note("fault", "{}", to_string(step));

    ++steps_running_;
    const auto ended = std::make_shared<bool>();
    start(run_step(step), [this, ended] {
      --steps_running_;
      *ended = true;
    });
    while (!step.overlaps && !*ended) co_await site_.sleep(kMsUs);
  }

  while (!idle()) co_await site_.sleep(kOutcomePollUs);
  co_await site_.sleep(300 * kMsUs);  // for what the last step has set off
  heal();
  site_.stage.peers.faults = {};
  for (const auto& machine : site_.machines) machine->heal();
}

Task<void> RecklessOperator::run_step(RecoveryStep step) {
  using Kind = RecoveryStep::Kind;
  const Kind kind = step.kind;
  if (kind == Kind::heal || kind == Kind::partition) heal();
  if (kind == Kind::heal) co_return;

  const NodeId first{step.nodes.front()}, last{step.nodes.back()};
  switch (kind) {
    case Kind::crash:
      for (const std::uint64_t id : step.nodes) crash(NodeId{id}, step);
      co_return;
    case Kind::stall:
      for (const std::uint64_t id : step.nodes)
        site_.machine(NodeId{id}).stall(SimHistories::kThread, step.us);
      co_return;
    case Kind::lose_disks:
      co_return co_await lose_disks(step.nodes);
    case Kind::await_news:
      co_return co_await await_news(step.nodes);
    case Kind::recover:
    case Kind::keep:
      co_return co_await recover(step);
    case Kind::discard:
      co_return co_await discard(first);
    case Kind::refuse_boot:
      co_return co_await refuse_boot(first);
    case Kind::join:
      co_return start_joiner();
    case Kind::remove:
      co_return co_await remove(first, last);
    case Kind::move:
      co_return co_await move(first, last);
    default:
      co_return cut_off(step);
  }
}

void RecklessOperator::cut_off(const RecoveryStep& step) {
  using enum RecoveryStep::Links;
  for (const std::uint64_t id : step.nodes) {
    for (const auto& other : site_.machines) {
      if (std::ranges::count(step.nodes, other->id().value) > 0) continue;
      if (step.links != incoming) site_.stage.peers.cut(NodeId{id}, other->id(), kUntilHealedUs);
      if (step.links != outgoing) site_.stage.peers.cut(other->id(), NodeId{id}, kUntilHealedUs);
    }
  }
}

void RecklessOperator::heal() {
  site_.stage.peers.heal();
  site_.stage.peers.faults = site_.stage.plan.cluster->network;
}

void RecklessOperator::crash(NodeId node, const RecoveryStep& step) {
  if (taken_.contains(node)) return;
  site_.machine(node).crash(
      {.changes = step.changes, .within_us = 400 * kMsUs, .loss = step.loss, .down_us = step.us});
}

Task<void> RecklessOperator::await_news(std::vector<std::uint64_t> ids) {
  const auto knows = [this](std::uint64_t id) { return knows_of_a_plan(site_.machine(NodeId{id})); };
  const std::int64_t until_us = site_.now_us() + kPatienceUs;
  while (site_.now_us() < until_us && std::ranges::none_of(ids, knows)) co_await site_.sleep(kMsUs);
}

Task<std::optional<RecklessOperator::Printed>> RecklessOperator::print(NodeId node,
                                                                       std::vector<replica::Keep> keeps) {
  replica::HistoryService* service = site_.machine(node).history_service();
  if (service == nullptr) co_return std::nullopt;

  WriteLedger::Sighting before = ledger_.sight();
  auto command = outcome_of(service->recover(keeps, ""));
  const auto result = co_await std::move(command);
  if (!result) co_return std::nullopt;

  site_.stage.trace.note("operator", "node {} plans: {}", node.value,
                         *result ? describe_plan((*result)->plan) : result->error().what);
  if (!*result) co_return std::nullopt;
  co_return Printed{
      .node = node, .keeps = std::move(keeps), .plan = (*result)->plan, .before = std::move(before)};
}

// The ledger gets the plan that was printed, because the operator has agreed to no other.
Task<bool> RecklessOperator::confirm(Printed printed) {
  replica::HistoryService* service = site_.machine(printed.node).history_service();
  if (service == nullptr) co_return false;

  auto command = outcome_of(service->recover(printed.keeps, printed.plan.digest));
  const auto result = co_await std::move(command);
  const bool responded = result && *result, applied = responded && (*result)->applied;
  const Errc error = result && !responded ? result->error().code : Errc::unavailable;
  site_.stage.trace.note("operator", "confirms on node {}: {}", printed.node.value,
                         !result      ? "it died"
                         : !responded ? result->error().what
                         : applied    ? "done"
                                      : "outdated");

  // After a conflict in one group, the others may have been recovered.
  const bool unknown =
      !responded && (error == Errc::unavailable || (error == Errc::conflict && site_.placed()));
  if (applied || unknown) ledger_.on_confirmed(printed.plan, printed.before, WriteLedger::Certain{applied});

  ClusterCounts& counts = site_.stage.counts;
  if (!applied && !unknown) counts.add(ClusterEvent::plan_outdated);
  for (const replica::GroupPlan& group : printed.plan.groups) {
    if (!applied || !group.kept) continue;
    counts.add(group.finding == replica::Finding::chosen ? ClusterEvent::history_chosen
                                                         : ClusterEvent::recovery);
    if (group.kept->set_aside) counts.add(ClusterEvent::aside_copy_chosen);
    if (!group.order.promoted.empty()) counts.add(ClusterEvent::takeover);
  }
  co_return applied;
}

replica::Keep RecklessOperator::choose(const replica::GroupPlan& group) {
  return {.group = group.group, .history = name_of(group.choices[rng_.below(group.choices.size())].history)};
}

Task<void> RecklessOperator::recover(RecoveryStep step) {
  const NodeId node{step.nodes.front()};
  std::vector<replica::Keep> keeps;
  std::optional<Printed> printed = co_await print(node, keeps);
  if (!printed) co_return;

  for (const replica::GroupPlan& group : printed->plan.groups)
    if (step.kind == RecoveryStep::Kind::keep && !group.choices.empty()) keeps.push_back(choose(group));
  if (!keeps.empty()) printed = co_await print(node, keeps);
  if (!printed || !changes_a_group(printed->plan)) co_return;

  co_await site_.sleep(step.us);
  for (const replica::GroupPlan& group : printed->plan.groups) {
    if (!group.kept || step.changes == 0) continue;
    crash(group.kept->node, step);
    site_.stage.counts.add(ClusterEvent::recovery_crash);
  }
  co_await confirm(*printed);
}

// Advice cannot allow for a disk that is lost after it was given, so it is then dropped.
Task<void> RecklessOperator::discard(NodeId node) {
  const std::vector<replica::Keep> none;
  const std::optional<Printed> printed = co_await print(node, none);
  if (!printed || printed->before.emptied_disks != ledger_.emptied_disks()) co_return;

  std::vector<std::string> names;
  for (const replica::Leftover& copy : printed->plan.set_aside)
    if (copy.contained) ledger_.on_discarding(names.emplace_back(copy.name));

  for (const std::string& name : names) {
    replica::HistoryService* service = site_.machine(node).history_service();
    if (service == nullptr) break;
    site_.stage.trace.note("operator", "discards {}", name);
    auto command = outcome_of(service->discard(name));
    const auto deleted = co_await std::move(command);
    if (deleted && *deleted) site_.stage.counts.add(ClusterEvent::copy_discarded);
  }
  ledger_.check_kept();
}

Task<void> RecklessOperator::take_down(std::vector<NodeId> nodes) {
  for (const NodeId node : nodes) {
    taken_.insert(node);
    site_.machine(node).hold();
    site_.machine(node).crash({.loss = PowerLoss::none});
  }
  const auto is_down = [this](NodeId node) { return site_.machine(node).down(); };
  while (!std::ranges::all_of(nodes, is_down)) co_await site_.sleep(kMsUs);
}

void RecklessOperator::empty_disk(NodeId node) {
  site_.stage.trace.note("operator", "the disk of node {} is emptied", node.value);
  site_.empty_disk(site_.machine(node));
  ledger_.on_emptied(node);

  if (removed_.contains(node)) return;
  if (node.value <= site_.script().founders) return restart(node);
  start(join(node, node));
}

void RecklessOperator::restart(NodeId node) {
  taken_.erase(node);
  site_.machine(node).release();
}

Task<void> RecklessOperator::lose_disks(std::vector<std::uint64_t> ids) {
  std::vector<NodeId> nodes;
  for (const std::uint64_t id : ids)
    if (!taken_.contains(NodeId{id})) nodes.push_back(NodeId{id});

  co_await take_down(nodes);
  ledger_.on_losing(nodes);
  for (const NodeId node : nodes) empty_disk(node);
}

// Follows what a node does when its boot is refused for damage. The files are in fact intact, so the node
// starts again if it advises keeping them.
Task<void> RecklessOperator::refuse_boot(NodeId node) {
  if (taken_.contains(node)) co_return;
  const std::vector<NodeId> nodes{node};
  co_await take_down(nodes);

  const std::size_t emptied_before = ledger_.emptied_disks();
  auto histories = site_.machine(node).open_histories().value();
  auto command = outcome_of(histories->service().survey());
  const auto survey = co_await std::move(command);
  histories.reset();

  const bool advised = survey && *survey && replica::is_replaceable(**survey, node);
  if (!advised || emptied_before != ledger_.emptied_disks()) co_return restart(node);
  site_.stage.counts.add(ClusterEvent::advised_wipe);
  empty_disk(node);
  ledger_.check_kept();
}

// The simulated network finds a node by its id and not its address. A node therefore leaves the id to the
// cluster only while no accident can have made that forget the ids in use.
void RecklessOperator::start_joiner() {
  if (started_ == site_.machines.size()) return;
  const NodeId node{++started_};
  taken_.insert(node);
  start(join(node, node.value <= site_.script().members ? NodeId{} : node));
}

Task<void> RecklessOperator::join(NodeId node, NodeId wanted_id) {
  replica::RaftSettings& settings = site_.machine(node).settings();
  settings.first_directory_id = rng_.next() | 1;
  const replica::Joiner joiner{.id = wanted_id,
                               .raft_address = settings.peers.front().raft_address,
                               .http_address = settings.peers.front().http_address,
                               .directory_id = settings.first_directory_id,
                               .data_version_max = settings.data_version_max,
                               .standby = settings.standby};

  while (!removed_.contains(node)) {
    co_await site_.sleep(kCommandRetryUs);
    Machine& member = site_.machine(NodeId{1 + rng_.below(started_)});
    if (member.history_service() == nullptr || site_.stage.peers.is_cut(node, member.id())) continue;

    std::vector<replica::Cluster*> groups{&member.node().broker().cluster()->replication()};
    auto request =
        outcome_of(replica::admit_joiner(std::move(groups), site_.placed(), joiner, member.node().calls()));
    const auto response = co_await std::move(request);
    if (!response || response->retry || removed_.contains(node)) continue;

    site_.stage.trace.note("operator", "node {} joins through node {}", node.value, member.id().value);
    if (response->id != node)
      site_.stage.trace.violate("a node can join", "node {} gets the id {}: {}", node.value,
                                response->id.value, response->error);
    site_.stage.counts.add(ClusterEvent::join);
    co_return restart(node);
  }
}

Task<std::optional<MemberChangeResult>> RecklessOperator::change_members(NodeId via, MemberChange change) {
  Machine& machine = site_.machine(via);
  if (machine.history_service() == nullptr)
    co_return MemberChangeResult{.code = ErrorCode::retry, .error = "down"};

  auto request = outcome_of(change_on(machine.node(), change));
  const auto result = co_await std::move(request);
  site_.stage.trace.note("operator", "{} of node {}: {}", boost::describe::enum_to_string(change.kind, ""),
                         change.ids.front().value, result ? result->error : "no response");
  co_return result;
}

Task<void> RecklessOperator::add_learner(NodeId via, NodeId learner) {
  MemberChange addition = change_for(MemberChange::Kind::add_learner, learner);
  addition.raft_address = fmt::format("node-{}:7400", learner.value);
  addition.http_address = fmt::format("node-{}:6632", learner.value);
  co_await change_members(via, addition);
}

// Returns true once the agent of `via` allows the removal.
Task<bool> RecklessOperator::drain(NodeId via, MemberChange removal) {
  if (site_.agent(via) == nullptr) co_return false;
  auto request = outcome_of(site_.agent(via)->set_draining(removal.ids.front(), true));
  const auto begun = co_await std::move(request);
  if (!begun || !*begun) co_return false;

  for (const std::int64_t until_us = site_.now_us() + kPatienceUs; site_.now_us() < until_us;) {
    if (site_.agent(via) != nullptr && site_.agent(via)->check(removal)) co_return true;
    co_await site_.sleep(kCommandRetryUs);
  }
  co_return false;
}

// A removed node is no longer told of recoveries, so the operator scraps it, even if the outcome is unknown.
// Node 1 stays. Every history then lists it, and "all nodes have talked" can be reached through it.
Task<void> RecklessOperator::remove(NodeId via, NodeId node) {
  if (node == NodeId{1} || removed_.contains(node)) co_return;
  const MemberChange removal = change_for(MemberChange::Kind::remove, node);
  if (site_.placed()) {
    const bool drained = co_await drain(via, removal);
    if (!drained) co_return;
  }

  const auto result = co_await change_members(via, removal);
  if (result && !result->ok() && result->code != ErrorCode::timeout) co_return;
  site_.stage.counts.add(ClusterEvent::removal);
  co_await site_.sleep(rng_.between(0, 500 * kMsUs));

  // Another step may be emptying the disk, or be about to restart the node.
  if (taken_.contains(node)) co_await site_.sleep(kPatienceUs);
  removed_.insert(node);
  const std::vector<NodeId> nodes{node};
  co_await take_down(nodes);
  ledger_.on_losing(nodes);
  empty_disk(node);
}

Task<void> RecklessOperator::move(NodeId via, NodeId from) {
  placement::Agent* agent = site_.agent(via);
  if (agent == nullptr) co_return;
  const std::size_t group = 1 + rng_.below(site_.groups() - 1);
  const auto view = agent->view();
  const auto target = std::ranges::find_if(
      view->members, [&](NodeId member) { return view->map.groups[group].on(member) == nullptr; });
  if (target == view->members.end()) co_return;

  auto request = outcome_of(agent->move_replica(group, from, *target));
  const auto begun = co_await std::move(request);
  site_.stage.trace.note("operator", "moves group {} from node {} to {}: {}", group, from.value,
                         target->value, begun && !*begun ? begun->error().error : "");
}

}  // namespace queen::sim
