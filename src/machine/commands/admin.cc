// Plans changes to feature flags, quotas and ephemeral queue configuration. Unchanged values emit no effect.
#include "machine/commands/admin.h"

#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

std::optional<store::EphemeralRow> declared(const Cycle& cycle, const Command& command,
                                            std::string_view queue) {
  return must(read_row<store::EphemeralRow>(cycle.view, Keyspace::eph_config,
                                            store::kEphConfig.key(command.tenant, queue)));
}

// Returns the id of a key that is in use and not among `held`.
std::optional<std::string> key_not_held(const View& view, std::string_view held) {
  std::optional<std::string> missing;
  view.scan(Keyspace::flags, {}, {}, [&](BytesView key, BytesView row) {
    const auto name = store::kFlags.parse_last(key);
    if (!name || !name->starts_with(kKeyFlagPrefix) || must(store::decode_bytes_row(row)) == kKeyLost)
      return true;
    std::string id = name->substr(kKeyFlagPrefix.size());
    if (held.find(id) == std::string_view::npos) missing = std::move(id);
    return !missing;
  });
  return missing;
}

}  // namespace

RequestResult<Nothing> plan(Cycle& cycle, const Command&, const FlagCommand& body) {
  std::optional<Bytes> value = body.value;
  // The node checked this too, but against a store that may lack another node's key.
  if (body.name.starts_with(kKeyFlagPrefix) && value && value->starts_with(kKeyInUseIfHeld)) {
    if (auto id = key_not_held(cycle.view, *value))
      return RequestError{ErrorCode::encryption_key_missing, *std::move(id)};
    value = Bytes(kKeyInUse);
  }
  std::optional<Bytes> old = cycle.view.get(Keyspace::flags, store::kFlags.key(body.name));
  if (old) old = must(store::decode_bytes_row(*old));
  if (old != value) cycle.emit(FlagSet{body.name, std::move(value)});
  return Nothing{};
}

Nothing plan(Cycle& cycle, const Command&, const QuotaCommand& body) {
  const auto old = must(
      read_row<store::QuotaRow>(cycle.view, Keyspace::quotas, store::kQuotas.key(body.kind, body.tenant)));
  if (old != body.row) cycle.emit(QuotaSet{body.kind, body.tenant, body.row});
  return {};
}

EphemeralConfigureOutcome plan(Cycle& cycle, const Command& command, const EphemeralConfigureCommand& body) {
  const auto old = declared(cycle, command, body.queue);
  store::EphemeralRow row = body.row;
  row.created = old ? old->created : cycle.now;
  if (old != row) cycle.emit(EphemeralConfigSet{command.tenant, body.queue, row});
  return {row};
}

EphemeralDeleteOutcome plan(Cycle& cycle, const Command& command, const EphemeralDeleteCommand& body) {
  if (!declared(cycle, command, body.queue)) return {false};
  cycle.emit(EphemeralConfigDelete{command.tenant, body.queue});
  return {true};
}

Nothing plan(Cycle&, const Command&, const BarrierCommand&) {
  return {};
}

}  // namespace queen::machine::detail
