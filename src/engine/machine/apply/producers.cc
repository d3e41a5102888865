// Applies the effects for Kafka topics, producers and their transactions.
#include "machine/apply/run_effect.h"
#include "store/schema/scratch.h"
#include "store/typed/backlog.h"

namespace queen::machine::detail {
namespace {

// Writes or deletes the row of an idempotent producer or transactional id, with its entry in the index by
// expiry time. Returns the row that it replaces.
template <class Key, class Row>
Result<std::optional<Row>> replace_expiring(const EffectContext& context, const store::Table<Key, Row>& table,
                                            const Key& name, const std::optional<Row>& row) {
  const store::KeyOf<Key> key(store::scratch_key(name));
  auto old = table.try_get(context.view, key);
  if (!old) return old;

  if (!row)
    table.erase(context.view, key);
  else if constexpr (std::is_same_v<Row, store::SequenceRow>)
    context.put(table.keyspace, key.bytes(), store::scratch_row(*row));
  else
    context.put(table, key, *row);

  if (*old && row && (*old)->expires_at == row->expires_at) return old;
  if (*old) store::kProducerExpiry.erase(context.view, {table.keyspace, (*old)->expires_at, key.bytes()});
  if (row) context.put(store::kProducerExpiry, {table.keyspace, row->expires_at, key.bytes()}, {});
  return old;
}

// Calls `change(counters, queue)` on a topic's counts of unconsumed messages, and stores the result. Does
// nothing unless the topic has a maxSize, the limit that those counts enforce.
void update_staged(View& view, std::string_view tenant, std::string_view topic, const auto& change) {
  const store::Queue* queue = view.find_queue(tenant, topic);
  const store::BacklogCounters* current = queue != nullptr ? view.backlog_counters(queue->id) : nullptr;
  if (current == nullptr) return;
  store::BacklogCounters counters = *current;
  change(counters, *queue);
  if (counters != *current) view.put_backlog_counters(queue->id, std::move(counters));
}

}  // namespace

Status run(const EffectContext& context, const TopicSet& effect) {
  if (queue_row(context.view, effect.tenant, effect.queue) != nullptr)
    context.put(store::kTopics, {effect.tenant, effect.queue}, effect.row);
  return {};
}

Status run(const EffectContext& context, const TimeRangeSet& effect) {
  if (!context.view.partition(effect.pid)) return {};
  const auto& [pid, range] = effect;
  std::vector<Bytes> replaced;
  const auto visit = [&, end = range.end](const store::Stored<store::TimeRangeKey, store::TimeRange>& row) {
    if (row.key().first >= end) return false;
    replaced.emplace_back(row.encoded_key);
    return true;
  };

  const auto& index = store::kTimeIndex;
  index.each(context.view, index.prefix(pid), index.key(pid, range.first + 1), visit);
  index.erase_all(context.view, replaced);
  context.put(index.keyspace, index.key(pid, range.first), store::scratch_row(range));
  return {};
}

Status run(const EffectContext& context, const SequenceSet& effect) {
  const auto old = replace_expiring(context, store::kSequences, effect.key, effect.row);
  return old ? Status() : old.error();
}

Status run(const EffectContext& context, const TransactorSet& effect) {
  const auto old = replace_expiring(context, store::kTransactors, effect.key, effect.row);
  if (!old) return old.error();
  if (!*old || (effect.row && effect.row->state == store::TransactorState::open)) return {};
  const std::vector<Bytes> keys = staged_keys_of(context.view, effect.key.tenant, **old);
  for (const Bytes& key : keys)
    update_staged(context.view, effect.key.tenant,
                  store::staged_topic(context.view.find(Keyspace::staged, key).value()),
                  [&](auto& counters, const store::Queue&) { counters.staged.erase((*old)->producer.id); });
  store::kStaged.erase_all(context.view, keys);
  return {};
}

Status run(const EffectContext& context, const StagedInsert& effect) {
  update_staged(context.view, effect.key.tenant, effect.row.topic,
                [&](auto& counters, const store::Queue& queue) {
                  // The insert may overwrite a batch of an open Kafka transaction: an erasure does so to
                  // remove records from it. Subtract the old batch from the topic's backlog before adding the
                  // new one.
                  if (const auto old = store::kStaged.try_get(context.view, effect.key); old && *old)
                    store::count_staged(counters, queue, effect.key.producer_id, **old, -1);
                  store::count_staged(counters, queue, effect.key.producer_id, effect.row, 1);
                });
  context.put(store::kStaged, effect.key, effect.row);
  return {};
}

}  // namespace queen::machine::detail
