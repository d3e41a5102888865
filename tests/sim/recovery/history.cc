// A history has four phases: the cluster grows to its size; the script runs; all nodes talk without an
// operator; and an operator who reaches them all puts every group back in service.
#include "sim/recovery/history.h"

#include "sim/recovery/operator.h"

namespace queen::sim {
namespace {

using replica::Finding;

constexpr std::int64_t kPhaseUsMax = 60 * kSecondUs;  // a lost snapshot takes 15 s to notice
constexpr std::int64_t kObserveUs = 20 * kMsUs, kWritePauseUsMax = 80 * kMsUs;
// Covers the latest message, a restart, and several rounds of greetings.
constexpr std::int64_t kTalkUs = 800 * kMsUs;
constexpr const char* kRerunRule = "one run of recover is enough";

class RecoveryHistory {
 public:
  RecoveryHistory(const HistoryPlan& plan, Trace::Keep keep);
  Verdict run(std::size_t trace_lines);

 private:
  void on_log(Machine& machine, std::string_view event);
  void run_phase(Task<void> phase);
  Task<void> write_steadily();
  Task<void> grow();
  std::string obstacle_to_start(std::size_t members);
  Task<void> audit();
  Task<void> restore_service();
  Task<void> recover_all();
  void check_changes_nothing(const replica::RecoveryPlan& first, const replica::RecoveryPlan& again);
  std::string obstacle_to_service();

  RecoverySite site_;
  Trace& trace_ = site_.stage.trace;
  WriteLedger ledger_{site_};
  RecklessOperator operator_{site_, ledger_};
  Rng rng_{site_.stage.plan.seed, "recovery writes"};
  std::string waits_for_;  // for a report of no progress
  bool writing_ = true;

