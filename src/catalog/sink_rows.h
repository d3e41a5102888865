// Reads the KV documents of a tenant's sink from this node's store (docs/formats/bucket.md).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "broker/broker.h"
#include "sink/format/documents.h"

namespace queen::catalog {

struct CommitPointer {
  sink::Committed committed;
  // When the queue's first window was committed. It changes if the pointer is deleted and the window numbers
  // start again.
  std::int64_t created_us = 0;
};

// Thread-safe. The results are current only after a read barrier.
class SinkRows {
 public:
  SinkRows(broker::Broker& broker, std::string tenant, std::string sink)
      : broker_(broker), tenant_(std::move(tenant)), sink_(std::move(sink)) {}

  std::optional<store::KvRow> find(const std::string& key) const;
  // Returns nullopt before the queue's first commit. Errors: corrupt.
  Result<std::optional<CommitPointer>> pointer(const std::string& queue) const;

  // The following methods scan the store, so call them on an admin thread.

  // Returns the names of the tenant's queues.
  std::vector<std::string> live_queues() const;
  // Returns the queues that have a commit pointer, in byte order. That includes deleted queues, unless the
  // name is so long that the pointer's key holds only its hash.
  std::vector<std::string> committed_queues() const;
  // See sink::LossCounts::unacknowledged().
  std::map<std::string, std::uint64_t> unacknowledged_losses() const;

 private:
  broker::Broker& broker_;
  std::string tenant_, sink_;
};

}  // namespace queen::catalog
