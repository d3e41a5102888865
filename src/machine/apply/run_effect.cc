// Executes effects. The planner runs this code on its overlay; followers and recovery run it on the store, so
// all produce the same rows.
#include "machine/apply/run_effect.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "machine/model/lease_expiry.h"
#include "machine/plan/planner.h"

namespace queen::machine {
namespace {

using namespace detail;

std::int64_t hold_us(const store::QueueRow& queue) {
  return std::int64_t{std::max({queue.delayed_processing, queue.window_hold_seconds(), 0})} * kSecondUs;
}

// Resets the ready time of pending rows after a delay or window was shortened. Pops recheck readiness, so a
// time that is too early only costs a check, while one that is too late would delay messages.
Status reset_delayed_pending(const EffectContext& context, const QueueUpsert& effect) {
  std::vector<std::pair<Bytes, store::PendingKey>> held;
  context.view.scan(Keyspace::pending, store::pending_prefix(effect.tenant, effect.queue), {},
                    [&](BytesView key, BytesView value) {
                      const auto ready_at = store::decode_i64_row(value);
                      auto parsed = store::parse_pending_key(key);
                      if (parsed && ready_at && *ready_at > context.now_us)
                        held.emplace_back(Bytes(key), std::move(*parsed));
                      return true;
                    });
  for (const auto& [key, row] : held) {
    const auto cursor = cursor_row(context.view, row.pid, row.group);
    if (!cursor) return cursor.error();
    put_pending(context.view, key, ready_after_lease(*cursor, context.now_us));
  }
  return {};
}

Status run(const EffectContext& context, const QueueUpsert& effect) {
  const auto old = queue_row(context.view, effect.tenant, effect.queue);
  if (!old) return old.error();
  context.view.put(Keyspace::queues, store::queue_key(effect.tenant, effect.queue), effect.row.encode());
  if (*old && hold_us(effect.row) < hold_us(**old)) return reset_delayed_pending(context, effect);
  return {};
}

Status mark_all_pending(const EffectContext& context, const GroupUpsert& effect) {
  std::vector<Pid> pids;
  context.view.scan(Keyspace::queue_partitions, store::queue_partitions_prefix(effect.tenant, effect.queue),
                    {}, [&](BytesView key, BytesView) {
                      if (const auto pid = store::parse_queue_partition_key(key)) pids.push_back(*pid);
                      return true;
                    });
  // If the queue's newest message predates the subscription, only partitions with a cursor from an earlier
  // pinned pop can be pending, so the other partition rows need not be read.
  const auto newest =
      number_row(context.view, Keyspace::counters,
                 store::counter_key(CounterScope::queue, store::counter_id(effect.tenant, effect.queue),
                                    Counter::last_push_us));
  if (!newest) return newest.error();
  std::int64_t wanted_us = subscription_start_us(effect.row);
  if (newest->value_or(0) < wanted_us) wanted_us = std::numeric_limits<std::int64_t>::max();
  for (const Pid pid : pids)
    if (Status status = mark_pending(context, {effect.tenant, effect.queue, effect.group}, pid, wanted_us);
        !status)
      return status;
  return {};
}

// Recomputes the pending rows of partitions without a cursor after the subscription start changed.
Status recompute_unread_pending(const EffectContext& context, const GroupUpsert& effect) {
  const std::int64_t wanted_us = subscription_start_us(effect.row);
  std::vector<Pid> pids;
  context.view.scan(Keyspace::queue_partitions, store::queue_partitions_prefix(effect.tenant, effect.queue),
                    {}, [&](BytesView key, BytesView) {
                      if (const auto pid = store::parse_queue_partition_key(key)) pids.push_back(*pid);
                      return true;
                    });
  for (const Pid pid : pids) {
    if (context.view.get(Keyspace::cursors, store::cursor_key(pid, effect.group))) continue;
    context.view.erase(Keyspace::pending, store::pending_key(effect.tenant, effect.queue, effect.group, pid));
    if (Status status = mark_pending(context, {effect.tenant, effect.queue, effect.group}, pid, wanted_us);
        !status)
      return status;
  }
  return {};
}

Status run(const EffectContext& context, const GroupUpsert& effect) {
  const auto old = group_row(context.view, effect.tenant, effect.queue, effect.group);
  if (!old) return old.error();
  store::GroupRow row = effect.row;
  row.reg_index = *old ? (*old)->reg_index : context.index.value;
  row.reg_effect = *old ? (*old)->reg_effect : context.ordinal;
  context.view.put(Keyspace::groups, store::group_key(effect.tenant, effect.queue, effect.group),
                   row.encode());
  if (!*old) return mark_all_pending(context, effect);
  return subscription_start_us(**old) == subscription_start_us(row)
             ? Status{}
             : recompute_unread_pending(context, effect);
}

Status run(const EffectContext& context, const PartitionCreate& effect) {
  const Bytes key = store::partition_key(effect.pid);
  if (context.view.get(Keyspace::partitions, key))
    return fatal(fmt::format("partition {} exists already", effect.pid.value));
  const Bytes by_key = store::partition_by_key(effect.tenant, effect.queue, effect.partition);
  if (context.view.get(Keyspace::partitions_by_key, by_key))
    return fatal(fmt::format("partition {} has the same name as an existing partition", effect.pid.value));
  store::PartitionRow row;
  row.uuid = effect.uuid;
  row.tenant = effect.tenant;
  row.queue = effect.queue;
  row.partition = effect.partition;
  row.created_at = effect.created_at;
  row.last_write_at = effect.created_at;
  context.view.put(Keyspace::partitions, key, row.encode());
  context.view.put(Keyspace::partitions_by_key, by_key, store::encode_pid_row(effect.pid));
  context.view.put(Keyspace::queue_partitions,
                   store::queue_partition_key(effect.tenant, effect.queue, effect.pid), {});
  return {};
}

struct NewMessages {
  Pid pid;
  std::int64_t created_at = 0;
  std::int64_t ready_at = 0;
};

// Creates the group's pending row for new messages, or moves its ready time earlier.
Status mark_group_pending(const EffectContext& context, const store::PartitionRow& partition,
                          const QueueState::Group& group, const NewMessages& messages) {
  const Bytes key = store::pending_key_under(group.pending_prefix, messages.pid);
  const auto present = number_row(context.view, Keyspace::pending, key);
  if (!present) return present.error();
  if (*present && **present <= messages.ready_at) return {};
  const auto cursor = cursor_row(context.view, messages.pid, group.name);
  if (!cursor) return cursor.error();
  // A transaction may have set the position beyond the end.
  if (*cursor && (*cursor)->committed >= partition.last_offset) return {};
  if (!*cursor && messages.created_at < group.subscription_start_us) return {};
  std::int64_t ready_at = messages.ready_at;
  if (*cursor && lease_live(**cursor, context.now_us))
    ready_at = std::max(ready_at, *(*cursor)->lease_expires);
  if (*cursor) ready_at = std::max(ready_at, (*cursor)->retry_at.value_or(0));
  if (!*present || **present > ready_at) put_pending(context.view, key, ready_at);
  return {};
}

Status mark_groups_pending(const EffectContext& context, const QueueState& queue,
                           const store::PartitionRow& partition, const Append& effect) {
  const auto groups = queue.groups(context.view);
  if (!groups) return groups.error();
  const NewMessages messages{effect.pid, effect.created_at,
                             effect.created_at + (queue.row ? hold_us(*queue.row) : 0)};
  for (const QueueState::Group& group : **groups)
    if (Status status = mark_group_pending(context, partition, group, messages); !status) return status;
  return {};
}

Status update_counter(View& view, BytesView key, std::int64_t value, CounterOp op) {
  const auto old = number_row(view, Keyspace::counters, key);
  if (!old) return old.error();
  const std::int64_t before = old->value_or(0);
  view.put(Keyspace::counters, key,
           store::encode_i64_row(op == CounterOp::add ? before + value : std::max(before, value)));
  return {};
}

Status count_append(View& view, const QueueState::CounterKeys& queue, const Append& effect) {
  for (const Status& status :
       {update_counter(view, queue.pushed, effect.count, CounterOp::add),
        update_counter(view, queue.retained_bytes, effect.payload_bytes, CounterOp::add),
        update_counter(view, queue.last_push_us, effect.created_at, CounterOp::greatest),
        count(view, CounterScope::partition, store::counter_id(effect.pid), Counter::retained_bytes,
              effect.payload_bytes, CounterOp::add)})
    if (!status) return status;
  return {};
}

Status run(const EffectContext& context, const Append& effect) {
  auto found = partition_row(context.view, effect.pid);
  if (!found) return found.error();
  if (!*found) return fatal(fmt::format("append to partition {}, which does not exist", effect.pid.value));
  store::PartitionRow& partition = **found;
  const auto base = static_cast<std::int64_t>(effect.base_offset);
  if (effect.count == 0 || base != partition.last_offset + 1)
    return fatal(fmt::format("cannot append {} messages at offset {} to partition {} (last offset {})",
                             effect.count, base, effect.pid.value, partition.last_offset));
  partition.last_offset = base + effect.count - 1;
  partition.last_write_at = effect.created_at;
  partition.last_created_at = effect.created_at;
  if (!partition.oldest_live_at) partition.oldest_live_at = effect.created_at;
  context.view.put(Keyspace::partitions, store::partition_key(effect.pid), partition.encode());
  context.view.put(Keyspace::txns, store::txns_key(effect.pid, base),
                   store::encode_append_row(partition.last_offset, effect.created_at, effect.hashes,
                                            effect.payload_bytes));
  const auto queue = context.view.queue(partition.tenant, partition.queue);
  if (!queue) return queue.error();
  if (Status status = count_append(context.view, (*queue)->counters, effect); !status) return status;
  return mark_groups_pending(context, **queue, partition, effect);
}

Status set_pending(const EffectContext& context, const store::PartitionRow& partition,
                   const CursorSet& effect) {
  const Bytes group = store::group_key(partition.tenant, partition.queue, effect.group);
  if (!context.view.find(Keyspace::groups, group)) return {};
  const Bytes key = store::pending_key_under(group, effect.pid);
  if (effect.row.committed >= partition.last_offset)
    context.view.erase(Keyspace::pending, key);
  else
    put_pending(context.view, key, ready_after_lease(effect.row, context.now_us));
  return {};
}

Status run(const EffectContext& context, const CursorSet& effect) {
  const auto partition = partition_row(context.view, effect.pid);
  if (!partition) return partition.error();
  if (!*partition) return {};  // the partition was deleted
  const auto old = cursor_row(context.view, effect.pid, effect.group);
  if (!old) return old.error();
  if (*old && (*old)->worker && (*old)->worker != effect.row.worker)
    context.view.erase(Keyspace::leases_by_worker,
                       store::lease_by_worker_key(*(*old)->worker, effect.pid, effect.group));
  if (effect.row.worker)
    context.view.put(Keyspace::leases_by_worker,
                     store::lease_by_worker_key(*effect.row.worker, effect.pid, effect.group),
                     store::encode_i64_row(effect.row.lease_expires.value_or(0)));
  context.view.put(Keyspace::cursors, store::cursor_key(effect.pid, effect.group), effect.row.encode());
  return set_pending(context, **partition, effect);
}

Status run(const EffectContext& context, const DlqInsert& effect) {
  context.view.put(Keyspace::dlq, store::dlq_key(effect.tenant, effect.queue, effect.dlq_id),
                   effect.row.encode());
  const Bytes key = store::dlq_by_pos_key(effect.row.pid, effect.row.group, effect.row.offset);
  std::vector<Uuid> ids;
  if (const auto bytes = context.view.get(Keyspace::dlq_by_pos, key)) {
    auto old = store::decode_uuids_row(*bytes);
    if (!old) return old.error();
    ids = std::move(*old);
  }
  ids.push_back(effect.dlq_id);
  context.view.put(Keyspace::dlq_by_pos, key, store::encode_uuids_row(ids));
  return count(context.view, CounterScope::queue, store::counter_id(effect.tenant, effect.queue),
               Counter::dlq_count, 1, CounterOp::add);
}

Status drop_expiry(const EffectContext& context, BytesView key) {
  const auto old = read_row<store::KvRow>(context.view, Keyspace::kv, key);
  if (!old) return old.error();
  if (*old && (*old)->expires_at)
    context.view.erase(Keyspace::kv_expiry, store::kv_expiry_key(*(*old)->expires_at, (*old)->version));
  return {};
}

Status run(const EffectContext& context, const KvPut& effect) {
  const Bytes key = store::kv_key(effect.tenant, effect.ns, effect.key);
  if (Status status = drop_expiry(context, key); !status) return status;
  context.view.put(Keyspace::kv, key, effect.row.encode());
  if (effect.row.expires_at)
    context.view.put(Keyspace::kv_expiry, store::kv_expiry_key(*effect.row.expires_at, effect.row.version),
                     store::encode_bytes_row(key));
  return {};
}

Status run(const EffectContext& context, const KvDelete& effect) {
  const Bytes key = store::kv_key(effect.tenant, effect.ns, effect.key);
  if (Status status = drop_expiry(context, key); !status) return status;
  context.view.erase(Keyspace::kv, key);
  return {};
}

Status run(const EffectContext&, const Noop&) {
  return {};
}

// Sees the overloads of this file as well as those in run_effect.h.
Status run_any(const EffectContext& context, const auto& effect) {
  return run(context, effect);
}

}  // namespace

namespace detail {

Error fatal(std::string what) {
  return {Errc::corrupt, std::move(what)};
}

Status count(View& view, CounterScope scope, BytesView id, Counter counter, std::int64_t value,
             CounterOp op) {
  return update_counter(view, store::counter_key(scope, id, counter), value, op);
}

void put_pending(View& view, BytesView key, std::int64_t ready_at) {
  view.put(Keyspace::pending, key, store::encode_i64_row(ready_at));
}

std::int64_t ready_after_lease(const std::optional<store::CursorRow>& cursor, std::int64_t now_us) {
  if (!cursor) return now_us;
  return lease_live(*cursor, now_us) ? *cursor->lease_expires
                                     : std::max(now_us, cursor->retry_at.value_or(0));
}

Status mark_pending(const EffectContext& context, const GroupName& group, Pid pid, std::int64_t wanted_us) {
  const auto cursor = cursor_row(context.view, pid, group.group);
  if (!cursor) return cursor.error();
  if (!*cursor && wanted_us == std::numeric_limits<std::int64_t>::max()) return {};
  const auto partition = partition_row(context.view, pid);
  if (!partition) return partition.error();
  if (!*partition || (*partition)->last_offset < 0) return {};
  const bool wanted =
      *cursor ? (*cursor)->committed < (*partition)->last_offset : (*partition)->last_created_at >= wanted_us;
  if (wanted)
    put_pending(context.view, store::pending_key(group.tenant, group.queue, group.group, pid),
                ready_after_lease(*cursor, context.now_us));
  return {};
}

Status run_effect(CoalescingView& view, const Effect& effect, EntryIndex index, std::uint32_t ordinal,
                  std::int64_t now_us) {
  const EffectContext context{view, index, ordinal, now_us};
  Status status = std::visit([&](const auto& one) { return run_any(context, one); }, effect);
  if (status) return status;
  return Error{Errc::corrupt,
               fmt::format("entry {} effect {}: {}", index.value, ordinal, status.error().what)};
}

}  // namespace detail

Status run_effect(store::View& view, const Effect& effect, EntryIndex index, std::uint32_t ordinal,
                  std::int64_t now_us) {
  CoalescingView coalescing(view);
  Status status = detail::run_effect(coalescing, effect, index, ordinal, now_us);
  coalescing.flush();
  return status;
}

}  // namespace queen::machine
