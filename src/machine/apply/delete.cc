// Applies the effects that delete tenants, queues, groups, partitions, cursors and dead letters.
#include <fmt/format.h>

#include <algorithm>

#include "machine/apply/run_effect.h"
#include "machine/model/row_lookup.h"
#include "machine/model/tenant_rows.h"

namespace queen::machine::detail {
namespace {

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

std::vector<std::string> group_names(const View& view, std::string_view tenant, std::string_view queue) {
  std::vector<std::string> names;
  view.scan(Keyspace::groups, store::kGroups.prefix(tenant, queue), {}, [&](BytesView key, BytesView) {
    if (auto name = store::kGroups.parse(key)) names.push_back(std::move(name->group));
    return true;
  });
  return names;
}

// Leaves its cursors and appends.
void erase_partition(View& view, Pid pid) {
  const store::Partition partition = view.partition(pid).value();
  add_to_counter(view, partition.queue, &store::QueueCounters::retained_bytes, -partition.retained_bytes);
  add_to_counter(view, partition.queue, &store::QueueCounters::partitions, -1);
  view.erase_partition(pid);
}

void make_garbage(View& view, Pid pid, const Uuid& queue_uuid, std::int64_t deleted_at) {
  store::GarbageRow row;
  row.deleted_at = deleted_at;
  row.queue_uuid = queue_uuid;
  view.put(Keyspace::garbage, store::kGarbage.key(pid), row.encode());
  erase_partition(view, pid);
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
    const Bytes key = store::kGarbage.key(pid);
    const auto found = read_row<store::GarbageRow>(view_, Keyspace::garbage, key);
    if (!found) return found.error();
    if (!*found) return {};
    store::GarbageRow row = **found;
    auto stage = static_cast<Stage>(row.resume && !row.resume->empty() ? row.resume->front() : '\0');
    for (; stage < Stage::last; stage = static_cast<Stage>(static_cast<int>(stage) + 1)) {
      left_ -= run(stage, pid);
      if (spent()) break;  // this stage may have more rows
    }
    if (spent()) {
      row.resume = Bytes(1, static_cast<char>(stage));
      view_.put(Keyspace::garbage, key, row.encode());
      return {};
    }
    view_.erase(Keyspace::garbage, key);
    --left_;
    return {};
  }

 private:
  std::size_t run(Stage stage, Pid pid) {
    if (stage == Stage::cursors) return erase_cursors(view_, pid, left_);
    if (stage == Stage::dead_letters) {
      const std::size_t erased =
          erase_front(view_, Keyspace::dlq_by_pos, store::kDlqByPos.prefix(pid), left_);
      return erased + erase_front(view_, Keyspace::redriven, store::kRedriven.prefix(pid), left_ - erased);
    }
    if (stage == Stage::streams) return erase_streams_state(view_, pid, left_);
    return erase_appends(view_, pid, left_);
  }

