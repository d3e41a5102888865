// Delivering each message at least once and in order, and telling a bad message from a bad endpoint.
//
// Order. A partition is leased, and has one request at a time. Its next request follows a 2xx, and only what
// has had one is acked. So whoever leases the partition next starts at or before the first message that the
// endpoint lacks.
//
// The problem. A 500 or a timeout may be the message's fault, and should then end in a dead letter. Or the
// endpoint is down, and would turn the whole queue into dead letters. The status does not say which: many
// receivers also respond 400 to a wrong signature, and a gateway 502 to a handler that throws.
//
// The rule. A failure that would be the message's last, or that is the third in a row, counts only once the
// endpoint has accepted a request that began after it:
//
//   ready --request--+-- 2xx ------------------------------> ready, or acked
//     ^              +-- not sent, or 429 -----------------> ready
//     |              +-- an early failure -----------------> acked as failed
//     |              +-- otherwise --> suspect --+-- another request is accepted --> acked as failed
//     +------------------------------------------+-- none is: an outage
//
// Other messages usually give that evidence. If they do not, all requests pause for a control, which is the
// message that was accepted last, or a probe without a message before there is one. In an outage one request
// is tried at a time, and no failure counts.
//
// A control proves less than a new message, because an endpoint whose database is down can still drop a
// repeat. So after a 5xx or a timeout it is enough only if no other message fails too, or if new messages
// have been accepted since this one first failed. Such an outage then costs at most one dead letter in each
// run.
#include "webhook/delivery.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <deque>
#include <map>

#include "base/backoff.h"
#include "base/time_units.h"
#include "connector/model/group_consumer.h"
#include "machine/model/retry_policy.h"
#include "query/state/state_reads.h"

namespace queen::webhook {
namespace {

using connector::GroupConsumer;
using connector::RunResult;

// The partitions that are leased, for each request at a time. Requests then never wait for a pop.
constexpr std::size_t kPartitionsPerRequest = 4, kHeldPartitionsMin = 128;
constexpr std::uint32_t kPopPartitions = 64, kPopMessagesMin = 256;
constexpr std::size_t kHeldBytesMax = 16 << 20;
constexpr std::uint32_t kFailuresInARow = 3;
// How long suspects wait for another message to be accepted.
constexpr std::int64_t kEvidenceUs = 200 * kMsUs;
// How often a partition that takes long acks what it has delivered.
constexpr std::int64_t kProgressUs = kSecondUs;
constexpr std::int64_t kOutagePauseUs = 250 * kMsUs, kOutagePauseUsMax = 10 * kSecondUs;
constexpr std::int64_t kIdleWaitUs = kSecondUs;

// Returns whether the response to a control shows that the endpoint works, although a message got `failure`.
// It may refuse a repeat as such, or a probe for not being a message.
bool shows_life(const Response& control, const Response& failure) {
  constexpr std::array kRefusals{400, 409, 413, 422};
  return control.is_accepted() ||
         (std::ranges::contains(kRefusals, control.status) && control.status != failure.status);
}

// The other statuses of 4xx are about the credential, or about the state of the endpoint.
bool blames_message(const Response& response) {
  constexpr std::array kOthers{401, 403, 407, 408, 423, 424, 425, 429};
  return response.status / 100 == 4 && !std::ranges::contains(kOthers, response.status);
}

bool asks_for_pause(const Response& response) {
  return response.status == 429 || (response.status == 503 && response.retry_after_us > 0);
}

Task<RunResult<void>> all_of(std::vector<Task<RunResult<void>>> tasks) {
  const std::vector<RunResult<void>> results = co_await when_all(std::move(tasks));
  for (const RunResult<void>& result : results)
    if (!result) co_return result;
  co_return {};
}

// One pop. Its lease is renewed until all of its partitions are settled.
struct Popped {
  GroupConsumer::Lease lease;
  SharedBytes lease_text;
  std::size_t bytes = 0, unsettled = 0;
};

// A leased partition.
struct Held {
  Popped* popped = nullptr;
  const broker::PopPart* part = nullptr;
  std::size_t acked = 0, accepted = 0;  // how many of its messages
  std::size_t alone_until = 0;  // the messages before this one are from a batch that has failed for good
  std::int64_t acked_at_us = 0;
  bool is_pardoned = false;  // its next message has been a suspect together with others
  bool had_failed = false;   // the lease began with a retry

