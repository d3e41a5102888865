// Keeps the placement map in one key of the directory group.
#pragma once

#include "base/async/task.h"
#include "base/log.h"
#include "broker/broker.h"
#include "placement/map.h"

namespace queen::placement {

Bytes encode_map(const Map& map);
// Returns nullopt if `bytes` are malformed, or do not describe `groups` groups.
std::optional<Map> decode_map(BytesView bytes, std::size_t groups);

// Use it on `executor`, where its tasks end too.
class MapStore {
 public:
  // The references outlive it.
  MapStore(broker::Broker& directory, std::size_t groups, Executor& executor, Random& random, Logger log);

  // Returns the map as of the last refresh(). It never goes back while the process runs. If the map was
  // stored before a restore or a recovery of the directory group, its replicas are left out, and the
  // leaders of the groups record them again.
  const Map& map() const { return map_; }
  // Returns whether the map is at least as new as any that this node saw before it started.
  bool is_current() const { return current_; }
  // Reads the map from this node's store. `cluster_id` is the current id of the directory group.
  void refresh(std::uint64_t cluster_id);
  // Refreshes the map once the store has every change that was made before this call. Errors: of a write.
  Task<RequestResult<void>> catch_up();
  // Stores `next` by compare-and-set. Call it only once is_current(). Durable on return. Errors: retry (the
  // stored map no longer has `next.revision`), and those of a write.
  Task<RequestResult<void>> replace(Map next);
  // Ends once `group` has applied all that its leader had committed before this call. Errors: of a write.
  Task<RequestResult<void>> barrier(broker::Broker& group);

 private:
  Task<RequestResult<machine::Outcome>> submit(broker::Broker& group, machine::Command command);

  broker::Broker& directory_;
  Executor& executor_;
  Random& random_;
  Logger log_;
  Map map_;
  bool current_ = false, unreadable_ = false;
};

}  // namespace queen::placement
