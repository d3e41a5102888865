// The entry point of the S3 sink. A node has one manager, which runs the sinks configured by the environment
// and by the control plane.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/executor.h"
#include "base/async/job.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/unique_function.h"
#include "s3/http_client.h"
#include "s3/object_store.h"
#include "sink/broker_port.h"
#include "sink/config/settings.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::schema {
class Registry;
}

namespace queen::sink {

class ControlPlanePort;
class TenantLake;
struct SinkStatus;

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

// Thread-safe. All work runs on the executor, which must outlive the manager, as must the random source.
// Destroy the manager only after drain() has called back and the executor has stopped, because a drain that
// times out leaves work queued.
class SinkManager {
 public:
  virtual ~SinkManager() = default;
  // Starts the sinks asynchronously. Call it once.
  virtual void start() = 0;
  // Starts and stops sinks according to SinkParts::duty. One that stops drains, and then destroys its port.
  virtual void review_duties() = 0;
  // Commits in-progress, old or large windows and releases the leases. Calls `done` on the executor when
  // finished, or after QUEEN_S3_SHUTDOWN_GRACE_MS. Call it once.
  virtual void drain(UniqueFunction<void()> done) = 0;
  // Returns the `s3` JSON object of the status response. It contains no credentials.
  virtual std::string status_json() const = 0;
  // Returns the sink's metrics for GET /metrics/prometheus.
  virtual std::string metrics_text() const = 0;
  // Returns whether every queue on this node keeps up and every bucket is reachable.
  virtual bool healthy() const = 0;
  // Returns a warning for /health while the KV calls of a sink keep failing. It names no tenant or queue.
  virtual std::optional<std::string> warning() const { return std::nullopt; }
  // Returns the state of the tenant's sink on this node, or nullopt if the tenant has none.
  virtual std::optional<SinkStatus> status(std::string_view tenant) const = 0;
  // Returns true while the node has yet to find out whether the tenant has a sink, or to create it. Once it
  // returns false, a null result of lake() means that there is none.
  virtual bool loading(std::string_view tenant) const = 0;
  // Returns null if the tenant has no sink, or one whose settings are invalid.
  virtual std::shared_ptr<TenantLake> lake(std::string_view tenant) const = 0;
};

// With QUEEN_S3_START=new, the time of this call is the sink's first start unless one is stored already.
std::unique_ptr<SinkManager> make_sink(SinkSettings settings, SinkParts parts, Executor& executor,
                                       Random& random, Logger log, std::string version);

}  // namespace queen::sink
