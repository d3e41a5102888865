// Takes a backup of a running node. Protocol: docs/formats/backup.md.
#pragma once

#include "cli/backup/archive_writer.h"
#include "cli/framework/http_client.h"
#include "cli/framework/progress.h"

namespace queen::cli {

// Writes the archive to `sink`, holding one chunk at a time. Blocks. Whether or not it succeeds, it asks the
// node to release the backup.
Expected<broker::BackupManifest> download_backup(HttpClient& client, const ByteSink& sink,
                                                 Progress& progress);

}  // namespace queen::cli
