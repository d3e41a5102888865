#include "app/boot_remedy.h"

#include <fmt/format.h>

namespace queen::app {

Error with_boot_remedy(Error error, const broker::Settings& settings) {
  // An errno means that the file could not be read, not that it is damaged.
  if (error.code != Errc::corrupt || error.sys_errno != 0) return error;
  const std::string& directory = settings.directory;
  const std::string restore = fmt::format(
      "to replace the data, restore a backup (`queenctl data verify {}` lists the damage; if that is only in "
      "store/data.mdb, move that file away, and it is rebuilt from the logs if they are complete)",
      directory);
  const std::string rejoin = fmt::format(
      "to replace this node's data, check that the other members have a leader in every Raft group and "
      "report no damage, then empty the directory {} and start it again",
      directory);
  // The membership is in the damaged directory, so only the settings can tell. A cluster that began with one
  // node may have grown since.
  const auto& raft = settings.raft;
  if (raft && raft->force_recover) {
    error.what +=
        "; this may be the last copy of the data, so keep it, and force the recovery on another member or "
        "restore a backup into a new directory";
  } else if (!raft || raft->peers.empty()) {
    error.what += "; " + restore;
  } else if (raft->peers.size() > 1 || raft->join) {
    error.what += "; " + rejoin;
  } else {
    error.what +=
        fmt::format("; {} with QUEEN_RAFT_JOIN=true; if there is no other member, {}", rejoin, restore);
  }
  return error;
}

}  // namespace queen::app
