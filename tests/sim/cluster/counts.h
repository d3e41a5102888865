// Counts how often cluster histories reached the situations that they are meant to test.
#pragma once

#include <array>
#include <cstdint>

namespace queen::sim {

enum class ClusterEvent : std::uint8_t {
  five_nodes,
  leader_change,
  transfer,
  truncation,
  reclamation,
  snapshot,
  snapshot_crash,
  forwarded,
  forwarded_again,
  membership_change,
  lost_directory,
  upgrade,
  damage,
  damage_excused,
  cut,
  repair,
  boot_repair,
  refusal,
  discard,
  // Only the histories of `--only tails` must reach these.
  tail_repair,
  all_tails_damaged,
  tail_repair_crash,
  tail_without_copy,
  // Only those of `--only placement` reach these.
  replica_deleted,
  relayed,
  relay_outcome_unknown,
  drain,
  drain_of_dead,
  drain_of_receiver,
  drain_cancelled,
  node_emptied,
  standby,
  // Only those of `--only recovery` reach these.
  recovery,
  history_chosen,
  aside_copy_chosen,
  takeover,
  recovery_crash,
  plan_outdated,
  copy_set_aside,
  copy_discarded,
  founder_gave_way,
  advised_wipe,
  join,
  removal,
};
// In the order of ClusterEvent.
inline constexpr std::array kClusterEventNames = {"histories of five nodes",
                                                  "elections after the first",
                                                  "leadership transfers",
                                                  "log truncations",
                                                  "compactions",
                                                  "snapshots installed",
                                                  "crashes while receiving or installing a snapshot",
                                                  "commands forwarded",
                                                  "commands forwarded again",
                                                  "membership changes",
                                                  "members readmitted after losing their data",
                                                  "rolling upgrades",
                                                  "files damaged",
                                                  "damage left out because it leaves a valid shorter log",
                                                  "files cut by recovery",
                                                  "holes repaired",
                                                  "repairs before a boot",
                                                  "damaged nodes wiped after a refused boot",
                                                  "nodes that discarded their data for a snapshot",
                                                  "tails repaired",
                                                  "crashes after which every tail was damaged",
                                                  "crashes during the repair of a tail",
                                                  "records without any intact copy",
                                                  "replicas deleted",
                                                  "native requests relayed",
                                                  "relayed requests with an unknown outcome",
                                                  "nodes drained and removed",
                                                  "drains of a dead node",
                                                  "drains of a node that was receiving",
                                                  "drains cancelled",
                                                  "nodes emptied",
                                                  "histories with a standby",
                                                  "groups recovered without --keep",
                                                  "groups recovered with --keep",
                                                  "recoveries from a copy that was set aside",
                                                  "recoveries that promoted a standby",
                                                  "crashes during a recovery",
                                                  "confirmations refused as outdated",
                                                  "copies set aside",
                                                  "copies discarded on advice",
                                                  "lone founders that gave way",
                                                  "nodes wiped on advice",
                                                  "nodes admitted by --join",
                                                  "nodes removed"};

struct ClusterCounts {
  std::array<std::uint64_t, kClusterEventNames.size()> of{};

  void add(ClusterEvent event) { ++of[static_cast<std::size_t>(event)]; }
  void operator+=(const ClusterCounts& other) {
    for (std::size_t i = 0; i < of.size(); ++i) of[i] += other.of[i];
  }
};

}  // namespace queen::sim
