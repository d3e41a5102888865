#include <fmt/format.h>
#include <fmt/ranges.h>

#include <set>

#include "advice/health_warnings.h"
#include "advice/rules.h"

namespace queen::advice {
namespace {

constexpr std::int64_t kLagEntriesMax = 1000;  // as for /health
constexpr double kDiskMarginPct = 5;           // below the disk limit

void advise_on_node(const NodeFacts& node, const ClusterFacts& cluster, AdviceList& out) {
  using enum Severity;
  const auto add = [&](Rule rule, Severity severity, std::string_view problem, std::string_view remedy,
                       std::optional<std::string> error = {}) {
    out.add({rule, severity, Subject{.node = node.node_id}, fmt::format("Node {} {}", node.node_id, problem),
             std::string(remedy), std::nullopt, std::move(error)});
  };
  if (!node.reachable)
    return add(Rule::node_unreachable, failure, "is unreachable",
               fmt::format("Start it and check the network to {}. If it is gone for good, {}run queenctl "
                           "cluster remove {}.",
                           node.raft_addr, cluster.placed ? "drain it and " : "", node.node_id),
               node.error);
  if (node.error) add(Rule::node_fault, failure, "has a fault", "Read its log for the cause.", node.error);
  if (node.disk.full)
    add(Rule::node_disk, failure, "rejects pushes: its disk is full", remedy_for_warning("disk"));
  else if (node.disk.used_pct + kDiskMarginPct >= node.disk.high_pct)
    add(Rule::node_disk, warning,
        fmt::format("has used {:.0f}% of its disk, and rejects pushes from {:.0f}%", node.disk.used_pct,
                    node.disk.high_pct),
        remedy_for_warning("disk"));
  if (node.damaged_files > 0)
    add(Rule::node_damaged, failure, "has " + counted(node.damaged_files, "damaged log file"),
        remedy_for_warning("damaged"));
  if (const auto lag = std::max(node.lag_entries, node.committed_index - node.applied_index);
      lag > kLagEntriesMax)
    add(Rule::node_behind, warning, fmt::format("is {} entries behind", lag),
        "If this grows, check its disk and network.");
  for (const auto& [code, text] : node.warnings)
    if (code != "disk" && code != "damaged")
      add(Rule::node_warning, warning, "warns: " + text, remedy_for_warning(code));
}

}  // namespace

void advise_on_cluster(const ClusterFacts& cluster, AdviceList& out) {
  std::size_t voters = 0, responding = 0;
  std::set<std::string> versions;
  for (const NodeFacts& node : cluster.members) {
    advise_on_node(node, cluster, out);
    if (node.reachable) versions.insert(node.version);
    if (node.role != "voter") continue;
    ++voters;
    responding += node.reachable ? 1 : 0;
  }
  if (!cluster.leader_id || 2 * responding <= voters)
    out.add({Rule::no_leader, Severity::failure, Subject(),
             fmt::format("The cluster has no {}: {} of {} voters respond",
                         cluster.leader_id ? "quorum" : "leader", responding, voters),
             "Writes fail until a majority of the voters run and can reach each other."});
  else if (voters % 2 == 0)
    out.add({Rule::even_voters, Severity::warning, Subject(),
             fmt::format("{} voters tolerate no more failures than {}", voters, voters - 1),
             "Add or remove a voter.", "queenctl cluster members"});
  if (versions.size() > 1)
    out.add({Rule::mixed_versions, Severity::warning, Subject(),
             fmt::format("The nodes run the versions {}", fmt::join(versions, ", ")),
             "Finish the upgrade, one node at a time."});
  else if (cluster.old_data_version && cluster.members.size() > 1)
    out.add({Rule::mixed_versions, Severity::warning, Subject(),
             "The cluster still uses an older data version",
             "Newer features are refused until every member runs this build. Finish the upgrade."});
}

}  // namespace queen::advice