  Pid pid() const { return part->claim.pid; }
};

// A request for the next `count` messages of `held`.
struct Attempt {
  Held held;
  std::size_t count = 0;
  std::int64_t retries_left = 0;
  Response response = {};
  std::uint64_t began_after = 0, ended_after = 0;  // this many requests had begun

  const Uuid& first_id() const { return held.part->messages[held.accepted].id; }
};

// The failures of a partition's next message.
struct Trouble {
  Uuid message_id;
  std::uint64_t first_ended_after = 0;
  std::size_t count = 0;  // the messages in its last request
};

// What the broker is to be told about a partition.
struct Settlement {
  enum class Kind : std::uint8_t { progress, completed, failed, released };
  Kind kind = Kind::completed;
  Held held;
  std::string error = {};
};

class Delivery {
 public:
  Delivery(const DeliveryParts& parts, const std::string& secret)
      : parts_(parts),
        context_(parts.context),
        sink_(parts.document.fields.sink),
        endpoint_(parts.loop, parts.document, secret, halt_.get_token()) {
    context_.stop = halt_.get_token();
  }

  void halt() {
    halt_.request_stop();
    for (Signal* signal : {&has_work_, &has_room_, &has_doubt_, &has_settlements_}) signal->set();
  }

  Task<RunResult<void>> run() {
    if (auto opened =
            endpoint_.open(networks_for(parts_.document, parts_.reach, parts_.settings), parts_.settings);
        !opened)
      co_return opened;
    if (auto released = co_await consumer_.release_abandoned(); !released) co_return released;

    std::vector<Task<void>> tasks;
    tasks.push_back(endpoint_.run());
    tasks.push_back(consumer_.renew_leases());
    tasks.push_back(halt_after(pop_messages()));
    tasks.push_back(halt_after(settle_partitions()));
    tasks.push_back(resolve_doubts());
    for (std::uint32_t i = 0; i < sink_.concurrency; ++i) tasks.push_back(send_requests());
    co_await when_all(std::move(tasks));

    // Whoever runs next then repeats only the requests that were cancelled.
    clear_suspects();
    for (const Held& held : std::exchange(ready_, {})) settle(Settlement::Kind::released, held);
    static_cast<void>(co_await write_settlements());
    for (const auto& [id, popped] : pops_) consumer_.finish(id, popped.lease.response);
    co_return result_;
  }

 private:
  // The first error is the run's. Later ones only follow from the halt.
  Task<void> halt_after(Task<RunResult<void>> task) {
    RunResult<void> result = co_await task;
    if (!context_.stopping()) result_ = std::move(result);
    halt();
  }

  std::int64_t now_us() const { return context_.clock().mono_us(); }

  static Task<bool> next_time(Signal& signal, std::int64_t us = kIdleWaitUs) {
    signal.clear();
    return signal.wait_for(us);
  }

  // Pops.

  std::size_t held_max() const {
    return std::max(kHeldPartitionsMin, kPartitionsPerRequest * sink_.concurrency);
  }
  // A rate limit is charged by the pop. Messages that piled up here would later be sent faster than it
  // allows.
  bool is_full() const {
    return held_ + kPopPartitions > held_max() || held_bytes_ >= kHeldBytesMax ||
           (has_rate_limit_ && !ready_.empty());
  }

