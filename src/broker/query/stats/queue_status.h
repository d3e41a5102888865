// Summarises a tenant's queues for the status route.
#pragma once

#include <string>

#include "broker/query/stats/partition_stats.h"
#include "broker/query/stats/resources.h"
#include "store/store.h"

namespace queen::broker {

// Implements Resources::queue_status() and activity().
class StatusReads {
 public:
  StatusReads(const store::Store& store, Clock& clock) : store_(store), clock_(clock) {}
  StatusView queue_status(const std::string& tenant, const QueueFilter& filter);
  std::vector<QueueActivity> activity(const std::string& tenant, const QueueFilter& filter);

 private:
  void add_partitions(const std::string& tenant, QueueActivity& queue);
  void add_dead_letters(const std::string& tenant, const std::string& queue, StatusView& out);

  const store::Store& store_;
  Clock& clock_;
};

}  // namespace queen::broker
