#include "sim/workloads/messages.h"

#include <algorithm>

#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kLeaseSecondsMax = 4;

Kept kept(const MessageQueuePlan& queue) {
  if (queue.retention_seconds > 0) return Kept::nothing;
  return queue.completed_retention_seconds > 0 ? Kept::unread : Kept::all;
}

struct Group {
  std::string queue, name;
  bool commit_on_delivery = false;
};

class MessagesWorkload final : public Workload {
 public:
  MessagesWorkload(Harness& harness, MessagesPlan plan)
      : harness_(harness), plan_(std::move(plan)), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "messages"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override;

 private:
  Task<void> run();
  Task<void> produce(Client& client);
  Task<void> push(Client& client, Batches batches);
  Task<void> consume(Client& client, Group group);
  Task<void> drain_group(Client& client, Group group);
  Task<std::optional<std::vector<ObservedClaim>>> pop(Client& client, const Group& group, bool all);
  Task<void> handle_claim(Client& client, const Group& group, ObservedClaim claim, bool all);
  Task<void> ack_with_other_lease(Client& client, ObservedClaim claim);
  Task<void> ack(Client& client, ObservedClaim claim, std::int64_t completed,
                 std::optional<machine::AckStatus> signal);
  machine::PopCommand pop_command(Client& client, const Group& group, bool all);
  const MessageQueuePlan& queue(const std::string& name) const;

  Harness& harness_;
  MessagesPlan plan_;
  Tasks tasks_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<Group> groups_;
  std::uint64_t ids_ = 0;
};

const MessageQueuePlan& MessagesWorkload::queue(const std::string& name) const {
  return *std::find_if(plan_.queues.begin(), plan_.queues.end(),
                       [&](const auto& one) { return one.name == name; });
}

void MessagesWorkload::start() {
  clients_.push_back(harness_.new_client());
  tasks_.start(run());
}

Task<void> MessagesWorkload::run() {
  Client& admin = *clients_.front();
  for (const auto& queue : plan_.queues) {
    machine::ConfigureCommand body;
    body.queue = queue.name;
    body.queue_uuid = admin.uuid();
    body.integers = {{"leaseTime", 2},
                     {"retryLimit", queue.retry_limit},
                     {"deadLetterQueue", queue.dead_letters},
                     {"dlqAfterMaxRetries", queue.dead_letters},
                     {"encryptionEnabled", queue.encrypted},
                     {"retentionEnabled", queue.retention_seconds + queue.completed_retention_seconds > 0},
                     {"retentionSeconds", queue.retention_seconds},
                     {"completedRetentionSeconds", queue.completed_retention_seconds}};
    if (plan_.short_dedup) body.integers["dedupWindowSeconds"] = 1;
    body.texts = {{"namespace", "sim"}};
    if (queue.hold) body.texts["retentionSinkHold"] = "default";
    co_await configure(admin, body);
    const std::int64_t seconds = std::max(queue.retention_seconds, queue.completed_retention_seconds);
    harness_.messages.set_rules(queue.name, {seconds * kSecondUs, true, queue.encrypted, kept(queue)});
    for (std::int64_t i = 0; i < queue.consumers; ++i) {
      const bool queue_mode = i == 0 && admin.rng().chance(50);
      const bool commit = i > 0 && admin.rng().chance(15);
      const std::string name =
          queue_mode ? std::string(machine::kQueueMode) : fmt::format("g{}{}", i / 2, commit ? "c" : "");
      groups_.push_back({queue.name, name, commit});
    }
  }
  for (std::int64_t i = 0; i < plan_.producers; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(produce(*clients_.back()));
  }
  for (const Group& group : groups_) {
    clients_.push_back(harness_.new_client());
    tasks_.start(consume(*clients_.back(), group));
  }
}

Task<void> MessagesWorkload::produce(Client& client) {
  Rng& rng = client.rng();
  std::vector<std::string> used;
  for (std::int64_t i = 0; i < plan_.pushes && !harness_.quiet; ++i) {
    std::map<PartitionName, std::vector<std::string>> batches;
    for (std::int64_t count = rng.pick({1, 1, 2, 3}); count > 0; --count) {
      const auto& queue = plan_.queues[rng.below(plan_.queues.size())];
      const PartitionName where{queue.name,
                                fmt::format("p{}", rng.below(static_cast<std::uint64_t>(queue.partitions)))};
      auto& ids = batches[where];
      for (std::int64_t items = rng.pick({1, 1, 2, 5, 20}); items > 0; --items) {
        // The id contains its partition, so a duplicate can be sent to the same one.
        const std::string id =
            fmt::format("{}/{}/{}-{}", where.queue, where.partition, client.endpoint(), ++ids_);
        const bool repeat = !plan_.short_dedup && !used.empty() && rng.chance(10);
        const std::string& old = repeat ? used[rng.below(used.size())] : id;
        const bool here = old.starts_with(where.queue + "/" + where.partition + "/");
        ids.push_back(here ? old : id);
        used.push_back(ids.back());
      }
    }
    Batches list(batches.begin(), batches.end());
    harness_.messages.expect_atomic(list);
    if (rng.chance(plan_.concurrent_duplicate_pct)) tasks_.start(push(client, list));
    co_await push(client, std::move(list));
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
  }
}