  Task<RunResult<void>> pop_messages() {
    // An earlier error stays visible until a pop succeeds. The first does not wait, so that this is soon
    // known.
    for (bool wait = false; !context_.stopping();) {
      if (is_full()) {
        co_await next_time(has_room_);
        continue;
      }

      machine::PopCommand body;
      body.batch = std::max(kPopMessagesMin, 4 * sink_.batch);
      body.partitions_max = kPopPartitions;
      auto lease = co_await consumer_.pop(std::move(body), wait);
      if (!lease) co_return lease.error();
      if (!std::exchange(wait, true)) context_.enter(connector::Phase::running);

      // Pops do not wait on a node that is shutting down.
      if (!lease->response.parts.empty())
        hold(*std::move(lease));
      else if (context_.broker.draining())
        co_await context_.pause(kOutagePauseUs);
    }
    co_return {};
  }

  void hold(GroupConsumer::Lease lease) {
    const Uuid id = lease.id;
    Popped& popped = pops_[id] = {.lease = std::move(lease), .lease_text = id.str()};
    popped.bytes = popped.lease.response.read->bytes();
    popped.unsettled = popped.lease.response.parts.size();
    held_ += popped.unsettled;
    held_bytes_ += popped.bytes;

    for (const broker::PopPart& part : popped.lease.response.parts)
      ready_.push_back({.popped = &popped, .part = &part, .acked_at_us = now_us()});
    has_work_.set();
  }

  // Requests.

  Task<void> send_requests() {
    while (!context_.stopping()) {
      if (const std::int64_t pause_us = not_before_us_ - now_us(); pause_us > 0) {
        co_await context_.pause(pause_us);
      } else if (ready_.empty() || is_paused_) {
        co_await next_time(has_work_);
      } else if (auto attempt = begin_attempt()) {
        co_await send(*attempt);
        conclude(*std::move(attempt));
      }
    }
  }

  // Takes the next ready partition. Returns nullopt if its lease has ended, as after a seek or an erasure.
  std::optional<Attempt> begin_attempt() {
    Attempt attempt{.held = ready_.front()};
    ready_.pop_front();
    if (has_rate_limit_ && ready_.empty()) has_room_.set();
    Held& held = attempt.held;

    const auto view = context_.broker.queries().state().rows().read();
    const store::Group* group = consumer_.find_group(view);
    const auto cursor =
        group != nullptr && view->partition(held.pid()) ? view->cursor(held.pid(), group->id) : std::nullopt;
    const store::QueueRow* options =
        cursor && view->queue(group->queue)->row ? &*view->queue(group->queue)->row : nullptr;
    const bool is_leased = options != nullptr && cursor->worker == store::LeaseId{held.popped->lease.id};
    if (!is_leased || options->pauses.stops(sink_.consumer_group) || options->pauses.stops(held.pid())) {
      settle(Settlement::Kind::released, held);
      return std::nullopt;
    }

    has_rate_limit_ = options->limits_of(sink_.consumer_group).rate_limit.on();
    attempt.retries_left = machine::retries_left(*options, *cursor);
    held.had_failed = cursor->batch_retry_count > 0;
    return attempt;
  }

  // Returns how many messages the next request of the partition may have. A retry has the same as before, if
  // this run knows them, and so the same id.
  std::size_t messages_for(const Held& held) const {
    if (held.accepted < held.alone_until) return 1;
    const auto trouble = troubles_.find(held.pid());
    const bool is_retry =
        trouble != troubles_.end() && trouble->second.message_id == held.part->messages[held.accepted].id;
    return std::min(held.part->messages.size() - held.accepted, is_retry ? trouble->second.count : SIZE_MAX);
  }

  Task<void> send(Attempt& attempt) {
    const Held& held = attempt.held;
    std::span<const query::Message> messages = held.part->messages.subspan(held.accepted, messages_for(held));
    const Payload payload = endpoint_.payload_of(held.part->claim.partition, messages);
    attempt.count = messages.size();

    attempt.began_after = begun_;
    attempt.response = co_await send(payload);
    attempt.ended_after = begun_;
    if (!attempt.response.is_accepted()) note_trouble(attempt);
  }

