#include "ephemeral/cluster/owners.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"

namespace queen::ephemeral {

void Owners::set_members(const std::vector<NodeId>& members, std::int64_t now_us) {
  member_ = std::ranges::count(members, self_) > 0;
  std::erase_if(peers_,
                [&members](const auto& peer) { return std::ranges::count(members, peer.first) == 0; });
  const Peer initial = has_members_ ? Peer{} : Peer{std::nullopt, now_us + ttl_us_, now_us + kHandOverWaitUs};
  for (const NodeId id : members)
    if (id != self_) peers_.try_emplace(id, initial);
  if (!members.empty()) has_members_ = true;
}

void Owners::on_heard(NodeId from, const Presence& presence, std::int64_t now_us) {
  const auto found = peers_.find(from);
  if (found == peers_.end()) return;
  Peer& peer = found->second;
  const bool same_run = peer.presence && peer.presence->incarnation == presence.incarnation;
  if (same_run && presence.sequence <= peer.presence->sequence) return;
  if (!presence.handing_over)
    peer.awaited_until_us = INT64_MIN;
  else if (!same_run || !peer.presence->handing_over)
    peer.awaited_until_us = now_us + kHandOverWaitUs;
  peer.serving_until_us = presence.serving ? now_us + ttl_us_ : INT64_MIN;
  peer.presence = presence;
}

void Owners::on_call_failed(NodeId to) {
  const auto found = peers_.find(to);
  if (found != peers_.end() && !found->second.presence) found->second = {};
}

bool Owners::update(std::int64_t now_us) {
  std::vector<NodeId> serving;
  if (self_serving()) serving.push_back(self_);
  for (const auto& [id, peer] : peers_)
    if (now_us < peer.serving_until_us) serving.push_back(id);
  std::ranges::sort(serving);
  return std::exchange(serving_, serving) != serving;
}

std::vector<NodeId> Owners::other_members() const {
  std::vector<NodeId> out;
  out.reserve(peers_.size());
  for (const auto& [id, peer] : peers_) out.push_back(id);
  return out;
}

NodeId Owners::owner_of(const QueueName& name, std::string_view partition) const {
  if (serving_.empty()) return {};
  const std::uint64_t key = xxh3_64(partition, xxh3_64(name.queue, xxh3_64(name.tenant)));
  return *std::ranges::max_element(serving_, {}, [key](NodeId id) {
    Bytes bytes;
    append_le(bytes, id.value);
    return xxh3_64(bytes, key);
  });
}

bool Owners::awaits_hand_over(std::int64_t now_us) const {
  return std::ranges::any_of(peers_,
                             [now_us](const auto& peer) { return now_us < peer.second.awaited_until_us; });
}

}  // namespace queen::ephemeral
