#include "sim/workloads/cold_reads.h"

#include "sim/models/position_model.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using PopCallResult = RequestResult<broker::PopResponse>;
using GroupCallResult = RequestResult<broker::GroupDeleted>;
using Mode = machine::Subscription::Mode;

constexpr const char* kTask = "old things";
constexpr std::int64_t kColdUs = 8 * kSecondUs;  // long enough to evict every append row
constexpr std::int64_t kBackUsMax = 4 * kSecondUs;
constexpr std::uint32_t kFullBatch = 1000;

// A consumer group with a single client.
struct Reader {
  std::string group;
  bool conflates = false;
};

struct Claim {
  std::string group, partition, lease_id;
  std::uint64_t pid = 0;
  std::int64_t first = 0, last = 0;
  std::string last_id;   // transaction id of the last message
  bool settled = false;  // already acked, so another ack has no effect
};

// Returns where this pop starts a group that has no cursor.
GroupPosition start_of(const machine::PopCommand& pop, std::int64_t before_us, std::int64_t after_us) {
  if (pop.subscription.mode == Mode::all) return AtOffset{0};
  if (pop.subscription.mode == Mode::timestamp) return SinceTimestamp{pop.subscription.from_us};
  return AtEnd{before_us, after_us};
}

class ColdReadsWorkload final : public Workload {
 public:
  ColdReadsWorkload(Harness& harness, ColdReadsPlan plan)
      : harness_(harness),
        plan_(std::move(plan)),
        tasks_(harness.clients.lane),
        model_(harness.trace, plan_.queue) {}

