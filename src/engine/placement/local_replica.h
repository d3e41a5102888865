// The life of one group's replica on this node: it is opened, served, released, closed and deleted.
#pragma once

#include <atomic>

#include "placement/agent.h"
#include "replica/cluster.h"

namespace queen::placement {

// Use it on the agent's executor, where its tasks end too. Run one of them at a time.
class LocalReplica {
 public:
  // The references outlive it, and it outlives its broker.
  LocalReplica(const Agent::Parts& parts, const Agent& agent, std::size_t group);

  // Returns the next step towards what the map wants, if there is one. Unless the map is `current`, no
  // replica is created or deleted.
  std::optional<Task<void>> next_step(const View& view, bool current);
  // Returns nullopt if the node has no files of the group.
  std::optional<ReplicaReport> report();

  std::size_t group() const { return group_; }
  broker::Broker* broker() const { return broker_; }  // null unless it is open

  // The index of a membership of which it is known that no other node has files of the group, or 0.
  std::atomic<std::uint64_t> exclusive_membership = 0;

 private:
  enum class Service : std::uint8_t { none, serving, releasing, released };

  // `own` is the map's entry for this replica, or null.
  std::optional<Task<void>> step_while_closed(const View& view, const Replica* own, bool current);
  std::optional<Task<void>> step_while_open(const View& view, const Replica* own);
  bool should_run(const GroupEntry& entry, const Replica* own) const;
  bool others_serve(const View& view) const;
  bool may_serve(const GroupEntry& entry) const;
  NodeId short_voter() const;
  bool finds_files() const;
  Task<void> open(Map map);
  Task<void> serve();
  Task<void> release();
  Task<void> close();
  Task<void> remove();
  Task<Status> remove_files();
  void fail(std::string_view event, const Error& error);

  const Agent::Parts& parts_;
  const Agent& agent_;
  const std::size_t group_;
  const std::string directory_, trash_;
  Logger log_;
  broker::Broker* broker_ = nullptr;
  Service service_ = Service::none;
  bool has_files_ = finds_files(), changing_files_ = false;
  std::atomic<bool> snapshot_staged_ = false;
  std::string failure_;
  std::int64_t retry_us_ = INT64_MIN;
};

}  // namespace queen::placement
