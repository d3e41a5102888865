// Carries out the steps of a recovery script. As an operator it has no judgment: it confirms every plan,
// takes any choice that a plan offers, and deletes whatever a node says can be deleted.
#pragma once

#include "sim/recovery/ledger.h"

namespace queen::sim {

// Its tasks run on the clients' lane. Stop that before destroying the operator.
class RecklessOperator {
 public:
  // Both outlive it.
  RecklessOperator(RecoverySite& site, WriteLedger& ledger)
      : site_(site), ledger_(ledger), rng_(site.stage.plan.seed, "reckless operator") {}

  // Starts the next node that has never run with --join, if there is one. It retries until it is admitted.
  void start_joiner();
  Task<void> run_script();
  // Returns true if no step is in progress. Joiners may still be waiting.
  bool idle() const { return steps_running_ == 0; }
  // Returns the nodes that were started and have not been removed.
  std::vector<NodeId> nodes() const;

  // A plan as `queenctl cluster recover` prints it.
  struct Printed {
    NodeId node;
    std::vector<replica::Keep> keeps;
    replica::RecoveryPlan plan;
    WriteLedger::Sighting before;
  };
  // Returns nullopt if the command fails.
  Task<std::optional<Printed>> print(NodeId node, std::vector<replica::Keep> keeps);
  // Returns true if the node reports that it has carried out the plan.
  Task<bool> confirm(Printed printed);
  // Returns one of the choices that the plan offers for `group`, which must have one.
  replica::Keep choose(const replica::GroupPlan& group);
  Task<void> discard(NodeId node);
  // Does what a node advises if it has no data and is no member.
  Task<void> add_learner(NodeId via, NodeId learner);

 private:
  template <class T>
  Task<std::optional<T>> outcome_of(Task<T> task);
  Task<void> run_step(RecoveryStep step);
  void cut_off(const RecoveryStep& step);
  void heal();
  void crash(NodeId node, const RecoveryStep& step);
  Task<void> await_news(std::vector<std::uint64_t> ids);
  Task<void> recover(RecoveryStep step);

  Task<void> take_down(std::vector<NodeId> nodes);
  void empty_disk(NodeId node);
  void restart(NodeId node);
  Task<void> lose_disks(std::vector<std::uint64_t> ids);
  Task<void> refuse_boot(NodeId node);
  Task<void> join(NodeId node, NodeId wanted_id);

  Task<std::optional<replica::MemberChangeResult>> change_members(NodeId via, replica::MemberChange change);
  Task<bool> drain(NodeId via, replica::MemberChange removal);
  Task<void> remove(NodeId via, NodeId node);
  Task<void> move(NodeId via, NodeId from);

  RecoverySite& site_;
  WriteLedger& ledger_;
  Rng rng_;
  int steps_running_ = 0;
  std::uint64_t started_ = site_.script().founders;  // the nodes up to this id
  std::set<NodeId> taken_;                           // a task holds these down, so no other touches them
  std::set<NodeId> removed_;
};

// Returns true if the plan changes any group.
bool changes_a_group(const replica::RecoveryPlan& plan);

}  // namespace queen::sim
