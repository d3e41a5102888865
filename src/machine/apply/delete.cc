// Applies the effects that delete tenants, queues, groups, partitions, cursors and dead letters.
#include <fmt/format.h>

#include <algorithm>

#include "machine/apply/run_effect.h"
#include "machine/model/row_lookup.h"
#include "machine/model/tenant_rows.h"

namespace queen::machine::detail {
namespace {

constexpr std::uint16_t kCounters = 9;  // counter ids are below this

// Returns the first `limit` keys with `prefix`.
std::vector<Bytes> front(const View& view, Keyspace keyspace, BytesView prefix, std::size_t limit) {
  std::vector<Bytes> keys;
  if (limit == 0) return keys;
  view.scan(keyspace, prefix, {}, [&](BytesView key, BytesView) {
    keys.emplace_back(key);
    return keys.size() < limit;
  });
  return keys;
}

constexpr std::size_t kAll = ~std::size_t{0};

std::size_t erase_front(View& view, Keyspace keyspace, BytesView prefix, std::size_t limit) {
  const std::vector<Bytes> keys = front(view, keyspace, prefix, limit);
  for (const Bytes& key : keys) view.erase(keyspace, key);
  return keys.size();
}

std::size_t erase_streams_state(View& view, Pid pid, std::size_t limit) {
  const std::vector<Bytes> keys = streams_state_of(view, pid, limit);
  for (const Bytes& key : keys) view.erase(Keyspace::streams_state, key);
  return keys.size();
}

void erase_counters(View& view, CounterScope scope, BytesView id) {
  for (std::uint16_t number = 0; number < kCounters; ++number)
    view.erase(Keyspace::counters, store::counter_key(scope, id, static_cast<Counter>(number)));
}

Result<std::size_t> erase_cursors(View& view, Pid pid, std::size_t limit) {
  const std::vector<Bytes> keys = front(view, Keyspace::cursors, store::cursors_prefix(pid), limit);
  for (const Bytes& key : keys) {
    const auto name = store::parse_cursor_key(key);
    const auto row = read_row<store::CursorRow>(view, Keyspace::cursors, key);
    if (!name || !row || !*row) return fatal(fmt::format("a cursor of partition {} is damaged", pid.value));
    if ((*row)->worker)
      view.erase(Keyspace::leases_by_worker, store::lease_by_worker_key(*(*row)->worker, pid, name->group));
    view.erase(Keyspace::cursors, key);
  }
  return keys.size();
}

std::vector<std::string> group_names(const View& view, std::string_view tenant, std::string_view queue) {
  std::vector<std::string> names;
  view.scan(Keyspace::groups, store::groups_prefix(tenant, queue), {}, [&](BytesView key, BytesView) {
    if (auto name = store::parse_group_key(key)) names.push_back(std::move(name->group));
    return true;
  });
  return names;
}

// Erases the partition row and its index entries.
void erase_names(View& view, Pid pid, const store::PartitionRow& row) {
  view.erase(Keyspace::partitions_by_key, store::partition_by_key(row.tenant, row.queue, row.partition));
  view.erase(Keyspace::queue_partitions, store::queue_partition_key(row.tenant, row.queue, pid));
  view.erase(Keyspace::partitions, store::partition_key(pid));
}

void put_garbage(View& view, Pid pid, const Uuid& queue_uuid, std::int64_t deleted_at) {
  store::GarbageRow row;
  row.deleted_at = deleted_at;
  row.queue_uuid = queue_uuid;
  view.put(Keyspace::garbage, store::garbage_key(pid), row.encode());
}

// The stages of garbage collection, in order. The values are persisted in GarbageRow::resume.
enum class Stage : std::uint8_t { cursors, dead_letters, appends, streams, last };

// Deletes up to `left` rows of garbage partitions.
class Chunk {
 public:
  Chunk(View& view, std::size_t left) : view_(view), left_(left) {}

  bool spent() const { return left_ == 0; }
  // Resumes at the stage where the previous chunk stopped.
  Status take(Pid pid) {
    const Bytes key = store::garbage_key(pid);
    const auto found = read_row<store::GarbageRow>(view_, Keyspace::garbage, key);
    if (!found) return found.error();
    if (!*found) return {};
    store::GarbageRow row = **found;
    auto stage = static_cast<Stage>(row.resume && !row.resume->empty() ? row.resume->front() : '\0');
    for (; stage < Stage::last; stage = static_cast<Stage>(static_cast<int>(stage) + 1)) {
      const auto erased = run(stage, pid);
      if (!erased) return erased.error();
      left_ -= *erased;
      if (spent()) break;  // this stage may have more rows
    }
    if (spent()) {
      row.resume = Bytes(1, static_cast<char>(stage));
      view_.put(Keyspace::garbage, key, row.encode());
      return {};
    }
    erase_counters(view_, CounterScope::partition, store::counter_id(pid));
    view_.erase(Keyspace::garbage, key);
    --left_;
    return {};
  }

