#include "broker/consume/lease_expiry_stats.h"

#include <bit>

namespace queen::broker {

void ExpiryStats::record(const std::string& tenant, const std::string& queue, const std::string& group,
                         const machine::PopClaim& claim) {
  constexpr std::size_t kGroupsMax = 65'536;  // further groups are not counted
  const std::tuple key{tenant, queue, group};
  const std::lock_guard lock(mutex_);
  if (counts_.size() >= kGroupsMax && !counts_.contains(key)) return;
  Counts& counts = counts_[key];
  ++counts.all;
  if (claim.expiries < 2) return;
  ++counts.repeated;
  // Only at powers of two: a group may be stuck on millions of partitions.
  if (!std::has_single_bit(counts.repeated)) return;
  log_.warn("lease_expired_repeatedly", {{"tenant", tenant},
                                         {"queue", queue},
                                         {"group", group},
                                         {"partition", claim.partition},
                                         {"offset", claim.deliver_from},
                                         {"expiries", claim.expiries},
                                         {"group_total", counts.repeated}});
}

std::vector<Health::ExpiredLeases> ExpiryStats::list() const {
  std::vector<Health::ExpiredLeases> out;
  const std::lock_guard lock(mutex_);
  for (const auto& [key, counts] : counts_) {
    const auto& [tenant, queue, group] = key;
    out.push_back({tenant, queue, group, counts.all, counts.repeated});
  }
  return out;
}

}  // namespace queen::broker
