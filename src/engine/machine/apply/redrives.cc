// Applies the effects for redrives and redriven messages.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {

Status run(const EffectContext& context, const RedriveSet& effect) {
  context.set(store::kRedrives, effect.key, effect.row);
  return {};
}

Status run(const EffectContext& context, const RedrivenInsert& effect) {
  if (!context.view.partition(effect.pid)) return {};
  context.put(store::kRedriven, {effect.pid, effect.group, effect.offset}, effect.row);
  return {};
}

Status run(const EffectContext& context, const RedrivenDelete& effect) {
  const Bytes last = store::kRedriven.key(effect.pid, effect.group, effect.last);
  std::vector<Bytes> keys;
  const auto take = [&](const store::Stored<store::DlqByPosKey, store::RedrivenRow>& row) {
    if (row.encoded_key <= last) keys.emplace_back(row.encoded_key);
    return row.encoded_key < last;
  };
  store::kRedriven.each(context.view, store::kRedriven.prefix(effect.pid, effect.group),
                        store::kRedriven.key(effect.pid, effect.group, effect.first), take);
  store::kRedriven.erase_all(context.view, keys);
  return {};
}

}  // namespace queen::machine::detail
