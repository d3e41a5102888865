// Clients of what the broker has beside queues: keys, flags, quotas and ephemeral queues, and a second tenant
// that exhausts its memory quota. Other families check their semantics. Here they share the log, the
// checkpoints and the shortages with the queues.
#include "sim/mixed/actors/steps.h"

namespace queen::sim::actor {
namespace {

using Body = decltype(machine::Command::body);

Task<std::optional<CallResult<machine::KvOutcome>>> run_kv(Turn turn, machine::KvOp op) {
  machine::KvCommand body;
  body.ops.push_back(std::move(op));
  return submit<machine::KvOutcome>(turn.client, std::move(body), kTimeoutUs);
}

// The key is new, so nobody else changes it. It is left to expire, or deleted.
Task<void> use_key(Turn turn) {
  machine::KvOp op{
      .kind = machine::KvKind::put, .ns = "carts", .key = turn.client.uuid().str(), .value = "1"};
  if (turn.rng().chance(50)) op.ttl_seconds = 1;
  const auto put = co_await run_kv(turn, op);
  if (!put || !put->ok() || op.ttl_seconds) co_return;

  co_await turn.client.sleep(turn.rng().between(0, 500 * kMsUs));
  op.kind = machine::KvKind::del;
  const auto deleted = co_await run_kv(turn, op);
  if (!deleted) co_return;
  require_admitted(turn, "the deletion of a key", deleted->code);
  if (deleted->ok() && !deleted->outcome.ops.at(0).applied)
    turn.client.trace().violate("an acknowledged key is stored", "{}", op.key);
}

// Each sets something, or removes it.
Task<void> administer(Turn turn) {
  Rng& rng = turn.rng();
  machine::FlagCommand flag{.name = "sim_flag", .value = std::nullopt};
  if (rng.chance(70)) flag.value = "on";
  machine::QuotaCommand quota{
      .kind = store::QuotaKind::kv, .tenant = std::string(kDefaultTenant), .row = std::nullopt};
  if (rng.chance(70)) quota.row = store::QuotaRow{.enabled = true, .max_rows = 1};

  const std::vector<Body> bodies{flag, quota, machine::EphemeralConfigureCommand{turn.where.queue, {}},
                                 machine::EphemeralDeleteCommand{turn.where.queue},
                                 machine::BarrierCommand{}};
  for (const Body& body : bodies)
    if (rng.chance(70)) co_await submit<machine::Nothing>(turn.client, body, kTimeoutUs);
}

// A second tenant

// Returns nullopt if the outcome is unknown.
Task<std::optional<machine::Outcome>> submit_as(Turn turn, std::string tenant, Body body) {
  using Submitted = RequestResult<machine::Outcome>;
  const machine::Command command{std::move(tenant), turn.client.uuid(), std::move(body)};
  Client::Start<Submitted> start = [command](SimNode& node, UniqueFunction<void(Submitted)> done) {
    queen::start(node.broker().writes().submit(with_deadline(command, node)), std::move(done));
  };
  const auto reply = co_await turn.client.call<Submitted>(std::move(start), kTimeoutUs);
  if (!reply) co_return std::nullopt;
  if (reply->value) co_return *reply->value;

  const RequestError& error = reply->value.error();
  if (!changed_nothing(error.code)) co_return std::nullopt;
  co_return machine::Outcome{.code = error.code, .error = error.error, .body = {}};
}

machine::KvCommand large_key(machine::KvKind kind, int number) {
  machine::KvCommand body;
  machine::KvOp& op = body.ops.emplace_back();
  op.kind = kind;
  op.ns = "blobs";
  op.key = std::to_string(number);
  if (kind == machine::KvKind::put) op.value = '"' + std::string(kGuestQuotaBytes / 4, 'x') + '"';
  return body;
}

// Writes keys until its quota refuses one. Deleting some of them, or the whole tenant, must then succeed and
// make room. It stops at the first outcome that is unknown, because it then does not know its usage.
Task<void> exhaust_quota(Turn turn) {
  constexpr int kKeysMax = 8;
  const std::string tenant = turn.client.uuid().str();
  int keys = 0;
  for (;; ++keys) {
    if (keys == kKeysMax) co_return turn.client.trace().violate("a quota is enforced", "{} keys", keys);
    const auto put = co_await submit_as(turn, tenant, large_key(machine::KvKind::put, keys));
    if (put && put->code == ErrorCode::memory_quota_exceeded) break;
    if (!put || !put->ok()) co_return;
  }
  turn.count(MixedEvent::quota_exhausted);

  std::vector<Body> removals{machine::TenantPurgeCommand{}};
  if (turn.rng().chance(50))
    removals = {large_key(machine::KvKind::del, 0), large_key(machine::KvKind::del, 1)};
  for (const Body& removal : removals) {
    const auto removed = co_await submit_as(turn, tenant, removal);
    if (removed) require_admitted(turn, "a deletion by a tenant at its quota", removed->code);
    if (!removed || !removed->ok()) co_return;
    // A purge may stop for time, and ask to be repeated.
    const auto* purge = std::get_if<machine::TenantPurgeOutcome>(&removed->body);
    if (purge != nullptr && !purge->done) co_return;
  }

  const auto again = co_await submit_as(turn, tenant, large_key(machine::KvKind::put, keys));
  if (again && again->code == ErrorCode::memory_quota_exceeded)
    turn.client.trace().violate("writes are accepted once there is room", "{}", again->error);
}

constexpr Actor kServiceClients[] = {
    {"use-key", 2, use_key, Theme::services},
    {"administer", 2, administer, Theme::services},
    {"exhaust-quota", 2, exhaust_quota, Theme::services},
    {"use-filter", 0, use_filter, Theme::delivery},
    {"use-schedule", 0, use_schedule, Theme::delivery},
};

}  // namespace

std::span<const Actor> service_clients() {
  return kServiceClients;
}

}  // namespace queen::sim::actor
