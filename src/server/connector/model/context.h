// What one run of a connector is given. A run lasts until an error, or until it is told to stop.
#pragma once

#include <cstdint>
#include <functional>
#include <stop_token>
#include <string>

#include "base/async/task.h"
#include "base/log.h"
#include "broker/broker.h"
#include "connector/model/status.h"
#include "peer/node_id.h"
#include "request/admission.h"
#include "request/request_policy.h"

namespace queen::crypto {
class PayloadCipher;
}
namespace queen::qlog {
class CompressorPool;
}

namespace queen::connector {

class Engines;

// Applies the plan of a tenant of the proxy to its connectors, as the gateway does to its requests.
// Thread-safe.
class Plans {
 public:
  virtual ~Plans() = default;

  // Decides whether the tenant may now do what `summary` says, and counts it against the tenant's rates. The
  // summary is borrowed until the task ends, which may be on any thread. Errors: those of the tenant's
  // limits; too_large if a smaller request could pass, and this one never can. The summary of a commit has
  // only its messages, not the engine's rows. One that produces nothing counts as a pop.
  virtual Task<RequestResult<void>> admit(const std::string& tenant,
                                          const request::RequestSummary& summary) = 0;
  // Records what an admitted request has done.
  virtual void meter(const std::string& tenant, const request::RequestSummary& summary,
                     const request::Usage& usage) = 0;
  // Returns the most partitions that a queue of the tenant may have.
  virtual std::uint64_t partitions_max(const std::string& tenant) const = 0;
};

// Use it only on `executor`, on which all connectors of a node run: a step between two waits must be short.
// Everything that it refers to outlives the run.
struct Context {
  Executor& executor;
  Random& random;
  broker::Broker& broker;
  const Engines& engines;  // for reading other connectors
  qlog::CompressorPool& compressors;
  const crypto::PayloadCipher* cipher = nullptr;  // null if the node has no encryption key
  Plans* plans = nullptr;                         // null if the tenant has no plan
  Logger log;

  std::string tenant, name;
  NodeId node{};
  // The version of the KV row from which the document was read. A source writes only while that is current.
  std::uint64_t document_version = 0;
  std::int64_t document_written_us = 0;  // a log time

  // A stop is requested on `executor`. The run then ends soon, with any result.
  std::stop_token stop;
  Status& status;

  Clock& clock() const { return executor.clock(); }
  bool stopping() const { return stop.stop_requested(); }

  // Begins a phase in which the connector works, which ends an error. Does nothing if it is in that phase.
  void enter(const EnumName& phase);
  // Shows and logs an error. The same error again is counted, but not logged.
  void report(Failure error);
  // Waits for `us`, or until a stop is requested.
  Task<void> pause(std::int64_t us) const;

  // Returns a command of the tenant with a deadline.
  template <class Body>
  machine::Command command(Body body) const {
    constexpr std::int64_t kTimeoutUs = 30'000'000;
    return {tenant, make_uuid_v7(clock().wall_us(), random), std::move(body), clock().mono_us() + kTimeoutUs};
  }
  // Runs a command, and continues on `executor`. A rejection by the planner is an error too.
  Task<RequestResult<machine::Outcome>> submit(machine::Command command) const;
};

}  // namespace queen::connector