 private:
  Result<std::size_t> run(Stage stage, Pid pid) {
    if (stage == Stage::cursors) return erase_cursors(view_, pid, left_);
    if (stage == Stage::dead_letters)
      return erase_front(view_, Keyspace::dlq_by_pos, store::dlq_by_pos_prefix(pid), left_);
    if (stage == Stage::streams) return erase_streams_state(view_, pid, left_);
    return erase_front(view_, Keyspace::txns, store::txns_prefix(pid), left_);
  }

  View& view_;
  std::size_t left_;
};

Result<std::vector<Uuid>> dead_letters_of(const View& view, Pid pid) {
  std::vector<Uuid> out;
  bool corrupt = false;
  view.scan(Keyspace::dlq_by_pos, store::dlq_by_pos_prefix(pid), {}, [&](BytesView, BytesView value) {
    const auto ids = store::decode_uuids_row(value);
    corrupt = !ids;
    if (!corrupt) out.insert(out.end(), ids->begin(), ids->end());
    return !corrupt;
  });
  if (corrupt) return fatal(fmt::format("dead letters of partition {} do not decode", pid.value));
  return out;
}

Status erase_position(const EffectContext& context, const store::DeadLetterRow& dead_letter,
                      const Uuid& dlq_id) {
  const Bytes key = store::dlq_by_pos_key(dead_letter.pid, dead_letter.group, dead_letter.offset);
  const auto bytes = context.view.get(Keyspace::dlq_by_pos, key);
  if (!bytes) return {};
  auto ids = store::decode_uuids_row(*bytes);
  if (!ids) return ids.error();
  std::erase(*ids, dlq_id);
  if (ids->empty())
    context.view.erase(Keyspace::dlq_by_pos, key);
  else
    context.view.put(Keyspace::dlq_by_pos, key, store::encode_uuids_row(*ids));
  return {};
}

}  // namespace

Status subtract_retained(const EffectContext& context, const store::PartitionRow& partition, Pid pid,
                         std::uint64_t bytes, Remaining left) {
  const Bytes own =
      store::counter_key(CounterScope::partition, store::counter_id(pid), Counter::retained_bytes);
  const auto held = number_row(context.view, Keyspace::counters, own);
  if (!held) return held.error();
  const std::int64_t before = held->value_or(0);
  const auto limit = static_cast<std::uint64_t>(std::max<std::int64_t>(before, 0));
  const std::int64_t decrease =
      left == Remaining::nothing ? before : static_cast<std::int64_t>(std::min(bytes, limit));
  if (left == Remaining::nothing)
    context.view.erase(Keyspace::counters, own);
  else
    context.view.put(Keyspace::counters, own, store::encode_i64_row(before - decrease));
  return count(context.view, CounterScope::queue, store::counter_id(partition.tenant, partition.queue),
               Counter::retained_bytes, -decrease, CounterOp::add);
}

Status erase_dead_letter(const EffectContext& context, std::string_view tenant, std::string_view queue,
                         const Uuid& dlq_id) {
  const Bytes key = store::dlq_key(tenant, queue, dlq_id);
  const auto dead_letter = read_row<store::DeadLetterRow>(context.view, Keyspace::dlq, key);
  if (!dead_letter) return dead_letter.error();
  if (!*dead_letter) return {};
  context.view.erase(Keyspace::dlq, key);
  if (Status status = erase_position(context, **dead_letter, dlq_id); !status) return status;
  return count(context.view, CounterScope::queue, store::counter_id(tenant, queue), Counter::dlq_count, -1,
               CounterOp::add);
}

Status run(const EffectContext& context, const QueueDelete& effect) {
  const auto queue = queue_row(context.view, effect.tenant, effect.queue);
  if (!queue) return queue.error();
  if (!*queue) return {};
  for (const Bytes& key : front(context.view, Keyspace::queue_partitions,
                                store::queue_partitions_prefix(effect.tenant, effect.queue), kAll)) {
    const auto pid = store::parse_queue_partition_key(key);
    if (!pid) return fatal(fmt::format("a partition key of queue {} is damaged", effect.queue));
    const auto partition = partition_row(context.view, *pid);
    if (!partition) return partition.error();
    if (!*partition) return fatal(fmt::format("partition {} has no row", pid->value));
    erase_names(context.view, *pid, **partition);
    put_garbage(context.view, *pid, (*queue)->uuid, context.now_us);
  }
  for (const std::string& group : group_names(context.view, effect.tenant, effect.queue)) {
    context.view.erase(Keyspace::groups, store::group_key(effect.tenant, effect.queue, group));
    erase_counters(context.view, CounterScope::group, store::counter_id(effect.tenant, effect.queue, group));
  }
  erase_front(context.view, Keyspace::pending, store::pending_prefix(effect.tenant, effect.queue), kAll);
  erase_front(context.view, Keyspace::dlq, store::dlq_prefix(effect.tenant, effect.queue), kAll);
  erase_counters(context.view, CounterScope::queue, store::counter_id(effect.tenant, effect.queue));
  context.view.erase(Keyspace::queues, store::queue_key(effect.tenant, effect.queue));
  return {};
}

Status run(const EffectContext& context, const GroupDelete& effect) {
  context.view.erase(Keyspace::groups, store::group_key(effect.tenant, effect.queue, effect.group));
  erase_front(context.view, Keyspace::pending,
              store::pending_prefix(effect.tenant, effect.queue, effect.group), kAll);
  erase_counters(context.view, CounterScope::group,
                 store::counter_id(effect.tenant, effect.queue, effect.group));
  return {};
}

Status run(const EffectContext& context, const PartitionDelete& effect) {
  const auto found = partition_row(context.view, effect.pid);
  if (!found) return found.error();
  if (!*found) return {};
  const store::PartitionRow& partition = **found;
  for (const std::string& group : group_names(context.view, partition.tenant, partition.queue))
    context.view.erase(Keyspace::pending,
                       store::pending_key(partition.tenant, partition.queue, group, effect.pid));
  const auto dead_letters = dead_letters_of(context.view, effect.pid);
  if (!dead_letters) return dead_letters.error();
  for (const Uuid& dead_letter : *dead_letters)
    if (Status status = erase_dead_letter(context, partition.tenant, partition.queue, dead_letter); !status)
      return status;
  if (Status status = subtract_retained(context, partition, effect.pid, 0, Remaining::nothing); !status)
    return status;
  if (const auto cursors = erase_cursors(context.view, effect.pid, kAll); !cursors) return cursors.error();
  erase_front(context.view, Keyspace::txns, store::txns_prefix(effect.pid), kAll);
  erase_streams_state(context.view, effect.pid, kAll);
  erase_counters(context.view, CounterScope::partition, store::counter_id(effect.pid));
  erase_names(context.view, effect.pid, partition);
  return {};
}

Status run(const EffectContext& context, const CursorDelete& effect) {
  const Bytes key = store::cursor_key(effect.pid, effect.group);
  const auto cursor = read_row<store::CursorRow>(context.view, Keyspace::cursors, key);
  if (!cursor) return cursor.error();
  if (!*cursor) return {};
  if ((*cursor)->worker)
    context.view.erase(Keyspace::leases_by_worker,
                       store::lease_by_worker_key(*(*cursor)->worker, effect.pid, effect.group));
  context.view.erase(Keyspace::cursors, key);
  const auto partition = partition_row(context.view, effect.pid);
  if (!partition) return partition.error();
  if (!*partition) return {};
  const GroupName name{(*partition)->tenant, (*partition)->queue, effect.group};
  context.view.erase(Keyspace::pending, store::pending_key(name.tenant, name.queue, name.group, effect.pid));
  const auto group = group_row(context.view, name.tenant, name.queue, name.group);
  if (!group) return group.error();
  // A group that is still registered restarts in the partition.
  return *group ? mark_pending(context, name, effect.pid, subscription_start_us(**group)) : Status{};
}

Status run(const EffectContext& context, const DlqDelete& effect) {
  return erase_dead_letter(context, effect.tenant, effect.queue, effect.dlq_id);
}

Status run(const EffectContext& context, const GarbageAdd& effect) {
  std::vector<std::string> groups;
  std::string loaded_queue;  // the queue for which `groups` was loaded
  for (const Pid pid : effect.pids) {
    const auto found = partition_row(context.view, pid);
    if (!found) return found.error();
    if (!*found) continue;
    const store::PartitionRow& partition = **found;
    if (loaded_queue != partition.tenant + partition.queue) {
      groups = group_names(context.view, partition.tenant, partition.queue);
      loaded_queue = partition.tenant + partition.queue;
    }
    for (const std::string& group : groups)
      context.view.erase(Keyspace::pending,
                         store::pending_key(partition.tenant, partition.queue, group, pid));
    if (Status status = subtract_retained(context, partition, pid, 0, Remaining::nothing); !status)
      return status;
    erase_names(context.view, pid, partition);
    put_garbage(context.view, pid, effect.queue_uuid, effect.deleted_at);
  }
  return {};
}

Status run(const EffectContext& context, const DeleteChunk& effect) {
  Chunk chunk(context.view, effect.limit);
  for (const Pid pid : effect.pids) {
    if (chunk.spent()) return {};
    if (Status status = chunk.take(pid); !status) return status;
  }
  return {};
}

// A query's state belongs to partitions, so it has gone with them.
Status run(const EffectContext& context, const TenantPurge& effect) {
  const auto traces = tenant_keys(context.view, Keyspace::traces, effect.tenant, effect.limit);
  for (const Bytes& key : traces)
    if (Status status = erase_trace(context.view, key); !status) return status;
  erase_front(context.view, Keyspace::streams_queries, store::streams_queries_prefix(effect.tenant),
              effect.limit - traces.size());
  return {};
}

}  // namespace queen::machine::detail
