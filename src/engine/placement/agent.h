// Carries out the placement map on one node. See docs/internals/placement.md.
//
// Moving a replica takes three parties, any of which may crash or be replaced: the leader of the directory
// group, which decides the move; the leader of the replica's group, which changes the membership; and the
// nodes that create and delete the files. They send each other no orders. Each agent repeatedly compares the
// map with what it can observe, and takes the next step that falls to its node. Progress is recorded only in
// the map and in the memberships, so any step can be repeated.
//
//   Map: old, new       Who acts             What happens
//   active, (none)      directory's leader   The balancer decides the move
//   leaving, joining    new node             Opens an empty replica, and reports it
//                       group's leader       Adds it as a learner, and sends it a snapshot
//                       old node             Stops serving requests, and reports that
//                       group's leader       Promotes the new replica, and removes the old one
//   removed, active     old node             Deletes its files, and reports that
//   (none), active
//
// Only the deletion cannot be undone, and two rules protect it. First, a group's leader records `removed`
// only after Raft has confirmed the removal. A deposed leader with an old membership could otherwise have a
// current member deleted. Second, a node creates and deletes nothing until it has passed a barrier of the
// directory group since its start. Its checkpoint may hold an old map, in which a replica is `removed` that
// the node has since been given again.
//
// Every change of the map is a compare-and-set on its revision, so a decision that was made on an outdated
// map is never stored.
#pragma once

#include <memory>

#include "base/async/task.h"
#include "base/log.h"
#include "base/request_error.h"
#include "base/result.h"
#include "placement/map.h"
#include "placement/settings.h"

namespace queen::disk {
class Disk;
}

namespace queen::replica {
struct MemberChange;
}

namespace queen::broker {
class Broker;
class TenantGroups;
struct Settings;
}  // namespace queen::broker

namespace queen::placement {

// Runs the replicas of a node. The process and the simulator each implement it. The agent calls it on the
// agent's executor, and has at most one call in progress for a group. The tasks may end on any thread.
class Host {
 public:
  virtual ~Host() = default;
  // Opens or creates the replica, with a new transport. The host passes the group's settings, which have the
  // node's peer list, through `adapt` first. The broker lives until close(). Errors: as Broker::open().
  virtual Task<Result<broker::Broker*>> open(std::size_t group,
                                             std::function<void(broker::Settings&)> adapt) = 0;
  // Starts to take requests for an open replica, and to run the sinks of its tenants. Once for each open().
  virtual Task<void> serve(std::size_t group) = 0;
  // Stops taking requests and running sinks, and waits for the requests in flight. The replica stays a member
  // of its group.
  virtual Task<void> release(std::size_t group) = 0;
  // Stops and destroys an open replica that is not being served.
  virtual Task<void> close(std::size_t group) = 0;
};

// Thread-safe. Shut down in this order: stop the executor, stop the replicas, destroy the agent, and destroy
// the broker of the directory group.
class Agent {
 public:
  // The references outlive it.
  struct Parts {
    Settings settings;
    const broker::TenantGroups& tenants;
    const broker::Settings& node;  // for the data directory, the node's id, its histories and its limits
    broker::Broker& directory;
    Host& host;
    disk::Disk& disk;
    Executor& executor;  // used only by the agent
    Random& random;
    Logger log;
  };
  // The new agent already finds the node's replicas and receives the reports of other nodes. It calls the
  // host only after start().
  static std::unique_ptr<Agent> make(Parts parts);
  virtual ~Agent() = default;
  virtual void start() = 0;
  // Tells the other nodes to relay nothing more to this one, and opens and closes no more replicas.
  virtual void prepare_to_stop() = 0;

  // Returns the latest view, which is never null and at most a fifth of Settings::report_us old. Allocates
  // nothing.
  virtual std::shared_ptr<const View> view() const = 0;
  // Returns true once this node's replicas have caught up for the first time, not counting groups without a
  // leader. A rolling restart must wait for this before it stops the next node.
  virtual bool has_started() const = 0;
  // Starts or cancels the drain of a node, which may be dead. Durable on return, and view() shows it. Errors:
  // not_a_member, conflict (its replicas would not fit; the text says why), and those of a write.
  virtual Task<RequestResult<void>> set_draining(NodeId node, bool draining) = 0;
  // Starts to move the replica of `group`, from 1 on, and pins the group; see balancer.h. Durable on return,
  // and view() shows it. Errors: conflict (the text says why), version, and those of a write.
  virtual Task<RequestResult<void>> move_replica(std::size_t group, NodeId from, NodeId to) = 0;
  // Lets the balancer move the replicas of `group` again. Errors: those of a write.
  virtual Task<RequestResult<void>> unpin(std::size_t group) = 0;
  // Returns an error (conflict) if the directory group must not make this change, because it would promote a
  // standby or a draining node, or remove a node that groups still count on.
  virtual RequestResult<void> check(const replica::MemberChange& change) const = 0;
};

}  // namespace queen::placement
