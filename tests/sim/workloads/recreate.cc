#include "sim/workloads/recreate.h"

#include "query/browse/dead_letters.h"
#include "sim/models/recreate_model.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using PushCallResult = RequestResult<broker::PushResponse>;
using PopCallResult = RequestResult<broker::PopResponse>;
using ItemStatus = broker::PushItemResponse::Status;
using machine::AckStatus;

constexpr const char* kGroups[] = {"old", "__QUEUE_MODE__"};
constexpr int kRecreateTriesMax = 4;

struct Claimed {
  std::string partition, group, lease_id;
  std::uint64_t pid = 0;
  std::vector<std::string> ids;
};

class RecreateWorkload final : public Workload {
 public:
  RecreateWorkload(Harness& harness, RecreatePlan plan)
      : harness_(harness), plan_(std::move(plan)), tasks_(harness.clients.lane), model_(harness.trace) {}

  std::string_view name() const override { return "recreate"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override;

 private:
  Task<void> produce(Client& client);
  Task<void> push(Client& client, std::string partition, std::vector<std::string> ids);
  void record_push(const std::string& partition, const std::vector<std::string>& ids,
                   const Reply<PushCallResult>& reply);
  Task<void> destroy(Client& client);
  Task<void> consume(Client& client, std::string group, bool drains);
  Task<std::optional<std::vector<Claimed>>> pop(Client& client, std::string group, std::uint32_t batch);
  Task<void> ack(Client& client, Claimed claim, bool fails);
  std::vector<std::string> draw_ids(Client& client, const std::string& partition);

  Harness& harness_;
  RecreatePlan plan_;
  Tasks tasks_;
  RecreateModel model_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::map<std::string, std::vector<std::string>> used_;  // ids by partition, for duplicates
  std::uint64_t sequence_ = 0;
};

void RecreateWorkload::start() {
  const auto add = [&]() -> Client& { return *clients_.emplace_back(harness_.new_client()); };
  for (std::int64_t i = 0; i < plan_.producers; ++i) tasks_.start(produce(add()));
  for (std::int64_t i = 0; i < plan_.consumers; ++i) tasks_.start(consume(add(), kGroups[i % 2], false));
  tasks_.start(destroy(add()));
}

std::vector<std::string> RecreateWorkload::draw_ids(Client& client, const std::string& partition) {
  Rng& rng = client.rng();
  std::set<std::string> ids;
  auto& used = used_[partition];
  for (std::int64_t count = rng.pick({1, 1, 2, 5}); count > 0; --count) {
    if (!used.empty() && rng.chance(20)) {
      ids.insert(used[rng.below(used.size())]);
      continue;
    }
    used.push_back(fmt::format("{}/{}", partition, ++sequence_));
    ids.insert(used.back());
  }
  return {ids.begin(), ids.end()};
}

Task<void> RecreateWorkload::produce(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.pushes && !harness_.quiet && !harness_.trace.failed(); ++i) {
    const std::string partition = fmt::format("p{}", rng.below(static_cast<std::uint64_t>(plan_.partitions)));
    std::vector<std::string> ids = draw_ids(client, partition);
    co_await push(client, partition, std::move(ids));
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
  }
}

Task<void> RecreateWorkload::push(Client& client, std::string partition, std::vector<std::string> ids) {
  const PartitionName where{plan_.queue, partition};
  for (int tries = 0; tries < kRecreateTriesMax; ++tries) {
    for (const auto& id : ids) model_.sending(partition, id);
    machine::PushCommand body;
    body.batches.push_back(batch_of(client, where, ids, nullptr));
    const machine::Command command = command_of(client, std::move(body));
    Client::Start<PushCallResult> start = [command](SimNode& node,
                                                    UniqueFunction<void(PushCallResult)> done) {
      queen::start(node.broker().writes().push(command), std::move(done));
    };
    ++harness_.calls;
    const auto reply = co_await client.call<PushCallResult>(std::move(start), kCallTimeoutUs);
    if (reply && reply->value) {
      record_push(partition, ids, *reply);
      co_return;
    }
    if (reply && changed_nothing(reply->value.error().code))
      for (const auto& id : ids) model_.rejected(partition, id);
    if (harness_.quiet) co_return;
    co_await client.sleep(client.rng().between(0, kSecondUs));
  }
}

void RecreateWorkload::record_push(const std::string& partition, const std::vector<std::string>& ids,
                                   const Reply<PushCallResult>& reply) {
  ++harness_.responses;
  for (std::size_t i = 0; i < ids.size(); ++i) {
    const auto& item = reply.value->batches.at(0).at(i);
    if (item.status == ItemStatus::error) {
      model_.rejected(partition, ids[i]);
      continue;
    }
    const bool duplicate = item.status == ItemStatus::duplicate;
    harness_.trace.note("client", "pushed {} to {} at {}{} in ({}, {}]", ids[i], plan_.queue, item.offset,
                        duplicate ? " (duplicate)" : "", reply.before_us, reply.after_us);
    if (!duplicate)
      harness_.pushes_to_deleted_queue.push_back({partition, item.offset, reply.before_us, reply.after_us});
    model_.stored(partition, ids[i], item.offset, duplicate, {reply.before_us, reply.after_us});
  }
}

