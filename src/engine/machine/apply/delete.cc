// Applies the effects that delete tenants, queues, groups, partitions, cursors and dead letters.

#include "machine/apply/run_effect.h"
#include "machine/model/row_lookup.h"
#include "machine/model/tenant_rows.h"
#include "store/typed/backlog.h"

namespace queen::machine::detail {
namespace {

using store::AnyTable, store::Owner;

constexpr std::size_t kAll = AnyTable::kAll;

// Erases up to `limit` of the partition's rows from those key-ordered tables of the store for which `in`
// returns true, and returns their number. The row in the table `garbage` stays, because it records how far
// the partition's deletion has got.
std::size_t erase_rows_of(View& view, Pid pid, std::size_t limit, bool (*in)(const AnyTable&)) {
  std::size_t erased = 0;
  for (const AnyTable& table : store::kTables)
    if (table.owner == Owner::partition && table.ordered() && table.keyspace != Keyspace::garbage &&
        in(table))
      erased += table.erase_all(view, table.keys_of_partition(view, pid, limit - erased));
  return erased;
}
bool begins_with_pid(const AnyTable& table) {
  return table.owner_field.offset == 0;
}

void erase_group_if_unused(View& view, store::GroupId id) {
  if (!view.group(id)->row && view.cursor_count(id) == 0) view.erase_group(id);
}

// Erases the partition's first `limit` cursors, and returns their number.
std::size_t erase_cursors(View& view, Pid pid, std::size_t limit) {
  std::vector<store::GroupId> groups;
  view.each_cursor(pid, [&](const store::Group& group, const store::CursorRow&) {
    groups.push_back(group.id);
    return groups.size() < limit;
  });
  for (auto group = groups.rbegin(); group != groups.rend(); ++group) {
    view.erase_cursor(pid, *group);
    erase_group_if_unused(view, *group);
  }
  return groups.size();
}

std::size_t erase_appends(View& view, Pid pid, std::size_t limit) {
  std::size_t count = 0;
  std::int64_t below = 0;
  store::each_append(view, pid, 0, [&](const store::AppendView& append) {
    below = append.end + 1;
    return ++count < limit;
  });
  if (count > 0) view.drop_appends(pid, below);
  return count;
}

// Erases the partition's own row and the row that locates its compacted records, and updates its queue's
// counters. Its cursors and the metadata of its appends stay.
void erase_partition(View& view, Pid pid) {
  set_base(view, pid, std::nullopt);
  const store::Partition partition = view.partition(pid).value();
  add_to_counter(view, partition.queue, &store::QueueCounters::retained_bytes, -partition.retained_bytes);
  add_to_counter(view, partition.queue, &store::QueueCounters::partitions, -1);
  const store::BacklogUpdate backlog(view, partition.queue, pid);
  view.erase_partition(pid);
}

void make_garbage(View& view, Pid pid, const Uuid& queue_uuid, std::int64_t deleted_at) {
  store::GarbageRow row;
  row.deleted_at = deleted_at;
  row.queue_uuid = queue_uuid;
  store::kGarbage.put(view, pid, row);
  erase_partition(view, pid);
}

// The stages in which a deleted partition's rows are removed, in order. The values are persisted in
// GarbageRow::resume.
enum class Stage : std::uint8_t { cursors, tables_by_pid, appends, other_tables, last };

// One step of removing the rows that deleted partitions have left in the store. It removes at most `left`
// rows.
class Chunk {
 public:
  Chunk(View& view, std::size_t left) : view_(view), left_(left) {}

  bool spent() const { return left_ == 0; }
  // Removes rows of one deleted partition, resuming at the stage where the previous removal ran out of its
  // row limit.
  Status take(Pid pid) {
    const auto found = store::kGarbage.try_get(view_, pid);
    if (!found) return found.error();
    if (!*found) return {};

    store::GarbageRow row = **found;
    auto stage = static_cast<Stage>(row.resume && !row.resume->empty() ? row.resume->front() : '\0');
    for (; stage < Stage::last; stage = static_cast<Stage>(static_cast<int>(stage) + 1)) {
      left_ -= run(stage, pid);
      if (spent()) break;  // the row limit is used up, and this stage of the removal may have more rows
    }

    if (spent()) {
      row.resume = Bytes(1, static_cast<char>(stage));
      store::kGarbage.put(view_, pid, row);
      return {};
    }
    store::kGarbage.erase(view_, pid);
    --left_;
    return {};
  }

