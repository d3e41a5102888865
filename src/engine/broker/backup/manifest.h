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
  EntryIndex index;  // the last log entry that the snapshot includes; 0 if the node never wrote an entry
  std::uint64_t term = 0;
  // The version of the data format. No entry or row of the snapshot has a newer one.
  std::uint64_t data_version = 0;
  std::vector<replica::SnapshotFile> files;  // the snapshot's files, sorted by path
};

struct BackupManifest {
  // The wall time at which the backup began. It includes every write that was acknowledged before then.
  std::int64_t started_us = 0;
  TenantGroups tenants;
  // The snapshots of consecutive Raft groups, from `first_group` on. If the groups are spread over different
  // nodes (placement), each is downloaded as a separate part with its own manifest.
  std::vector<GroupSnapshot> groups;
  std::size_t first_group = 0;

  std::size_t end_group() const { return first_group + groups.size(); }
  bool has_last_group() const { return end_group() == tenants.count(); }
  // Adds the Raft groups of `part`, the manifest of the next separately downloaded part of the backup.
  // Errors: corrupt (`part` is not the next one, or belongs to another cluster).
  Status append(const BackupManifest& part);
  std::uint64_t file_count() const;
  std::uint64_t bytes() const;
};

// Encodes a manifest as JSON. It must not be the result of combining several manifests with append().
std::string encode_backup_manifest(const BackupManifest& manifest);
// Safe on untrusted input: the result lists only the paths that a snapshot can have, each once. Errors:
// corrupt (malformed), invalid (a newer format or data version).
Result<BackupManifest> decode_backup_manifest(std::string_view text);

}  // namespace queen::broker