  // These are by group, and concern the time after all nodes have talked.
  std::map<std::size_t, replica::HistoryId> serving_;  // since the last plan
  std::set<std::size_t> recovered_, lost_for_good_;
};

RecoveryHistory::RecoveryHistory(const HistoryPlan& plan, Trace::Keep keep) : site_(plan, keep) {
  site_.world.on_log = std::bind_front(&RecoveryHistory::on_log, this);
}

void RecoveryHistory::on_log(Machine& machine, std::string_view event) {
  if (event == "copy_set_aside") site_.stage.counts.add(ClusterEvent::copy_set_aside);
  if (event != "founder_gives_way") return;
  site_.stage.counts.add(ClusterEvent::founder_gave_way);
  ledger_.on_founder_gave_way(machine.id());
}

void RecoveryHistory::run_phase(Task<void> phase) {
  if (trace_.failed()) return;
  const auto ended = std::make_shared<bool>();
  start(std::move(phase), [ended] { *ended = true; });

  const std::int64_t until_us = site_.now_us() + kPhaseUsMax;
  for (std::int64_t observe_us = 0; !*ended && !trace_.failed();) {
    if (site_.now_us() > until_us) return trace_.violate("a group serves again", "{}", waits_for_);
    for (const auto& machine : site_.machines) machine->supervise();
    if (!site_.stage.scheduler.step()) site_.stage.scheduler.pass(kMsUs);
    if (site_.now_us() < observe_us) continue;
    ledger_.observe();
    observe_us = site_.now_us() + kObserveUs;
  }
}

Task<void> RecoveryHistory::write_steadily() {
  while (writing_) {
    const std::vector<NodeId> nodes = operator_.nodes();
    for (std::size_t group = 0; group < site_.groups(); ++group)
      ledger_.write(nodes[rng_.below(nodes.size())], group);
    co_await site_.sleep(rng_.between(kMsUs, kWritePauseUsMax));
  }
}

// A group is founded only by all of its first nodes, so none may be lost before that.
std::string RecoveryHistory::obstacle_to_start(std::size_t members) {
  const std::size_t voters_min = members == site_.script().members ? 3 : 1;
  for (const NodeId node : operator_.nodes()) {
    const auto health = site_.machine(node).health();
    if (!health || !health->ready || health->cluster->membership.voters() < voters_min)
      return fmt::format("node {} has not joined", node.value);
    if (!site_.placed()) continue;

    const auto view = site_.agent(node)->view();
    for (std::size_t group = 1; group < site_.groups(); ++group)
      if (!view->map.groups[group].founded || !ledger_.has_acknowledged(group))
        return fmt::format("group {} is not founded", group);
  }
  return {};
}

Task<void> RecoveryHistory::grow() {
  for (std::size_t members = site_.script().founders; members <= site_.script().members; ++members) {
    if (members > site_.script().founders) operator_.start_joiner();
    while (!(waits_for_ = obstacle_to_start(members)).empty()) co_await site_.sleep(kObserveUs);
  }
  waits_for_ = "the script has not ended";
}

// Writes through every node, and checks each history that acknowledges a write.
Task<void> RecoveryHistory::audit() {
  for (std::size_t group = 0; group < site_.groups(); ++group) {
    for (const NodeId node : operator_.nodes()) {
      ledger_.write(node, group, [this, group](SimNode& replica) {
        const replica::HistoryId history{status_of(replica).membership.cluster_id};
        if (const auto first = serving_.emplace(group, history).first->second; first != history)
          trace_.violate("at most one history serves", "group {} has {} and {}", group, name_of(first),
                         name_of(history));
        ledger_.check_announced(group, replica);
      });
    }
  }
  co_await site_.sleep(site_.stage.plan.node.request_us + kObserveUs);
}

// Until the news has spread, only the kept node knows of a plan, and it is not reached while it restarts.
void RecoveryHistory::check_changes_nothing(const replica::RecoveryPlan& first,
                                            const replica::RecoveryPlan& again) {
  for (const replica::GroupPlan& group : first.groups)
    if (group.kept && again.groups[group.group].kept &&
        std::ranges::count(again.reached, group.kept->node) > 0)
      trace_.violate(kRerunRule, "the same command would recover group {} again", group.group);
}

// Runs the command once, with --keep where the plan asks for it, and then again with the same options.
Task<void> RecoveryHistory::recover_all() {
  const NodeId hub{1};
  std::vector<replica::Keep> keeps;
  auto printed = co_await operator_.print(hub, keeps);
  if (!printed) co_return;

  // A node that is restarting is not reached, and that is no time for a careful operator to confirm a plan.
  for (const NodeId node : operator_.nodes())
    if (!site_.machine(node).down() && std::ranges::count(printed->plan.reached, node) == 0 &&
        std::ranges::count(printed->plan.not_reached, node) > 0)
      co_return;

  lost_for_good_.clear();
  for (const replica::GroupPlan& group : printed->plan.groups) {
    if (group.finding != Finding::two_histories && group.finding != Finding::no_copy) continue;
    if (!group.choices.empty()) keeps.push_back(operator_.choose(group));
    if (group.choices.empty() && !ledger_.has_survivors(group.group)) lost_for_good_.insert(group.group);
  }
  if (!keeps.empty()) printed = co_await operator_.print(hub, keeps);
  if (!printed || !changes_a_group(printed->plan)) co_return;
  if (site_.script().heals_itself)
    trace_.violate("a wiped node rejoins without an operator", "a plan is needed");

  const bool applied = co_await operator_.confirm(*printed);
  for (const replica::GroupPlan& group : printed->plan.groups) {
    if (!group.kept) continue;
    serving_.erase(group.group);
    if (applied && !recovered_.insert(group.group).second)
      trace_.violate(kRerunRule, "group {} has needed a second plan", group.group);
  }
  if (!applied) co_return;

  const auto again = co_await operator_.print(hub, keeps);
  if (again) check_changes_nothing(printed->plan, again->plan);
  co_await site_.sleep(kTalkUs);
}

std::string RecoveryHistory::obstacle_to_service() {
  if (lost_for_good_.contains(0)) return {};
  for (std::size_t group = 0; group < site_.groups(); ++group)
    if (!serving_.contains(group) && !lost_for_good_.contains(group))
      return fmt::format("group {} acknowledges no write", group);

  for (const NodeId node : operator_.nodes()) {
    const auto health = site_.machine(node).health();
    if (!health) return fmt::format("node {} is not running", node.value);
    if (!health->ready || health->cluster->membership.cluster_id != serving_.at(0).value)
      return fmt::format("node {} has not rejoined: {}", node.value, health->cluster->problem_text);
  }
  return {};
}

Task<void> RecoveryHistory::restore_service() {
  writing_ = false;
  trace_.note("sim", "quiet");
  co_await site_.sleep(kTalkUs);
  ledger_.check_no_pause();
  co_await audit();

  do {
    co_await recover_all();
    // A recovery cannot keep a member that it has never heard of.
    for (const NodeId node : operator_.nodes()) {
      const auto hub = site_.machine(NodeId{1}).health();
      const bool stray = hub && hub->ready && hub->cluster->membership.find(node) == nullptr;
      if (stray && site_.machine(node).health()) co_await operator_.add_learner(NodeId{1}, node);
    }
    co_await audit();
    waits_for_ = obstacle_to_service();
  } while (!waits_for_.empty());

  co_await operator_.discard(NodeId{1});
  ledger_.check_kept();
}

Verdict RecoveryHistory::run(std::size_t trace_lines) {
  start(write_steadily());
  run_phase(grow());
  run_phase(operator_.run_script());
  run_phase(restore_service());
  site_.stage.client_lane.stop();

  Scheduler& scheduler = site_.stage.scheduler;
  Verdict verdict;
  if (trace_.keeps()) verdict.trace = trace_.tail(trace_lines);
  for (const auto& machine : site_.machines) {
    for (const auto& [path, bytes] : machine->disk().files()) scheduler.mix(path + bytes);
    verdict.boots += machine->node().boots();
  }
  site_.kill_all();

  verdict.digest = scheduler.digest();
  verdict.rule = trace_.rule();
  verdict.what = trace_.what();
  verdict.steps = scheduler.steps();
  verdict.cluster_counts = site_.stage.counts;
  verdict.virtual_us = scheduler.now_us();
  return verdict;
}

}  // namespace

Verdict run_recovery_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines) {
  RecoveryHistory history(plan, keep);
  return history.run(trace_lines);
}

}  // namespace queen::sim
