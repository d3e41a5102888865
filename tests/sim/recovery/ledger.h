// Makes the writes of a recovery history, and knows what may have become of each.
//
// A recovery may lose acknowledged writes, so the other families' models do not apply. Each write here is a
// KV key of its own. The ledger records the history that has acknowledged it, the plans as the operator saw
// them, and the disks that were lost. To tell where a write still is, it searches the bytes of the disks for
// the key, so that the answer does not depend on what the nodes believe about their copies.
//
// It checks the invariants Kept, Announced and No pause of docs/internals/recovery.md.
#pragma once

#include <map>
#include <set>

#include "replica/histories/recovery_plan.h"
#include "sim/recovery/site.h"

namespace queen::sim {

class WriteLedger {
 public:
  using HistoryId = replica::HistoryId;
  using WriteSet = std::set<std::size_t>;  // positions in `writes_`

  // `site` outlives the ledger.
  explicit WriteLedger(RecoverySite& site) : site_(site), rng_(site.stage.plan.seed, "ledger") {}

  // Sends a new write to a node. `then` gets the replica that has acknowledged it, if one does.
  void write(NodeId node, std::size_t group, std::function<void(SimNode&)> then = nullptr);
  bool has_acknowledged(std::size_t group) const;
  // Looks at the running replicas. Call it often, because they come and go.
  void observe();

  // What the nodes had applied when the operator asked for a plan.
  struct Sighting {
    std::int64_t at_us = 0;
    std::size_t emptied_disks = 0;
    std::map<std::pair<NodeId, HistoryId>, WriteSet> applied{};
  };
  Sighting sight();
  // Call it once a plan that was `printed` after `before` has been carried out, or may have been.
  enum class Certain : bool { no, yes };
  void on_confirmed(const replica::RecoveryPlan& printed, const Sighting& before, Certain certain);
  void on_founder_gave_way(NodeId founder);

  // Call it before the disks of `nodes` are lost by accident. That excuses the writes that no other has.
  void on_losing(const std::vector<NodeId>& nodes);
  // Call it for every disk that is emptied, also on advice.
  void on_emptied(NodeId node) { emptied_.push_back(node); }
  std::size_t emptied_disks() const { return emptied_.size(); }
  // The copy `name` is about to be deleted on advice, so it no longer counts when other disks are lost.
  void on_discarding(const std::string& name) { discarded_.insert(name); }

  void check_kept();
  // `serving` has just acknowledged a write, after all nodes have talked.
  void check_announced(std::size_t group, SimNode& serving);
  // Call it after all nodes have talked.
  void check_no_pause();
  // Returns true if some disk should still have an acknowledged write of `group`.
  bool has_survivors(std::size_t group) const;

 private:
  struct Write {
    std::size_t group = 0;
    std::int64_t sent_us = 0;
    HistoryId history{};  // 0 until it is acknowledged
    NodeId acknowledged_by{};
    replica::LogPosition at_most{};  // the term of that node, and what it had applied by then
    bool disks_lost = false;
  };
  struct SeenHistory {
    replica::Membership membership{};  // the newest
    std::uint64_t applied = 0;
    WriteSet writes{};
    bool complete = false;  // `writes` has all that the history has inherited
    bool gave_way = false;
  };
  struct ConfirmedPlan {
    replica::GroupPlan plan{};
    std::vector<NodeId> reached{};
    WriteSet spared{};  // the reached nodes had these in the kept history
    std::int64_t began_us = 0, ended_us = 0;
    std::size_t emptied_disks = 0;  // when it began
    Certain certain = Certain::no;
  };

  void on_acknowledged(std::size_t number, SimNode& replica);
  bool holds_for_good(NodeId node, const std::string& path) const;
  bool may_have(HistoryId history, std::size_t number) const;
  bool gives_up(const ConfirmedPlan& confirmed, std::size_t number) const;
  bool is_excused(std::size_t number) const;
  bool was_emptied(NodeId node, std::size_t since) const;
  bool began_blindly(std::size_t group) const;

  RecoverySite& site_;
  Rng rng_;
  std::vector<Write> writes_;
  std::map<HistoryId, SeenHistory> histories_;
  std::map<std::pair<NodeId, std::size_t>, HistoryId> last_seen_;  // by node and group
  std::vector<ConfirmedPlan> plans_;                               // in the order in which they ended
  std::vector<NodeId> emptied_;
  std::set<std::string> discarded_;
};

}  // namespace queen::sim
