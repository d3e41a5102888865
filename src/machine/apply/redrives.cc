// Applies the effects for redrives and redriven messages.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {

Status run(const EffectContext& context, const RedriveSet& effect) {
  const Bytes key =
      store::kRedrives.key(effect.key.state, effect.key.tenant, effect.key.queue, effect.key.id);
  if (effect.row)
    context.put(Keyspace::redrives, key, effect.row->encode());
  else
    context.view.erase(Keyspace::redrives, key);
  return {};
}

Status run(const EffectContext& context, const RedrivenInsert& effect) {
  if (!context.view.partition(effect.pid)) return {};
  context.put(Keyspace::redriven, store::kRedriven.key(effect.pid, effect.group, effect.offset),
              store::encode_bytes_row(effect.transaction_id));
  return {};
}

Status run(const EffectContext& context, const RedrivenDelete& effect) {
  const Bytes last = store::kRedriven.key(effect.pid, effect.group, effect.last);
  std::vector<Bytes> keys;
  context.view.scan(Keyspace::redriven, store::kRedriven.prefix(effect.pid, effect.group),
                    store::kRedriven.key(effect.pid, effect.group, effect.first),
                    [&](BytesView key, BytesView) {
                      if (key <= last) keys.emplace_back(key);
                      return key < last;
                    });
  for (const Bytes& key : keys) context.view.erase(Keyspace::redriven, key);
  return {};
}

}  // namespace queen::machine::detail
