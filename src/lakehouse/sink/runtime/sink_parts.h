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
#include "sink/config/settings.h"
#include "sink/io/broker_port.h"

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
  none,     // it does not serve the tenant
  standby,  // it does not vote, and only reads the lake
  run,
};

// The manager's dependencies. Objects that they point to must outlive it.
struct SinkParts {
  // Factories for a tenant's broker port and bucket client. Called on the executor whenever a sink starts.
  // `store` is also called, on any thread, for the readers of a lake. `broker` returns null if the duty has
  // just ended.
  std::function<std::unique_ptr<BrokerPort>(const std::string& tenant)> broker;
  std::function<std::unique_ptr<s3::ObjectStore>(s3::ClientSettings)> store;
  // Thread-safe. Call SinkManager::review_duties() after a change.
  std::function<Duty(const std::string& tenant)> duty = [](const std::string&) { return Duty::run; };
  // Needed only by a sink with a Glue database.
  std::function<std::unique_ptr<s3::HttpClient>(s3::HttpSettings)> glue;
  // Creates the client of a sink that has a schema registry.
  std::function<std::unique_ptr<schema::Registry>(const UnitSettings&)> registry;
  // NodeSettings::threads executors that encode objects. If empty, the sink's executor is used.
  std::vector<Executor*> builders;
  Pacer* pacer = nullptr;  // of the node; without one, merges are never slowed
  Job* job = nullptr;      // shows the maintenance of all tables among the jobs of the node; may be null
  // Called at the QUEEN_S3_CRASH_AT point. Defaults to std::abort().
  std::function<void(CrashPoint)> crash;
  // Tenant sink definitions and the cipher for their secrets. Without a control plane, no tenant sink runs.
  ControlPlanePort* control_plane = nullptr;
  const crypto::PayloadCipher* cipher = nullptr;
  // Called on the executor when the environment's sink has stored its first start and the queues that it
  // mirrors, has failed to, or stands by. It may be called again. A node that serves requests only after this
  // call has no queue that the sink overlooks, even after a crash.
  std::function<void()> on_registered;
};

}  // namespace queen::sink
