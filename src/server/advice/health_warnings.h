// The remedies for the warnings of a node. `queenctl doctor` can read those of /health even without a token.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>
#include <utility>

namespace queen::advice {

inline std::string_view remedy_for_warning(std::string_view code) {
  constexpr std::array<std::pair<std::string_view, std::string_view>, 12> kRemedies = {{
      {"disk", "Enlarge the volume, or shorten the retention of the largest queues (queenctl queue list)."},
      {"damaged",
       "Check the disk. A member of a cluster copies the records from another within seconds; if it cannot, "
       "start the members that are down (log_not_repaired in its log says why). If no node has an intact "
       "copy, a damaged message stops its partition: give it up with queenctl partition skip, or restore "
       "all nodes from a backup."},
      {"descriptors", "Raise the limit on open files (LimitNOFILE or ulimit -n) and restart the node."},
      {"retention_hold", "Repair the sink (queenctl lake status), or clear retentionSinkHold of its queues."},
      {"sink",
       "queenctl lake status shows the error. Check that the cluster has a leader and accepts writes."},
      {"encryption_key", "Add the missing key to QUEEN_ENCRYPTION_OLD_KEYS and restart the node."},
      {"jwks", "Check that the node can reach JWT_JWKS_URL and QUEEN_OIDC_ISSUER."},
      {"timers_held",
       "Start the S3 sink and check that it can list its bucket, or give the leader its encryption key."},
      {"no_authentication",
       "Whoever reaches that port can read and delete all data. Set JWT_ENABLED for the HTTP and Kafka ports "
       "and QUEEN_RAFT_TOKEN for the peer port, or bind a loopback address."},
      {"copy_set_aside",
       "The copy may have writes that no other has. It takes disk space, and erasures wait for it. "
       "queenctl cluster discard shows what deleting it would lose, and asks first."},
      {"founds_alone",
       "Its QUEEN_RAFT_PEERS lists only itself. Add --join with the peer address of another member to its "
       "command line."},
      {"clock_lead", "Synchronize the clocks of all nodes with NTP."},
  }};
  const auto* found = std::ranges::find_if(kRemedies, [&](const auto& row) { return row.first == code; });
  return found != kRemedies.end() ? found->second
                                  : "See the health warnings in docs/operations/monitoring.md.";
}

}  // namespace queen::advice
