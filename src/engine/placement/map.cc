#include "placement/map.h"

#include <tuple>

namespace queen::placement {

const ReplicaReport* View::replica(std::size_t group, NodeId id) const {
  const NodeReport* node = report(id);
  return node != nullptr ? node->of(group) : nullptr;
}

std::vector<NodeId> View::servers(std::size_t group) const {
  std::vector<NodeId> out;
  for (const NodeReport& node : reports)
    if (const ReplicaReport* replica = node.of(group); replica != nullptr && replica->serving)
      out.push_back(node.id);
  std::ranges::sort(out, {}, [&, leading = leader(group)](NodeId id) {
    const NodeReport& node = *report(id);
    return std::tuple(!node.of(group)->ready, node.lacks_key, id != self, id != leading, node.standby, id);
  });
  return out;
}

NodeId View::leader(std::size_t group) const {
  std::pair<std::uint64_t, NodeId> newest;
  for (const NodeReport& node : reports)
    if (const ReplicaReport* replica = node.of(group); replica != nullptr && replica->leads)
      newest = std::max(newest, {replica->term, node.id});
  return newest.second;
}

}  // namespace queen::placement
