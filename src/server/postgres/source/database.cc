#include "postgres/source/database.h"

#include <algorithm>

namespace queen::postgres {

bool Snapshot::sees(std::uint32_t xid) const {
  // The stream has 32-bit ids, which wrap around. PostgreSQL keeps all ids that are in use within 2^31 of
  // each other, so the signed distance from `xmax` gives the full id.
  const auto distance = static_cast<std::int32_t>(xid - static_cast<std::uint32_t>(xmax));
  if (distance >= 0) return false;

  const std::uint64_t full = xmax + static_cast<std::uint64_t>(std::int64_t{distance});
  return !std::ranges::binary_search(running, full);
}

}  // namespace queen::postgres
