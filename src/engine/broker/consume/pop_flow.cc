#include "broker/consume/pop_flow.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>

#include "broker/consume/ack_flow.h"
#include "machine/apply/apply.h"
#include "store/typed/lookups.h"
#include "store/typed/pacing.h"

namespace queen::broker {
namespace {

using machine::PopCommand;
using machine::PopOutcome;
constexpr std::int64_t kWakeStepUs = 100'000;
// A waiting pop tries again this long after the time at which it expects a message, so that it is not too
// early. A group with a rate limit gets the smaller margin: if its burst is 1, every delay lowers its
// throughput.
constexpr std::int64_t kMarginUs = 1000, kPacedMarginUs = 20;
// An estimate of the bytes that a response needs for each message, besides its payload, transaction id,
// partition and group.
constexpr std::uint64_t kMessageMetadataBytes = 300;

struct ReadyPartitions {
  // An upper bound of the partitions with messages to deliver, capped at the limit that the caller gave.
  std::size_t count = 0;
  // The log time at which the next partition that is not in `count` has messages to deliver.
  std::optional<std::int64_t> next_us;
  bool paced = false;  // the consumer group has a rate or concurrency limit
};

// Counts, up to `limit`, the partitions that have messages for the consumer group at log time `now_us` or
// soon after. If the group has rate or concurrency limits, counts only those that it may lease at once.
// Returns `limit` if the number is unknown, because the group is not registered or its index of ready
// partitions is being built. Takes the store's read lock.
ReadyPartitions ready_partitions(const store::SharedStore& store, const QueueName& name,
                                 std::string_view group_name, std::int64_t now_us, std::size_t limit) {
  const auto view = store.read();
  const store::Queue* queue = view->find_queue(name.tenant, name.queue);
  if (queue == nullptr) return {limit, std::nullopt};

  // `now_us` is an estimate from this node's clock, which may be behind the leader's, so the time of the last
  // applied entry serves as a lower bound.
  const std::int64_t applied_us = machine::safe_time_us(view);
  const store::Allowance allowance =
      store::allowance_of(view, *queue, group_name, std::max(now_us, applied_us));
  if (allowance.throttle) return {0, allowance.throttle.until_us, true};
  limit = std::min<std::uint64_t>({limit, allowance.partitions, allowance.messages});

  ReadyPartitions out{0, std::nullopt, allowance.limits.any()};
  const store::Group* group = view->find_group(queue->id, group_name);
  if (group == nullptr || !group->row) return {limit, std::nullopt, out.paced};
  if (queue->row && queue->row->pauses.stops(group_name)) return {};

  const std::int64_t by_us = std::max(now_us + (out.paced ? 0 : 2 * kWakeStepUs), applied_us);
  for (Pid from; out.count < limit; ++out.count) {
    const store::NextDue next = view->next_ready(group->id, from, store::kPidEnd, by_us);
    if (next.partial) return {limit, std::nullopt, out.paced};
    if (next.later_us < out.next_us.value_or(store::kNever)) out.next_us = next.later_us;
    if (!next.pid) break;
    from = Pid{next.pid->value + 1};
  }
  return out;
}

PopResponse empty_response(const PopOutcome& outcome) {
  PopResponse response;
  response.conflation = outcome.conflation;
  response.conflation_conflict = outcome.conflation_conflict;
  response.filtered = outcome.filtered;
  response.batch = outcome.batch;
  response.partitions_max = outcome.partitions_max;
  return response;
}

bool needs_scans(const RequestResult<machine::Outcome>& result) {
  return result && result->ok() && !std::get<PopOutcome>(result->body).scans.empty();
}

// Moves the messages and buffers of `from` to the end of `to`. `from` keeps its capacity.
void move_messages(query::Messages& from, query::Messages& to) {
  to.messages.insert(to.messages.end(), from.messages.begin(), from.messages.end());
  std::ranges::move(from.buffers, std::back_inserter(to.buffers));
  from.messages.clear();
  from.buffers.clear();
}

// Returns whether the message leased in `part` has reached maxDeliveries or the pop's delivery limit, and so
// must become a dead letter.
bool is_exhausted(const PopPart& part) {
  return part.claim.exhausted && !part.messages.empty();
}

// Returns the command that shortens each leased offset range of a pop to the messages that were read. With
// commitOnDelivery, the command commits those messages.
machine::ReleaseCommand trim_claims(const PopCommand& pop, const PopResponse& response) {
  machine::ReleaseCommand out;
  out.group = pop.group;
  out.lease_id = pop.lease_id;
  for (const auto& part : response.parts) {
    const auto& claim = part.claim;
    const auto& messages = part.messages;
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

// Returns the offset of the message that the claim delivers `count` after its first, or one near its end.
std::uint64_t last_that_fits(const machine::PopClaim& claim, std::uint64_t count) {
  if (!claim.matches) return claim.deliver_from + count;
  return static_cast<std::uint64_t>(
      claim.matches->last_of(claim.matches->first, claim.matches->last, count + 1));
}

// Reads the offset ranges that one pop has leased, one after the other, within the bytes that its response
// may have.
struct ClaimReader {
  const query::Reader& reader;
  ResponseBudget& responses;
  const PopCall& pop;
  const RecentMessages::Copy& recent;
  ColdLake::Claimed& from_lake;
  // Whether messages may be read from the log on disk. False if the in-memory copy `recent` has all the
  // leased messages, because the pop then runs on its client's thread, which must not wait for the disk.
  // Reading from `recent` fails only if memory is damaged.
  const bool may_read_log;
  const std::uint64_t allowance;    // the bytes that the response may have
  const std::uint64_t group_bytes;  // the length of the consumer group's name in JSON
  std::uint64_t bytes = 0;          // the response's size with the messages read so far

  // Reads the messages of one leased offset range into the empty `out`. Sets `over_budget` and `key_error` in
  // `part`.
  void read_part(PopPart& part, query::Messages& out) {
    const machine::PopClaim& claim = part.claim;
    // A message that has used up its deliveries (`exhausted`) is leased alone and dead-lettered instead of
    // sent, so it needs no room in the response.
    part.over_budget = bytes >= allowance && !claim.exhausted;
    if (part.over_budget) return;

    const std::uint64_t left = claim.exhausted ? 1 : allowance - bytes;
    const std::uint64_t metadata = kMessageMetadataBytes + json_escaped_bytes(claim.partition) + group_bytes;
    const std::uint64_t last = std::min(claim.last, last_that_fits(claim, left / metadata));

    // Use the messages that were read from the lake, if any, and otherwise read from this node. The local
    // read is worth trying even if the lake has failed, because the node has copies of the dead letters that
    // are being redelivered.
    const auto lake_read = from_lake.find(claim.pid);
    const bool asked_lake = lake_read != from_lake.end();
    const bool in_lake = asked_lake && lake_read->second;
    if (in_lake)
      out = std::move(*lake_read->second);
    else
      read_locally(claim, last, left, out);
    if (claim.matches)
      std::erase_if(out.messages,
                    [&claim](const query::Message& one) { return !claim.delivers(one.offset); });

    // The reads above took about `left` bytes of stored messages, which can be far larger as JSON. Drop the
    // messages beyond twice that size, a factor that leaves room for base64.
    const std::uint64_t read_bytes = out.shorten_to(2 * left);
    part.over_budget =
        (!claim.exhausted && !responses.admits(read_bytes)) || (in_lake && out.messages.empty());
    if (part.over_budget)
      out = {};
    else if (!claim.exhausted)
      bytes += read_bytes + out.messages.size() * metadata;

    part.key_error = std::exchange(out.key_error, std::nullopt);
    if (asked_lake && !in_lake && !part.key_error) part.key_error = lake_read->second.error();
  }

  // Reads and decrypts the leased messages up to offset `last`: from memory, the log or the stored copies of
  // dead letters that are being redelivered.
  void read_locally(const machine::PopClaim& claim, std::uint64_t last, std::uint64_t bytes_max,
                    query::Messages& out) const {
    const bool in_memory = recent.read(claim.pid, claim.deliver_from, last, bytes_max, out);
    if (!in_memory && may_read_log)
      out = reader.range(claim.pid, claim.queue_id, claim.deliver_from, last, bytes_max);
    if (claim.cold && out.messages.empty())
      out = reader.redriven_copies(claim.pid, pop.group, claim.deliver_from, last, bytes_max);
    reader.decryptor().decrypt(pop.name.tenant, out);
  }
};

struct UnreadParts {
  std::optional<RequestError> error;  // why the last unreadable partition could not be read
  // A pop of several queues (by namespace or task) should try again, with its other queues first.
  bool other_queues_first = false;
};

// Removes from `response` the partitions for which no message was read, and records the read errors in
// `queues`.
UnreadParts remove_unread(PopResponse& response, PopCommand& pop, UnreadableQueues& queues) {
  UnreadParts out;
  for (const auto& [claim, messages, over_budget, key_error] : response.parts) {
    if (!messages.empty() || over_budget) continue;
    out.error = key_error.value_or(RequestError{
        ErrorCode::internal,
        fmt::format("the claimed messages cannot be read from the log, first partition {} offset {}",
                    claim.partition.view(), claim.first)});
    queues.record(pop, claim.pid, *out.error);
    out.other_queues_first |= queues.serve_last(pop, claim.pid);
  }
  std::erase_if(response.parts, [](const PopPart& part) { return part.messages.empty(); });
  return out;
}

}  // namespace

Task<RequestResult<PopResponse>> PopFlow::pop(machine::Command& command, bool wait, PopClient client) {
  const auto& body = std::get<PopCommand>(command.body);
  // Stop trying to lease messages early enough for the response to be delivered before the deadline.
  const std::int64_t margin_us =
      std::clamp<std::int64_t>((command.deadline_mono_us - context_.clock.mono_us()) / 4, 0, 250'000);

  std::optional<PartitionKey> pinned;
  if (body.partition) pinned = PartitionKey::of(command.tenant, body.queue, *body.partition);
  PopCall call{.name = {command.tenant, body.queue},
               .group = body.group,
               .pinned = pinned,
               .stop_claiming_at = command.deadline_mono_us - margin_us,
               .client = std::move(client)};
  command.deadline_mono_us += call.client.grace_us;

  waiters_.enter(call);
  auto response = co_await claim_and_deliver(call, command, wait);
  last_pop_mono_us_ = context_.clock.mono_us();
  waiters_.leave(call);
  co_return response;
}

// Returns whether a long poll should wait before its first attempt to lease messages. If no partition is
// ready and other pops of its group are waiting, the attempt would most likely find nothing. This is only a
// guess from the local store, so the pop makes the attempt after kWakeStepUs at the latest.
bool PopFlow::should_queue_up(const PopCall& pop) const {
  const bool has_time = pop.stop_claiming_at - context_.clock.mono_us() > 10 * kWakeStepUs;
  if (!has_time || pop.pinned || !waiters_.has_parked(pop.name, pop.group)) return false;
  const ReadyPartitions ready = ready_partitions(reader_.store(), pop.name, pop.group, log_time_us(), 1);
  // A pop whose group has a rate or concurrency limit always tries to lease before it waits, because the
  // attempt tells it when to retry. Only the group's oldest waiting pop has a retry timer, so if that pop did
  // not know the time, all the others would be delayed.
  return ready.count == 0 && !ready.paced;
}

bool PopFlow::should_give_up(const PopCall& pop) const {
  return !may_claim(pop) || pop.client.cancelled.stop_requested();
}

// Returns whether a pop whose wait has ended for the reason `why` may try again to lease messages.
bool PopFlow::may_claim_after(const PopCall& pop, PopWake why) const {
  return why != PopWake::interrupted && why != PopWake::refused && may_claim(pop);
}

// Returns whether a long poll that has leased nothing should call wait_for_messages(). If its group has a
// rate or concurrency limit, it does so even when its time is up: the pop may have held the group's only
// retry timer, and that call wakes the next waiting pop to set a new one.
bool PopFlow::should_park(const PopCall& pop, const PopOutcome& outcome) const {
  return may_claim(pop) || outcome.paced;
}

Task<RequestResult<PopResponse>> PopFlow::claim_and_deliver(PopCall& pop, machine::Command& command,
                                                            bool wait) {
  const auto give_up = [this, &pop] { return should_give_up(pop); };
  submitter_.unreadable_queues().avoid_outages(command.tenant, std::get<PopCommand>(command.body));

  if (wait) {
    const std::uint64_t wakes = waiters_.watch(pop);
    if (should_queue_up(pop)) {
      const PopWake why = co_await waiters_.park(pop, wakes, context_.clock.mono_us() + kWakeStepUs);
      if (why == PopWake::interrupted) co_return PopResponse{};
    }
  }

  while (true) {
    const std::uint64_t wakes_before = wait ? waiters_.watch(pop) : 0;
    auto result = co_await submitter_.run(command, give_up);
    if (needs_scans(result)) result = co_await scan_and_claim(pop, command, wait, *std::move(result));
    if (auto failure = failure_of(result)) {
      pass_wake_on(pop);
      co_return *std::move(failure);
    }

    auto& body = std::get<PopCommand>(command.body);
    auto& outcome = std::get<PopOutcome>(result->body);
    // The pop timed out or was cancelled while the planner still needed data from disk, so nothing was
    // leased. Respond with no messages, and let another waiting pop try.
    if (!outcome.cold_reads.empty() || !outcome.scans.empty()) {
      pass_wake_on(pop);
      co_return empty_response(outcome);
    }

    if (!outcome.claims.empty()) {
      auto response = co_await deliver(pop, body, outcome);
      if (response) co_return *std::move(response);
      continue;
    }

    // While the group's index of ready partitions is being built, an empty outcome does not show that there
    // are no messages. Even a pop that does not wait for messages therefore tries again.
    if (!wait && outcome.indexing && outcome.recheck_at) {
      const PopWake why =
          co_await waiters_.park(pop, waiters_.watch(pop), mono_at(*outcome.recheck_at, kMarginUs));
      body.cold = {};
      if (may_claim_after(pop, why)) continue;
      pass_wake_on(pop);
    }

    if (!wait || !should_park(pop, outcome)) co_return empty_response(outcome);
    body.cold = {};
    auto response = co_await wait_for_messages(pop, body, wakes_before, outcome);
    if (response) co_return *std::move(response);
  }
}

// Goes on with a pop whose outcome `asked` requests scans, until it has a match, has none left to scan or
// must give up. A round that only passes messages is progress, so their number has no limit.
OutcomeTask PopFlow::scan_and_claim(const PopCall& pop, machine::Command& command, bool wait,
                                    machine::Outcome asked) {
  const auto give_up = [this, &pop] { return should_give_up(pop); };
  if (!wait)
    std::get<PopCommand>(command.body).scan_before_us = std::get<PopOutcome>(asked.body).planned_at + 1;

  FailedScans failed;
  RequestResult<machine::Outcome> result = std::move(asked);
  do {
    const auto served = co_await scans_.serve(command, std::get<PopOutcome>(result->body), failed);
    if (!served) co_return served.error();

    command.request_id = submitter_.new_request_id();
    result = co_await submitter_.run(command, give_up);
  } while (needs_scans(result) && !give_up());
  if (failure_of(result)) co_return result;

  std::get<PopCommand>(command.body).scanned.clear();
  if (failed.first && std::get<PopOutcome>(result->body).claims.empty()) co_return *std::move(failed.first);
  co_return result;
}

// For a pop whose group has a rate or concurrency limit, returns the log time before which it cannot lease
// anything, judging by this node's store. The time may be kNever. Returns nullopt if the pop should try now.
std::optional<std::int64_t> PopFlow::paced_until(const PopCall& pop, const PopCommand& body) const {
  const std::int64_t now_us = log_time_us();
  if (pop.in_line) {
    const ReadyPartitions ready = ready_partitions(reader_.store(), pop.name, pop.group, now_us, 1);
    return ready.paced && ready.count == 0 ? std::optional(ready.next_us.value_or(store::kNever))
                                           : std::nullopt;
  }

  const auto view = reader_.store().read();
  const store::Queue* queue = view->find_queue(pop.name.tenant, pop.name.queue);
  const auto pid = queue != nullptr ? view->find_partition(queue->id, *body.partition) : std::nullopt;
  const auto cursor = pid ? store::cursor_of(view, *pid, pop.group) : std::nullopt;
  const std::int64_t at_us = cursor ? store::partition_bucket(*queue, pop.group, *cursor).next_at() : 0;
  return at_us > std::max(now_us, machine::safe_time_us(view)) ? std::optional(at_us) : std::nullopt;
}

Task<std::optional<PopResponse>> PopFlow::wait_for_messages(PopCall& pop, const PopCommand& body,
                                                            std::uint64_t wakes_before,
                                                            const PopOutcome& outcome) {
  pop.paced = outcome.paced;
  const bool was_in_line = std::exchange(pop.in_line, !pop.pinned || outcome.throttled);
  // A pop that names a partition waits in line with its group's other pops only while a group-wide limit
  // stops it. On leaving the line it wakes the next pop, because it may have used up a wake-up that was meant
  // for any of them.
  if (was_in_line && !pop.in_line) waiters_.wake_oldest(pop.name, pop.group, 1);

  // If its group has a rate or concurrency limit, a woken pop waits again, without submitting a command, for
  // as long as the store shows that it could lease nothing.
  std::optional<std::int64_t> recheck_at = outcome.recheck_at.value_or(store::kNever);
  PopWake why = PopWake::retry;
  while (recheck_at) {
    const std::int64_t at = mono_at(*recheck_at, pop.paced ? kPacedMarginUs : kMarginUs);
    why = co_await waiters_.park(pop, wakes_before, at);
    if (!pop.paced || (why != PopWake::retry && why != PopWake::timer)) break;
    if (!may_claim(pop)) {
      why = PopWake::timer;
      break;
    }
    wakes_before = waiters_.watch(pop);
    recheck_at = paced_until(pop, body);
  }

  if (why == PopWake::retry || (why == PopWake::timer && may_claim(pop))) co_return std::nullopt;

  // The pop ends without messages. It may have had the only retry timer of its group, so it wakes the group's
  // next waiting pop, which sets its own.
  if (why != PopWake::refused || pop.paced) waiters_.wake_oldest(pop.name, pop.group, 1);
  co_return why == PopWake::interrupted ? PopResponse{} : empty_response(outcome);
}

void PopFlow::count_claims(const PopCall& pop, const PopOutcome& outcome) {
  for (const auto& claim : outcome.claims) {
    if (claim.cold) ++claims_.cold;
    if (claim.after_expiry)
      expiries_.record(pop.name.tenant, claim.queue.empty() ? pop.name.queue : claim.queue.str(), pop.group,
                       claim);
  }
}

// Converts log time, which may be kNever, to monotonic time. The margin makes sure that the log time has
// passed when a timer for the result fires.
std::int64_t PopFlow::mono_at(std::int64_t timestamp_us, std::int64_t margin_us) const {
  if (timestamp_us == store::kNever) return store::kNever;
  const std::int64_t left_us = std::max<std::int64_t>(timestamp_us - log_time_us(), 0);
  return context_.clock.mono_us() + left_us + margin_us;
}

// Pops that are already waiting have no timer for the end of a lease or delay that begins later, so this sets
// one for the queue.
void PopFlow::wake_at(const QueueName& name, std::int64_t timestamp_us) {
  if (!waiters_.has_lines(name)) return;

  // Round the wake-up time up to a multiple of kWakeStepUs, so that a busy queue has a few timers instead of
  // one per lease.
  const std::int64_t at = (mono_at(timestamp_us, kMarginUs) + kWakeStepUs - 1) / kWakeStepUs * kWakeStepUs;
  if (!waiters_.arm_wake(name, at)) return;

  context_.threads.timers->post_at(at, [this, name, at] {
    waiters_.disarm_wake(name, at);
    for (const auto& [group, paced] : waiters_.count_wake(name)) {
      if (paced)
        wake_ready(name, group, context_.settings.bounds.woken_pops);
      else
        waiters_.wake_oldest(name, group, context_.settings.bounds.woken_pops);
    }
  });
}

// Reads as many of the leased messages as the memory budget for responses allows; trim_claims() releases the
// rest. Reading starts at a random partition, because the planner returns the same partitions in the same
// order each time, and a busy partition would otherwise use up the budget and starve those behind it.
PopResponse PopFlow::read_claims(const PopCall& pop, Uuid lease_id, PopOutcome& outcome,
                                 const RecentMessages::Copy& recent, ColdLake::Claimed from_lake) {
  ResponseBudget& responses = *context_.settings.responses;
  PopResponse response = empty_response(outcome);
  const auto all = std::make_shared<query::Messages>();
  all->messages.reserve(expected_messages(outcome.claims));
  if (recent.claims() > 0) all->buffers.push_back(recent.buffer());
  query::Messages read;  // the messages of one partition; reused for each
  read.messages.reserve(all->messages.capacity());
  response.parts.reserve(outcome.claims.size());
  for (auto& claim : outcome.claims) response.parts.emplace_back().claim = std::move(claim);

  const std::size_t count = response.parts.size(), start = xxh3_64(lease_id.view()) % count;
  ClaimReader claim_reader{.reader = reader_,
                           .responses = responses,
                           .pop = pop,
                           .recent = recent,
                           .from_lake = from_lake,
                           .may_read_log = recent.claims() < count,
                           .allowance = responses.allowance(),
                           .group_bytes = json_escaped_bytes(pop.group)};
  // For each leased partition, the index of its first message in `all` and the number of its messages.
  SmallVector<std::pair<std::size_t, std::size_t>, 64> places(count);
  for (std::size_t i = start; i < start + count; ++i) {
    claim_reader.read_part(response.parts[i % count], read);
    places[i % count] = {all->messages.size(), read.messages.size()};
    move_messages(read, *all);
  }

  for (std::size_t i = 0; i < count; ++i)
    response.parts[i].messages = std::span(all->messages).subspan(places[i].first, places[i].second);
  response.read = all;
  response.charge = responses.charge(std::max<std::uint64_t>(claim_reader.bytes, recent.bytes()));
  return response;
}

// Reads the claimed messages from the lake, memory or the log. It first moves off the apply thread, because
// decompressing, decrypting and rendering there would delay all writes.
Task<PopResponse> PopFlow::read_messages(const PopCall& pop, Uuid lease_id, PopOutcome& outcome) {
  if (pop.client.post)
    co_await resume_on(pop.client);
  else
    co_await defer_to(*context_.threads.readers);

  ColdLake::Claimed from_lake;
  if (context_.lake != nullptr && std::ranges::any_of(outcome.claims, &machine::PopClaim::cold)) {
    from_lake = co_await context_.lake->read_claims(pop.group, outcome.claims,
                                                    context_.settings.responses->allowance());
    if (!from_lake.empty()) co_await resume_on(*context_.threads.readers);
  }

  const RecentMessages::Copy recent = recent_.copy(outcome.claims);
  const std::size_t missing = outcome.claims.size() - recent.claims();
  claims_.from_memory += recent.claims();
  claims_.from_log += missing;
  if (missing > 0 && pop.client.post) {
    const auto charge = context_.settings.responses->charge(recent.bytes());
    co_await resume_on(*context_.threads.readers);
  }
  co_return read_claims(pop, lease_id, outcome, recent, std::move(from_lake));
}

void PopFlow::on_appended(std::span<const qlog::MessageToWrite> records) {
  if (waiters_.waiting() > 0 || last_pop_mono_us_ > context_.clock.mono_us() - RecentMessages::kKeepUs)
    recent_.add(records);
}

Task<std::optional<RequestResult<PopResponse>>> PopFlow::deliver(const PopCall& pop, PopCommand& body,
                                                                 PopOutcome& outcome) {
  count_claims(pop, outcome);
  // More partitions may be ready than this pop has leased, so wake the next waiting pop of the group.
  if (waiters_.has_parked(pop.name, pop.group)) wake_ready(pop.name, pop.group, 1);

  PopResponse response = co_await read_messages(pop, body.lease_id, outcome);
  if (std::ranges::any_of(response.parts, is_exhausted)) {
    const auto acked = co_await dead_letter_exhausted(pop, body, response);
    std::erase_if(response.parts, is_exhausted);
    // If dead-lettering failed and there is nothing else to deliver, the pop fails. A pop of several queues
    // (by namespace or task) tries again instead: the failed partition is still leased, so the retry skips
    // it.
    if (response.parts.empty() && !acked && !body.labels) co_return acked.error();
    if (response.parts.empty() && may_claim(pop)) co_return std::nullopt;
  }

  // If the client has gone, release its messages for redelivery. This works even for a pop that commits on
  // delivery, because the messages are only leased until the command below commits them.
  if (pop.client.cancelled.stop_requested()) {
    release(pop.name.tenant, pop.group, body.lease_id, response);
    response.parts.clear();
  }

  machine::ReleaseCommand trim = trim_claims(body, response);
  if (trim.pids.empty() && trim.truncated.empty() && trim.settled.empty()) co_return response;

  // Respond only after the cursors are updated. Otherwise the client's next pop could get the same messages.
  machine::Command command{pop.name.tenant, submitter_.new_request_id(), std::move(trim)};
  const auto trimmed = co_await submitter_.run_once(std::move(command));
  if (!trimmed) co_return trimmed.error();
  if (std::ranges::all_of(response.parts, &PopPart::over_budget))
    co_return RequestError{ErrorCode::memory_pressure, ResponseBudget::kExhausted};

  if (const auto* released = std::get_if<machine::ReleaseOutcome>(&trimmed->body)) {
    // Drop from the response the partitions whose lease expired during the read, because another consumer may
    // hold their messages now.
    for (const Pid lost : released->lost)
      std::erase_if(response.parts, [&](const PopPart& part) { return part.claim.pid == lost; });
  }

  UnreadParts unread = remove_unread(response, body, submitter_.unreadable_queues());
  if (!response.parts.empty() || !unread.error) co_return response;
  if (unread.other_queues_first && may_claim(pop)) co_return std::nullopt;
  co_return *std::move(unread.error);
}

// Turns the messages that have used up their deliveries into dead letters, or stops delivery from their
// partitions if the queue's OnExhausted option says so. Each message gets an ack of its own, because several
// dead letters may not fit in one log entry. Returns the error of the first ack that fails; a later pop tries
// again once the lease has expired.
Task<RequestResult<void>> PopFlow::dead_letter_exhausted(const PopCall& pop, const PopCommand& body,
                                                         const PopResponse& response) {
  for (const PopPart& part : response.parts) {
    if (!is_exhausted(part)) continue;

    machine::AckCommand ack;
    ack.group = pop.group;
    machine::AckItem& item = ack.items.emplace_back();
    item.partition_id = std::to_string(part.claim.pid.value);
    item.lease_id = body.lease_id.str();
    item.transaction_id = part.messages.front().transaction_id;
    item.hash = xxh3_128(item.transaction_id);
    item.status = machine::AckStatus::dlq;
    item.exhausted = true;
    item.error = body.delivery_limit > 0
                     ? fmt::format("delivery limit of {} reached: not acknowledged by a share consumer",
                                   body.delivery_limit)
                     : fmt::format("maxDeliveries reached: the lease expired {} times", part.claim.expiries);
    item.dlq_id = make_uuid_v7(context_.clock.wall_us(), context_.random);

    machine::Command command{pop.name.tenant, submitter_.new_request_id(), std::move(ack)};
    auto failure = failure_of(co_await run_ack(submitter_, command));
    if (!failure) continue;

    // A pop has to store a dead letter here, so a memory limit can fail it. Clients do not expect that of a
    // pop, so the error explains it.
    if (failure->code == ErrorCode::memory_pressure || failure->code == ErrorCode::memory_quota_exceeded)
      failure->error.insert(0, "the next message has used up its retries, and cannot become a dead letter: ");
    submitter_.unreadable_queues().record(body, part.claim.pid, *failure);
    co_return *std::move(failure);
  }
  co_return {};
}

// Call it for a pop that has failed to lease messages. If that pop had been woken, the messages may still be
// there, so the next waiting pop of its group is woken after a delay. The delay keeps a brief fault from
// failing all waiting pops in turn.
void PopFlow::pass_wake_on(const PopCall& pop) {
  if (pop.ticket == 0 || !pop.in_line) return;
  context_.threads.timers->post_after(
      kWakeStepUs, [this, name = pop.name, group = pop.group] { waiters_.wake_oldest(name, group, 1); });
}

// Wakes one waiting pop of the group for each partition that has messages or soon will. A pop that is woken
// too early waits again, until the exact time. Entries that are not applied yet can be ignored, because
// applying them wakes pops too.
void PopFlow::wake_ready(const QueueName& name, const std::string& group, std::size_t count_max) {
  const ReadyPartitions ready = ready_partitions(reader_.store(), name, group, log_time_us(), count_max);
  // If the group has a rate or concurrency limit, wake its oldest waiting pop even if nothing is ready. That
  // pop leases messages only if the limits allow it, and otherwise sets its timer again.
  waiters_.wake_oldest(name, group, std::max<std::size_t>(ready.count, ready.paced ? 1 : 0));
  if (ready.next_us && !ready.paced) wake_at(name, *ready.next_us - 2 * kWakeStepUs);
}

void PopFlow::release(const std::string& tenant, const std::string& group, Uuid lease_id,
                      const PopResponse& response) {
  machine::ReleaseCommand body;
  body.group = group;
  body.lease_id = lease_id;
  for (const auto& part : response.parts) body.pids.push_back(part.claim.pid);
  if (body.pids.empty()) return;
  start(submitter_.run_step({tenant, {}, std::move(body)}));
}

void PopFlow::wake(const QueueName& name) {
  for (const PopWaiters::Line& line : waiters_.count_wake(name))
    wake_ready(name, line.group, context_.settings.bounds.woken_pops);
}

void PopFlow::wake_pinned(std::span<const WakeUp> wake_ups) {
  for (const WakeUp& wake_up : wake_ups) {
    const auto mono_us = wake_up.at_us ? std::optional(mono_at(*wake_up.at_us, kMarginUs)) : std::nullopt;
    waiters_.wake_pinned(wake_up, mono_us);
  }
}

bool PopFlow::wake_for(std::span<const Pending> batch) {
  if (waiters_.waiting() == 0) return false;

  // The number of partitions that `batch` pushes to, by tenant and queue.
  std::map<std::pair<std::string_view, std::string_view>, std::size_t> partitions;
  for (const Pending& pending : batch) {
    const machine::PushCommand* push = machine::client_push_of(pending.command);
    if (push == nullptr) continue;
    auto last = partitions.end();  // saves a search of the map, since most pushes have one queue
    for (const machine::PushBatch& pushed : push->batches) {
      if (last == partitions.end() || last->first.second != pushed.queue.view())
        last = partitions.try_emplace({pending.command.tenant, pushed.queue.view()}).first;
      ++last->second;
    }
  }

  bool submitted = false;
  for (const auto& [queue, count] : partitions) {
    const QueueName name{std::string(queue.first), std::string(queue.second)};
    for (const auto& [group, paced] : waiters_.count_wake(name))
      if (!paced)
        submitted |=
            waiters_.wake_oldest(name, group, std::min(count, context_.settings.bounds.woken_pops.get()));
  }
  return submitted;
}

void ExpiryStats::record(const std::string& tenant, const std::string& queue, const std::string& group,
                         const machine::PopClaim& claim) {
  // Expired leases are counted for at most this many consumer groups.
  constexpr std::size_t kGroupsMax = 65'536;
  const std::tuple key{tenant, queue, group};
  const MutexLock lock(mutex_);
  if (counts_.size() >= kGroupsMax && !counts_.contains(key)) return;

  Counts& counts = counts_[key];
  ++counts.all;
  if (claim.expiries < 2) return;
  ++counts.repeated;

  // Log only when the group's count of repeated lease expiries is a power of two, because a group may be
  // stuck on millions of partitions.
  if (!std::has_single_bit(counts.repeated)) return;
  log_.warn("lease_expired_repeatedly", {{"tenant", tenant},
                                         {"queue", queue},
                                         {"group", group},
                                         {"partition", claim.partition.view()},
                                         {"offset", claim.deliver_from},
                                         {"expiries", claim.expiries},
                                         {"group_total", counts.repeated}});
}

std::vector<Health::ExpiredLeases> ExpiryStats::list() const {
  std::vector<Health::ExpiredLeases> out;
  const MutexLock lock(mutex_);
  for (const auto& [key, counts] : counts_) {
    const auto& [tenant, queue, group] = key;
    out.push_back({tenant, queue, group, counts.all, counts.repeated});
  }
  return out;
}

}  // namespace queen::broker
