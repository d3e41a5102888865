// Reads Kafka topics and what open transactions have staged.
#pragma once

#include <set>

#include "machine/model/topic.h"
#include "query/state/state_reads.h"

namespace queen::query {

using machine::Topic;

// Reads a tenant's Kafka topics and open transactions. Thread-safe and cheap to construct. It reads memory
// only, and sees what this node has applied.
class TopicReads {
 public:
  // Both arguments must outlive this object.
  TopicReads(const StateReads& state, std::string_view tenant) : state_(state), tenant_(tenant) {}

  std::optional<Topic> find(std::string_view name) const;
  std::optional<Topic> find(const Uuid& id) const;
  // Returns the internal offsets topic, followed by the tenant's topics in order of their names.
  std::vector<Topic> all() const;
  // Returns each topic on which the consumer group overrides the limits on rate or concurrency, paired with
  // the group's limits. Visits every queue.
  std::vector<std::pair<std::string, store::GroupLimits>> group_limits(std::string_view group) const;

  // Returns the topics and partitions for which an open transaction has an offset of the group (KIP-447).
  // Call it before reading the committed offsets, so that a commit in between is not missed.
  std::set<std::pair<std::string, std::int32_t>> pending_offsets(std::string_view group) const;
  std::optional<store::TransactorRow> transactor(std::string_view transactional_id) const;

 private:
  const StateReads& state_;
  const std::string_view tenant_;
};

}  // namespace queen::query
