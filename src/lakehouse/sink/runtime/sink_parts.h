// What the program that runs the sinks of a node supplies to them; see make_sink().
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/async/executor.h"
#include "base/async/job.h"
#include "s3/http_client.h"
#include "s3/object_store.h"
#include "sink_runtime/config/settings.h"
#include "sink_runtime/io/broker_port.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::schema {
class Registry;
}

namespace queen::sink {

class ControlPlanePort;

// What a node does for the sink of a tenant.
enum class Duty : std::uint8_t {
  none,     // the node does not serve the tenant
  standby,  // the node is no Raft voter for the tenant, so it only reads the lake
  run,
};

// The dependencies of a node's SinkManager. Objects that they point to must outlive it.
struct SinkParts {
  // Factories for a tenant's interface to the broker and its S3 client. Called on the executor whenever a
  // sink starts. `store` is also called, on any thread, for the readers of a lake. `broker` returns null if
  // the node has just stopped serving the tenant.
  std::function<std::unique_ptr<BrokerPort>(const std::string& tenant)> broker;
  std::function<std::unique_ptr<s3::ObjectStore>(s3::ClientSettings)> store;
  // Returns whether this node runs the tenant's sink. It must be thread-safe. Call
  // SinkManager::review_duties() after its result changes.
  std::function<Duty(const std::string& tenant)> duty = [](const std::string&) { return Duty::run; };
  // Creates the HTTP client for AWS Glue. Needed only by a sink with a Glue database.
  std::function<std::unique_ptr<s3::HttpClient>(s3::HttpSettings)> glue;
  // Creates the schema registry client for a sink whose settings name a registry.
  std::function<std::unique_ptr<schema::Registry>(const UnitSettings&)> registry;
  // The executors that encode data objects, one for each of NodeSettings::threads. If empty, the sink's
  // executor is used.
  std::vector<Executor*> builders;
  // Renews the leases. It has the thread of the sink's executor, and runs ahead of that one's work (see
  // YieldingLane). If null, the sink's executor is used.
  Executor* urgent = nullptr;
  Pacer* pacer = nullptr;  // the node's limiter of background work; if null, merges are never slowed
  Job* job = nullptr;      // shows the maintenance of all tables among the jobs of the node; may be null
  // Called at the QUEEN_S3_CRASH_AT point. Defaults to std::abort().
  std::function<void(CrashPoint)> crash;
  // Tenant sink definitions and the cipher for their secrets. Without a control plane, no tenant sink runs.
  ControlPlanePort* control_plane = nullptr;
  const crypto::PayloadCipher* cipher = nullptr;
  // Called on the executor when the default tenant's sink has registered, by writing its start time and its
  // list of queues to the KV store. Also called if that fails or the sink is on standby, and possibly more
  // than once. A node should serve requests only after this call; the sink then misses no new queue, even
  // after a crash.
  std::function<void()> on_registered;
};

}  // namespace queen::sink
