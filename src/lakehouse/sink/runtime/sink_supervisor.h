// Supervises one tenant's sink on this node, and restarts it with backoff after an unexpected exit.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "sink/context/tenant_lake.h"
#include "sink/runtime/sink_parts.h"
#include "sink/runtime/sink_unit.h"

namespace queen::sink {

// Dependencies shared by all sinks of a node. They must outlive the sinks.
struct SupervisorParts : SinkParts {
  const NodeSettings& node;
  std::string version;
  Executor& executor;
  Random& random;
  Logger log;
  SinkNode& shared;
};

struct UnitOwner {
  std::string tenant;
  std::string source = "env";  // or `cp`
  std::string workspace;       // empty unless the source is `cp`
  Registration registration;
};

// Call run(), stop() and review_duty() on the executor; the other methods are thread-safe. Must outlive
// run().
class SinkSupervisor {
 public:
  // If `settings` is an error, the sink reports it and stays in phase `error`.
  SinkSupervisor(const SupervisorParts& parts, UnitOwner owner, Result<UnitSettings> settings);
  ~SinkSupervisor();
  SinkSupervisor(const SinkSupervisor&) = delete;
  SinkSupervisor& operator=(const SinkSupervisor&) = delete;

  // Returns after stop(), once all leases are released.
  Task<void> run();
  void stop();
  // See SinkManager::review_duties().
  void review_duty();

  const std::string& tenant() const { return owner_.tenant; }
  // Null if the settings are invalid.
  const std::shared_ptr<TenantLake>& lake() const { return lake_; }
  SinkStatus status() const;
  std::string status_json() const;
  bool healthy() const;
  bool kv_is_failing() const { return board_.kv_is_failing(); }

 private:
  struct Instance;
  Task<std::string> run_once();
  Task<void> stand_by(Duty duty);
  void update_state(const std::function<void(UnitState&)>& change);

  const SupervisorParts& parts_;
  UnitOwner owner_;
  Logger log_;
  std::optional<UnitSettings> settings_;
  std::shared_ptr<TenantSchemas> schemas_;  // shared with `lake_`
  std::shared_ptr<TenantLake> lake_;        // shared with the requests that read it
  Interrupt interrupt_;
  StatusBoard board_;
  std::unique_ptr<Instance> instance_;
  bool off_duty_ = false;  // the instance is not running because the node's duty is not Duty::run
  mutable Mutex mutex_;
  UnitState state_ GUARDED_BY(mutex_);  // without the uptime
  std::atomic<std::int64_t> running_since_us_ = 0;
};

}  // namespace queen::sink
