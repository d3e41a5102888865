// Carries out the placement map on one node. See docs/internals/placement.md.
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

// Runs the replicas of a node: the process, or the simulator. The agent calls it on its executor, and has at
// most one call in progress for a group. The tasks may end on any thread.
class Host {
 public:
  virtual ~Host() = default;
  // Opens or creates the replica, with a new transport. The host passes the group's settings, which have the
  // node's peer list, through `adapt` first. The broker lives until close(). Errors: as Broker::open().
  virtual Task<Result<broker::Broker*>> open(std::size_t group,
                                             std::function<void(broker::Settings&)> adapt) = 0;
  // Starts to take requests for an open replica, and to run the sinks of its tenants. Once for each open().
  virtual Task<void> serve(std::size_t group) = 0;
  // Ends that, and waits for the requests in flight. The replica stays a member of its group.
  virtual Task<void> release(std::size_t group) = 0;
  // Stops and destroys an open replica that is not being served.
  virtual Task<void> close(std::size_t group) = 0;
};

// Thread-safe. To end it, stop the executor, then the replicas, then destroy it, and then the directory's
// broker.
class Agent {
 public:
  // The references outlive it.
  struct Parts {
    Settings settings;
    const broker::TenantGroups& tenants;
    const broker::Settings& node;  // for the data directory, the node's id and its limits
    broker::Broker& directory;
    Host& host;
    disk::Disk& disk;
    Executor& executor;  // of its own
    Random& random;
    Logger log;
  };
  // Knows the node's replicas and the others' reports, but calls the host only after start().
  static std::unique_ptr<Agent> make(Parts parts);
  virtual ~Agent() = default;
  virtual void start() = 0;
  // Tells the other nodes to relay nothing more to this one, and opens and closes no more replicas.
  virtual void prepare_to_stop() = 0;

  // Never null, and at most a fifth of Settings::report_us old. It allocates nothing.
  virtual std::shared_ptr<const View> view() const = 0;
  // Returns true from when this node's replicas have first caught up, except those of groups without a
  // leader. A rolling restart must wait for that.
  virtual bool has_started() const = 0;
  // Starts or cancels the drain of a node, which may be dead. Durable on return, and view() shows it. Errors:
  // not_a_member, conflict (its replicas would not fit; the text says why), and those of a write.
  virtual Task<RequestResult<void>> set_draining(NodeId node, bool draining) = 0;
  // Returns an error (conflict) if the directory group must not make this change, because it would promote a
  // standby or remove a node that groups still count on.
  virtual RequestResult<void> check(const replica::MemberChange& change) const = 0;
};

}  // namespace queen::placement