  void note_trouble(const Attempt& attempt) {
    constexpr std::size_t kTroublesMax = 4'096;
    if (troubles_.size() >= kTroublesMax) troubles_.clear();
    Trouble& trouble = troubles_[attempt.held.pid()];
    if (trouble.message_id != attempt.first_id()) trouble = {attempt.first_id(), attempt.ended_after};
    trouble.count = attempt.count;

    const Response& response = attempt.response;
    if (!response.is_sent || blames_message(response) || asks_for_pause(response)) return;
    if (!first_failing_) first_failing_ = attempt.first_id();
    several_fail_ |= first_failing_ != attempt.first_id();
  }

  Task<Response> send(const Payload& payload) {
    ++begun_;
    ++in_flight_;
    Response response = co_await endpoint_.send(payload);
    if (--in_flight_ == 0 && is_paused_) has_doubt_.set();
    if (context_.stopping()) co_return response;

    ++parts_.figures.requests;
    parts_.figures.failed_requests += response.is_accepted() ? 0 : 1;
    if (!asks_for_pause(response)) co_return response;

    const std::int64_t pause_us = std::max(response.retry_after_us, kSecondUs);
    not_before_us_ = std::max(not_before_us_, now_us() + pause_us);
    context_.report({.code = Code::throttled,
                     .message = fmt::format("{}; delivery waits for {} s, as the endpoint asks",
                                            response.error, pause_us / kSecondUs)});
    co_return response;
  }

  void note_endpoint_works() {
    failures_in_a_row_ = 0;
    if (not_before_us_ <= now_us()) context_.enter(connector::Phase::running);
  }

  void conclude(Attempt attempt) {
    const Response& response = attempt.response;
    if (response.is_accepted()) return accept(attempt);
    if (context_.stopping() || asks_for_pause(response)) return ready_.push_back(attempt.held);

    if (!response.is_sent) {
      ready_.push_front(attempt.held);
      unreachable_ = response;
      is_paused_ = true;
      return has_doubt_.set();
    }

    if (attempt.count > 1 && response.status == 413) return split(attempt);
    if (attempt.retries_left > 0 && ++failures_in_a_row_ < kFailuresInARow) return fail(attempt);
    suspects_.push_back(std::move(attempt));
    has_doubt_.set();
  }

  void accept(Attempt& attempt) {
    Held& held = attempt.held;
    held.accepted += attempt.count;
    held.is_pardoned = false;
    context_.status.messages += attempt.count;
    note_endpoint_works();
    troubles_.erase(held.pid());
    first_failing_.reset();
    several_fail_ = false;
    accepted_began_after_ = std::max(accepted_began_after_, attempt.began_after);

    control_ = {.queue = sink_.queue,
                .partition = held.part->claim.partition.str(),
                .offset = held.part->messages[held.accepted - 1].offset,
                .bytes_max = 1};
    control_id_ = held.part->messages[held.accepted - 1].id;
    convict_suspects(attempt.began_after);

    // The count of retries is that of a lease, so the next message needs another.
    const bool ends_retry = held.had_failed && held.accepted >= held.alone_until;
    if (held.accepted == held.part->messages.size()) return settle(Settlement::Kind::completed, held);
    if (ends_retry) return settle(Settlement::Kind::released, held);

    if (now_us() - held.acked_at_us >= kProgressUs) {
      settle(Settlement::Kind::progress, held);
      held.acked = held.accepted;
      held.acked_at_us = now_us();
    }
    ready_.push_back(held);
  }

  // Counts a failure. A batch is retried once as it is, if that leaves a retry for each of its messages.
  void fail(Attempt& attempt) {
    if (attempt.count > 1 && (attempt.held.had_failed || attempt.retries_left < 2)) return split(attempt);
    settle(Settlement::Kind::failed, attempt.held, std::move(attempt.response.error));
  }

