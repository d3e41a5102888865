#include "broker/directory_lock.h"

#include <fmt/format.h>

#include "disk/paths.h"

namespace queen::broker {

Status check_no_unfinished_restore(disk::Disk& disk, const std::string& directory) {
  const auto unfinished = disk.exists(fmt::format("{}/{}", directory, kRestoreStagingName));
  if (!unfinished) return unfinished.error();
  if (!*unfinished) return {};
  return Error{Errc::corrupt,
               fmt::format("{} holds an unfinished restore: if `queenctl restore` is no longer "
                           "running, empty the directory and restore again",
                           directory)};
}

Result<std::unique_ptr<disk::FileLock>> lock_directory(const std::string& directory, disk::Disk& disk) {
  const auto failed = [&](const Error& error) {
    return Error{Errc::invalid, fmt::format("{}: {}", directory, error.what)};
  };

  const auto existed = disk.exists(directory);
  if (!existed) return failed(existed.error());
  if (auto created = disk.make_dirs(directory + "/store"); !created)
    return Error{Errc::invalid, failed(created.error()).what +
                                    "; choose a writable directory with --data-dir or QUEEN_RAFT_DIR"};
  if (auto synced = disk.sync_dir(directory); !synced) return failed(synced.error());
  if (!*existed) {
    if (auto synced = disk.sync_dir(disk::parent_directory(directory)); !synced)
      return failed(synced.error());
  }

  if (auto restored = check_no_unfinished_restore(disk, directory); !restored)
    return Error{Errc::invalid, restored.error().what};

  auto lock = disk.lock(directory + "/LOCK");
  if (lock) return std::move(*lock);
  if (lock.error().code != Errc::busy) return failed(lock.error());
  return Error{Errc::invalid, fmt::format("{} is locked by another process", directory)};
}

}  // namespace queen::broker
