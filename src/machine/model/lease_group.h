// A lease names its group, so an ack that carries one need not.
#pragma once

#include <optional>
#include <string_view>

#include "machine/model/row_lookup.h"

namespace queen::machine {

// Returns the group whose cursor in the partition holds the lease, which may have expired, or null.
// `lease_id` may be any input.
inline const store::Group* group_with_lease(const store::View& view, Pid pid, std::string_view lease_id) {
  const auto lease = store::LeaseId::parse(lease_id);
  const auto claim = lease ? view.next_claim(*lease, pid) : std::nullopt;
  return claim && claim->pid == pid ? view.group(claim->group) : nullptr;
}

}  // namespace queen::machine
