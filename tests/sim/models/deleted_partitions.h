// What the broker told the sink of partitions that were deleted since: nobody else need have read them.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "sim/checkers/lake_oracle.h"
#include "sink/broker_port.h"

namespace queen::sim {

class PastLives {
 public:
  void named(const sink::ChangedRow& row);
  void read(const std::string& partition, const sink::FetchedEntry& entry);
  // All lives but those of `living`. A record that was named and never read has no transaction id.
  std::vector<PartitionLife> without(const std::vector<Uuid>& living) const;

 private:
  PartitionLife& reach(const Uuid& id, const std::string& partition, std::uint64_t end);

  std::map<std::string, PartitionLife> lives_;  // by id
};

}  // namespace queen::sim
