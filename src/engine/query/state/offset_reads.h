// Reads what is stored about Kafka's groups: their registrations, committed offsets and configs.
#pragma once

#include <map>

#include "query/state/state_reads.h"

namespace queen::query {

// Thread-safe and cheap to construct. It reads memory only, and sees what this node has applied.
class OffsetReads {
 public:
  // Both arguments must outlive this object.
  OffsetReads(const StateReads& state, std::string_view tenant) : store_(state.rows()), tenant_(tenant) {}

  struct Committed {
    std::int64_t offset = -1;  // the next to read; -1 = none
    std::string metadata{};
  };
  Committed committed(std::string_view group, std::string_view topic, std::int32_t partition) const;
  // Returns nullopt if the group has neither a registration nor a cursor on the topic.
  std::optional<store::GroupKind> kind(std::string_view group, std::string_view topic) const;
  struct DeliveryOptions {
    std::int32_t lease_seconds = 1;   // leaseTime, and at least 1
    std::int32_t max_deliveries = 0;  // 0 = off
  };
  DeliveryOptions delivery_options(std::string_view topic) const;
  // Returns the JSON text of a key in machine::kGroupConfigNamespace.
  std::optional<std::string> config(std::string_view key) const;

  struct Group {
    store::GroupKind kind = store::GroupKind::share;  // `kafka` if it has offsets on any topic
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
