#include "broker/pipeline/growth.h"

#include "broker/locks/lock_protocol.h"
#include "machine/model/retry_policy.h"
#include "machine/model/row_lookup.h"
#include "machine/model/sink_keys.h"
#include "store/schema/keys.h"

namespace queen::broker {
namespace {

using namespace machine::detail;
using store::Keyspace;

// A payload is attached to more items than become dead letters. An ack in flight can make this wrong once.
bool creates_dead_letters(const store::Store& store, std::string_view tenant,
                          const machine::AckCommand& ack) {
  return std::ranges::any_of(ack.items, [&](const machine::AckItem& item) {
    if (!item.payload) return false;
    if (item.status == machine::AckStatus::dlq) return true;
    const Pid pid = parse_pid(item.partition_id).value_or(Pid{});
    const auto store_lock = store.read_lock();
    const auto partition = must(partition_row(store, pid));
    const auto queue = partition ? must(queue_row(store, tenant, partition->queue)) : std::nullopt;
    const auto cursor = must(cursor_row(store, pid, ack.group));
    return queue && cursor && machine::keeps_dead_letters(*queue) &&
           machine::retries_left(*queue, *cursor) == 0;
  });
}

// The sink frees its buffers only after it has written its own rows. A lock is renewed by replacing its row.
bool is_needed_under_pressure(const machine::KvOp& op) {
  return !grows(op) || op.ns == machine::kSinkNamespace ||
         (op.ns == kLocksNamespace && op.kind == machine::KvKind::put && op.expect.value_or(0) != 0);
}

bool has_cursor(const store::Store& store, std::string_view tenant, const machine::PopCommand& pinned) {
  const auto pid = must(pid_of(store, tenant, pinned.queue, *pinned.partition));
  return pid && store.find(Keyspace::cursors, store::cursor_key(*pid, pinned.group));
}

}  // namespace

bool grows_memory(const store::Store& store, const machine::Command& command) {
  if (command.tenant == kProxyTenant) return false;
  if (std::holds_alternative<machine::TimerFireCommand>(command.body) ||
      std::holds_alternative<machine::DeadLetterReplayCommand>(command.body))
    return false;
  if (const auto* kv = std::get_if<machine::KvCommand>(&command.body))
    return !std::ranges::all_of(kv->ops, is_needed_under_pressure);
  return grows(command) || dead_letter_bytes(store, command) > 0;
}

std::uint64_t dead_letter_bytes(const store::Store& store, const machine::Command& command) {
  const auto bytes_of = [&](const machine::AckCommand& ack) -> std::uint64_t {
    return creates_dead_letters(store, command.tenant, ack) ? machine::estimated_bytes(ack) : 0;
  };
  if (const auto* ack = std::get_if<machine::AckCommand>(&command.body)) return bytes_of(*ack);
  std::uint64_t bytes = 0;
  if (const auto* transaction = std::get_if<machine::TransactionCommand>(&command.body))
    for (const machine::AckCommand& ack : transaction->acks) bytes += bytes_of(ack);
  return bytes;
}

std::vector<NewGroup> groups_to_register(const store::Store& store, const machine::Command& command) {
  std::vector<NewGroup> found;
  const auto add_if_new = [&](const std::string& queue, const std::string& group) {
    if (!store.find(Keyspace::groups, store::group_key(command.tenant, queue, group)))
      found.push_back({queue, group});
  };
  if (const auto* transaction = std::get_if<machine::TransactionCommand>(&command.body)) {
    const auto store_lock = store.read_lock();
    for (const machine::Position& position : transaction->positions)
      if (position.offset) add_if_new(position.queue, position.group);
  }
  const auto* pop = std::get_if<machine::PopCommand>(&command.body);
  if (pop == nullptr) return found;
  const auto store_lock = store.read_lock();
  if (pop->labels) {
    store.scan(Keyspace::queues, store::queues_prefix(command.tenant), {}, [&](BytesView key, BytesView row) {
      const auto name = store::parse_queue_key(key);
      if (name && pop->labels->match(must(store::QueueRow::decode(row)))) add_if_new(name->queue, pop->group);
      return true;
    });
  } else if (!pop->partition ||
             (pop->conflation.value_or(false) && !has_cursor(store, command.tenant, *pop))) {
    add_if_new(pop->queue, pop->group);
  }
  return found;
}

}  // namespace queen::broker