  // Sends the messages of a batch one by one, to find the one that is at fault.
  void split(Attempt& attempt) {
    Held& held = attempt.held;
    held.alone_until = held.accepted + attempt.count;
    held.is_pardoned = false;
    ready_.push_back(held);
    has_work_.set();
  }

  // Doubts.

  // Call it when a request has been accepted before which `began_after` others had begun. Several suspects at
  // once may be the end of a short outage, so each of those gets one more request.
  void convict_suspects(std::uint64_t began_after) {
    const bool are_several = suspects_.size() > 1;
    while (!suspects_.empty() && suspects_.front().ended_after <= began_after) {
      Attempt suspect = std::move(suspects_.front());
      suspects_.pop_front();
      if (!are_several || std::exchange(suspect.held.is_pardoned, true)) {
        fail(suspect);
        continue;
      }
      ready_.push_back(suspect.held);
      has_work_.set();
    }
  }

  void clear_suspects() {
    for (Attempt& suspect : std::exchange(suspects_, {})) {
      suspect.held.is_pardoned = false;
      ready_.push_back(suspect.held);
    }
  }

  Task<void> resolve_doubts() {
    while (!context_.stopping()) {
      if (suspects_.empty() && !unreachable_) {
        co_await next_time(has_doubt_);
        continue;
      }

      if (!unreachable_) {
        const std::uint64_t oldest = suspects_.front().began_after;
        co_await context_.pause(kEvidenceUs);
        if (!unreachable_ && (suspects_.empty() || suspects_.front().began_after != oldest)) continue;
      }

      is_paused_ = true;
      while (in_flight_ > 0 && !context_.stopping()) co_await next_time(has_doubt_);
      if (auto failure = co_await find_outage()) co_await wait_out(*std::move(failure));

      unreachable_.reset();
      is_paused_ = false;
      has_work_.set();
    }
  }

  // No request is in flight. Returns what shows that the endpoint is down, or else settles the suspects.
  Task<std::optional<Response>> find_outage() {
    if (unreachable_ || suspects_.empty()) co_return unreachable_;

    const std::uint64_t began_after = begun_;
    for (const Attempt& suspect : suspects_) {
      if (!control_can_convict(suspect)) continue;
      if (Response failure = suspect.response; !co_await passes_control(failure)) co_return failure;
      note_endpoint_works();

      // The others fail again, and then have another chance to be convicted.
      for (Attempt& other : std::exchange(suspects_, {}))
        control_can_convict(other) ? suspects_.push_back(std::move(other)) : ready_.push_back(other.held);
      convict_suspects(began_after);
      co_return std::nullopt;
    }
    co_return suspects_.front().response;
  }

  bool control_can_convict(const Attempt& attempt) const {
    if (blames_message(attempt.response)) return true;
    const auto trouble = troubles_.find(attempt.held.pid());
    if (trouble != troubles_.end() && trouble->second.first_ended_after <= accepted_began_after_) return true;
    return !several_fail_ && attempt.response.status != 503 && attempt.response.status / 100 != 4;
  }

  // Returns whether the endpoint works. If not, it adds the control's response to `failure`.
  Task<bool> passes_control(Response& failure) {
    co_await context_.pause(not_before_us_ - now_us());
    const Payload payload = co_await control_payload();
    const Response control = co_await send(payload);
    if (shows_life(control, failure)) co_return true;

    // The repeat may have been refused as such, so the next control is a probe.
    if (control.status == 409) control_.reset();
    failure.error += fmt::format(", and for {} {}",
                                 payload.is_probe ? "a probe, which should get a 2xx," : "a repeated message",
                                 control.error);
    co_return false;
  }

