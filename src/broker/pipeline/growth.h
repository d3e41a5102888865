// Identifies the commands that are subject to the watermarks and admission control.
#pragma once

#include "broker/proxy_tenant.h"
#include "machine/model/commands.h"

namespace queen::broker {

// An operator must be able to revoke the keys of a tenant that has filled the disk, and to remove it.
inline bool grows(const machine::Command& command) {
  return command.tenant != kProxyTenant && command.grows();
}

// Like grows(), for the memory watermark. Firing a timer or replaying a dead letter frees its rows.
bool grows_memory(const machine::Command& command);

}  // namespace queen::broker
