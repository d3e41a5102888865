#include "placement/settings.h"

#include "config/reader.h"

namespace queen::placement {

std::optional<Settings> read_settings(config::Reader& in, std::size_t groups) {
  constexpr std::size_t kZoneBytesMax = 63;
  Settings out{.replicas = 0, .replicas_max = 0};

  in.section("Placement");
  const auto& replicas =
      in.integer(out.replicas, "QUEEN_RAFT_REPLICAS", {0, 5},
                 "Places each Raft group on 3 or 5 of the nodes. 0 = every node stores every group. Must be "
                 "the same on every node, and cannot be changed later.");
  if (out.replicas != 0 && out.replicas != 3 && out.replicas != 5) in.reject(replicas, "must be 0, 3 or 5");

  const auto ignored = in.only_if(out.replicas != 0, [&] {
    const auto& zone =
        in.text(out.zone, "QUEEN_RAFT_ZONE",
                "The failure domain of this node. The voters of a group are placed in different zones.");
    if (out.zone.size() > kZoneBytesMax) in.reject(zone, "must have at most {} bytes", kZoneBytesMax);
    in.integer(out.replicas_max, "QUEEN_RAFT_NODE_REPLICAS_MAX", {0, 63},
               "The most groups that this node holds. Each gets that share of the node's caches and budgets. "
               "0 = QUEEN_RAFT_GROUPS.");
  });
  // A node that joins checks its settings once before the cluster has told it this one.
  const bool is_known = replicas.is_set() || in.other("QUEEN_RAFT_JOIN_ADDR").empty();
  for (const config::Setting& setting : ignored)
    if (is_known) in.reject(setting, "requires QUEEN_RAFT_REPLICAS");

  if (out.replicas_max == 0 || out.replicas_max > groups)
    out.replicas_max = static_cast<std::uint32_t>(groups);
  return out.replicas != 0 ? std::optional(out) : std::nullopt;
}

}  // namespace queen::placement
