// Makes the changes of several puts to a directory durable, with each sync done once.
//
// First all changes are added, and then each put asks for those on its own path, so that a file or a folder
// which cannot be synced fails no other put. Many changes are covered by one sync of the volume.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "disk/disk.h"

namespace queen::s3 {

class SyncBarrier {
 public:
  // Both outlive it. `volume` may be null, and was opened before the changes.
  SyncBarrier(disk::Disk& disk, disk::Volume* volume) : disk_(disk), volume_(volume) {}

  // With a volume, only a few files stay open.
  void add_file(const std::string& path, std::unique_ptr<disk::File> file);
  void add_folder(const std::string& path);

  // Makes durable what has been added at `path` and above it.
  Status sync_path(const std::string& path);
  // Returns a barrier for later changes.
  SyncBarrier next() const;

 private:
  struct Change {
    std::unique_ptr<disk::File> file = nullptr;  // null for a folder
    std::optional<Status> synced = std::nullopt;
  };

  void add(const std::string& path, Change change);

  disk::Disk& disk_;
  disk::Volume* const volume_;
  std::map<std::string, Change> changes_;
  bool needs_volume_ = false;  // `changes_` is then empty
  std::optional<Status> volume_synced_;
};

}  // namespace queen::s3