// If retention can remove messages before the sink reads them, retries until the model knows their offsets.
Task<void> MessagesWorkload::push(Client& client, Batches batches) {
  const bool must_know = std::any_of(batches.begin(), batches.end(), [&](const auto& batch) {
    return queue(batch.first.queue).in_bucket && harness_.messages.rules(batch.first.queue).retention_us > 0;
  });
  const PushRetry usual = plan_.short_dedup ? PushRetry::one_try : PushRetry::some_tries;
  co_await tracked_push(harness_, client, std::move(batches),
                        must_know ? PushRetry::until_acknowledged : usual);
}

machine::PopCommand MessagesWorkload::pop_command(Client& client, const Group& group, bool all) {
  Rng& rng = client.rng();
  machine::PopCommand body = sim::pop_command(client, group.queue, group.name);
  const auto& plan = queue(group.queue);
  if (!all && rng.chance(10))
    body.partition = fmt::format("p{}", rng.below(static_cast<std::uint64_t>(plan.partitions)));
  body.batch = all ? 1000 : static_cast<std::uint32_t>(rng.pick({1, 3, 10, 100}));
  body.partitions_max = body.partition ? 1 : static_cast<std::uint32_t>(all ? 100 : rng.pick({1, 1, 2, 10}));
  body.lease_seconds = static_cast<std::int32_t>(rng.between(1, kLeaseSecondsMax));
  body.commit_on_delivery = group.commit_on_delivery;
  return body;
}

Task<std::optional<std::vector<ObservedClaim>>> MessagesWorkload::pop(Client& client, const Group& group,
                                                                      bool all) {
  machine::PopCommand body = pop_command(client, group, all);
  const bool wait = !all && client.rng().chance(40);
  return tracked_pop(harness_, client, std::move(body), wait);
}

Task<void> MessagesWorkload::consume(Client& client, Group group) {
  while (!harness_.quiet && !harness_.trace.failed()) {
    auto claims = co_await pop(client, group, false);
    if (claims)
      for (auto& claim : *claims) co_await handle_claim(client, group, claim, false);
    if (!claims || claims->empty()) co_await client.sleep(client.rng().between(10 * kMsUs, 600 * kMsUs));
  }
}

// Usually acks the whole claim. Sometimes renews it, or acks partially, late or never.
Task<void> MessagesWorkload::handle_claim(Client& client, const Group& /*group*/, ObservedClaim claim,
                                          bool all) {
  Rng& rng = client.rng();
  const std::int64_t count = claim.last - claim.first + 1;
  const std::uint64_t choice = all ? 0 : rng.below(20);
  if (!all && rng.chance(queue(claim.where.queue).failing_pct))
    co_return co_await ack(client, claim, 0, machine::AckStatus::failed);
  if (choice >= 18) co_return;  // abandon the lease
  if (choice == 17) co_await client.sleep(rng.between(kSecondUs, (kLeaseSecondsMax + 1) * kSecondUs));
  if (choice == 16) {
    harness_.cursors.renewing(claim.lease_id);
    machine::RenewCommand renew;
    renew.lease_id = claim.lease_id;
    renew.seconds = kLeaseSecondsMax;
    const auto result = co_await submit<machine::RenewOutcome>(client, std::move(renew), kCallTimeoutUs);
    if (result && result->ok())
      harness_.cursors.renewed(claim.lease_id, result->outcome.renewed, kLeaseSecondsMax * kSecondUs,
                               result->before_us, result->after_us);
    if (rng.chance(50)) co_return;
  }
  if (!all) co_await client.sleep(rng.between(0, 300 * kMsUs));
  if (choice >= 14 && choice < 16) {
    const std::int64_t completed = rng.between(0, count - 1);
    const auto signal = rng.pick({machine::AckStatus::failed, machine::AckStatus::failed,
                                  machine::AckStatus::retry, machine::AckStatus::dlq});
    co_return co_await ack(client, claim, completed, signal);
  }
  if (choice == 10) co_await ack_with_other_lease(client, claim);
  if (choice == 13 || choice == 11) co_await ack(client, claim, rng.between(1, count), std::nullopt);
  if (choice == 11) {  // ack a shorter prefix, then abandon the lease
    co_await ack(client, claim, 1, std::nullopt);
    co_return;
  }
  co_await ack(client, claim, count, std::nullopt);
  if (choice == 12) co_await ack(client, claim, count, std::nullopt);  // duplicate ack
}

