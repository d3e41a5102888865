// A filtered consumer group on a queue of its own, which meets the faults and shortages of the history. It
// must get exactly the matches, in order, and nothing else may become a dead letter.
#include "crypto/payload_cipher.h"
#include "query/filter/filter.h"
#include "query/state/state_reads.h"
#include "sim/mixed/actors/steps.h"
#include "store/typed/lookups.h"

namespace queen::sim::actor {
namespace {

constexpr const char* kFilteredGroup = "picky";
constexpr const char* kFilterRule = "a filtered group gets exactly its matches";

// The messages of one partition. An id starts with `a`, `b` or `c`, which is what the filters select.
struct FilteredPartition {
  std::vector<std::string> ids = {};          // by offset
  std::int64_t settled = -1;                  // an ack of this offset has succeeded
  std::int64_t delivered = -1;                // the highest that was received, or passed by a delivery
  std::set<std::int64_t> dead = {};           // those for which a dead letter was asked
  std::optional<std::uint64_t> retried = {};  // it was leased, and follows a message that was acked
};

class FilteredQueue {
 public:
  explicit FilteredQueue(Turn turn)
      : turn_(std::move(turn)), name_("filtered-" + turn_.client.uuid().str()) {}

  Task<void> run() {
    if (!co_await create() || !co_await push() || !co_await consume()) co_return;
    turn_.count(MixedEvent::filter_drained);

    // The next pop must not use what has been found out for the former filter.
    if (!co_await push()) co_return;
    co_await turn_.client.sleep(turn_.rng().between(0, kSecondUs));
    former_ = std::exchange(wanted_, 'b');
    if (!co_await insist(machine::FilterCommand{name_, kFilteredGroup, filter()})) co_return;
    if (!co_await push() || !co_await consume()) co_return;

    if (co_await push('c')) co_await await_no_lag();

    // A sink of every queue would stop at the message too.
    if (!turn_.stage.plan.lake_option) co_await stop_at_unreadable();
  }

 private:
  using Partitions = std::map<std::string, FilteredPartition>;

  std::string filter() const {
    return query::Filter::parse(fmt::format("data.id prefix '{}'", wanted_)).value().json();
  }
  void violate(std::string_view what) const {
    turn_.client.trace().violate(kFilterRule, "{}: {}", name_, what);
  }

  // Repeats a command whose repetition is harmless. Returns nullopt if it never succeeds.
  template <class Body>
  Task<std::optional<typename Body::Outcome>> insist(Body body) {
    for (int tries = 0; tries < 8; ++tries) {
      const auto result = co_await submit<typename Body::Outcome>(turn_.client, body, kTimeoutUs);
      if (result && result->ok()) co_return result->outcome;
      co_await turn_.client.sleep(kPollUs);
    }
    co_return std::nullopt;
  }

