#include "sim/models/cursor_model.h"

#include <algorithm>

namespace queen::sim {

// Conservatively compares the earliest expiry of the older lease with the latest time of the new claim.
void CursorModel::check_lease(const ObservedClaim& claim, const Cursor& cursor, const SeekState& seek) {
  for (const Lease& lease : cursor.leases) {
    if (seek.open > 0 || lease.before_us < seek.known_from) continue;
    if (lease.may_have_ended() || lease.id == claim.lease_id) continue;
    const bool older = lease.after_us <= claim.before_us;
    const bool unexpired = claim.after_us < lease.before_us + lease.lease_us;
    if (older && unexpired)
      trace_.violate("leases are exclusive",
                     "{}/{} group {}: {} claimed in ({}, {}] for {} us, {} in ({}, {}]", claim.where.queue,
                     claim.where.partition, claim.group, lease.id, lease.before_us, lease.after_us,
                     lease.lease_us, claim.lease_id, claim.before_us, claim.after_us);
  }
}

void CursorModel::claimed(const ObservedClaim& claim) {
  Cursor& cursor = of(claim.where, claim.group);
  const SeekState& seek = seeks_[{claim.where.queue, claim.group}];
  for (const Floor& floor : cursor.floors)
    if (seek.open == 0 && floor.before_us >= seek.known_from && floor.by_us <= claim.before_us &&
        claim.first <= floor.offset)
      trace_.violate("acks are final", "{}/{} group {}: offset {} delivered at {}, was acked to {} by {}",
                     claim.where.queue, claim.where.partition, claim.group, claim.first, claim.before_us,
                     floor.offset, floor.by_us);
  const bool retained = claim.kept == Kept::all || (claim.kept == Kept::unread && !cursor.leases.empty());
  if (retained && !seek.ever && claim.first > cursor.ceiling() + 1)
    trace_.violate("nothing is skipped",
                   "{}/{} group {}: claimed from {}, nothing beyond {} can have been acked",
                   claim.where.queue, claim.where.partition, claim.group, claim.first, cursor.ceiling());
  // With retention, the first claim defines where the group starts. Lease expiry returns it there.
  if (claim.kept != Kept::all && cursor.leases.empty()) cursor.ceilings.insert(claim.first - 1);
  check_lease(claim, cursor, seek);
  cursor.leases.push_back({claim.lease_id, claim.before_us, claim.after_us, claim.lease_us});
  for (std::int64_t offset = claim.first; offset <= claim.last; ++offset) cursor.delivered.insert(offset);
}

void CursorModel::acking(const ObservedClaim& claim, std::int64_t to, bool ends) {
  Cursor& cursor = of(claim.where, claim.group);
  cursor.ceilings.insert(to);
  for (Lease& lease : cursor.leases)
    if (ends && lease.id == claim.lease_id) ++lease.final_acks;
}

void CursorModel::not_acked(const ObservedClaim& claim, std::int64_t to, bool ends) {
  Cursor& cursor = of(claim.where, claim.group);
  cursor.ceilings.erase(cursor.ceilings.find(to));
  for (Lease& lease : cursor.leases)
    if (ends && lease.id == claim.lease_id) --lease.final_acks;
}

void CursorModel::acked(const ObservedClaim& claim, std::int64_t to, std::int64_t before_us,
                        std::int64_t after_us) {
  Cursor& cursor = of(claim.where, claim.group);
  bool open = renewed_.contains(claim.lease_id);
  const int own = to == claim.last ? 1 : 0;
  for (const Lease& lease : cursor.leases)  // a duplicate ack needs no live lease
    open = open || (lease.id == claim.lease_id && lease.final_acks > own);
  if (!open && before_us >= claim.after_us + claim.lease_us)
    trace_.violate("acks need a live lease",
                   "{}/{} group {}: lease {} of ({}, {}] for {} us took an ack after {}", claim.where.queue,
                   claim.where.partition, claim.group, claim.lease_id, claim.before_us, claim.after_us,
                   claim.lease_us, before_us);
  auto& floors = cursor.floors;
  const std::int64_t known_from = seeks_[{claim.where.queue, claim.group}].known_from;
  if (!floors.empty() && floors.back().before_us < known_from && before_us >= known_from) floors.clear();
  if (floors.empty() || floors.back().offset < to)
    floors.push_back({before_us, floors.empty() ? after_us : std::max(after_us, floors.back().by_us), to});
}

void CursorModel::seeking(const std::string& queue, const std::string& group) {
  SeekState& seek = seeks_[{queue, group}];
  seek.ever = true;
  ++seek.open;
}

void CursorModel::seek_applied(const std::string& queue, const std::string& group, std::int64_t after_us) {
  SeekState& seek = seeks_[{queue, group}];
  --seek.open;
  seek.known_from = std::max(seek.known_from, after_us);
}

void CursorModel::deliver_again(const std::string& queue, const std::string& group) {
  for (auto& [name, cursor] : cursors_)
    if (name.first.queue == queue && name.second == group) cursor.delivered.clear();
}

// Extends the leases only if all were renewed, because the response does not say which ones were.
void CursorModel::renewed(const std::string& lease_id, std::size_t count, std::int64_t us,
                          std::int64_t before_us, std::int64_t after_us) {
  std::vector<Lease*> leases;
  for (auto& [key, cursor] : cursors_)
    for (Lease& lease : cursor.leases)
      if (lease.id == lease_id) leases.push_back(&lease);
  if (count < leases.size()) return;
  for (Lease* lease : leases) {
    if (before_us + us <= lease->before_us + lease->lease_us) continue;
    lease->before_us = before_us;
    lease->after_us = std::max(lease->after_us, after_us);
    lease->lease_us = us;
  }
}

void CursorModel::failed(const ObservedClaim& claim, std::int64_t offset, std::int64_t retry_limit) {
  Cursor& cursor = of(claim.where, claim.group);
  if (cursor.failing != offset) cursor.failures = 0;
  cursor.failing = offset;
  if (++cursor.failures > retry_limit)
    trace_.violate("retries are counted",
                   "{}/{} group {} offset {}: failed {} times and was not dead-lettered", claim.where.queue,
                   claim.where.partition, claim.group, offset, cursor.failures);
}

void CursorModel::committed_on_delivery(const PartitionName& where, const std::string& group,
                                        std::int64_t first, std::int64_t last) {
  auto& delivered = of(where, group).delivered;
  for (std::int64_t offset = first; offset <= last; ++offset)
    if (!delivered.insert(offset).second)
      trace_.violate("committed on delivery is delivered once", "{}/{} group {} offset {}", where.queue,
                     where.partition, group, offset);
}

void CursorModel::check_all_delivered(const std::map<PartitionName, PartitionRead>& logs,
                                      const std::string& queue, const std::set<std::string>& groups) {
  for (const auto& [where, log] : logs) {
    if (where.queue != queue) continue;
    for (const auto& group : groups) {
      const auto& delivered = of(where, group).delivered;
      for (const auto& record : log.records)
        if (!delivered.contains(static_cast<std::int64_t>(record.offset)))
          return trace_.violate("everything is delivered", "{}/{} group {}: offset {} was never delivered",
                                where.queue, where.partition, group, record.offset);
    }
  }
}

}  // namespace queen::sim
