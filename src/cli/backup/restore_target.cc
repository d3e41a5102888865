#include "cli/backup/restore_target.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <cerrno>
#include <system_error>

#include "broker/backup/restore.h"
#include "replica/raft/snapshot/file_tree.h"

namespace queen::cli {
namespace {

// Unlike Disk::make_dirs(), it tells whether this call created the directory, and creates no parent.
Result<bool> create_one_directory(const std::string& path) {
  if (::mkdir(path.c_str(), 0750) == 0) return true;
  const int cause = errno;
  if (cause == EEXIST) return false;
  return Error{Errc::invalid,
               fmt::format("cannot create {}: {}", path, std::generic_category().message(cause))};
}

}  // namespace

RestoreTarget::RestoreTarget(disk::Disk& disk, std::string directory)
    : disk_(disk),
      directory_(std::move(directory)),
      staging_(fmt::format("{}/{}", directory_, broker::kRestoreStagingName)) {}

RestoreTarget::~RestoreTarget() {
  constexpr const char* kWhy = "no node starts on what remains";
  if (remove_staging_ && replica::clear_tree(disk_, staging_)) ignore(disk_.remove_dir(staging_), kWhy);
  if (remove_directory_) ignore(disk_.remove_dir(directory_), kWhy);
}

// A node creates store/ and then looks for staging(). This creates staging() and then looks for anything
// else, so at least one of the two refuses.
Status RestoreTarget::claim() {
  const auto created = create_one_directory(directory_);
  if (!created) return created.error();
  remove_directory_ = *created;
  if (auto empty = check_empty(); !empty) return empty;
  const auto claimed = create_one_directory(staging_);
  if (!claimed) return claimed.error();
  remove_staging_ = *claimed;
  Status done = check_empty();
  if (done) done = disk_.sync_dir(directory_);
  return done && *created ? disk_.sync_dir(directory_ + "/..") : done;
}

Status RestoreTarget::check_empty() const {
  const auto entries = disk_.list(directory_);
  if (!entries) return Error{Errc::invalid, entries.error().what};
  if (!remove_staging_) {
    if (auto finished = broker::check_no_unfinished_restore(disk_, directory_); !finished)
      return Error{Errc::invalid, finished.error().what};
  }
  for (const auto& [name, is_directory] : *entries) {
    if (is_directory && (name == "lost+found" || name == broker::kRestoreStagingName)) continue;
    return Error{
        Errc::invalid,
        fmt::format("{} is not empty (it has {}): restore into a new or empty directory", directory_, name)};
  }
  return {};
}

Status RestoreTarget::commit() {
  remove_directory_ = remove_staging_ = false;
  const auto entries = disk_.list(staging_);
  if (!entries) return entries.error();
  for (const disk::DirEntry& entry : *entries)
    if (auto moved = disk_.rename(staging_ + "/" + entry.name, directory_ + "/" + entry.name); !moved)
      return moved;
  Status done = disk_.sync_dir(directory_);
  if (done) done = disk_.remove_dir(staging_);
  return done ? disk_.sync_dir(directory_) : done;
}

}  // namespace queen::cli