  Task<bool> create() {
    machine::ConfigureCommand body;
    body.queue = name_;
    body.queue_uuid = turn_.client.uuid();
    body.integers = {{"retryLimit", 1'000}, {"retryDelay", 0}};
    if (turn_.rng().chance(30))
      body.integers.insert(
          {{"rateLimit.messages", 30}, {"rateLimit.seconds", 1'000}, {"rateLimit.burst", 3}});
    co_return (co_await insist(std::move(body))).has_value();
  }

  // `only` is the initial of every id, or 0.
  Task<bool> push(char only = 0) {
    Rng& rng = turn_.rng();
    const crypto::PayloadCipher* cipher = rng.chance(30) ? cipher_for(turn_) : nullptr;
    for (const char* partition : {"left", "right"}) {
      std::vector<std::string>& all = partitions_[partition].ids;
      std::vector<std::string> ids(static_cast<std::size_t>(rng.between(1, 24)));
      for (std::string& id : ids) {
        const char initial = only != 0 ? only : rng.pick({'a', 'b', 'c', 'c'});
        id = all.emplace_back(fmt::format("{}{}*{}", initial, all.size(), rng.pick({0, 0, 0, 2'000})));
      }

      machine::PushCommand body;
      body.batches.push_back(batch_of(turn_.client, {name_, partition}, ids, cipher));
      if (!co_await insist(std::move(body))) co_return false;
      if (former_ == 0) changed_at_[partition] = std::ssize(all);
    }
    co_return true;
  }

  // Returns the first offset after `offset` that the group must get, or the partition's end. What was pushed
  // before the filter changed may have been passed under the former one.
  std::int64_t next_owed(const std::string& partition, std::int64_t offset) const {
    const std::vector<std::string>& ids = partitions_.at(partition).ids;
    if (former_ != 0) offset = std::max(offset, first_certain(partition) - 1);
    do ++offset;
    while (offset < std::ssize(ids) && ids[static_cast<std::size_t>(offset)].front() != wanted_);
    return offset;
  }

  // The former filter has stopped at its first match, or has passed all that was there.
  std::int64_t first_certain(const std::string& partition) const {
    const FilteredPartition& known = partitions_.at(partition);
    std::int64_t offset = drained_at_.at(partition);
    while (offset < changed_at_.at(partition) &&
           known.ids[static_cast<std::size_t>(offset)].front() != former_)
      ++offset;
    return offset;
  }

  bool is_drained() const {
    return std::ranges::all_of(partitions_, [this](const auto& one) {
      return next_owed(one.first, one.second.settled) >= std::ssize(one.second.ids);
    });
  }

  void receive(const broker::PopPart& part) {
    const std::string name = part.claim.partition.str();
    FilteredPartition& partition = partitions_.at(name);
    if (std::exchange(partition.retried, {}) == part.claim.first && part.claim.delivery_attempt == 1)
      violate(fmt::format("offset {} has lost its count of deliveries", part.claim.first));

    std::optional<std::int64_t> previous;
    for (const query::Message& message : part.messages) {
      const auto offset = static_cast<std::int64_t>(message.offset);
      if (message.transaction_id.front() != wanted_)
        violate(fmt::format("it got {}", message.transaction_id));
      if (offset <= partition.settled || previous >= offset)
        violate(fmt::format("it got {} again", message.transaction_id));
      if (offset > next_owed(name, previous.value_or(partition.delivered)))
        violate(fmt::format("it missed a match before {}", message.transaction_id));
      previous = offset;
    }
    partition.delivered = std::max(partition.delivered, previous.value_or(-1));
  }

  // Completes some messages, and then perhaps fails the next or rejects the rest.
  Task<void> react(const broker::PopPart& part, Uuid lease) {
    using machine::AckStatus;
    Rng& rng = turn_.rng();
    FilteredPartition& partition = partitions_.at(part.claim.partition.str());
    const std::size_t completed = rng.chance(60) ? part.messages.size() : rng.below(part.messages.size());
    const AckStatus rest =
        rng.pick({AckStatus::failed, AckStatus::dlq, AckStatus::dlq, AckStatus::completed});

    machine::AckCommand body;
    body.group = kFilteredGroup;
    std::int64_t settles = partition.settled;
    for (const query::Message& message : part.messages) {
      const AckStatus status = body.items.size() < completed ? AckStatus::completed : rest;
      if (body.items.size() >= completed && status == AckStatus::completed)
        break;  // the lease is left to expire

      machine::AckItem& item = body.items.emplace_back();
      item.partition_id = std::to_string(part.claim.pid.value);
      item.lease_id = lease.str();
      item.transaction_id = message.transaction_id;
      item.hash = xxh3_128(message.transaction_id);
      item.status = status;
      item.dlq_id = turn_.client.uuid();
      if (status == AckStatus::failed) break;
      settles = static_cast<std::int64_t>(message.offset);
      if (status == AckStatus::dlq) partition.dead.insert(settles);
    }
    if (body.items.empty()) co_return;

    const auto result = co_await submit<machine::AckOutcome>(turn_.client, std::move(body), kTimeoutUs);
    if (!result || !result->ok() ||
        !std::ranges::all_of(result->outcome.items, &machine::AckItemOutcome::success))
      co_return;
    partition.settled = settles;
    if (completed < part.messages.size() && rest != AckStatus::dlq)
      partition.retried = part.messages[completed].offset;
  }

  // Returns false if the broker keeps refusing, as it does during a shortage.
  Task<bool> consume() {
    Rng& rng = turn_.rng();
    Drain drain(turn_.stage.harness.scheduler);
    for (int refusals = 0; refusals < 20;) {
      machine::PopCommand pop = pop_command(turn_.client, name_, kFilteredGroup);
      pop.filter = filter();
      pop.batch = rng.pick({1U, 3U, 100U});
      pop.lease_seconds = 1;

      drain.on_request();
      const auto reply = co_await untracked_pop(turn_.client, pop, rng.chance(30));
      const bool has_failed = !reply || !reply->value;
      refusals += has_failed ? 1 : 0;
      drain.on_response(!has_failed && reply->value->parts.empty());
      if (!has_failed) {
        for (const broker::PopPart& part : reply->value->parts) receive(part);
        for (const broker::PopPart& part : reply->value->parts) co_await react(part, pop.lease_id);
        if (reply->value->parts.empty() && (is_drained() || drain.ended())) co_return end_of_drain();
      }
      if (has_failed || reply->value->parts.empty()) co_await turn_.client.sleep(3 * kPollUs);
    }
    co_return false;
  }

  bool end_of_drain() {
    for (auto& [name, partition] : partitions_) {
      if (next_owed(name, partition.delivered) < std::ssize(partition.ids))
        violate("its last matches never came");
      if (former_ == 0) drained_at_[name] = std::ssize(partition.ids);
    }
    return true;
  }

  // Returns how many messages the group is behind, and checks its dead letters.
  std::int64_t inspect(const store::View& view) const {
    std::int64_t lag = 0;
    for (const auto& [name, known] : partitions_) {
      const auto pid = store::pid_of(view, kDefaultTenant, name_, name);
      const auto cursor = pid ? store::cursor_of(view, *pid, kFilteredGroup) : std::nullopt;
      lag += std::ssize(known.ids) - 1 - (cursor ? cursor->committed : -1);
      if (!pid) continue;

      store::kDlqByPos.each(view, store::kDlqByPos.prefix(*pid), [&](const store::DlqByPosKey& at) {
        if (!known.dead.contains(at.offset)) violate(fmt::format("offset {} is a dead letter", at.offset));
      });
    }
    return lag;
  }

  // Nobody pops, and nothing matches.
  Task<void> await_no_lag() {
    std::int64_t lag = -1;
    for (Patience patience(turn_.stage); !patience.is_over(); co_await turn_.client.sleep(5 * kPollUs)) {
      if (turn_.stage.shortages > 0) co_return;
      const Client::Start<std::int64_t> read = [self = std::weak_ptr(self_)](
                                                   SimNode& node, UniqueFunction<void(std::int64_t)> done) {
        const auto queue = self.lock();
        done(queue ? (*queue)->inspect(node.broker().queries().state().rows().read()) : -1);
      };
      if (const auto reply = co_await turn_.client.call<std::int64_t>(read, kTimeoutUs)) lag = reply->value;
      if (lag == 0) co_return turn_.count(MixedEvent::filter_skipped);
    }
    violate(fmt::format("it stays {} messages behind", lag));
  }

  // No node has the key of the partition's first message, which may be a match.
  Task<void> stop_at_unreadable() {
    static const auto stranger = crypto::PayloadCipher::from_hex(std::string(64, 'e')).value();
    machine::PushCommand body;
    body.batches.push_back(batch_of(turn_.client, {name_, "sealed"}, {"b0*0"}, stranger.get()));
    if (!co_await insist(body)) co_return;
    body.batches.front() = batch_of(turn_.client, {name_, "sealed"}, {"b1*0"}, nullptr);
    if (!co_await insist(std::move(body))) co_return;

    machine::PopCommand pop = pop_command(turn_.client, name_, kFilteredGroup);
    pop.partition = "sealed";
    const auto reply = co_await untracked_pop(turn_.client, pop, false);
    if (reply && reply->value && !reply->value->parts.empty()) violate("it has passed an unreadable message");
    co_await insist(machine::QueueDeleteCommand{.queue = name_});
  }

  Turn turn_;
  const std::string name_;
  Partitions partitions_;
  char wanted_ = 'a', former_ = 0;
  // The partitions' ends when the group had last drained, and when its filter changed.
  std::map<std::string, std::int64_t> drained_at_, changed_at_;
  // A call that has timed out may reach its node after this object has gone.
  const std::shared_ptr<const FilteredQueue*> self_ = std::make_shared<const FilteredQueue*>(this);
};

}  // namespace

Task<void> use_filter(Turn turn) {
  if (!turn.model().state().upgraded || !turn.stage.plan.allows_own_queues()) co_return;
  FilteredQueue queue(std::move(turn));
  co_await queue.run();
}

}  // namespace queen::sim::actor
