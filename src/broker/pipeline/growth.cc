#include "broker/pipeline/growth.h"

#include "broker/locks/lock_protocol.h"
#include "machine/model/access_keys.h"
#include "machine/model/sink_keys.h"

namespace queen::broker {
namespace {

// The sink frees its buffers only after it has written its own rows. A lock is renewed by replacing its row.
bool is_needed_under_pressure(const machine::KvOp& op) {
  return !op.grows() || op.ns == machine::kSinkNamespace || op.ns == machine::kAccessNamespace ||
         (op.ns == kLocksNamespace && op.kind == machine::KvKind::put && op.expect.value_or(0) != 0);
}

}  // namespace

bool grows_memory(const machine::Command& command) {
  if (command.tenant == kProxyTenant) return false;
  if (std::holds_alternative<machine::TimerFireCommand>(command.body) ||
      std::holds_alternative<machine::DeadLetterReplayCommand>(command.body))
    return false;
  if (const auto* kv = std::get_if<machine::KvCommand>(&command.body))
    return !std::ranges::all_of(kv->ops, is_needed_under_pressure);
  return grows(command);
}

}  // namespace queen::broker
