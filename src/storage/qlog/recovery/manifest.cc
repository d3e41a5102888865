#include "qlog/recovery/manifest.h"

#include "qlog/format/paths.h"
#include "qlog/recovery/truncate.h"

namespace queen::qlog::detail {

Status Manifest::add(std::span<const FileKey> files) {
  const std::string& root = shared_.options.directory;
  if (!directory_durable_) {
    if (auto done = shared_.disk.make_dirs(manifest_directory(root)); !done) return done;
    if (auto done = shared_.sync_dir(root); !done) return done;
    directory_durable_ = true;
  }
  for (const FileKey& file : files)
    if (auto made = shared_.open(manifest_path(root, file.log, file.file_id), disk::Open::create); !made)
      return std::move(made).error();
  return shared_.sync_dir(manifest_directory(root));
}

Status Manifest::remove(std::span<const FileKey> files) const {
  const std::string& root = shared_.options.directory;
  for (const FileKey& file : files)
    if (auto done = remove_if_exists(shared_.disk, manifest_path(root, file.log, file.file_id)); !done)
      return done;
  auto synced = shared_.disk.sync_dir(manifest_directory(root));
  return !synced && synced.error().code == Errc::not_found ? Status() : synced;
}

Result<std::vector<FileKey>> read_manifest(disk::Disk& disk, const std::string& root) {
  std::vector<FileKey> files;
  const auto names = disk.list(manifest_directory(root));
  if (!names && names.error().code == Errc::not_found) return files;
  if (!names) return names.error();
  for (const auto& [name, is_directory] : *names)
    if (const auto file = is_directory ? std::nullopt : parse_manifest_name(name))
      files.push_back({file->first, file->second});
  return files;
}

Result<bool> is_in_manifest(disk::Disk& disk, const std::string& root, const FileKey& file) {
  return disk.exists(manifest_path(root, file.log, file.file_id));
}

}  // namespace queen::qlog::detail
