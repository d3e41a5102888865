// What the files of this folder share. Each has the actors of one subject, and a table of them.
#pragma once

#include "sim/mixed/actors.h"
#include "sim/workloads/traffic.h"

namespace queen::sim::actor {

using Ids = std::vector<std::string>;
using RecordKind = MixedModel::Record::Kind;
using Request = MixedModel::Request;

inline constexpr const char* kNamespace = "shop";  // of all queues, if the plan has limits
inline constexpr std::int64_t kTimeoutUs = kSecondUs, kPollUs = 100 * kMsUs;

std::span<const Actor> producers();
std::span<const Actor> consumers();
std::span<const Actor> kafka_clients();
std::span<const Actor> operators();
std::span<const Actor> configurers();
std::span<const Actor> service_clients();
std::span<const Actor> outages();

// These two use queues of their own, which the model does not know.
Task<void> use_filter(Turn turn);
Task<void> use_schedule(Turn turn);

// Submits a command that can do what `request` says.
template <class Body>
Task<std::optional<CallResult<typename Body::Outcome>>> order(Turn turn, Request request, Body body) {
  const std::size_t number = turn.model().began(std::move(request));
  auto result = co_await submit<typename Body::Outcome>(turn.client, std::move(body), kTimeoutUs);
  if (result) turn.model().ended(number);
  turn.client.trace().note("client", "{} got {}", turn.client.endpoint(),
                           result ? name_of(result->code) : "nothing");
  co_return result;
}

// It is a violation if `code` refuses `work` for lack of disk space, memory or quota. Only a volume with no
// byte left may do that, because the log cannot be written.
void require_admitted(const Turn& turn, std::string_view work, ErrorCode code);

// Like order(), for a command that frees a resource.
template <class Body>
Task<std::optional<CallResult<typename Body::Outcome>>> order_removal(Turn turn, std::string_view work,
                                                                      Request request, Body body) {
  auto result = co_await order(turn, std::move(request), std::move(body));
  if (result) require_admitted(turn, work, result->code);
  co_return result;
}

// Waits until `done`, but not for long: other scripts may have made that impossible.
Task<void> await_state(Turn turn, std::function<bool()> done);

// Tells the model of `count` records for the turn's partition, and returns their ids.
Ids new_records(const Turn& turn, RecordKind kind, std::int64_t count);
std::int64_t draw_count(Rng& rng);
// Returns null unless the turn's queue is encrypted, or has been deleted and so may pass that on.
const crypto::PayloadCipher* cipher_for(const Turn& turn);
// `outcome` is null if the push was refused.
void record_push(const Turn& turn, const Ids& ids, const machine::PushOutcome* outcome);

Task<void> seek_to(Turn turn, machine::SeekCommand body, std::int64_t offset);
// Ends a hold, a retry delay or a lease of the turn's group.
Task<void> release_partition(Turn turn);
// Ends the pauses that stop the turn's group in its partition.
Task<void> resume(Turn turn);
// `body` need not name the queue.
Task<void> change_options(Turn turn, machine::ConfigureCommand body);
// Declares the turn's queue as a topic, unless it is declared.
Task<void> create_topic(Turn turn, QueueKind kind);
// Tells the model that a fetch has left out [from, end).
void skip_offsets(const Turn& turn, std::int64_t from, std::int64_t end, std::int64_t began_us);

}  // namespace queen::sim::actor
