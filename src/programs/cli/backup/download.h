// Takes a backup through a running node, one Raft group after the other. Bytes: docs/formats/backup.md.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "broker/backup/manifest.h"
#include "cli/backup/archive_file.h"
#include "cli/framework/http_client.h"
#include "cli/framework/output.h"

namespace queen::cli {

// Returns the label of a progress bar, such as `backup 2/5`.
std::string label_of_part(std::string_view action, const broker::BackupManifest& part);

// Writes a valid archive of all groups, or of `only_group`, to the created `file`, holding one chunk at a
// time. A group that cannot take a snapshot is left out, with a note; it is an error if that leaves none.
// Blocks.
Expected<broker::BackupManifest> download_backup(HttpClient& client, ArchiveFile& file, const Output& output,
                                                 std::optional<std::size_t> only_group);

}  // namespace queen::cli
