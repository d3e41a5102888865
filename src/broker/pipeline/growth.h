// Identifies the commands that are subject to the watermarks and admission control.
#pragma once

#include <algorithm>
#include <variant>

#include "broker/proxy_tenant.h"
#include "machine/model/commands.h"

namespace queen::broker {

inline bool grows(const machine::KvOp& op) {
  return op.kind == machine::KvKind::put || op.kind == machine::KvKind::put_if_absent ||
         op.kind == machine::KvKind::incr;
}
inline bool grows(const machine::KvCommand& kv) {
  return std::any_of(kv.ops.begin(), kv.ops.end(), [](const machine::KvOp& op) { return grows(op); });
}
inline bool grows(const machine::TimersCommand& timers) {
  return std::any_of(timers.ops.begin(), timers.ops.end(),
                     [](const machine::TimerOp& op) { return op.kind == machine::TimerOp::Kind::schedule; });
}

inline bool grows(const machine::StreamsCycleCommand& cycle) {
  return !cycle.push.batches.empty() ||
         std::any_of(cycle.state.begin(), cycle.state.end(),
                     [](const machine::StreamsStateOp& op) { return op.value.has_value(); });
}

// Returns true if the command adds data: pushes, KV puts and timer schedules (also in a transaction), timer
// firing, dead-letter replays, traces, and stream writes. Returns false for acks, positions, pops, deletions,
// lease renewals and maintenance, so that a full node can always be drained.
inline bool grows(const machine::Command& command) {
  // An operator must be able to revoke the keys of a tenant that has filled the disk, and to remove it.
  if (command.tenant == kProxyTenant) return false;
  if (std::holds_alternative<machine::PushCommand>(command.body) ||
      std::holds_alternative<machine::DeadLetterReplayCommand>(command.body) ||
      std::holds_alternative<machine::TraceCommand>(command.body) ||
      std::holds_alternative<machine::StreamsRegisterCommand>(command.body) ||
      std::holds_alternative<machine::TimerFireCommand>(command.body))
    return true;
  if (const auto* kv = std::get_if<machine::KvCommand>(&command.body)) return grows(*kv);
  if (const auto* timers = std::get_if<machine::TimersCommand>(&command.body)) return grows(*timers);
  if (const auto* cycle = std::get_if<machine::StreamsCycleCommand>(&command.body)) return grows(*cycle);
  const auto* transaction = std::get_if<machine::TransactionCommand>(&command.body);
  return transaction != nullptr &&
         (!transaction->push.batches.empty() || grows(transaction->kv) || grows(transaction->timers));
}

// Like grows(), for the memory watermark. Firing a timer or replaying a dead letter frees its rows.
bool grows_memory(const machine::Command& command);

}  // namespace queen::broker
