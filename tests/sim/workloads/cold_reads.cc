#include "sim/workloads/cold_reads.h"

#include "sim/models/position_model.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using PopAnswered = broker::RequestResult<broker::PopResponse>;
using GroupAnswered = broker::RequestResult<broker::GroupDeleted>;
using Mode = machine::Subscription::Mode;

constexpr const char* kTask = "old things";
constexpr std::int64_t kColdUs = 8 * kSecondUs;  // by then all that was pushed has left memory
constexpr std::int64_t kBackUsMax = 4 * kSecondUs;
constexpr std::uint32_t kAllOfIt = 1000;

// A group as its one reader uses it.
struct Reader {
  std::string group;
  bool conflates = false;
};

struct Claim {
  std::string group, partition, lease_id;
  std::uint64_t pid = 0;
  std::int64_t first = 0, last = 0;
  std::string last_id;   // of its last message
  bool settled = false;  // by an ack that was taken: another changes nothing
};

// Where a group without a cursor starts that comes with this pop (F-3).
Place start_of(const machine::PopCommand& pop, std::int64_t before_us, std::int64_t after_us) {
  if (pop.subscription.mode == Mode::all) return AtOffset{0};
  if (pop.subscription.mode == Mode::timestamp) return SinceStamp{pop.subscription.from_us};
  return AtMoment{before_us, after_us};
}

class ColdReads final : public Workload {
 public:
  ColdReads(Scene& scene, ColdReadsPlan plan)
      : scene_(scene), plan_(std::move(plan)), tasks_(scene.clients.lane), book_(scene.story, plan_.queue) {}