// A late ack only rarely meets the lease of another consumer, so this one names a lease that nobody has.
Task<void> MessagesWorkload::ack_with_other_lease(Client& client, ObservedClaim claim) {
  machine::AckCommand body;
  body.group = claim.group;
  claim.lease_id = "00000000-0000-7000-8000-000000000000";
  body.items.push_back(ack_item(harness_, client, claim, claim.first, machine::AckStatus::completed));
  const auto result = co_await submit<machine::AckOutcome>(client, std::move(body), kCallTimeoutUs);
  if (result && result->ok() && result->outcome.items.at(0).success)
    harness_.trace.violate("acks need a live lease", "{}/{} group {}: accepted with another lease",
                           claim.where.queue, claim.where.partition, claim.group);
}

// Acks the first `completed` messages as completed, and the next one with status `signal`.
Task<void> MessagesWorkload::ack(Client& client, ObservedClaim claim, std::int64_t completed,
                                 std::optional<machine::AckStatus> signal) {
  machine::AckCommand body;
  body.group = claim.group;
  const auto item = [&](std::int64_t offset, machine::AckStatus status) {
    body.items.push_back(ack_item(harness_, client, claim, offset, status));
  };
  const bool each = client.rng().chance(30);
  for (std::int64_t i = each ? 0 : std::max<std::int64_t>(0, completed - 1); i < completed; ++i)
    item(claim.first + i, machine::AckStatus::completed);
  if (signal) item(claim.first + completed, *signal);
  const std::int64_t to = claim.first + completed - 1;
  const bool ends = signal || to == claim.last;
  harness_.cursors.acking(claim, signal ? to + 1 : to, ends);
  ++harness_.calls;
  const auto result = co_await submit<machine::AckOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result || !result->ok()) co_return;
  ++harness_.responses;
  const auto& items = result->outcome.items;
  const bool accepted = std::all_of(items.begin(), items.end(), [](const auto& one) { return one.success; });
  client.trace().note("client", "{} acked {}/{} to {}{} group {}: {}", client.endpoint(), claim.where.queue,
                      claim.where.partition, to, signal ? " and a signal" : "", claim.group,
                      accepted        ? "accepted"
                      : items.empty() ? "?"
                                      : items.front().error);
  if (!accepted || items.empty()) co_return;
  const bool dead_lettered = signal && items.back().dlq;
  if (signal == machine::AckStatus::failed && !dead_lettered && queue(claim.where.queue).dead_letters)
    harness_.cursors.failed(claim, to + 1, queue(claim.where.queue).retry_limit);
  if (dead_lettered || completed > 0)
    harness_.cursors.acked(claim, dead_lettered ? to + 1 : to, result->before_us, result->after_us);
}

void MessagesWorkload::drain() {
  std::set<std::pair<std::string, std::string>> once;
  for (const Group& group : groups_) {
    if (group.commit_on_delivery || !once.emplace(group.queue, group.name).second) continue;
    clients_.push_back(harness_.new_client());
    tasks_.start(drain_group(*clients_.back(), group));
  }
}

Task<void> MessagesWorkload::drain_group(Client& client, Group group) {
  Drain drain(harness_.scheduler);
  while (!drain.ended() && !harness_.trace.failed()) {
    drain.on_request();
    auto claims = co_await pop(client, group, true);
    if (claims) drain.on_response(claims->empty());
    if (claims && !claims->empty()) {
      for (auto& claim : *claims) co_await handle_claim(client, group, claim, true);
    } else {
      co_await client.sleep(kSecondUs);
    }
  }
}

void MessagesWorkload::check() {
  std::map<std::string, std::set<std::string>> groups;
  for (const Group& group : groups_)
    if (!group.commit_on_delivery) groups[group.queue].insert(group.name);
  for (const auto& [queue, names] : groups)
    harness_.cursors.check_all_delivered(harness_.messages.logs(), queue, names);
}

}  // namespace

std::unique_ptr<Workload> make_messages(Harness& harness, MessagesPlan plan) {
  return std::make_unique<MessagesWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
