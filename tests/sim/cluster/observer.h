// Checks the safety properties of Raft while a history runs, from the nodes' state and messages.
#pragma once

#include <map>
#include <set>

#include "peer/transport.h"
#include "sim/cluster/counts.h"
#include "sim/runtime/client.h"

namespace queen::sim {

class ClusterObserver {
 public:
  // Keeps `access.log_time_us` up to date. The arguments must outlive it.
  ClusterObserver(Trace& trace, ClusterAccess& access, ClusterCounts& counts)
      : trace_(trace), access_(access), counts_(counts) {}

  // Its checks assume that the group has one history. Call this before any node boots if it may have several.
  void disable() { disabled_ = true; }
  // Observes the process of `node`, which has just booted.
  void watch(NodeId id, SimNode& node);
  // The node's disk has been damaged, replaced or emptied, so it may lack entries that it acknowledged.
  void on_data_lost(NodeId id) { acknowledged_.erase(id); }
  // The recovered node begins a term of its own choice, which a node that is now empty may have led.
  void on_recovery() { leaders_.clear(); }
  void on_send(NodeId from, NodeId to, peer::Channel channel, const Bytes& message);
  // Compares the whole stores of the nodes, which must be running and have applied the same entries.
  void compare_stores();

  // Returns the leader of the latest term that has had one, or 0.
  NodeId leader() const { return leaders_.empty() ? NodeId{} : leaders_.rbegin()->second; }
  // Returns the highest index that any node has applied.
  std::uint64_t applied() const { return digests_.empty() ? 0 : digests_.rbegin()->first; }

 private:
  void check_leader(NodeId id, SimNode& node);
  void check_applied(NodeId id, SimNode& node);
  void check_vote(NodeId from, NodeId candidate, std::uint64_t term);
  void check_acknowledged(NodeId id, SimNode& node);
  void count_forwarded(BytesView message);

  Trace& trace_;
  ClusterAccess& access_;
  ClusterCounts& counts_;
  bool disabled_ = false;
  std::map<NodeId, SimNode*> watched_;
  std::map<std::uint64_t, NodeId> leaders_;                                 // by term
  std::map<std::uint64_t, std::uint64_t> digests_;                          // digest chains by index
  std::set<std::uint64_t> forwarded_;                                       // hashes of commands
  std::map<NodeId, std::pair<std::uint64_t, std::uint64_t>> acknowledged_;  // the highest term and index
};

}  // namespace queen::sim
