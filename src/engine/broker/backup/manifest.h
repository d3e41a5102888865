// The description of a backup. A node sends it, and the archive begins with it. Bytes:
// docs/formats/backup.md.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "broker/tenant_groups.h"
#include "replica/raft/snapshot/chunked_files.h"

namespace queen::broker {

// The snapshot of one Raft group.
struct GroupSnapshot {
  EntryIndex index;  // the last entry that it includes; 0 if the node never wrote one
  std::uint64_t term = 0;
  std::uint64_t data_version = 0;            // no entry or row of the snapshot has a newer version
  std::vector<replica::SnapshotFile> files;  // by ascending path
};

struct BackupManifest {
  std::int64_t started_us = 0;  // wall time; every write acknowledged before it is included
  TenantGroups tenants;
  // With placement, a backup has one part for each group, and each part has a manifest.
  std::vector<GroupSnapshot> groups;
  std::size_t first_group = 0;

  std::size_t end_group() const { return first_group + groups.size(); }
  bool has_last_group() const { return end_group() == tenants.count(); }
  // Adds the groups of the next part. Errors: corrupt (`part` is not the next one, or belongs to another
  // cluster).
  Status append(const BackupManifest& part);
  std::uint64_t file_count() const;
  std::uint64_t bytes() const;
};

// `manifest` must describe a single part of a backup, not several that were appended.
std::string encode_backup_manifest(const BackupManifest& manifest);
// Safe on untrusted input: the result lists only the paths that a snapshot can have, each once. Errors:
// corrupt (malformed), invalid (a newer format or data version).
Result<BackupManifest> decode_backup_manifest(std::string_view text);

}  // namespace queen::broker
