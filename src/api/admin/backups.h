// The routes under /api/v1/system/backups, through which `queenctl backup` reads a snapshot of the whole
// node. Protocol: docs/formats/backup.md.
#pragma once

#include "api/common/context.h"

namespace queen::api {

void handle_backup_create(const SharedContext& context, Inbound inbound);
void handle_backup_chunk(const SharedContext& context, Inbound inbound);
void handle_backup_release(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