Task<void> RecreateWorkload::destroy(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.deletions && !harness_.quiet && !harness_.trace.failed(); ++i) {
    co_await client.sleep(rng.between(kMsUs, plan_.deletion_interval_us_max));
    machine::QueueDeleteCommand body;
    body.queue = plan_.queue;
    model_.deleting();
    ++harness_.calls;
    const auto result = co_await submit<machine::QueueDeleteOutcome>(client, std::move(body), kCallTimeoutUs);
    if (!result) continue;
    ++harness_.responses;
    client.trace().note("client", "{} deletes {}: {}{} in ({}, {}]", client.endpoint(), plan_.queue,
                        result->outcome.existed ? "existed" : "not found", result->code, result->before_us,
                        result->after_us);
    if (result->ok())
      model_.deleted(result->outcome.existed, {result->before_us, result->after_us});
    else
      model_.not_deleted();
  }
}

Task<std::optional<std::vector<Claimed>>> RecreateWorkload::pop(Client& client, std::string group,
                                                                std::uint32_t batch) {
  machine::PopCommand body = pop_command(client, plan_.queue, group);
  body.batch = batch;
  const machine::Command command = command_of(client, body);
  const bool wait = !harness_.quiet && client.rng().chance(40);
  Client::Start<PopCallResult> start = [command, wait, this](SimNode& node,
                                                             UniqueFunction<void(PopCallResult)> done) {
    queen::start(
        node.broker().writes().pop(command, wait, harness_.node.calls().clock().mono_us() + kSecondUs, {}),
        std::move(done));
  };
  ++harness_.calls;
  const auto reply = co_await client.call<PopCallResult>(std::move(start), kCallTimeoutUs);
  std::vector<Claimed> claims;
  if (!reply || !reply->value) co_return std::nullopt;
  ++harness_.responses;
  for (const auto& part : reply->value->parts) {
    Claimed claim{part.claim.partition.str(), group, body.lease_id.str(), part.claim.pid.value, {}};
    for (const auto& message : part.messages) {
      claim.ids.emplace_back(message.transaction_id);
      harness_.trace.note("client", "{} received {} offset {} {} timestamp {} in ({}, {}]", group,
                          claim.partition, message.offset, claim.ids.back(), message.ts_us, reply->before_us,
                          reply->after_us);
      model_.delivered(claim.partition, group,
                       {message.offset, message.ts_us, claim.ids.back(), std::string(message.payload)},
                       {reply->before_us, reply->after_us});
    }
    if (!claim.ids.empty()) claims.push_back(std::move(claim));
  }
  co_return claims;
}

Task<void> RecreateWorkload::consume(Client& client, std::string group, bool drains) {
  Rng& rng = client.rng();
  Drain drain(harness_.scheduler);
  const auto should_continue = [&] {
    if (harness_.trace.failed()) return false;
    return drains ? !drain.ended() : !harness_.quiet;
  };
  while (should_continue()) {
    const auto batch = static_cast<std::uint32_t>(drains ? 1000 : rng.pick({1, 3, 20}));
    drain.on_request();
    const auto response = co_await pop(client, group, batch);
    if (response) drain.on_response(response->empty());
    const auto claims = response.value_or(std::vector<Claimed>{});
    for (const Claimed& claim : claims)
      if (drains || !rng.chance(10)) co_await ack(client, claim, !drains && rng.chance(20));
    co_await client.sleep(rng.between(0, claims.empty() ? 500 * kMsUs : plan_.pause_us_max));
  }
}

// The queue may have been recreated since the pop.
Task<void> RecreateWorkload::ack(Client& client, Claimed claim, bool fails) {
  machine::AckCommand body;
  body.group = claim.group;
  for (const auto& id : claim.ids) {
    machine::AckItem& item = body.items.emplace_back();
    item.partition_id = std::to_string(claim.pid);
    item.lease_id = claim.lease_id;
    item.transaction_id = id;
    item.hash = xxh3_128(id);
    item.status = fails ? AckStatus::dlq : AckStatus::completed;
    item.dlq_id = client.uuid();
  }
  ++harness_.calls;
  const auto result = co_await submit<machine::AckOutcome>(client, std::move(body), kCallTimeoutUs);
  if (result) ++harness_.responses;
}

void RecreateWorkload::drain() {
  for (const char* group : kGroups) {
    clients_.push_back(harness_.new_client());
    tasks_.start(consume(*clients_.back(), group, true));
  }
}

void RecreateWorkload::check() {
  std::map<std::string, PartitionRead> logs;
  for (std::int64_t i = 0; i < plan_.partitions; ++i) {
    const std::string partition = fmt::format("p{}", i);
    auto log = harness_.messages.read(harness_.node, {plan_.queue, partition});
    if (!log) return;
    logs.emplace(partition, std::move(*log));
  }
  model_.check(logs, {std::begin(kGroups), std::end(kGroups)});
  const std::string tenant(kDefaultTenant);
  const auto& dead_letters = harness_.node.broker().admin().dead_letters();
  for (const Uuid& id : dead_letters.of_queue(tenant, plan_.queue, std::nullopt))
    if (const auto dead_letter = dead_letters.by_id(tenant, id))
      model_.check_dead_letter(dead_letter->row.transaction_id, dead_letter->row.failed_at);
}

}  // namespace

RecreatePlan draw_recreate(Rng& rng, bool small, bool /*encrypted*/) {
  RecreatePlan out;
  out.partitions = rng.pick({1, 2, 4});
  out.producers = rng.pick({1, 2});
  out.consumers = rng.pick({0, 1, 2});
  out.pushes = small ? rng.pick({3, 5, 8}) : rng.pick({10, 30, 60});
  out.deletions = small ? rng.pick({1, 2, 4}) : rng.pick({3, 10});
  out.pause_us_max = rng.pick({kMsUs, 50 * kMsUs, 300 * kMsUs});
  out.deletion_interval_us_max = 4 * out.pause_us_max;
  return out;
}

std::unique_ptr<Workload> make_recreate(Harness& harness, RecreatePlan plan) {
  return std::make_unique<RecreateWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
