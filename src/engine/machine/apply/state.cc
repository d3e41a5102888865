// Applies the effects for streams, feature flags, quotas, ephemeral queues and the membership.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {

Status run(const EffectContext& context, const StreamsQueryUpsert& effect) {
  const store::KeyOf<store::StreamsQueryKey> key{effect.tenant, effect.id};
  const auto old = store::kStreamsQueries.try_get(context.view, key);
  if (!old) return old.error();
  context.put(store::kStreamsQueries, key, effect.row);
  if (!*old || (*old)->config_hash == effect.row.config_hash) return {};
  const auto& state = store::kStreamsState;
  state.erase_all(context.view, state.keys(context.view, state.prefix(effect.id)));
  return {};
}

Status run(const EffectContext& context, const StreamsStatePut& effect) {
  context.put(store::kStreamsState, {effect.id, effect.pid, effect.key}, effect.row);
  return {};
}

Status run(const EffectContext& context, const StreamsStateDelete& effect) {
  store::kStreamsState.erase(context.view, {effect.id, effect.pid, effect.key});
  return {};
}

Status run(const EffectContext& context, const FlagSet& effect) {
  context.set(store::kFlags, {effect.name}, effect.value);
  return {};
}

Status run(const EffectContext& context, const QuotaSet& effect) {
  context.set(store::kQuotas, {effect.kind, effect.tenant}, effect.row);
  return {};
}

Status run(const EffectContext& context, const EphemeralConfigSet& effect) {
  context.put(store::kEphConfig, {effect.tenant, effect.queue}, effect.row);
  return {};
}

Status run(const EffectContext& context, const EphemeralConfigDelete& effect) {
  store::kEphConfig.erase(context.view, {effect.tenant, effect.queue});
  return {};
}

Status run(const EffectContext& context, const MembershipSet& effect) {
  context.put(Keyspace::meta, store::kMetaMembership, effect.membership);
  context.put(Keyspace::meta, store::kMetaClusterVersion, store::encode_meta_u64(effect.data_version));
  return {};
}

}  // namespace queen::machine::detail
