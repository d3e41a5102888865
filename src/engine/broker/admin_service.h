// The broker's interface for inspection: statistics, browsing, metrics and health.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/async/job.h"
#include "base/unique_function.h"
#include "broker/metrics.h"
#include "query/queue_list.h"

namespace queen::query {
class DeadLetters;
class Groups;
class Resources;
class Traces;
struct ReadFailure;
}  // namespace queen::query

namespace queen::broker {

class ChangeFeeds;
class Consumers;
class HeldMemory;
class SnapshotSource;
struct Health;

// Asks to be told of each write to a KV row of the namespace `ns` whose key starts with `prefix`.
struct KvWatch {
  std::string_view ns, prefix;  // static storage
  // Runs on the apply thread once reads see the change, whichever node has made it. It must not block.
  std::function<void(const std::string& tenant)> changed;
};

// Thread-safe and read-only. The objects that it returns live as long as the broker.
class AdminService {
 public:
  virtual ~AdminService() = default;

  // The following statistics and listings may scan every partition of a tenant, so use them through post().
  virtual query::QueuesResponse queues(const std::string& tenant, query::QueueDetail detail,
                                       const query::QueueChoice& choice = {}) = 0;
  virtual query::Resources& resources() = 0;
  virtual query::Groups& groups() = 0;
  virtual Consumers& consumers() = 0;
  virtual const query::DeadLetters& dead_letters() const = 0;
  virtual const query::Traces& traces() const = 0;

  // Returns the recent read failures on this node of pops that select their queues by namespace or task,
  // ordered by queue.
  virtual std::vector<query::ReadFailure> read_failures(const std::string& tenant) const = 0;

  virtual const Metrics& metrics() const = 0;
  virtual Health health() = 0;  // include broker/health.h to call it
  // The tenants' memory accounts, for modules that report them or that keep state for a tenant.
  virtual HeldMemory& held_memory() = 0;
  // jobs() runs the background work of other modules. Jobs that scan the store must run on the executor that
  // scan_lane() returns.
  virtual Jobs& jobs() = 0;
  virtual Executor& scan_lane() = 0;
  // Creates snapshots for backups. Null if the broker has no data directory.
  virtual SnapshotSource* snapshots() { return nullptr; }
  // Adds a watch, which lasts as long as the broker. It is not told of rows that go with their tenant.
  virtual void watch_kv(KvWatch) {}  // NOLINT(performance-unnecessary-value-param): an override keeps it
  // Null if the broker applies no log.
  virtual ChangeFeeds* change_feeds() { return nullptr; }

  // Runs `work` on the admin reader threads, so that a long scan does not delay pops or the sink.
  virtual void post(UniqueFunction<void()> work) = 0;
};

}  // namespace queen::broker