  std::string_view name() const override { return "cold reads"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override { model_.check(harness_.messages.logs(), harness_.node); }

 private:
  Task<void> run();
  Task<void> produce(Client& client);
  Task<bool> push_one(Client& client, std::string partition);
  Task<void> read(Client& client, bool last);
  // These return false if the outcome is unknown.
  Task<bool> step(Client& client, Reader& reader);
  Task<bool> pop(Client& client, Reader& reader, std::uint32_t batch);
  Task<bool> ack(Client& client, Reader& reader, Claim claim);
  Task<bool> seek(Client& client, Reader& reader);
  Task<bool> set_position(Client& client, Reader& reader);
  Task<bool> subscribe(Client& client, Reader& reader);
  Task<bool> delete_group(Client& client, Reader& reader);
  machine::PopCommand draw_pop(Client& client, const Reader& reader, std::uint32_t batch);
  Claim record_response(const Reader& reader, const machine::PopCommand& sent, const broker::PopPart& part,
                        std::int64_t after_us);
  Reader new_reader(Rng& rng) { return {fmt::format("reader{}", ++groups_), rng.chance(20)}; }
  std::string draw_partition(Rng& rng) const {
    return fmt::format("p{}", rng.below(static_cast<std::uint64_t>(plan_.partitions)));
  }
  // Returns a timestamp no later than the current log time.
  std::int64_t draw_timestamp(Rng& rng) const {
    const std::int64_t now = harness_.node.up() ? harness_.node.safe_time_us() : 0;
    return rng.chance(15) ? 0 : now - rng.between(0, kBackUsMax);
  }

  Harness& harness_;
  ColdReadsPlan plan_;
  Tasks tasks_;
  PositionModel model_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<Claim> acked_;  // acked before
  std::uint64_t sequence_ = 0, groups_ = 0;
};

void ColdReadsWorkload::start() {
  clients_.push_back(harness_.new_client());
  tasks_.start(run());
}

// Creates every partition before starting the readers.
Task<void> ColdReadsWorkload::run() {
  Client& admin = *clients_.front();
  machine::ConfigureCommand body;
  body.queue = plan_.queue;
  body.queue_uuid = admin.uuid();
  body.integers = {{"dedupWindowSeconds", 1},
                   {"delayedProcessing", plan_.delay_seconds},
                   {"windowBuffer", plan_.window_seconds},
                   {"windowBufferMaxSeconds", 2 * plan_.window_seconds}};
  body.texts["namespace"] = "sim";
  body.texts["task"] = kTask;
  co_await configure(admin, body);
  harness_.messages.set_rules(plan_.queue, {0, true});
  for (std::int64_t i = 0; i < plan_.partitions; ++i) {
    const std::string partition = fmt::format("p{}", i);
    while (!co_await push_one(admin, partition)) co_await admin.sleep(200 * kMsUs);
  }
  const auto add = [&]() -> Client& { return *clients_.emplace_back(harness_.new_client()); };
  tasks_.start(produce(add()));
  for (std::int64_t i = 0; i < plan_.readers; ++i) tasks_.start(read(add(), false));
}

// Never retries an id, because the short deduplication window would store it twice.
Task<bool> ColdReadsWorkload::push_one(Client& client, std::string partition) {
  std::vector<std::string> ids;
  for (std::int64_t count = client.rng().pick({1, 1, 3}); count > 0; --count)
    ids.push_back(fmt::format("{}/{}/{}", plan_.queue, partition, ++sequence_));
  Batches batches;
  batches.emplace_back(PartitionName{plan_.queue, partition}, std::move(ids));
  const bool pushed = co_await tracked_push(harness_, client, std::move(batches), PushRetry::one_try);
  co_return pushed;
}

Task<void> ColdReadsWorkload::produce(Client& client) {
  for (std::int64_t i = 0; i < plan_.pushes && !harness_.quiet; ++i) {
    co_await push_one(client, draw_partition(client.rng()));
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

// A call without a response may still take effect, so the reader then switches to a new group.
Task<void> ColdReadsWorkload::read(Client& client, bool last) {
  Reader reader = new_reader(client.rng());
  for (std::int64_t i = 0; i < plan_.calls && (last || !harness_.quiet) && !harness_.trace.failed(); ++i) {
    const bool known = co_await step(client, reader);
    if (!known) {
      model_.lost(reader.group);
      reader = new_reader(client.rng());
    }
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

Task<bool> ColdReadsWorkload::step(Client& client, Reader& reader) {
  ++harness_.calls;
  const std::uint64_t choice = client.rng().below(16);
  if (choice == 0) co_return co_await delete_group(client, reader);
  if (choice == 1) co_return co_await subscribe(client, reader);
  if (choice <= 3 && !reader.conflates) co_return co_await set_position(client, reader);
  if (choice <= 6) co_return co_await seek(client, reader);
  if (choice == 7 && !acked_.empty()) {  // a late duplicate ack
    const Claim claim = acked_[client.rng().below(acked_.size())];
    if (claim.group == reader.group) co_return co_await ack(client, reader, claim);
  }
  const auto batch = client.rng().pick<std::uint32_t>({1, 2, 5, kFullBatch});
  co_return co_await pop(client, reader, batch);
}

machine::PopCommand ColdReadsWorkload::draw_pop(Client& client, const Reader& reader, std::uint32_t batch) {
  Rng& rng = client.rng();
  machine::PopCommand body = pop_command(client, plan_.queue, reader.group);
  body.batch = batch;
  body.lease_seconds = 1;
  body.conflation = reader.conflates;
  body.subscription.mode = rng.pick({Mode::all, Mode::all, Mode::fresh, Mode::timestamp});
  if (body.subscription.mode == Mode::timestamp) body.subscription.from_us = draw_timestamp(rng);
  body.autopilot_batch = rng.chance(20);
  body.autopilot_partitions = rng.chance(20);
  if (!reader.conflates && rng.chance(15)) {
    body.partition = draw_partition(rng);
    body.partitions_max = 1;
  } else if (rng.chance(15)) {
    body.queue.clear();
    body.labels = machine::PopLabels{"sim", kTask};
  }
  body.commit_on_delivery = !reader.conflates && rng.chance(10);
  return body;
}

// Records a delivery in the models and checks the delivery delay.
Claim ColdReadsWorkload::record_response(const Reader& reader, const machine::PopCommand& sent,
                                         const broker::PopPart& part, std::int64_t after_us) {
  Claim claim{reader.group,
              part.claim.partition.str(),
              sent.lease_id.str(),
              part.claim.pid.value,
              static_cast<std::int64_t>(part.claim.first),
              static_cast<std::int64_t>(part.claim.last),
              {},
              false};
  for (const auto& message : part.messages) {
    claim.last_id = message.transaction_id;
    harness_.messages.seen({plan_.queue, claim.partition},
                           {message.offset, message.ts_us, claim.last_id, std::string(message.payload)});
    if (message.ts_us + plan_.delay_seconds * kSecondUs > after_us)
      harness_.trace.violate("delayed messages are not delivered early", "{} timestamp {}, delivered by {}",
                             claim.last_id, message.ts_us, after_us);
  }
  harness_.trace.note("client", "group {} received {}/{} {}..{}", reader.group, plan_.queue, claim.partition,
                      claim.first, claim.last);
  model_.delivered(reader.group, claim.partition, claim.first);
  const std::int64_t read =
      part.messages.empty() ? claim.first - 1 : static_cast<std::int64_t>(part.messages.back().offset);
  if (read != claim.last)
    harness_.trace.violate("claims can be read", "{}/{} {}..{}: read to {}", plan_.queue, claim.partition,
                           claim.first, claim.last, read);
  if (sent.commit_on_delivery) model_.set_position(reader.group, claim.partition, AtOffset{claim.last + 1});
  return claim;
}

Task<bool> ColdReadsWorkload::pop(Client& client, Reader& reader, std::uint32_t batch) {
  const machine::PopCommand body = draw_pop(client, reader, batch);
  const machine::Command command = command_of(client, body);
  Client::Start<PopCallResult> start = [command](SimNode& node, UniqueFunction<void(PopCallResult)> done) {
    queen::start(node.broker().writes().pop(command, false, 0, {}), std::move(done));
  };
  const auto reply = co_await client.call<PopCallResult>(std::move(start), kCallTimeoutUs);
  if (!reply) co_return false;
  if (!reply->value) co_return changed_nothing(reply->value.error().code);
  ++harness_.responses;
  const auto& parts = reply->value->parts;
  model_.popped(reader.group, body.partition, start_of(body, reply->before_us, reply->after_us),
                !parts.empty());
  std::vector<Claim> claims;
  for (const auto& part : parts) claims.push_back(record_response(reader, body, part, reply->after_us));
  bool known = true;
  for (const Claim& claim : claims) {
    if (body.commit_on_delivery || client.rng().chance(20)) continue;
    known = co_await ack(client, reader, claim) && known;
  }
  co_return known;
}

Task<bool> ColdReadsWorkload::ack(Client& client, Reader& reader, Claim claim) {
  machine::AckCommand body;
  body.group = reader.group;
  machine::AckItem item;
  item.partition_id = std::to_string(claim.pid);
  item.lease_id = claim.lease_id;
  item.transaction_id = claim.last_id;
  item.hash = xxh3_128(claim.last_id);
  item.dlq_id = client.uuid();
  body.items.push_back(std::move(item));
  const auto result = co_await submit<machine::AckOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return false;
  ++harness_.responses;
  if (!result->ok() || result->outcome.items.empty()) co_return true;
  const auto& response = result->outcome.items.front();
  if (!response.success || response.noop || claim.settled) co_return true;
  model_.set_position(reader.group, claim.partition, AtOffset{claim.last + 1});
  claim.settled = true;
  acked_.push_back(claim);
  co_return true;
}

Task<bool> ColdReadsWorkload::seek(Client& client, Reader& reader) {
  Rng& rng = client.rng();
  machine::SeekCommand body;
  body.queue = plan_.queue;
  body.group = reader.group;
  if (!rng.chance(20)) body.since_us = draw_timestamp(rng);
  if (rng.chance(40)) body.partition = draw_partition(rng);
  const machine::SeekCommand sent = body;
  const auto result = co_await submit<machine::SeekOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return false;
  ++harness_.responses;
  if (!result->ok()) co_return changed_nothing(result->code);
  client.trace().note("client", "group {} seeks {} in {}", reader.group, sent.since_us.value_or(-1),
                      sent.partition.value_or("all"));
  const std::int64_t moved = sent.partition ? 1 : plan_.partitions;
  if (!result->outcome.found || result->outcome.partitions != moved)
    harness_.trace.violate("a seek moves the requested partitions", "{} of {} partitions",
                           result->outcome.partitions, moved);
  const GroupPosition to = sent.since_us ? GroupPosition(SinceTimestamp{*sent.since_us})
                                         : GroupPosition(AtEnd{result->before_us, result->after_us});
  for (std::int64_t i = 0; i < plan_.partitions; ++i)
    if (const std::string partition = fmt::format("p{}", i); partition == sent.partition.value_or(partition))
      model_.set_position(reader.group, partition, to);
  co_return true;
}

// Sets the cursor to an offset, or clears it.
Task<bool> ColdReadsWorkload::set_position(Client& client, Reader& reader) {
  Rng& rng = client.rng();
  machine::Position position;
  position.queue = plan_.queue;
  position.partition = draw_partition(rng);
  position.group = reader.group;
  position.subscription.mode = Mode::all;
  position.metadata = "m";
  if (rng.chance(70)) position.offset = rng.between(0, 2);
  machine::TransactionCommand body;
  body.positions.push_back(position);
  const auto result = co_await submit<machine::TransactionOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return false;
  ++harness_.responses;
  if (!result->ok() || !result->outcome.reason.empty()) co_return changed_nothing(result->code);
  client.trace().note("client", "group {} is at {} of {}", reader.group, position.offset.value_or(-1),
                      position.partition);
  if (!position.offset) {
    model_.clear_position(reader.group, position.partition);
    co_return true;
  }
  model_.registered(reader.group, AtOffset{0});
  model_.set_position(reader.group, position.partition, AtOffset{*position.offset});
  co_return true;
}

Task<bool> ColdReadsWorkload::subscribe(Client& client, Reader& reader) {
  machine::SubscribeCommand body;
  body.group = reader.group;
  body.from_us = draw_timestamp(client.rng());
  const std::int64_t from = body.from_us;
  const auto result = co_await submit<machine::SubscribeOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return false;
  ++harness_.responses;
  if (!result->ok()) co_return changed_nothing(result->code);
  const std::uint32_t rows = model_.is_registered(reader.group) ? 1 : 0;
  if (result->outcome.rows != rows)
    harness_.trace.violate("subscribe updates only registered groups", "{}: {} registrations", reader.group,
                           result->outcome.rows);
  model_.subscribed(reader.group, from);
  co_return true;
}

Task<bool> ColdReadsWorkload::delete_group(Client& client, Reader& reader) {
  broker::GroupDeletion deletion;
  deletion.group = reader.group;
  if (client.rng().chance(50)) deletion.queue = plan_.queue;
  deletion.keep_registration = client.rng().chance(50);
  Client::Start<GroupCallResult> start = [deletion](SimNode& node,
                                                    UniqueFunction<void(GroupCallResult)> done) {
    queen::start(node.broker().writes().delete_group(std::string(kDefaultTenant), deletion), std::move(done));
  };
  const auto reply = co_await client.call<GroupCallResult>(std::move(start), kCallTimeoutUs);
  if (!reply || !reply->value) co_return false;  // may be partially applied
  ++harness_.responses;
  client.trace().note("client", "group {} is deleted, its registration {}", reader.group,
                      deletion.keep_registration ? "stays" : "too");
  model_.deleted(reader.group, !deletion.keep_registration);
  co_return true;
}

void ColdReadsWorkload::drain() {
  clients_.push_back(harness_.new_client());
  const auto read_after_eviction = [](ColdReadsWorkload& cold_reads, Client& client) -> Task<void> {
    co_await client.sleep(kColdUs);
    co_await cold_reads.read(client, true);
  };
  tasks_.start(read_after_eviction(*this, *clients_.back()));
}

}  // namespace

ColdReadsPlan draw_cold_reads(Rng& rng, bool small, bool /*encrypted*/) {
  ColdReadsPlan out;
  out.partitions = small ? rng.pick({1, 2, 3}) : rng.pick({2, 5});
  out.readers = rng.pick({1, 2});
  out.pushes = small ? rng.pick({4, 8}) : rng.pick({10, 40});
  out.calls = small ? rng.pick({6, 12}) : rng.pick({10, 30});
  out.pause_us_max = rng.pick({50 * kMsUs, 300 * kMsUs, kSecondUs});
  if (rng.chance(25)) out.delay_seconds = 1;
  if (rng.chance(25)) out.window_seconds = 1;
  return out;
}

std::unique_ptr<Workload> make_cold_reads(Harness& harness, ColdReadsPlan plan) {
  return std::make_unique<ColdReadsWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