  std::string_view name() const override { return "attic"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override { book_.check(scene_.ledger.logs(), scene_.node); }

 private:
  Task<void> run();
  Task<void> produce(Client& client);
  Task<bool> push_one(Client& client, std::string partition);
  Task<void> read(Client& client, bool last);
  // Each of these: false when its outcome is not known.
  Task<bool> step(Client& client, Reader& reader);
  Task<bool> pop(Client& client, Reader& reader, std::uint32_t batch);
  Task<bool> ack(Client& client, Reader& reader, Claim claim);
  Task<bool> seek(Client& client, Reader& reader);
  Task<bool> place(Client& client, Reader& reader);
  Task<bool> subscribe(Client& client, Reader& reader);
  Task<bool> forget(Client& client, Reader& reader);
  machine::PopCommand draw_pop(Client& client, const Reader& reader, std::uint32_t batch);
  Claim note(const Reader& reader, const machine::PopCommand& sent, const broker::PopPart& part,
             std::int64_t after_us);
  Reader new_reader(Rng& rng) { return {fmt::format("reader{}", ++groups_), rng.chance(20)}; }
  std::string draw_partition(Rng& rng) const {
    return fmt::format("p{}", rng.below(static_cast<std::uint64_t>(plan_.partitions)));
  }
  // Not in the future of the log.
  std::int64_t draw_stamp(Rng& rng) const {
    const std::int64_t now = scene_.node.up() ? scene_.node.safe_time_us() : 0;
    return rng.chance(15) ? 0 : now - rng.between(0, kBackUsMax);
  }

  Scene& scene_;
  ColdReadsPlan plan_;
  Tasks tasks_;
  PositionModel book_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<Claim> old_;  // acked before
  std::uint64_t numbers_ = 0, groups_ = 0;
};

void ColdReads::start() {
  clients_.push_back(scene_.new_client());
  tasks_.start(run());
}

// Every partition is there before anybody reads.
Task<void> ColdReads::run() {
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
  scene_.ledger.set_rules(plan_.queue, {0, true});
  for (std::int64_t i = 0; i < plan_.partitions; ++i) {
    const std::string partition = fmt::format("p{}", i);
    while (!co_await push_one(admin, partition)) co_await admin.sleep(200 * kMsUs);
  }
  const auto add = [&]() -> Client& { return *clients_.emplace_back(scene_.new_client()); };
  tasks_.start(produce(add()));
  for (std::int64_t i = 0; i < plan_.readers; ++i) tasks_.start(read(add(), false));
}

// Under an id of its own: a repeat would be a message of its own, so long after.
Task<bool> ColdReads::push_one(Client& client, std::string partition) {
  std::vector<std::string> ids;
  for (std::int64_t count = client.rng().pick({1, 1, 3}); count > 0; --count)
    ids.push_back(fmt::format("{}/{}/{}", plan_.queue, partition, ++numbers_));
  Batches batches;
  batches.emplace_back(PartitionName{plan_.queue, partition}, std::move(ids));
  const bool pushed = co_await push_known(scene_, client, std::move(batches), Persist::one_try);
  co_return pushed;
}

Task<void> ColdReads::produce(Client& client) {
  for (std::int64_t i = 0; i < plan_.pushes && !scene_.quiet; ++i) {
    co_await push_one(client, draw_partition(client.rng()));
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

// What was not answered may yet take place: the reader goes on as another group.
Task<void> ColdReads::read(Client& client, bool last) {
  Reader reader = new_reader(client.rng());
  for (std::int64_t i = 0; i < plan_.calls && (last || !scene_.quiet) && !scene_.story.failed(); ++i) {
    const bool known = co_await step(client, reader);
    if (!known) {
      book_.lost(reader.group);
      reader = new_reader(client.rng());
    }
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

Task<bool> ColdReads::step(Client& client, Reader& reader) {
  ++scene_.calls;
  const std::uint64_t mood = client.rng().below(16);
  if (mood == 0) co_return co_await forget(client, reader);
  if (mood == 1) co_return co_await subscribe(client, reader);
  if (mood <= 3 && !reader.conflates) co_return co_await place(client, reader);
  if (mood <= 6) co_return co_await seek(client, reader);
  if (mood == 7 && !old_.empty()) {  // a repeat, long after
    const Claim claim = old_[client.rng().below(old_.size())];
    if (claim.group == reader.group) co_return co_await ack(client, reader, claim);
  }
  const auto batch = client.rng().pick<std::uint32_t>({1, 2, 5, kAllOfIt});
  co_return co_await pop(client, reader, batch);
}

machine::PopCommand ColdReads::draw_pop(Client& client, const Reader& reader, std::uint32_t batch) {
  Rng& rng = client.rng();
  machine::PopCommand body = pop_command(client, plan_.queue, reader.group);
  body.batch = batch;
  body.lease_seconds = 1;
  body.conflation = reader.conflates;
  body.subscription.mode = rng.pick({Mode::all, Mode::all, Mode::fresh, Mode::timestamp});
  if (body.subscription.mode == Mode::timestamp) body.subscription.from_us = draw_stamp(rng);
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

// What was given is in the book, and none of it too soon.
Claim ColdReads::note(const Reader& reader, const machine::PopCommand& sent, const broker::PopPart& part,
                      std::int64_t after_us) {
  Claim claim{reader.group,
              part.claim.partition,
              sent.lease_id.str(),
              part.claim.pid.value,
              static_cast<std::int64_t>(part.claim.first),
              static_cast<std::int64_t>(part.claim.last),
              {},
              false};
  for (const auto& message : part.messages.messages) {
    claim.last_id = message.transaction_id;
    scene_.ledger.seen({plan_.queue, claim.partition},
                       {message.offset, message.ts_us, claim.last_id, std::string(message.payload)});
    if (message.ts_us + plan_.delay_seconds * kSecondUs > after_us)
      scene_.story.violate("delayed messages are not given before", "{} stamped {}, given by {}",
                           claim.last_id, message.ts_us, after_us);
  }
  scene_.story.note("client", "group {} given {}/{} {}..{}", reader.group, plan_.queue, claim.partition,
                    claim.first, claim.last);
  book_.given(reader.group, claim.partition, claim.first);
  const std::int64_t read = part.messages.messages.empty()
                                ? claim.first - 1
                                : static_cast<std::int64_t>(part.messages.messages.back().offset);
  if (read != claim.last)
    scene_.story.violate("claims can be read", "{}/{} {}..{}: read to {}", plan_.queue, claim.partition,
                         claim.first, claim.last, read);
  if (sent.commit_on_delivery) book_.placed(reader.group, claim.partition, AtOffset{claim.last + 1});
  return claim;
}

Task<bool> ColdReads::pop(Client& client, Reader& reader, std::uint32_t batch) {
  const machine::PopCommand body = draw_pop(client, reader, batch);
  const machine::Command command = command_of(client, body);
  Client::Start<PopAnswered> start = [command](broker::Broker& broker,
                                               UniqueFunction<void(PopAnswered)> done) {
    broker.writes().pop(command, false, 0, std::move(done));
  };
  const auto reply = co_await client.call<PopAnswered>(std::move(start), kCallTimeoutUs);
  if (!reply) co_return false;
  if (!reply->value) co_return changed_nothing(reply->value.error().code);
  ++scene_.answers;
  const auto& parts = reply->value->parts;
  book_.contact(reader.group, body.partition, start_of(body, reply->before_us, reply->after_us),
                !parts.empty());
  std::vector<Claim> claims;
  for (const auto& part : parts) claims.push_back(note(reader, body, part, reply->after_us));
  bool known = true;
  for (const Claim& claim : claims) {
    if (body.commit_on_delivery || client.rng().chance(20)) continue;
    known = co_await ack(client, reader, claim) && known;
  }
  co_return known;
}

Task<bool> ColdReads::ack(Client& client, Reader& reader, Claim claim) {
  machine::AckCommand body;
  body.group = reader.group;
  machine::AckItem item;
  item.partition_id = std::to_string(claim.pid);
  item.lease_id = claim.lease_id;
  item.transaction_id = claim.last_id;
  item.hash = xxh3_128(claim.last_id);
  item.dlq_id = client.uuid();
  body.items.push_back(std::move(item));
  const auto said = co_await submit<machine::AckOutcome>(client, std::move(body), kCallTimeoutUs, true);
  if (!said) co_return false;
  ++scene_.answers;
  if (!said->code.empty() || said->outcome.items.empty()) co_return true;
  const auto& answer = said->outcome.items.front();
  if (!answer.success || answer.noop || claim.settled) co_return true;
  book_.placed(reader.group, claim.partition, AtOffset{claim.last + 1});
  claim.settled = true;
  old_.push_back(claim);
  co_return true;
}

Task<bool> ColdReads::seek(Client& client, Reader& reader) {
  Rng& rng = client.rng();
  machine::SeekCommand body;
  body.queue = plan_.queue;
  body.group = reader.group;
  if (!rng.chance(20)) body.since_us = draw_stamp(rng);
  if (rng.chance(40)) body.partition = draw_partition(rng);
  const machine::SeekCommand sent = body;
  const auto said = co_await submit<machine::SeekOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!said) co_return false;
  ++scene_.answers;
  if (!said->code.empty()) co_return changed_nothing(said->code);
  client.story().note("client", "group {} seeks {} in {}", reader.group, sent.since_us.value_or(-1),
                      sent.partition.value_or("all"));
  const std::int64_t moved = sent.partition ? 1 : plan_.partitions;
  if (!said->outcome.found || said->outcome.partitions != moved)
    scene_.story.violate("a seek moves what it names", "{} of {} partitions", said->outcome.partitions,
                         moved);
  const Place to =
      sent.since_us ? Place(SinceStamp{*sent.since_us}) : Place(AtMoment{said->before_us, said->after_us});
  for (std::int64_t i = 0; i < plan_.partitions; ++i)
    if (const std::string partition = fmt::format("p{}", i); partition == sent.partition.value_or(partition))
      book_.placed(reader.group, partition, to);
  co_return true;
}

// By offset, or nowhere.
Task<bool> ColdReads::place(Client& client, Reader& reader) {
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
  const auto said =
      co_await submit<machine::TransactionOutcome>(client, std::move(body), kCallTimeoutUs, true);
  if (!said) co_return false;
  ++scene_.answers;
  if (!said->code.empty() || !said->outcome.reason.empty()) co_return changed_nothing(said->code);
  client.story().note("client", "group {} is at {} of {}", reader.group, position.offset.value_or(-1),
                      position.partition);
  if (!position.offset) {
    book_.forgotten(reader.group, position.partition);
    co_return true;
  }
  book_.registered(reader.group, AtOffset{0});
  book_.placed(reader.group, position.partition, AtOffset{*position.offset});
  co_return true;
}

Task<bool> ColdReads::subscribe(Client& client, Reader& reader) {
  machine::SubscribeCommand body;
  body.group = reader.group;
  body.from_us = draw_stamp(client.rng());
  const std::int64_t from = body.from_us;
  const auto said = co_await submit<machine::SubscribeOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!said) co_return false;
  ++scene_.answers;
  if (!said->code.empty()) co_return changed_nothing(said->code);
  const std::uint32_t rows = book_.is_registered(reader.group) ? 1 : 0;
  if (said->outcome.rows != rows)
    scene_.story.violate("a policy is for what is registered", "{}: {} registrations", reader.group,
                         said->outcome.rows);
  book_.subscribed(reader.group, from);
  co_return true;
}

Task<bool> ColdReads::forget(Client& client, Reader& reader) {
  broker::GroupDeletion deletion;
  deletion.group = reader.group;
  if (client.rng().chance(50)) deletion.queue = plan_.queue;
  deletion.keep_registration = client.rng().chance(50);
  Client::Start<GroupAnswered> start = [deletion](broker::Broker& broker,
                                                  UniqueFunction<void(GroupAnswered)> done) {
    broker.writes().delete_group(std::string(kDefaultTenant), deletion, std::move(done));
  };
  const auto reply = co_await client.call<GroupAnswered>(std::move(start), kCallTimeoutUs);
  if (!reply || !reply->value) co_return false;  // some steps of it may have been taken
  ++scene_.answers;
  client.story().note("client", "group {} is deleted, its registration {}", reader.group,
                      deletion.keep_registration ? "stays" : "too");
  book_.deleted(reader.group, !deletion.keep_registration);
  co_return true;
}

void ColdReads::drain() {
  clients_.push_back(scene_.new_client());
  const auto look_back = [](ColdReads& cold_reads, Client& client) -> Task<void> {
    co_await client.sleep(kColdUs);
    co_await cold_reads.read(client, true);
  };
  tasks_.start(look_back(*this, *clients_.back()));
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

std::unique_ptr<Workload> make_cold_reads(Scene& scene, ColdReadsPlan plan) {
  return std::make_unique<ColdReads>(scene, std::move(plan));
}

}  // namespace queen::sim
