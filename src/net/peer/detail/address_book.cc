#include "peer/detail/address_book.h"

#include <algorithm>
#include <utility>

namespace queen::peer::detail {

AddressSource address_source_of(Lane lane) {
  if (lane == 0) return AddressSource::first_group;
  return lane == kRelayLane || lane == kNodeLane ? AddressSource::node_service : AddressSource::other_group;
}

std::optional<NodeId> AddressBook::set(NodeId node, std::string address, AddressSource source) {
  const MutexLock lock(mutex_);
  Entry& entry = node == self_ ? own_ : others_[node];
  if (source < entry.source) return std::nullopt;

  const bool changed = entry.written != 0 && entry.address != address;
  entry = {.address = std::move(address), .source = source, .written = ++writes_};
  if (changed && node != self_) return node;
  if (others_.size() <= kPeersMax) return std::nullopt;

  const NodeId dropped = std::ranges::min_element(others_, {}, [](const auto& candidate) {
                           return std::pair(candidate.second.source, candidate.second.written);
                         })->first;
  others_.erase(dropped);
  return dropped;
}

std::optional<std::string> AddressBook::address_of(NodeId node) const {
  const MutexLock lock(mutex_);
  const auto entry = others_.find(node);
  if (entry == others_.end()) return std::nullopt;
  return entry->second.address;
}

std::string AddressBook::own_address() const {
  const MutexLock lock(mutex_);
  return own_.address;
}

}  // namespace queen::peer::detail