  // The message is read again, so that none is sent after its erasure.
  Task<Payload> control_payload() {
    RequestResult<query::FetchResults> read = query::FetchResults();
    if (control_) {
      broker::QueryService& queries = context_.broker.queries();
      co_await resume_on(queries);
      read = queries.fetch(context_.tenant, {&*control_, 1});
      co_await resume_on(context_.executor);
    }

    std::span<const query::Message> messages;
    if (read && !read->empty()) messages = read->front().messages.messages;
    const bool is_kept = !messages.empty() && messages.front().id == control_id_;
    if (is_kept) messages = messages.first(1);

    co_return is_kept ? endpoint_.payload_of(control_.value().partition, messages)
                      : endpoint_.probe(make_uuid_v7(context_.clock().wall_us(), context_.random));
  }

  // Returns once the endpoint has accepted a request, or nothing is left to try.
  Task<void> wait_out(Response failure) {
    clear_suspects();
    for (std::uint64_t tries = 0; !context_.stopping(); ++tries) {
      context_.report(failure.failure(
          "delivery is paused, makes no dead letters, and goes on when the endpoint accepts a message"));
      co_await context_.pause(
          std::max(Backoff(kOutagePauseUs, kOutagePauseUsMax).after(tries), not_before_us_ - now_us()));

      // The messages that have failed may be ones that always do.
      std::ranges::stable_partition(ready_,
                                    [this](const Held& held) { return !troubles_.contains(held.pid()); });
      std::optional<Attempt> attempt;
      while (!attempt && !ready_.empty()) attempt = begin_attempt();
      if (!attempt) co_return context_.enter(connector::Phase::running);

      co_await send(*attempt);
      if (attempt->response.is_accepted()) co_return accept(*attempt);
      failure = attempt->response;

      const bool can_convict = control_can_convict(*attempt);
      const bool is_alive = failure.is_sent && !asks_for_pause(failure) && co_await passes_control(failure);
      if (is_alive && attempt->count > 1)
        split(*attempt);
      else if (is_full() && failure.is_sent)
        settle(Settlement::Kind::released, attempt->held);  // to make room for other partitions
      else
        ready_.push_back(attempt->held);

      if (is_alive && can_convict) co_return;
      if (is_alive)
        failure.error +=
            ", although the endpoint accepts repeats or probes (it should respond with 422 to a message that "
            "is at fault)";
    }
  }

  // Acks.

  void settle(Settlement::Kind kind, const Held& held, std::string error = {}) {
    settlements_.push_back({.kind = kind, .held = held, .error = std::move(error)});
    has_settlements_.set();
    if (kind == Settlement::Kind::progress) return;

    --held_;
    if (!is_full()) has_room_.set();
  }

  Task<RunResult<void>> settle_partitions() {
    while (!context_.stopping()) {
      if (settlements_.empty())
        co_await next_time(has_settlements_);
      else if (auto written = co_await write_settlements(); !written)
        co_return written;
    }
    co_return {};
  }

  // Naming only the last message would not do: transaction ids may repeat, and an ack takes the first match.
  static void add_accepted(const Held& held, std::vector<machine::AckItem>& items) {
    const SharedBytes pid = std::to_string(held.pid().value);
    for (const query::Message& message : held.part->messages.subspan(held.acked, held.accepted - held.acked))
      items.push_back(connector::ack_item(pid, held.popped->lease_text, message));
  }

  // An item whose lease has ended fails. Its message is then delivered again.
  Task<RunResult<void>> write_settlements() {
    const std::vector<Settlement> all = std::exchange(settlements_, {});
    const request::RequestSummary summary{.consumes = true};
    if (auto admitted = co_await consumer_.admit(summary); !admitted) co_return admitted;
    if (context_.plans != nullptr) context_.plans->meter(context_.tenant, summary, {});

    // A lease that is shortened to what was accepted ends with the ack of that, as does its count of retries.
    std::vector<Task<RunResult<void>>> before, after;
    std::vector<machine::AckItem> completed;
    for (const Settlement& one : all) {
      add_accepted(one.held, completed);
      if (one.kind == Settlement::Kind::failed) after.push_back(write_failure(one));
      if (one.kind == Settlement::Kind::released)
        (one.held.accepted > one.held.acked ? before : after).push_back(write_release(one.held));
    }

    if (auto shortened = co_await all_of(std::move(before)); !shortened) co_return shortened;
    if (!completed.empty())
      if (const auto acked = co_await consumer_.ack(std::move(completed)); !acked) co_return acked.error();
    if (auto ended = co_await all_of(std::move(after)); !ended) co_return ended;

    for (const Settlement& one : all)
      if (one.kind != Settlement::Kind::progress && --one.held.popped->unsettled == 0)
        forget(*one.held.popped);
    co_return {};
  }

