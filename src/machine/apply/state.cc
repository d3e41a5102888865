// Applies the effects for streams, feature flags, quotas, ephemeral queues and the membership.
#include <vector>

#include "machine/apply/run_effect.h"

namespace queen::machine::detail {

Status run(const EffectContext& context, const StreamsQueryUpsert& effect) {
  const Bytes key = store::kStreamsQueries.key(effect.tenant, effect.id);
  const auto old = read_row<store::StreamsQueryRow>(context.view, Keyspace::streams_queries, key);
  if (!old) return old.error();
  context.put(Keyspace::streams_queries, key, effect.row.encode());
  if (!*old || (*old)->config_hash == effect.row.config_hash) return {};
  std::vector<Bytes> state;
  context.view.scan(Keyspace::streams_state, store::kStreamsState.prefix(effect.id), {},
                    [&](BytesView state_key, BytesView) {
                      state.emplace_back(state_key);
                      return true;
                    });
  for (const Bytes& one : state) context.view.erase(Keyspace::streams_state, one);
  return {};
}

Status run(const EffectContext& context, const StreamsStatePut& effect) {
  context.put(Keyspace::streams_state, store::kStreamsState.key(effect.id, effect.pid, effect.key),
              effect.row.encode());
  return {};
}

Status run(const EffectContext& context, const StreamsStateDelete& effect) {
  context.view.erase(Keyspace::streams_state, store::kStreamsState.key(effect.id, effect.pid, effect.key));
  return {};
}

Status run(const EffectContext& context, const FlagSet& effect) {
  const Bytes key = store::kFlags.key(effect.name);
  if (effect.value)
    context.put(Keyspace::flags, key, store::encode_bytes_row(*effect.value));
  else
    context.view.erase(Keyspace::flags, key);
  return {};
}

Status run(const EffectContext& context, const QuotaSet& effect) {
  const Bytes key = store::kQuotas.key(effect.kind, effect.tenant);
  if (effect.row)
    context.put(Keyspace::quotas, key, effect.row->encode());
  else
    context.view.erase(Keyspace::quotas, key);
  return {};
}

Status run(const EffectContext& context, const EphemeralConfigSet& effect) {
  context.put(Keyspace::eph_config, store::kEphConfig.key(effect.tenant, effect.queue), effect.row.encode());
  return {};
}

Status run(const EffectContext& context, const EphemeralConfigDelete& effect) {
  context.view.erase(Keyspace::eph_config, store::kEphConfig.key(effect.tenant, effect.queue));
  return {};
}

Status run(const EffectContext& context, const MembershipSet& effect) {
  context.put(Keyspace::meta, store::kMetaMembership, effect.membership);
  context.put(Keyspace::meta, store::kMetaClusterVersion, store::encode_meta_u64(effect.data_version));
  return {};
}

}  // namespace queen::machine::detail
