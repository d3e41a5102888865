// How the queues of a tenant stand, for the operator's status (operations.md 6.4).
#pragma once

#include <string>

#include "broker/query/stats/partition_stats.h"
#include "broker/query/stats/resources.h"
#include "store/store.h"

namespace queen::broker {

// The part of Resources that sums up queues, with its contract.
class StatusReads {
 public:
  StatusReads(const store::Store& store, Clock& clock) : store_(store), clock_(clock) {}
  StatusView standing(const std::string& tenant, const QueueFilter& filter);

 private:
  void add_partitions(const std::string& tenant, QueueActivity& queue);
  void add_dead_letters(const std::string& tenant, const std::string& queue, StatusView& out);

  const store::Store& store_;
  Clock& clock_;
};

}  // namespace queen::broker