  // Each failure has an ack of its own, because several dead letters may not fit in one log entry.
  Task<RunResult<void>> write_failure(const Settlement& failed) {
    const Held& held = failed.held;
    const query::Message& message = held.part->messages[held.accepted];
    std::vector items{
        connector::ack_item(std::to_string(held.pid().value), held.popped->lease_text, message)};
    items[0].transaction_id = message.transaction_id;
    items[0].status = machine::AckStatus::failed;
    items[0].error = failed.error;
    items[0].dlq_id = make_uuid_v7(context_.clock().wall_us(), context_.random);

    const auto outcome = co_await consumer_.ack(std::move(items));
    if (!outcome) co_return outcome.error();
    parts_.figures.dead_letters += outcome->items.front().dlq ? 1 : 0;
    co_return {};
  }

  Task<RunResult<void>> write_release(const Held& held) {
    machine::ReleaseCommand body;
    body.lease_id = held.popped->lease.id;
    if (held.accepted > held.acked)
      body.truncated.push_back(
          {held.pid(), static_cast<std::int64_t>(held.part->messages[held.accepted - 1].offset)});
    else
      body.pids.push_back(held.pid());
    return consumer_.release(std::move(body));
  }

  void forget(const Popped& popped) {
    const Uuid id = popped.lease.id;
    held_bytes_ -= popped.bytes;
    consumer_.finish(id, {});
    pops_.erase(id);
    if (!is_full()) has_room_.set();
  }

  const DeliveryParts& parts_;
  std::stop_source halt_;
  connector::Context context_;  // its token is that of `halt_`
  const HttpSink& sink_;
  GroupConsumer consumer_{context_,
                          {.queue = sink_.queue,
                           .group = sink_.consumer_group,
                           .starts_at_oldest = sink_.subscription_mode == HttpSubscription::all,
                           .filter = sink_.where.value_or(connector::Where()).json}};
  Endpoint endpoint_;
  RunResult<void> result_;
  Signal has_work_{context_.executor}, has_room_{context_.executor}, has_doubt_{context_.executor},
      has_settlements_{context_.executor};

  // A leased partition is in flight, or in one of these three.
  std::deque<Held> ready_;
  std::deque<Attempt> suspects_;  // in the order in which they have failed
  std::vector<Settlement> settlements_;
  std::map<Uuid, Popped> pops_;
  std::size_t held_ = 0, held_bytes_ = 0;
  bool has_rate_limit_ = false;

  std::map<Pid, Trouble> troubles_;
  std::uint64_t accepted_began_after_ = 0;  // of the last request with new messages that was accepted
  // Since then: the first message to get a 5xx or a timeout, and whether another has too.
  std::optional<Uuid> first_failing_;
  bool several_fail_ = false;

  std::uint64_t begun_ = 0;
  std::uint32_t in_flight_ = 0, failures_in_a_row_ = 0;
  std::int64_t not_before_us_ = 0;  // from Retry-After
  bool is_paused_ = false;          // only resolve_doubts() sends
  std::optional<Response> unreachable_;
  std::optional<query::FetchEntry> control_;
  Uuid control_id_;
};

}  // namespace

Task<RunResult<void>> deliver(const DeliveryParts& parts, const std::string& secret) {
  Delivery delivery(parts, secret);
  const std::stop_callback on_stop(parts.context.stop, [&delivery] { delivery.halt(); });
  co_return co_await delivery.run();
}

}  // namespace queen::webhook
