#include "sim/workloads/tenant_memory.h"

#include <set>

#include "query/browse/dead_letters.h"
#include "query/state/state_reads.h"
#include "sim/workloads/traffic.h"
#include "store/schema/tables.h"

namespace queen::sim {
namespace {

using OutcomeResult = RequestResult<machine::Outcome>;
using PopResult = RequestResult<broker::PopResponse>;

constexpr const char* kFullTenant = "cccccccc-0000-4000-8000-000000000003";
constexpr const char* kExpiringQueue = "expiring";
constexpr ErrorCode kOverQuota = ErrorCode::memory_quota_exceeded;

class TenantMemoryWorkload final : public Workload {
 public:
  TenantMemoryWorkload(Harness& harness, TenantMemoryPlan plan)
      : harness_(harness), plan_(plan), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "tenant memory"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override { tasks_.start(wait_for_reclamation()); }
  void check() override;

 private:
  // Returns nullopt if the command did not reach the planner, or its outcome is unknown.
  Task<std::optional<machine::Outcome>> run_command(Client& client, decltype(machine::Command::body) body);
  Task<void> produce(Client& client);
  Task<void> consume(Client& client, std::string group);
  Task<void> ack(Client& client, machine::AckCommand body);
  Task<void> write_keys(Client& client);
  Task<void> wait_for_reclamation() { co_await clients_.front()->sleep(12 * kSecondUs); }
  bool running(std::int64_t round) const {
    return round < plan_.rounds && !harness_.quiet && !harness_.trace.failed();
  }
  void check_accounts();