  View& view_;
  std::size_t left_;
};

Result<std::vector<Uuid>> dead_letters_of(const View& view, Pid pid) {
  std::vector<Uuid> out;
  bool corrupt = false;
  view.scan(Keyspace::dlq_by_pos, store::kDlqByPos.prefix(pid), {}, [&](BytesView, BytesView value) {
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
  const Bytes key = store::kDlqByPos.key(dead_letter.pid, dead_letter.group, dead_letter.offset);
  const auto bytes = context.view.get(Keyspace::dlq_by_pos, key);
  if (!bytes) return {};
  auto ids = store::decode_uuids_row(*bytes);
  if (!ids) return ids.error();
  std::erase(*ids, dlq_id);
  if (ids->empty())
    context.view.erase(Keyspace::dlq_by_pos, key);
  else
    context.put(Keyspace::dlq_by_pos, key, store::encode_uuids_row(*ids));
  return {};
}

}  // namespace

Status erase_dead_letter(const EffectContext& context, std::string_view tenant, std::string_view queue,
                         const Uuid& dlq_id) {
  const Bytes key = store::kDlq.key(tenant, queue, dlq_id);
  const auto dead_letter = read_row<store::DeadLetterRow>(context.view, Keyspace::dlq, key);
  if (!dead_letter) return dead_letter.error();
  if (!*dead_letter) return {};
  context.view.erase(Keyspace::dlq, key);
  if (Status status = erase_position(context, **dead_letter, dlq_id); !status) return status;
  if (const store::Queue* owner = context.view.find_queue(tenant, queue))
    add_to_counter(context.view, owner->id, &store::QueueCounters::dead_letters, -1);
  return {};
}

Status run(const EffectContext& context, const QueueDelete& effect) {
  const store::Queue* queue = context.view.find_queue(effect.tenant, effect.queue);
  if (queue == nullptr || !queue->row) return {};
  for (const std::string& group : group_names(context.view, effect.tenant, effect.queue))
    if (Status status = run(context, GroupDelete{effect.tenant, effect.queue, group}); !status) return status;
  store::each_pid(context.view, queue->id, {}, [&](Pid pid) {
    make_garbage(context.view, pid, queue->row->uuid, context.now_us);
    return true;
  });
  erase_front(context.view, Keyspace::dlq, store::kDlq.prefix(effect.tenant, effect.queue), kAll);
  for (const store::RedriveState state : store::kRedriveStates)
    erase_front(context.view, Keyspace::redrives, store::kRedrives.prefix(state, effect.tenant, effect.queue),
                kAll);
  context.view.erase(Keyspace::topics, store::kQueues.key(effect.tenant, effect.queue));
  context.view.erase(Keyspace::queues, store::kQueues.key(effect.tenant, effect.queue));
  context.view.erase_queue(queue->id);
  return {};
}

Status run(const EffectContext& context, const GroupDelete& effect) {
  const store::Group* found = store::group_of(context.view, effect.tenant, effect.queue, effect.group);
  if (found == nullptr || !found->row) return {};
  store::Group group = *found;
  group.row.reset();
  context.view.erase(Keyspace::groups, store::kGroups.key(effect.tenant, effect.queue, effect.group));
  context.view.put_group(group);
  add_to_counter(context.view, group.queue, &store::QueueCounters::groups, -1);
  erase_group_if_unused(context.view, group.id);
  return {};
}

Status run(const EffectContext& context, const PartitionDelete& effect) {
  const auto partition = context.view.partition(effect.pid);
  if (!partition) return {};
  const store::Queue& queue = *context.view.queue(partition->queue);
  const auto dead_letters = dead_letters_of(context.view, effect.pid);
  if (!dead_letters) return dead_letters.error();
  for (const Uuid& dead_letter : *dead_letters)
    if (Status status = erase_dead_letter(context, queue.tenant, queue.name, dead_letter); !status)
      return status;
  erase_front(context.view, Keyspace::redriven, store::kRedriven.prefix(effect.pid), kAll);
  erase_partition(context.view, effect.pid);
  erase_cursors(context.view, effect.pid, kAll);
  erase_appends(context.view, effect.pid, kAll);
  erase_streams_state(context.view, effect.pid, kAll);
  return {};
}

Status run(const EffectContext& context, const CursorDelete& effect) {
  const auto partition = context.view.partition(effect.pid);
  const store::Group* group = partition ? context.view.find_group(partition->queue, effect.group) : nullptr;
  if (group == nullptr || !context.view.cursor(effect.pid, group->id)) return {};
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
  const auto& [stage, tenant, queue, partition_hash] = effect.key;
  const Bytes key = store::kErasures.key(stage, tenant, queue, partition_hash);
  if (effect.row)
    context.put(Keyspace::erasures, key, effect.row->encode());
  else
    context.view.erase(Keyspace::erasures, key);
  return {};
}

// A query's state belongs to partitions, so it has gone with them.
Status run(const EffectContext& context, const TenantPurge& effect) {
  const auto traces = tenant_keys(context.view, Keyspace::traces, effect.tenant, effect.limit);
  for (const Bytes& key : traces)
    if (Status status = erase_trace(context.view, key); !status) return status;
  erase_front(context.view, Keyspace::streams_queries, store::kStreamsQueries.prefix(effect.tenant),
              effect.limit - traces.size());
  return {};
}

}  // namespace queen::machine::detail
