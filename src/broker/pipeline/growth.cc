#include "broker/pipeline/growth.h"

#include <set>

#include "broker/locks/lock_protocol.h"
#include "machine/model/row_lookup.h"
#include "machine/model/sink_keys.h"
#include "store/schema/keys.h"

namespace queen::broker {
namespace {

using machine::detail::must;
using store::Keyspace;

bool has_dead_letters(const machine::AckCommand& ack) {
  return std::ranges::any_of(ack.items,
                             [](const machine::AckItem& item) { return item.payload.has_value(); });
}

// The sink frees its buffers only after it has written its own rows. A lock is renewed by replacing its row.
bool is_needed_under_pressure(const machine::KvOp& op) {
  return !grows(op) || op.ns == machine::kSinkNamespace ||
         (op.ns == kLocksNamespace && op.kind == machine::KvKind::put && op.expect.value_or(0) != 0);
}

std::uint64_t partitions_if_new(const store::Store& store, std::string_view tenant, std::string_view queue,
                                std::string_view group) {
  if (store.find(Keyspace::groups, store::group_key(tenant, queue, group))) return 0;
  std::uint64_t count = 0;
  store.scan(Keyspace::queue_partitions, store::queue_partitions_prefix(tenant, queue), {},
             [&count](BytesView, BytesView) { return ++count, true; });
  return count;
}

std::uint64_t partitions_to_register(const store::Store& store, std::string_view tenant,
                                     const machine::PopCommand& pop) {
  if (pop.partition && !pop.conflation.value_or(false)) return 0;
  const auto store_lock = store.read_lock();
  if (!pop.labels) return partitions_if_new(store, tenant, pop.queue, pop.group);
  std::uint64_t count = 0;
  store.scan(Keyspace::queues, store::queues_prefix(tenant), {}, [&](BytesView key, BytesView value) {
    const auto parsed = store::parse_queue_key(key);
    if (parsed && pop.labels->match(must(store::QueueRow::decode(value))))
      count += partitions_if_new(store, tenant, parsed->queue, pop.group);
    return true;
  });
  return count;
}

}  // namespace

bool grows_memory(const machine::Command& command) {
  if (command.tenant == kProxyTenant) return false;
  if (std::holds_alternative<machine::TimerFireCommand>(command.body) ||
      std::holds_alternative<machine::DeadLetterReplayCommand>(command.body))
    return false;
  if (const auto* kv = std::get_if<machine::KvCommand>(&command.body))
    return !std::ranges::all_of(kv->ops, is_needed_under_pressure);
  if (const auto* ack = std::get_if<machine::AckCommand>(&command.body)) return has_dead_letters(*ack);
  const auto* transaction = std::get_if<machine::TransactionCommand>(&command.body);
  return grows(command) ||
         (transaction != nullptr && std::ranges::any_of(transaction->acks, has_dead_letters));
}

std::uint64_t partitions_to_register(const store::Store& store, const machine::Command& command) {
  if (const auto* pop = std::get_if<machine::PopCommand>(&command.body))
    return partitions_to_register(store, command.tenant, *pop);
  const auto* transaction = std::get_if<machine::TransactionCommand>(&command.body);
  if (transaction == nullptr || transaction->positions.empty()) return 0;
  std::set<std::pair<std::string_view, std::string_view>> groups;
  for (const machine::Position& position : transaction->positions)
    if (position.offset) groups.emplace(position.queue, position.group);
  const auto store_lock = store.read_lock();
  std::uint64_t count = 0;
  for (const auto& [queue, group] : groups) count += partitions_if_new(store, command.tenant, queue, group);
  return count;
}

}  // namespace queen::broker
