// The broker's interface for inspection: statistics, browsing, metrics and health.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/unique_function.h"
#include "broker/health.h"
#include "broker/metrics/metrics.h"
#include "store/schema/rows.h"

namespace queen::broker {

class Consumers;
class DeadLetters;
class Groups;
class HeldMemory;
class Resources;
class SnapshotSource;
class Traces;
struct ReadFailure;

struct QueueSummary {
  std::string name;
  store::QueueRow row;
  std::uint64_t partitions = 0, segments = 0;
  std::int64_t total = 0, pending = 0, processing = 0, completed = 0, dead_letter = 0, retained_bytes = 0;
};
enum class QueueDetail : std::uint8_t {
  names,       // names and rows only
  partitions,  // also the number of partitions
  stats,       // also message statistics
  counts,      // also KV and timer totals
};
struct QueuesResponse {
  std::vector<QueueSummary> queues;               // newest first
  std::uint64_t kv_rows = 0, kv_bytes = 0;        // bytes of keys and values
  std::uint64_t timer_rows = 0, timer_bytes = 0;  // pending timers; bytes of keys and rows
};

// Thread-safe and read-only. The objects that it returns live as long as the broker.
class AdminService {
 public:
  virtual ~AdminService() = default;

  // These may scan every partition of a tenant: use them through post().
  virtual QueuesResponse queues(const std::string& tenant, QueueDetail detail) = 0;
  virtual Resources& resources() = 0;
  virtual Groups& groups() = 0;
  virtual Consumers& consumers() = 0;
  virtual const DeadLetters& dead_letters() const = 0;
  virtual const Traces& traces() const = 0;

  // Returns what pops by namespace or task have lately failed to read on this node, ordered by queue.
  virtual std::vector<ReadFailure> read_failures(const std::string& tenant) const = 0;

  virtual const Metrics& metrics() const = 0;
  virtual Health health() = 0;
  // The accounts of memory, for those who show them or keep state for a tenant.
  virtual HeldMemory& held_memory() = 0;
  // For the background work of other modules, and the lane for those of its jobs that scan the store.
  virtual Jobs& jobs() = 0;
  virtual Executor& scan_lane() = 0;
  virtual SnapshotSource* snapshots() { return nullptr; }  // for backups; null if it has no data directory

  // Runs `work` on the admin reader threads, so that a long scan does not delay pops or the sink.
  virtual void post(UniqueFunction<void()> work) = 0;
};

}  // namespace queen::broker
