// A lease names its group, so an ack that carries one need not.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "machine/model/row_lookup.h"

namespace queen::machine {

// Returns the group whose cursor in the partition holds the lease, which may have expired. `lease_id` may be
// any input.
inline std::optional<std::string> group_with_lease(const store::View& view, Pid pid,
                                                   std::string_view lease_id) {
  if (!Uuid::parse(lease_id)) return std::nullopt;
  std::optional<std::string> group;
  view.scan(store::Keyspace::leases_by_worker, store::leases_by_worker_prefix(lease_id),
            store::lease_by_worker_key(lease_id, pid, ""), [&](BytesView key, BytesView) {
              auto lease = store::parse_lease_by_worker_key(key);
              if (lease && lease->pid == pid) group = std::move(lease->group);
              return false;
            });
  return group;
}

}  // namespace queen::machine
