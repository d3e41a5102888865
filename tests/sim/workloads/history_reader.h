// Fetches and consumes the queue of the lifecycle workload from its beginning, across the boundary between
// the bucket and the log.
#pragma once

#include "sim/models/lifecycle_model.h"
#include "sim/workloads/workload.h"

namespace queen::sim {

using Fetched = RequestResult<query::FetchEntryResponse>;
// Follows the fetch route, which goes on into the lake. `log_start` is the first offset that can be read.
Task<Fetched> fetch_on(SimNode& node, query::FetchEntry entry, SinkScenarioCounts& counts);

// Make one call at a time.
class HistoryReader {
 public:
  HistoryReader(Harness& harness, LifecycleModel& model)
      : harness_(harness), model_(model), client_(harness.new_client()) {}

  // Reads the whole partition. Returns false if a call failed.
  Task<bool> fetch(std::string partition);
  // Pops once and acknowledges. Returns whether there were messages.
  Task<bool> consume(std::string group);
  bool has_consumed(const std::string& group, const std::string& partition);

 private:
  struct Progress {
    std::uint64_t delivered = 0, acknowledged = 0;  // exclusive
  };
  void received(const RowId& expected, const query::Message& message, std::uint64_t erased_end);
  void failed(const RequestError& error);

  Harness& harness_;
  LifecycleModel& model_;
  const std::unique_ptr<Client> client_;
  std::map<std::string, std::map<std::string, Progress>> groups_;  // by group and partition
  std::map<RowId, Uuid> message_ids_;
};

}  // namespace queen::sim
