// Applies trace effects and maintains the indexes by name and by expiry.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {
namespace {

// Returns one more than the message's highest sequence number, which preserves order after events expire.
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

// Returns the keys of the expired events.
Result<std::vector<Bytes>> expired_before(const View& view, const TraceExpire& effect) {
  std::vector<Bytes> out;
  bool corrupt = false;
  view.scan(Keyspace::trace_expiry, {}, {}, [&](BytesView key, BytesView value) {
    const auto at = store::kTraceExpiry.parse(key);
    auto trace = store::decode_bytes_row(value);
    corrupt = !at || !trace;
    if (corrupt || at->created_at >= effect.cutoff) return false;
    out.push_back(std::move(*trace));
    return out.size() < effect.limit;
  });
  if (corrupt) return fatal("a trace_expiry row is damaged");
  return out;
}

}  // namespace

Status erase_trace(View& view, BytesView key) {
  const auto name = store::kTraces.parse(key);
  const auto found = read_row<store::TraceRow>(view, Keyspace::traces, key);
  if (!name || !found || !*found) return fatal("a trace is missing or damaged");
  const store::TraceRow& row = **found;
  for (const std::string& trace_name : row.names)
    view.erase(Keyspace::trace_names,
               store::kTraceNames.key(name->tenant, trace_name, row.created_at, row.id));
  view.erase(Keyspace::trace_expiry, store::kTraceExpiry.key(row.created_at, row.id));
  view.erase(Keyspace::traces, key);
  return {};
}

Status run(const EffectContext& context, const TraceAppend& effect) {
  const auto sequence = next_sequence(context.view, effect);
  if (!sequence) return sequence.error();
  const store::TraceRow& row = effect.row;
  const Bytes key = store::kTraces.key(effect.tenant, effect.pid, effect.transaction_id, *sequence);
  context.put(Keyspace::traces, key, row.encode());
  for (const std::string& name : row.names)
    context.put(Keyspace::trace_names, store::kTraceNames.key(effect.tenant, name, row.created_at, row.id),
                store::encode_bytes_row(key));
  context.put(Keyspace::trace_expiry, store::kTraceExpiry.key(row.created_at, row.id),
              store::encode_bytes_row(key));
  return {};
}

Status run(const EffectContext& context, const TraceDelete& effect) {
  const auto& [tenant, pid, transaction_id, sequence] = effect.key;
  const Bytes key = store::kTraces.key(tenant, pid, transaction_id, sequence);
  return context.view.find(Keyspace::traces, key) ? erase_trace(context.view, key) : Status();
}

Status run(const EffectContext& context, const TraceExpire& effect) {
  const auto expired = expired_before(context.view, effect);
  if (!expired) return expired.error();
  for (const Bytes& key : *expired)
    if (Status status = erase_trace(context.view, key); !status) return status;
  return {};
}

}  // namespace queen::machine::detail