 private:
  std::size_t run(Stage stage, Pid pid) {
    if (stage == Stage::cursors) return erase_cursors(view_, pid, left_);
    if (stage == Stage::tables_by_pid) return erase_rows_of(view_, pid, left_, begins_with_pid);
    if (stage == Stage::appends) return erase_appends(view_, pid, left_);
    return erase_rows_of(view_, pid, left_, [](const AnyTable& table) { return !begins_with_pid(table); });
  }

  View& view_;
  std::size_t left_;
};

Status erase_position(const EffectContext& context, const store::DeadLetterRow& dead_letter,
                      const Uuid& dlq_id) {
  const store::KeyOf<store::DlqByPosKey> key{dead_letter.pid, dead_letter.group, dead_letter.offset};
  auto ids = store::kDlqByPos.try_get(context.view, key);
  if (!ids) return ids.error();
  if (!*ids) return {};
  std::erase(**ids, dlq_id);
  if ((*ids)->empty()) ids->reset();
  context.set(store::kDlqByPos, key, *ids);
  return {};
}

// Erases a dead letter and its entry in the index by offset (`dlq_by_pos`), and decrements the queue's count
// of dead letters.
Status erase_dead_letter(const EffectContext& context, std::string_view tenant, std::string_view queue,
                         const Uuid& dlq_id) {
  const store::KeyOf<store::DlqKey> key{tenant, queue, dlq_id};
  const auto dead_letter = store::kDlq.try_get(context.view, key);
  if (!dead_letter) return dead_letter.error();
  if (!*dead_letter) return {};
  store::kDlq.erase(context.view, key);
  if (Status status = erase_position(context, **dead_letter, dlq_id); !status) return status;
  if (const store::Queue* owner = context.view.find_queue(tenant, queue))
    add_to_counter(context.view, owner->id, &store::QueueCounters::dead_letters, -1);
  return {};
}

}  // namespace

Status erase_dead_letters(const EffectContext& context, store::QueueId queue, Pid pid,
                          std::pair<std::int64_t, std::int64_t> offsets, std::size_t limit) {
  std::vector<Uuid> to_erase;
  const auto take = [&](const store::DlqByPosKey& position, const std::vector<Uuid>& ids) {
    if (position.offset < offsets.first || position.offset >= offsets.second) return true;
    for (const Uuid& id : ids)
      if (to_erase.size() < limit) to_erase.push_back(id);
    return to_erase.size() < limit;
  };
  if (Status read = store::kDlqByPos.try_each(context.view, store::kDlqByPos.prefix(pid), {}, take); !read)
    return read;

  const store::Queue& owner = *context.view.queue(queue);
  for (const Uuid& id : to_erase)
    if (Status status = erase_dead_letter(context, owner.tenant, owner.name, id); !status) return status;
  return {};
}

Status run(const EffectContext& context, const QueueDelete& effect) {
  const store::Queue* queue = context.view.find_queue(effect.tenant, effect.queue);
  if (queue == nullptr || !queue->row) return {};

  context.view.put_backlog_counters(queue->id, std::nullopt);
  for (const Bytes& key : store::kGroups.keys_of_queue(context.view, effect.tenant, effect.queue)) {
    const GroupDelete deletion{effect.tenant, effect.queue, store::kGroups.parse_last(key).value_or("")};
    if (Status status = run(context, deletion); !status) return status;
  }
  store::each_pid(context.view, queue->id, {}, [&](Pid pid) {
    make_garbage(context.view, pid, queue->row->uuid, context.now_us);
    return true;
  });

  for (const AnyTable& table : store::kTables)
    if (table.owner == Owner::queue && table.ordered())
      table.erase_all(context.view, table.keys_of_queue(context.view, effect.tenant, effect.queue));
  store::kQueues.erase(context.view, {effect.tenant, effect.queue});
  context.view.erase_queue(queue->id);
  return {};
}

Status run(const EffectContext& context, const GroupDelete& effect) {
  const store::Group* found = store::group_of(context.view, effect.tenant, effect.queue, effect.group);
  if (found == nullptr || !found->row) return {};
  store::Group group = *found;
  group.row.reset();
  store::kGroups.erase(context.view, {effect.tenant, effect.queue, effect.group});
  context.view.put_group(group);
  store::recount_group(context.view, group);
  add_to_counter(context.view, group.queue, &store::QueueCounters::groups, -1);
  erase_group_if_unused(context.view, group.id);
  return {};
}

Status run(const EffectContext& context, const PartitionDelete& effect) {
  const auto partition = context.view.partition(effect.pid);
  if (!partition) return {};
  if (Status status = erase_dead_letters(context, partition->queue, effect.pid, {-1, INT64_MAX}, kAll);
      !status)
    return status;
  erase_partition(context.view, effect.pid);
  erase_rows_of(context.view, effect.pid, kAll, [](const AnyTable&) { return true; });
  erase_cursors(context.view, effect.pid, kAll);
  erase_appends(context.view, effect.pid, kAll);
  return {};
}

Status run(const EffectContext& context, const CursorDelete& effect) {
  const auto partition = context.view.partition(effect.pid);
  const store::Group* group = partition ? context.view.find_group(partition->queue, effect.group) : nullptr;
  if (group == nullptr || !context.view.cursor(effect.pid, group->id)) return {};
  const store::BacklogUpdate backlog(context.view, partition->queue, effect.pid, group->id);
  context.view.erase_cursor(effect.pid, group->id);
  erase_group_if_unused(context.view, group->id);
  return {};
}

Status run(const EffectContext& context, const DlqDelete& effect) {
  return erase_dead_letter(context, effect.tenant, effect.queue, effect.dlq_id);
}

Status run(const EffectContext& context, const GarbageAdd& effect) {
  for (const Pid pid : effect.pids)
    if (context.view.partition(pid)) make_garbage(context.view, pid, effect.queue_uuid, effect.deleted_at);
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

Status run(const EffectContext& context, const ErasureSet& effect) {
  context.set(store::kErasures, effect.key, effect.row);
  return {};
}

Status run(const EffectContext& context, const RemnantSet& effect) {
  const store::RemnantKey& key = effect.key;
  const auto old = store::kRemnants.try_get(context.view, key);
  if (!old) return old.error();
  const auto stored_totals = store::kRemnantTotals.try_get(context.view, {key.tenant, key.queue});
  if (!stored_totals) return stored_totals.error();

  store::RemnantTotals totals = stored_totals->value_or(store::RemnantTotals());
  if (*old) {
    totals.add(**old, -1);
    store::kRemnantPids.erase(context.view, key.pid.value);
    store::kRemnantNames.erase(context.view, store::name_key_of(key, **old));
  }
  if (effect.row) {
    totals.add(*effect.row, 1);
    context.put(store::kRemnantPids, key.pid.value, store::kRemnants.key(key.tenant, key.queue, key.pid));
    context.put(store::kRemnantNames, store::name_key_of(key, *effect.row), {});
  }

  context.set(store::kRemnants, key, effect.row);
  context.set(store::kRemnantTotals, {key.tenant, key.queue},
              totals.partitions > 0 ? std::optional(totals) : std::nullopt);
  return {};
}

// Erases up to `effect.limit` rows of a deleted tenant. Trace events go first and through erase_trace(),
// because their rows in the trace indexes must go with them.
Status run(const EffectContext& context, const TenantPurge& effect) {
  const auto traces = store::kTraces.keys_of_tenant(context.view, effect.tenant, effect.limit);
  for (const Bytes& key : traces)
    if (Status status = erase_trace(context.view, key); !status) return status;

  std::size_t left = effect.limit - traces.size();
  for (const AnyTable& table : store::kTables)
    if (table.owner == Owner::tenant && !kPurgedFirst.contains(table.keyspace) &&
        table.keyspace != Keyspace::quotas)
      left -= table.erase_all(context.view, table.keys_of_tenant(context.view, effect.tenant, left));
  return {};
}

}  // namespace queen::machine::detail
