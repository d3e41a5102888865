// Identifies the commands that are subject to the watermarks and admission control.
#pragma once

#include <algorithm>
#include <variant>

#include "broker/proxy_tenant.h"
#include "machine/model/commands.h"
#include "store/store.h"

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

// Like grows(), for the memory watermark. Timers and dead letters hold their payloads in memory, so firing or
// replaying one frees memory, and an ack that creates a dead letter takes it.
// Takes the store's read lock.
bool grows_memory(const store::Store& store, const machine::Command& command);

// Returns about the size of the dead letters that the command's acks would create. Takes the store's read
// lock.
std::uint64_t dead_letter_bytes(const store::Store& store, const machine::Command& command);

struct NewGroup {
  std::string queue, group;
};
// Returns the consumer groups that the command would register. Each may get a row for every partition of its
// queue, all in one entry. Takes the store's read lock.
std::vector<NewGroup> groups_to_register(const store::Store& store, const machine::Command& command);

}  // namespace queen::broker
