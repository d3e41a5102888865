// Installs an activated snapshot. The staged files are linked into place, not moved, and stay complete until
// snapshot.pending is gone. After a crash at any step the installation therefore simply starts again.
#include <fmt/format.h>

#include "replica/raft/snapshot/file_tree.h"
#include "replica/raft/snapshot/snapshot_format.h"
#include "replica/raft/snapshot/snapshots.h"
#include "replica/raft/state_files.h"

namespace queen::replica {
namespace {

constexpr std::uint64_t kPendingSnapshotBytesMax = 4096;

Error cannot_install(const std::string& directory, std::string_view cause) {
  return {Errc::corrupt,
          fmt::format("the snapshot in {} cannot be installed: {}", pending_snapshot_path(directory), cause)};
}

Result<std::optional<StagedSnapshot>> load_pending_snapshot(disk::Disk& disk, const std::string& directory) {
  const auto bytes = disk::read_file(disk, pending_snapshot_path(directory), kPendingSnapshotBytesMax);
  if (!bytes && bytes.error().code == Errc::not_found) return std::optional<StagedSnapshot>();
  if (!bytes && bytes.error().code == Errc::invalid) return cannot_install(directory, bytes.error().what);
  if (!bytes) return bytes.error();
  const auto staged = decode_staged_snapshot(*bytes);
  if (!staged) return cannot_install(directory, staged.error().what);
  return std::optional(*staged);
}

Status check_staged_files(disk::Disk& disk, const std::string& directory, const StagedSnapshot& staged) {
  const std::string staging = staging_directory(directory, staged.staging_id);
  std::uint64_t files = 0, bytes = 0;
  auto walked = walk_tree(disk, staging, [&](const TreeEntry& entry) -> Status {
    if (entry.kind != TreeEntry::Kind::file) return {};
    const auto size = file_bytes(disk, entry.path);
    if (!size) return size.error();
    ++files;
    bytes += *size;
    return {};
  });
  if (!walked || (files == staged.files && bytes == staged.bytes)) return walked;
  return cannot_install(directory, fmt::format("{} has {} files with {} bytes, expected {} with {}", staging,
                                               files, bytes, staged.files, staged.bytes));
}

Status link_staged_files(disk::Disk& disk, const std::string& directory, const StagedSnapshot& staged) {
  auto linked = walk_tree(disk, staging_directory(directory, staged.staging_id), [&](const TreeEntry& entry) {
    const std::string target = directory + "/" + entry.relative;
    if (entry.kind == TreeEntry::Kind::file) return disk.link(entry.path, target);
    return entry.kind == TreeEntry::Kind::directory_begin ? disk.make_dirs(target) : disk.sync_dir(target);
  });
  return linked ? disk.sync_dir(directory) : linked;
}

Status replace_with_snapshot(disk::Disk& disk, const std::string& directory, const StagedSnapshot& staged,
                             CrashPoints* crash_points) {
  if (auto complete = check_staged_files(disk, directory, staged); !complete) return complete;

  for (const char* name : kDataTrees)
    if (auto cleared = clear_tree(disk, directory + name); !cleared) return cleared;
  reach_point(crash_points, CrashPoint::snapshot_old_removed);

  if (auto made = disk.make_dirs(directory + "/raft"); !made) return made;
  if (auto linked = link_staged_files(disk, directory, staged); !linked) return linked;
  if (auto saved = save_purged(disk, directory, staged.index); !saved) return saved;
  reach_point(crash_points, CrashPoint::snapshot_swapped);

  if (auto removed = disk.remove_file(pending_snapshot_path(directory)); !removed) return removed;
  return disk.sync_dir(directory);
}

}  // namespace

Result<std::optional<std::string>> find_pending_snapshot(disk::Disk& disk, const std::string& directory) {
  const auto pending = load_pending_snapshot(disk, directory);
  if (!pending) return pending.error();
  const std::optional<StagedSnapshot>& staged = *pending;
  if (!staged) return std::optional<std::string>();
  if (auto complete = check_staged_files(disk, directory, *staged); !complete)
    return std::move(complete).error();
  return std::optional(staging_directory(directory, staged->staging_id));
}

Status install_snapshot(disk::Disk& disk, const std::string& directory, Logger log,
                        CrashPoints* crash_points) {
  // Sync the directory, because a killed process may have created or removed the file snapshot.pending
  // without doing so. A power loss must not undo that change after this call has acted on it.
  if (auto synced = disk.sync_dir(directory); !synced) return synced;
  const auto pending = load_pending_snapshot(disk, directory);
  if (!pending) return pending.error();
  if (const auto& staged = *pending) {
    if (auto replaced = replace_with_snapshot(disk, directory, *staged, crash_points); !replaced)
      return replaced;
    log.info("snapshot_installed", {{"index", staged->index.value},
                                    {"term", staged->term},
                                    {"files", staged->files},
                                    {"bytes", staged->bytes}});
  }
  remove_snapshots(disk, directory, log);
  return {};
}

void remove_snapshots(disk::Disk& disk, const std::string& directory, Logger log) {
  if (auto cleared = clear_tree(disk, snapshots_directory(directory)); !cleared)
    log.warn("snapshot_cleanup_failed", {{"error", cleared.error().what}});
}

}  // namespace queen::replica
