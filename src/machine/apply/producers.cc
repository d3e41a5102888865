// Applies the effects for Kafka topics, producers and their transactions.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {
namespace {

// Writes or deletes a row and its entry in `producer_expiry`. Returns the row that it replaces.
template <class Row>
Result<std::optional<Row>> replace_expiring(const EffectContext& context, Keyspace table, BytesView key,
                                            const std::optional<Row>& row) {
  auto old = read_row<Row>(context.view, table, key);
  if (!old) return old;
  if (row)
    context.put(table, key, row->encode());
  else
    context.view.erase(table, key);
  if (*old && row && (*old)->expires_at == row->expires_at) return old;
  if (*old)
    context.view.erase(Keyspace::producer_expiry, store::kProducerExpiry.key(table, (*old)->expires_at, key));
  if (row)
    context.put(Keyspace::producer_expiry, store::kProducerExpiry.key(table, row->expires_at, key), {});
  return old;
}

}  // namespace

Status run(const EffectContext& context, const TopicSet& effect) {
  if (queue_row(context.view, effect.tenant, effect.queue) != nullptr)
    context.put(Keyspace::topics, store::kQueues.key(effect.tenant, effect.queue), effect.row.encode());
  return {};
}

Status run(const EffectContext& context, const SequenceSet& effect) {
  const auto& [tenant, producer_id, topic, partition] = effect.key;
  const auto old = replace_expiring(context, Keyspace::sequences,
                                    store::kSequences.key(tenant, producer_id, topic, partition), effect.row);
  return old ? Status() : old.error();
}

Status run(const EffectContext& context, const TransactorSet& effect) {
  const auto& [tenant, id] = effect.key;
  const auto old =
      replace_expiring(context, Keyspace::transactors, store::kTransactors.key(tenant, id), effect.row);
  if (!old) return old.error();
  if (!*old || (effect.row && effect.row->state == store::TransactorState::open)) return {};
  for (const Bytes& key : staged_keys_of(context.view, tenant, **old))
    context.view.erase(Keyspace::staged, key);
  return {};
}

Status run(const EffectContext& context, const StagedInsert& effect) {
  const auto& [tenant, group, producer_id, number] = effect.key;
  context.put(Keyspace::staged, store::kStaged.key(tenant, group, producer_id, number), effect.row.encode());
  return {};
}

}  // namespace queen::machine::detail
