#include "replica/raft/discard.h"

#include "replica/raft/snapshot/file_tree.h"

namespace queen::replica {
namespace {

std::string discard_marker_path(const std::string& directory) {
  return directory + "/raft/discard";
}

Status remove_data(disk::Disk& disk, const std::string& directory) {
  for (const char* name : kDataTrees) {
    Status done = clear_tree(disk, directory + name);
    if (done) done = disk.sync_dir(directory + name);
    if (!done && done.error().code != Errc::not_found) return done;
  }
  return save_purged(disk, directory, {});
}

}  // namespace

Result<std::uint64_t> discardable_bytes(disk::Disk& disk, const std::string& directory) {
  std::uint64_t bytes = 0;
  const auto add = [&](const TreeEntry& entry) {
    if (entry.kind == TreeEntry::Kind::file) bytes += file_bytes(disk, entry.path).value_or(0);
    return Status();
  };
  for (const char* name : kDataTrees)
    if (auto walked = walk_tree(disk, directory + name, add); !walked) return std::move(walked).error();
  return bytes;
}

Status request_discard(disk::Disk& disk, const std::string& directory) {
  return disk::replace_file(disk, discard_marker_path(directory), "");
}

Status discard_if_requested(RaftDirectory directory, Random& random) {
  disk::Disk& disk = directory.disk;
  const std::string marker = discard_marker_path(directory.path);
  // A killed process may have created or removed the file that requests the discard without syncing the
  // directory. Sync it now, so that a power loss cannot undo that change after this call has acted on it.
  if (auto synced = disk.sync_dir(directory.path + "/raft"); !synced)
    return synced.error().code == Errc::not_found ? Status() : synced;
  const auto requested = disk.exists(marker);
  if (!requested) return requested.error();
  if (!*requested) return {};

  auto state = claim_directory(directory, HasData::yes, random);
  if (!state) return std::move(state).error();
  state->directory_id = random.secret() | 1;
  state->hard = {.term = state->hard.term, .vote = state->hard.vote, .membership_commit = {}};

  Status done = remove_data(disk, directory.path);
  if (done) done = save_state(disk, directory.path, *state);
  if (done) done = disk.remove_file(marker);
  if (done) done = disk.sync_dir(directory.path + "/raft");
  if (done) directory.log.warn("data_discarded", {{"reason", "a snapshot did not fit beside it"}});
  return done;
}

}  // namespace queen::replica
