// Applies trace effects and maintains the indexes by name and by expiry.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {
namespace {

// Returns the sequence number for a message's next trace event: one more than its highest, which preserves
// the order after older events expire.
Result<std::uint64_t> next_sequence(const View& view, const TraceAppend& effect) {
  constexpr std::uint64_t kLast = ~0ULL;
  const auto last = view.last_at_or_below(
      Keyspace::traces, store::kTraces.prefix(effect.tenant, effect.pid, effect.transaction_id),
      store::kTraces.key(effect.tenant, effect.pid, effect.transaction_id, kLast));
  if (!last) return std::uint64_t{0};
  const auto key = store::kTraces.parse(last->key);
  if (!key) return fatal("a trace has a malformed key");
  return key->sequence + 1;
}

}  // namespace

Status erase_trace(View& view, BytesView key) {
  const auto name = store::kTraces.parse(key);
  const auto found = store::kTraces.try_get(view, store::Encoded{key});
  if (!name || !found || !*found) return fatal("a trace is missing or damaged");
  const store::TraceRow& row = **found;
  for (const std::string& trace_name : row.names)
    store::kTraceNames.erase(view, {name->tenant, trace_name, row.created_at, row.id});
  store::kTraceExpiry.erase(view, {row.created_at, row.id});
  store::kTraces.erase(view, store::Encoded{key});
  return {};
}

Status run(const EffectContext& context, const TraceAppend& effect) {
  const auto sequence = next_sequence(context.view, effect);
  if (!sequence) return sequence.error();
  const store::TraceRow& row = effect.row;
  const Bytes key = store::kTraces.key(effect.tenant, effect.pid, effect.transaction_id, *sequence);
  context.put(store::kTraces, store::Encoded{key}, row);
  for (const std::string& name : row.names)
    context.put(store::kTraceNames, {effect.tenant, name, row.created_at, row.id}, key);
  context.put(store::kTraceExpiry, {row.created_at, row.id}, key);
  return {};
}

Status run(const EffectContext& context, const TraceDelete& effect) {
  const Bytes key = store::kTraces.key(effect.key);
  return store::kTraces.contains(context.view, store::Encoded{key}) ? erase_trace(context.view, key)
                                                                    : Status();
}

Status run(const EffectContext& context, const TraceExpire& effect) {
  std::vector<Bytes> expired;
  const auto take = [&](const store::TraceExpiryKey& at, Bytes trace) {
    if (at.created_at >= effect.cutoff) return false;
    expired.push_back(std::move(trace));
    return expired.size() < effect.limit;
  };
  if (Status read = store::kTraceExpiry.try_each(context.view, {}, {}, take); !read) return read;
  for (const Bytes& key : expired)
    if (Status status = erase_trace(context.view, key); !status) return status;
  return {};
}

}  // namespace queen::machine::detail
