// Reads what is stored about Kafka's groups: their registrations, committed offsets and configs.
#pragma once

#include <map>

#include "query/state/state_reads.h"

namespace queen::query {

// Reads the committed offsets and configs of Kafka groups. Thread-safe and cheap to construct. It reads
// memory only, and sees what this node has applied.
class OffsetReads {
 public:
  // Both arguments must outlive this object.
  OffsetReads(const StateReads& state, std::string_view tenant) : store_(state.rows()), tenant_(tenant) {}

  struct Committed {
    std::int64_t offset = -1;  // the next offset that the group reads; -1 if it has committed none
    std::string metadata{};
  };
  Committed committed(std::string_view group, std::string_view topic, std::int32_t partition) const;
  // Returns whether the group is a native, Kafka or share group, or nullopt if it is not registered on
  // the topic.
  std::optional<store::GroupKind> kind(std::string_view group, std::string_view topic) const;
  struct DeliveryOptions {
    std::int32_t lease_seconds = 1;  // the queue's option leaseTime, raised to at least 1
    // The expired leases after which a message is dead-lettered; 0 = no limit.
    std::int32_t max_deliveries = 0;
  };
  DeliveryOptions delivery_options(std::string_view topic) const;
  // Returns the stored config of a Kafka group as JSON text, from the KV row `key` in
  // machine::kGroupConfigNamespace.
  std::optional<std::string> config(std::string_view key) const;

  struct Group {
    // `kafka` (a consumer group) if the group is one on at least one topic, and otherwise `share` (a Kafka
    // share group).
    store::GroupKind kind = store::GroupKind::share;
    std::vector<std::string> topics{};
  };
  using Groups = std::map<std::string, Group>;
  // Returns the groups that Kafka clients have registered. It visits every group of the tenant, so call it
  // through AdminService::post().
  Groups groups() const;

 private:
  const store::SharedStore& store_;
  const std::string_view tenant_;
};

}  // namespace queen::query
