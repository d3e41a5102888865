// Reconciles the tenant sinks on this node with the control plane's definitions.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "crypto/payload_cipher.h"
#include "sink/control_plane.h"
#include "sink/runtime/sink_supervisor.h"

namespace queen::sink {

// Used on the executor of `parts`, except that error(), loading() and visit() are thread-safe.
class TenantSinks {
 public:
  // `cipher` decrypts secret keys and is null if the node has no key. The arguments must outlive the object.
  TenantSinks(const SupervisorParts& parts, ControlPlanePort& rows, const crypto::PayloadCipher* cipher);

  // Reconciles every 2 s. Returns after stop(), once every sink has drained.
  Task<void> run();
  void stop();

  // Returns the error of the last control plane read, or an empty string if it succeeded.
  std::string error() const;
  // See SinkManager::loading().
  bool loading(const std::string& tenant) const;
  // Visits every sink in tenant order, with the lock held.
  void visit(const std::function<void(const SinkSupervisor&)>& visitor) const;

 private:
  struct DesiredSink {
    StoredSink sink;
    std::string cluster;
    std::int64_t defined_at_us = 0;
  };
  // A tenant runs one sink at a time. A replacement starts after its predecessor has drained.
  struct Slot {
    std::optional<DesiredSink> desired;
    std::unique_ptr<SinkSupervisor> unit;
    std::int64_t built_from_us = 0;  // updated_at_us of the row that `unit` was built from
  };
  using DesiredSinks = std::map<std::string, DesiredSink>;
  struct Definitions {
    DesiredSinks desired;
    bool provisional = false;  // a sink may be missing, because the status of its cluster is provisional
  };

  Task<void> reconcile();
  Task<CallOutcome<Definitions>> read();
  void add_row(const SinkRow& row, DesiredSinks& desired);
  void apply(DesiredSinks desired);
  Task<void> supervise(std::string tenant);
  std::unique_ptr<SinkSupervisor> make_unit(const DesiredSink& desired) const;
  Result<UnitSettings> settings_of(const StoredSink& sink) const;
  void set_error(std::string error);

  const SupervisorParts& parts_;
  ControlPlanePort& rows_;
  const crypto::PayloadCipher* cipher_;
  Logger log_;
  LogRateLimiter limit_;
  Interrupt interrupt_;
  TaskGroup supervisors_;
  std::atomic<bool> loaded_ = false;  // definitions that are not provisional have been applied
  mutable std::mutex mutex_;          // guards error_, the keys of slots_ and each slot's unit pointer
  std::string error_;
  std::map<std::string, Slot> slots_;  // by tenant; changed on the executor only
};

}  // namespace queen::sink
