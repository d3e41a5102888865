#include "app/boot_remedy.h"

#include <fmt/format.h>

#include "base/quoting.h"

namespace queen::app {

bool reports_damage(const Error& error) {
  // An errno means that the file could not be read, not that it is damaged.
  return error.code == Errc::corrupt && error.sys_errno == 0;
}

Error with_boot_remedy(Error error, const broker::Settings& settings, Replaceable replaceable) {
  if (!reports_damage(error)) return error;
  const std::string& directory = settings.directory;
  const auto& raft = settings.raft;

  if (!raft || raft->peers.empty()) {
    error.what += fmt::format(
        "; to replace the data, restore a backup (`{}` lists the damage; if that is only in store/data.mdb, "
        "move that file away, and it is rebuilt from the logs if they are complete)",
        queenctl_line("data verify", {directory}));
  } else if (replaceable == Replaceable::yes) {
    const bool would_found = raft->peers.size() == 1 && !raft->join;
    error.what += fmt::format(
        "; the other members have a leader and all of this data: empty the directory {} and start it again{}",
        directory, would_found ? " with --join" : "");
  } else {
    error.what += fmt::format(
        "; {} may have the last copy of acknowledged writes, so keep it: if the other members have a leader "
        "in "
        "each of its Raft groups, move it away and start this node again; if they are lost, see `queenctl "
        "data "
        "recover`, or restore a backup into a new directory",
        directory);
  }
  return error;
}

}  // namespace queen::app