  Harness& harness_;
  TenantMemoryPlan plan_;
  Tasks tasks_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::set<Uuid> dead_letters_;  // acknowledged
  std::vector<Bytes> rejected_keys_;
};

void TenantMemoryWorkload::start() {
  const auto add = [&]() -> Client& { return *clients_.emplace_back(harness_.new_client()); };
  tasks_.start(produce(add()));
  tasks_.start(consume(add(), "a"));
  tasks_.start(consume(add(), "b"));
  tasks_.start(write_keys(add()));
  tasks_.start(write_keys(add()));
}

Task<std::optional<machine::Outcome>> TenantMemoryWorkload::run_command(
    Client& client, decltype(machine::Command::body) body) {
  machine::Command command = command_of(client, std::move(body));
  command.tenant = kFullTenant;
  Client::Start<OutcomeResult> start = [command](SimNode& node, UniqueFunction<void(OutcomeResult)> done) {
    queen::start(node.broker().writes().submit(with_deadline(command, node)), std::move(done));
  };
  auto reply = co_await client.call<OutcomeResult>(std::move(start), kCallTimeoutUs);
  if (!reply || !reply->value) co_return std::nullopt;
  co_return std::move(*reply->value);
}

Task<void> TenantMemoryWorkload::produce(Client& client) {
  machine::ConfigureCommand options;
  options.queue = kExpiringQueue;
  options.queue_uuid = client.uuid();
  options.integers = {
      {"retentionEnabled", 1}, {"retentionSeconds", 1}, {"dedupWindowSeconds", 1}, {"leaseTime", 3}};
  co_await run_command(client, std::move(options));
  for (std::int64_t round = 0; running(round); ++round) {
    const PartitionName where{kExpiringQueue, fmt::format("p{}", client.rng().below(2))};
    std::vector<std::string> ids;
    for (std::int64_t count = client.rng().pick({1, 3}); count > 0; --count)
      ids.push_back(fmt::format("expiring/{}/{}", round, count));
    machine::PushCommand push;
    push.batches.push_back(batch_of(client, where, ids, nullptr));
    co_await run_command(client, std::move(push));
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

Task<void> TenantMemoryWorkload::consume(Client& client, std::string group) {
  for (std::int64_t round = 0; running(round); ++round) {
    co_await client.sleep(client.rng().between(0, 2 * plan_.pause_us_max));
    const machine::PopCommand pop = pop_command(client, kExpiringQueue, group);
    machine::Command command = command_of(client, pop);
    command.tenant = kFullTenant;
    Client::Start<PopResult> start = [command](SimNode& node, UniqueFunction<void(PopResult)> done) {
      queen::start(node.broker().writes().pop(command, false, node.clock().mono_us() + kCallTimeoutUs, {}),
                   std::move(done));
    };
    const auto reply = co_await client.call<PopResult>(std::move(start), kCallTimeoutUs);
    if (reply && !reply->value && reply->value.error().code == kOverQuota)
      harness_.trace.violate("consumers go on at the limit", "a pop of {} was rejected", group);
    if (!reply || !reply->value || reply->value->parts.empty()) continue;
    machine::AckCommand body;
    body.group = group;
    for (const broker::PopPart& part : reply->value->parts) {
      for (const query::Message& message : part.messages) {
        machine::AckItem& item = body.items.emplace_back();
        item.partition_id = std::to_string(part.claim.pid.value);
        item.lease_id = pop.lease_id.str();
        item.transaction_id = message.transaction_id;
        item.hash = xxh3_128(item.transaction_id);
        item.status = client.rng().chance(20) ? machine::AckStatus::dlq : machine::AckStatus::completed;
        item.dlq_id = client.uuid();
      }
    }
    // Retention may remove the messages meanwhile.
    if (client.rng().chance(20)) co_await client.sleep(client.rng().between(0, 3 * kSecondUs));
    co_await ack(client, std::move(body));
  }
}

Task<void> TenantMemoryWorkload::ack(Client& client, machine::AckCommand body) {
  const auto outcome = co_await run_command(client, body);
  if (outcome && outcome->code == kOverQuota)
    harness_.trace.violate("consumers go on at the limit", "an ack of {} was rejected", body.group);
  const auto* acked = outcome ? std::get_if<machine::AckOutcome>(&outcome->body) : nullptr;
  for (std::size_t i = 0; acked != nullptr && i < acked->items.size(); ++i)
    if (acked->items[i].dlq) dead_letters_.insert(body.items[i].dlq_id);
}

Task<void> TenantMemoryWorkload::write_keys(Client& client) {
  const auto key_of = [&client](std::uint64_t round) {
    return fmt::format("{}/{}", client.endpoint(), round);
  };
  for (std::int64_t round = 0; running(round); ++round) {
    const bool deletes = round > 0 && client.rng().chance(20);
    const auto number = static_cast<std::uint64_t>(round);
    machine::KvCommand kv;
    machine::KvOp& op = kv.ops.emplace_back();
    op.kind = deletes ? machine::KvKind::del : machine::KvKind::put;
    op.ns = "fill";
    op.key = key_of(deletes ? client.rng().below(number) : number);
    if (!deletes) op.value = Bytes(static_cast<std::size_t>(plan_.value_bytes), '1');
    const Bytes key = store::kKv.key(kFullTenant, op.ns, op.key);
    const auto outcome = co_await run_command(client, std::move(kv));
    if (outcome && outcome->code == kOverQuota) {
      if (deletes) harness_.trace.violate("deletions go on at the limit", "round {}", round);
      rejected_keys_.push_back(key);
    }
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

void TenantMemoryWorkload::check_accounts() {
  const auto view = harness_.node.broker().queries().state().rows().read();
  const store::Store& rows = *view;
  if (rows.rows(store::Keyspace::garbage) == 0 && rows.memory_by_tenant() != rows.count_memory())
    harness_.trace.violate("accounts match the rows", "the account has {} bytes",
                           rows.memory_of(kFullTenant));
  std::int64_t value_bytes = 0;
  rows.scan(store::Keyspace::kv, store::kKv.prefix(kFullTenant), {}, [&](BytesView, BytesView value) {
    value_bytes += std::ssize(value);
    return true;
  });
  if (value_bytes > kTenantBytesMax)
    harness_.trace.violate("a tenant stays within its limit", "its values have {} bytes", value_bytes);
  for (const Bytes& key : rejected_keys_)
    if (rows.find(store::Keyspace::kv, key))
      harness_.trace.violate("no phantom data", "a key exists whose put exceeded the limit");
}

void TenantMemoryWorkload::check() {
  check_accounts();
  for (const Uuid& id : dead_letters_) {
    const auto found = harness_.node.broker().admin().dead_letters().by_id(kFullTenant, id);
    if (!found || found->row.payload != payload_of(found->row.transaction_id))
      return harness_.trace.violate("dead letters outlive retention", "{} is {}", id.str(),
                                    found ? "unreadable" : "missing");
  }
}

}  // namespace

TenantMemoryPlan draw_tenant_memory(Rng& rng, bool small, bool /*encrypted*/) {
  return {small ? rng.pick({4, 8}) : rng.pick({10, 30}), rng.pick({12'000, 40'000}),
          rng.pick({kMsUs, 100 * kMsUs, 500 * kMsUs})};
}

std::unique_ptr<Workload> make_tenant_memory(Harness& harness, TenantMemoryPlan plan) {
  return std::make_unique<TenantMemoryWorkload>(harness, plan);
}

}  // namespace queen::sim
