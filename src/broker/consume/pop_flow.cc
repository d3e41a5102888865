#include "broker/consume/pop_flow.h"

#include <fmt/format.h>

#include <algorithm>

#include "broker/query/ready_partitions.h"
#include "store/schema/keys.h"

namespace queen::broker {

using machine::PopCommand;
using machine::PopOutcome;

namespace {
constexpr std::int64_t kWakeStepUs = 100'000;
// The most pops of a group that are woken at a time. Each one that claims messages wakes another.
constexpr std::size_t kWokenMax = 8;
// During a log lookup, more rows may be evicted and other pops may claim, which requires another lookup.
constexpr int kColdRoundsMax = 16;
// What a response has for each message besides its payload, transaction id, partition and group.
constexpr std::uint64_t kMessageMetadataBytes = 300;

// Submits each command, of at least one, after the previous one. Reports the first error or the last outcome.
void ack_in_turn(AckFlow& acks, std::vector<machine::Command> commands, Callback<machine::Outcome> done) {
  machine::Command first = std::move(commands.front());
  commands.erase(commands.begin());
  acks.ack(std::move(first), [&acks, rest = std::move(commands),
                              done = std::move(done)](RequestResult<machine::Outcome> acked) mutable {
    if (acked && !acked->code.empty()) return done(tl::unexpected(RequestError{acked->code, acked->error}));
    if (!acked || rest.empty()) return done(std::move(acked));
    ack_in_turn(acks, std::move(rest), std::move(done));
  });
}

}  // namespace

std::uint64_t PopFlow::pop(machine::Command command, bool wait, std::int64_t deadline_mono_us,
                           Callback<PopResponse> done) {
  auto call = std::make_shared<PopCall>();
  call->id = next_id_++;
  const auto& body = std::get<PopCommand>(command.body);
  call->name = {command.tenant, body.queue};
  call->group = body.group;
  call->pinned = body.partition.has_value();
  call->wait = wait;
  // Stop claiming early enough for the response to be delivered before the deadline.
  const std::int64_t left = deadline_mono_us - clock_.mono_us();
  call->stop_claiming_at =
      deadline_mono_us - std::min<std::int64_t>(250'000, std::max<std::int64_t>(left, 0) / 4);
  call->command = std::move(command);
  call->command.deadline_mono_us = deadline_mono_us;
  call->done = std::move(done);
  const std::uint64_t id = call->id;
  waiters_.enter(call);
  attempt(call);
  return id;
}

void PopFlow::attempt(const PopPtr& pop) {
  const std::uint64_t wakes = waiters_.wakes(pop->name);
  submit_(pop->command, [this, pop, wakes](RequestResult<machine::Outcome> outcome) {
    on_outcome(pop, wakes, std::move(outcome));
  });
}

PopResponse PopFlow::empty_response(const PopOutcome& outcome) {
  PopResponse response;
  response.conflation = outcome.conflation;
  response.conflation_conflict = outcome.conflation_conflict;
  response.batch = outcome.batch;
  response.partitions_max = outcome.partitions_max;
  return response;
}

void PopFlow::on_outcome(const PopPtr& pop, std::uint64_t wakes_before,
                         RequestResult<machine::Outcome> outcome) {
  if (!outcome) return give_up(pop, tl::unexpected(outcome.error()));
  if (!outcome->code.empty())
    return give_up(pop, tl::unexpected(RequestError{outcome->code, outcome->error}));
  auto& body = std::get<PopOutcome>(outcome->body);
  if (!body.cold_reads.empty()) return load_evicted_rows(pop, std::move(body));
  if (body.claims.empty()) return park_or_end(pop, wakes_before, body);
  count_claims(*pop, body);
  // More may be ready than this pop took.
  if (waiters_.has_parked(pop->name)) wake_ready(pop->name, pop->group, 1);
  readers_.defer([this, pop, body = std::move(body)]() mutable { deliver(pop, std::move(body)); });
}

// Loads the evicted append rows that the planner requested, then retries the pop.
void PopFlow::load_evicted_rows(const PopPtr& pop, PopOutcome outcome) {
  if (clock_.mono_us() >= pop->stop_claiming_at || waiters_.cancelled(pop))
    return give_up(pop, empty_response(outcome));
  if (++pop->cold_rounds > kColdRoundsMax)
    return give_up(pop, tl::unexpected(RequestError{"retry", "partitions changed during the read; retry"}));
  readers_.post([this, pop, lookups = std::move(outcome.cold_reads)] {
    auto& body = std::get<PopCommand>(pop->command.body);
    if (const Status status = reads_.cold().read(lookups, body.cold); !status)
      return give_up(pop, tl::unexpected(RequestError{"internal", status.error().what}));
    attempt(pop);
  });
}

void PopFlow::park_or_end(const PopPtr& pop, std::uint64_t wakes_before, const PopOutcome& outcome) {
  const std::int64_t now = clock_.mono_us();
  if (!pop->wait || now >= pop->stop_claiming_at) return finish(pop, empty_response(outcome));
  pop->cold_rounds = 0;
  std::get<PopCommand>(pop->command.body).cold = {};
  std::int64_t retry_at = pop->stop_claiming_at;
  if (outcome.recheck_at) retry_at = std::min(retry_at, mono_at(*outcome.recheck_at));
  std::uint64_t generation = 0;
  switch (waiters_.park(pop, wakes_before, generation)) {
    case PopWaiters::Park::try_again:
      return attempt(pop);
    case PopWaiters::Park::ended:
      return finish(pop, empty_response(outcome));
    case PopWaiters::Park::parked:
      break;
  }
  // The pointer is weak so that the timer does not keep a completed pop alive.
  timers_.post_at(retry_at,
                  [this, weak = std::weak_ptr<PopCall>(pop), generation, empty = empty_response(outcome)] {
                    const PopPtr parked = weak.lock();
                    if (!parked || !waiters_.unpark(parked, generation)) return;
                    if (clock_.mono_us() < parked->stop_claiming_at) return attempt(parked);
                    finish(parked, empty);
                    wake_next(parked->name, parked->group);
                  });
}

void PopFlow::count_claims(const PopCall& pop, const PopOutcome& outcome) {
  for (const auto& claim : outcome.claims) {
    cold_claims_ += claim.cold ? 1 : 0;
    if (claim.after_expiry)
      expiries_.record(pop.name.tenant, claim.queue.empty() ? pop.name.queue : claim.queue, pop.group, claim);
  }
}

// Converts log time to monotonic time, plus 1 ms to be sure that it has passed.
std::int64_t PopFlow::mono_at(std::int64_t timestamp_us) const {
  const std::int64_t log_time = clock_.wall_us() + log_time_offset_us_();
  return clock_.mono_us() + std::max<std::int64_t>(timestamp_us - log_time, 0) + 1000;
}

// Parked pops have no timer for leases and delays that began after they were parked.
void PopFlow::wake_at(const QueueName& name, std::int64_t timestamp_us) {
  if (!waiters_.has_parked(name)) return;
  // Round up, so that a busy queue has a few timers instead of one per claim.
  const std::int64_t at = (mono_at(timestamp_us) + kWakeStepUs - 1) / kWakeStepUs * kWakeStepUs;
  if (!waiters_.arm_wake(name, at)) return;
  timers_.post_at(at, [this, name, at] {
    waiters_.disarm_wake(name, at);
    for (const std::string& group : waiters_.count_wake(name)) wake_oldest(name, group, kWokenMax);
    wake_pinned(name);
  });
}

// What is claimed but not read is released by trim_claims(). Reading starts at a random claim, because the
// planner returns the same ones in the same order, and a busy partition would starve those behind it.
PopResponse PopFlow::read_claims(const PopCall& pop, PopOutcome outcome) {
  PopResponse response = empty_response(outcome);
  for (auto& claim : outcome.claims) response.parts.push_back({std::move(claim), {}});
  const std::uint64_t allowance = responses_.allowance();
  const std::uint64_t start = xxh3_64(std::get<PopCommand>(pop.command.body).lease_id.view());
  std::uint64_t bytes = 0;
  for (std::size_t i = 0; i < response.parts.size(); ++i) {
    auto& [claim, read, over_budget] =
        response.parts[(start % response.parts.size() + i) % response.parts.size()];
    // An exhausted claim has one message, which is dead-lettered instead of sent.
    over_budget = bytes >= allowance && !claim.exhausted;
    if (over_budget) continue;
    const std::uint64_t left = claim.exhausted ? 1 : allowance - bytes;
    const std::uint64_t metadata = kMessageMetadataBytes + claim.partition.size() + pop.group.size();
    read = reads_.range(claim.pid, claim.queue_id, claim.deliver_from,
                        std::min(claim.last, claim.deliver_from + left / metadata), left);
    over_budget = !claim.exhausted && !responses_.admits(read.bytes());
    if (over_budget) read = {};
    if (!claim.exhausted) bytes += read.bytes() + read.messages.size() * metadata;
    reads_.decryptor().decrypt(pop.command.tenant, read);
  }
  response.charge = responses_.charge(bytes);
  return response;
}

void PopFlow::deliver(const PopPtr& pop, PopOutcome outcome) {
  PopResponse response = read_claims(*pop, std::move(outcome));
  machine::AckCommand exhausted = take_exhausted(std::get<PopCommand>(pop->command.body), response);
  if (exhausted.items.empty()) return complete(pop, std::move(response));
  // One ack per message, because several dead letters together may exceed the entry limit.
  std::vector<machine::Command> commands;
  for (machine::AckItem& item : exhausted.items) {
    machine::AckCommand ack;
    ack.group = exhausted.group;
    ack.items.push_back(std::move(item));
    commands.push_back({pop->command.tenant, make_uuid_v7(clock_.wall_us(), random_), std::move(ack)});
  }
  // If an ack fails, the lease expires and the next pop tries again.
  ack_in_turn(
      acks_, std::move(commands),
      [this, pop, response = std::move(response)](const RequestResult<machine::Outcome>& acked) mutable {
        if (!response.parts.empty()) return complete(pop, std::move(response));
        if (!acked) return finish(pop, tl::unexpected(acked.error()));
        if (clock_.mono_us() >= pop->stop_claiming_at) return finish(pop, std::move(response));
        attempt(pop);
      });
}

// Removes the messages that reached maxDeliveries from `response`; returns the ack that dead-letters them.
machine::AckCommand PopFlow::take_exhausted(const PopCommand& pop, PopResponse& response) {
  const auto is_exhausted = [](const PopPart& part) {
    return part.claim.exhausted && !part.messages.messages.empty();
  };
  machine::AckCommand ack;
  ack.group = pop.group;
  for (const PopPart& part : response.parts) {
    if (!is_exhausted(part)) continue;
    machine::AckItem& item = ack.items.emplace_back();
    item.partition_id = std::to_string(part.claim.pid.value);
    item.lease_id = pop.lease_id.str();
    item.transaction_id = part.messages.messages.front().transaction_id;
    item.hash = xxh3_128(item.transaction_id);
    item.status = machine::AckStatus::dlq;
    item.error = fmt::format("maxDeliveries reached: the lease expired {} times", part.claim.expiries);
    item.dlq_id = make_uuid_v7(clock_.wall_us(), random_);
  }
  std::erase_if(response.parts, is_exhausted);
  return ack;
}

void PopFlow::complete(const PopPtr& pop, PopResponse response) {
  const auto& body = std::get<PopCommand>(pop->command.body);
  if (waiters_.cancelled(pop)) {
    release(pop->command.tenant, body.group, body.lease_id, response);
    response.parts.clear();
    return finish(pop, std::move(response));
  }
  auto trim = trim_claims(body, response);
  if (trim.pids.empty() && trim.truncated.empty() && trim.settled.empty())
    return finish(pop, std::move(response));
  // Respond only after the cursors are updated, so that the next pop starts behind the delivered messages.
  machine::Command command{pop->command.tenant, make_uuid_v7(clock_.wall_us(), random_), std::move(trim)};
  submit_(std::move(command),
          [this, pop, response = std::move(response)](const RequestResult<machine::Outcome>& done) mutable {
            on_trimmed(pop, std::move(response), done);
          });
}

// Returns the command that shortens each claim to end before its first unreadable message. With
// commitOnDelivery, it commits the messages up to that point.
machine::ReleaseCommand PopFlow::trim_claims(const PopCommand& pop, const PopResponse& response) {
  machine::ReleaseCommand out;
  out.group = pop.group;
  out.lease_id = pop.lease_id;
  for (const auto& part : response.parts) {
    const auto& claim = part.claim;
    const auto& messages = part.messages.messages;
    const auto delivered =
        static_cast<std::int64_t>(messages.empty() ? claim.first : messages.back().offset + 1) - 1;
    if (pop.commit_on_delivery)
      out.settled.push_back({claim.pid, delivered});
    else if (messages.empty())
      out.pids.push_back(claim.pid);
    else if (messages.back().offset != claim.last)
      out.truncated.push_back({claim.pid, delivered});
  }
  return out;
}

void PopFlow::on_trimmed(const PopPtr& pop, PopResponse response,
                         const RequestResult<machine::Outcome>& outcome) {
  if (!outcome) return finish(pop, tl::unexpected(outcome.error()));
  if (!response.parts.empty() && std::ranges::all_of(response.parts, &PopPart::over_budget))
    return finish(pop, tl::unexpected(RequestError{"memory_pressure", ResponseBudget::kExhausted}));
  if (const auto* trim = std::get_if<machine::ReleaseOutcome>(&outcome->body)) {
    // These leases expired during the read, and another consumer may hold the messages now.
    for (const Pid lost : trim->lost)
      std::erase_if(response.parts, [&](const PopPart& part) { return part.claim.pid == lost; });
  }
  std::optional<RequestError> unreadable;
  const std::size_t known = pop->unreadable_queues.size();
  for (const auto& [claim, read, over_budget] : response.parts) {
    if (!read.messages.empty() || over_budget) continue;
    if (!claim.queue.empty() && std::ranges::count(pop->unreadable_queues, claim.queue_id) == 0)
      pop->unreadable_queues.push_back(claim.queue_id);
    unreadable = read.key_error.value_or(RequestError{
        "internal",
        fmt::format("the claimed messages cannot be read from the log, first partition {} offset {}",
                    claim.partition, claim.first)});
  }
  std::erase_if(response.parts, [](const PopPart& part) { return part.messages.messages.empty(); });
  if (!response.parts.empty() || !unreadable) return finish(pop, std::move(response));
  // A pop by namespace or task starts after the queue of the last claim, so another attempt reaches the
  // others.
  if (pop->unreadable_queues.size() > known && clock_.mono_us() < pop->stop_claiming_at) return attempt(pop);
  finish(pop, tl::unexpected(*std::move(unreadable)));
}

void PopFlow::finish(const PopPtr& pop, RequestResult<PopResponse> response) {
  waiters_.leave(pop);
  auto done = std::move(pop->done);
  done(std::move(response));
}

// Ends a pop that could not claim. If it was woken, the messages may still be there, so the next pop of its
// group is woken. The pause keeps a brief fault from failing them all. `generation` changes only while
// parked.
void PopFlow::give_up(const PopPtr& pop, RequestResult<PopResponse> response) {
  if (pop->generation > 0 && !pop->pinned)
    timers_.post_after(kWakeStepUs, [this, name = pop->name, group = pop->group] { wake_next(name, group); });
  finish(pop, std::move(response));
}

// Also for a pop that ends empty: it may have held its group's only recheck timer.
void PopFlow::wake_next(const QueueName& name, const std::string& group) {
  wake_oldest(name, group, 1);
}

bool PopFlow::wake_oldest(const QueueName& name, const std::string& group, std::size_t count) {
  const std::vector<PopPtr> woken = waiters_.unpark_oldest(name, group, count);
  for (const auto& pop : woken) attempt(pop);
  return !woken.empty();
}

void PopFlow::wake_pinned(const QueueName& name) {
  for (const auto& pop : waiters_.unpark_pinned(name)) attempt(pop);
}

// Wakes a pop for each partition that is ready or soon will be; a pop that is too early sets an exact timer.
// Entries that are not applied yet wake pops themselves.
void PopFlow::wake_ready(const QueueName& name, const std::string& group, std::size_t count_max) {
  const std::int64_t soon = clock_.wall_us() + log_time_offset_us_() + 2 * kWakeStepUs;
  const ReadyPartitions ready =
      ready_partitions(reads_.store(), store::group_key(name.tenant, name.queue, group), soon, count_max);
  wake_oldest(name, group, ready.count);
  if (ready.next_us) wake_at(name, *ready.next_us - 2 * kWakeStepUs);
}

void PopFlow::cancel(std::uint64_t id) {
  const PopPtr pop = waiters_.cancel(id);
  if (!pop) return;
  finish(pop, PopResponse{});
  wake_next(pop->name, pop->group);
}

void PopFlow::release(const std::string& tenant, const std::string& group, Uuid lease_id,
                      const PopResponse& response) {
  machine::ReleaseCommand body;
  body.group = group;
  body.lease_id = lease_id;
  for (const auto& part : response.parts) body.pids.push_back(part.claim.pid);
  if (body.pids.empty()) return;
  machine::Command command{tenant, make_uuid_v7(clock_.wall_us(), random_), std::move(body)};
  submit_(std::move(command), [](const RequestResult<machine::Outcome>&) {});
}

void PopFlow::release_parked() {
  for (const auto& pop : waiters_.release_all()) finish(pop, PopResponse{});
}

void PopFlow::wake(const QueueName& name) {
  for (const std::string& group : waiters_.count_wake(name)) wake_ready(name, group, kWokenMax);
  wake_pinned(name);
}

bool PopFlow::wake_for(std::span<const Pending> batch) {
  if (waiters_.waiting() == 0) return false;
  std::map<std::pair<std::string_view, std::string_view>, std::size_t> partitions;  // by tenant and queue
  for (const Pending& pending : batch)
    if (const machine::PushCommand* push = machine::client_push_of(pending.command))
      for (const machine::PushBatch& pushed : push->batches)
        ++partitions[{pending.command.tenant, pushed.queue}];
  bool submitted = false;
  for (const auto& [queue, count] : partitions) {
    const QueueName name{std::string(queue.first), std::string(queue.second)};
    for (const std::string& group : waiters_.count_wake(name))
      submitted |= wake_oldest(name, group, std::min(count, kWokenMax));
  }
  return submitted;
}

}  // namespace queen::broker
