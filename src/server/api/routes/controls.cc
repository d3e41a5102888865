// The operator's controls: pauses, holds, freeing a stuck partition, and purging.
#include <algorithm>
#include <iterator>

#include "api/route.h"
#include "query/state/state_reads.h"

namespace queen::api::control_routes {
namespace {

using Unblock = machine::UnblockCommand::Action;

// Says what a call did. Its own line in the audit log has the caller, but no body.
Logger audit_log(const Request& request) {
  return request.context->log.with_target("audit")
      .with_field({"tenant", request.tenant})
      .with_field({"queue", request.param("queue")});
}

// Submits a command that is made of the names in the path.
template <class Command>
Task<RequestResult<typename Command::Outcome>> control(Request& request, Command command) {
  auto error = request.check_path_names();
  if (!error) error = check_unread_body(request);
  if (error) co_return *error;
  co_return co_await request.submit(std::move(command));
}

struct PauseChange {
  std::string_view queue;
  std::optional<std::string_view> consumer_group, partition;
  bool paused, changed;
};
BOOST_DESCRIBE_STRUCT(PauseChange, (), (queue, consumer_group, partition, paused, changed))

template <bool paused>
Task<Reply<PauseChange>> set_paused(Request& request) {
  const machine::PauseCommand command{request.param("queue"), request.find_param("group"),
                                      request.find_param("partition"), paused};
  const auto done = co_await control(request, command);
  if (!done) co_return done.error();
  co_return PauseChange{command.queue, command.group, command.partition, paused, done->changed};
}

struct Pause {
  std::optional<std::string_view> consumer_group, partition;
  Instant paused_at;
};
BOOST_DESCRIBE_STRUCT(Pause, (), (consumer_group, partition, paused_at))
struct PauseList {
  std::vector<Pause> pauses;
};
BOOST_DESCRIBE_STRUCT(PauseList, (), (pauses))

Reply<PauseList> list_pauses(Request& request) {
  if (auto error = request.check_path_names()) return *error;
  const std::string& queue = request.param("queue");
  const auto pauses = request.broker().queries().state().pauses(request.tenant, queue);
  if (!pauses) return RequestError{ErrorCode::not_found, "queue " + queue + " does not exist"};
  PauseList out;
  for (const auto& one : *pauses) out.pauses.push_back({one.group, one.partition, one.at_us});
  return out;
}

struct HoldsQuery {
  std::optional<std::string> consumer_group;
  std::size_t limit = 100;
  static constexpr std::array kFields{field("limit", "The number of holds.").range(1, 1000)};
};
BOOST_DESCRIBE_STRUCT(HoldsQuery, (), (consumer_group, limit))
struct Hold {
  const query::StateReads::Hold& source;
  std::string_view partition = source.partition, consumer_group = source.group;
  std::int64_t offset = source.offset, messages = source.messages;
  bool retained = source.retained;
  std::optional<Instant> held_at{};
  std::optional<std::string_view> error{};
  static constexpr std::array kFields{
      field("offset", "Of the message that has used up its attempts."),
      field("messages", "Those that wait, including that one."),
      field("retained", "false if retention has removed it since. The partition can then only be released.")};
};
BOOST_DESCRIBE_STRUCT(Hold, (), (partition, consumer_group, offset, messages, retained, held_at, error))
struct HoldList {
  std::vector<Hold> holds;
  std::uint64_t total = 0;
  static constexpr std::array kFields{field("total", "Includes the holds beyond the limit.")};
};
BOOST_DESCRIBE_STRUCT(HoldList, (), (holds, total))

Reply<HoldList> list_holds(Request& request, Query<HoldsQuery> in) {
  if (auto error = request.check_path_names()) return *error;
  const std::string& queue = request.param("queue");
  if (auto refusal =
          request.authorize(Action::read, Resource::queue(queue, Names::every(), in.consumer_group)))
    return *refusal;
  const auto found =
      request.broker().queries().state().holds(request.tenant, queue, in.consumer_group, in.limit);
  if (!found) return RequestError{ErrorCode::not_found, "queue " + queue + " does not exist"};
  HoldList out{{}, found->total};
  for (const auto& one : found->first) {
    Hold& hold = out.holds.emplace_back(Hold{one});
    if (one.failure) hold.held_at = one.failure->at;
    if (one.failure && !one.failure->error.empty()) hold.error = one.failure->error;
  }
  return out;
}

machine::UnblockCommand unblock_command(const Request& request, Unblock action) {
  return {request.param("queue"), request.param("partition"), request.param("group"), action};
}

struct ReleaseLease {
  std::optional<Uuid> lease_id;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("lease_id", "Fails with 409 if another lease holds the partition.")};
};
BOOST_DESCRIBE_STRUCT(ReleaseLease, (), (lease_id))
struct LeaseReleased {
  std::string_view queue, partition, consumer_group;
  bool released;
  static constexpr std::array kFields{field("released", "false if there was no lease, retry delay or hold.")};
};
BOOST_DESCRIBE_STRUCT(LeaseReleased, (), (queue, partition, consumer_group, released))

Task<Reply<LeaseReleased>> release(Request& request, OptionalBody<ReleaseLease> in) {
  auto command = unblock_command(request, Unblock::release);
  if (in) command.lease_id = in->lease_id;
  const auto done = co_await control(request, command);
  if (!done) co_return done.error();
  co_return LeaseReleased{command.queue, command.partition, command.group, done->changed};
}

struct SkipHead {
  std::optional<std::int64_t> offset;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("offset", "Fails with 409 if the head message is another one. Makes a retry safe.").range(0)};
};
BOOST_DESCRIBE_STRUCT(SkipHead, (), (offset))
struct DeadLetterHead : SkipHead {
  std::string error;
  static constexpr std::array kFields{
      field("error", "By default, it names the message's last error.").range(0, 4096)};
};
BOOST_DESCRIBE_STRUCT(DeadLetterHead, (SkipHead), (error))
struct HeadSettled {
  std::string_view queue, partition, consumer_group;
  std::int64_t offset;
  std::optional<Uuid> dead_letter_id;
};
BOOST_DESCRIBE_STRUCT(HeadSettled, (), (queue, partition, consumer_group, offset, dead_letter_id))

Task<Reply<HeadSettled>> settle_head(Request& request, Unblock action, DeadLetterHead in) {
  auto command = unblock_command(request, action);
  command.offset = in.offset;
  command.error = std::move(in.error);
  const auto done = co_await control(request, command);
  if (!done) co_return done.error();
  audit_log(request).info(
      done->dlq_id ? "message_dead_lettered" : "message_skipped",
      {{"partition", command.partition}, {"group", command.group}, {"offset", done->offset}});
  co_return HeadSettled{command.queue, command.partition, command.group, done->offset, done->dlq_id};
}

Task<Reply<HeadSettled>> skip(Request& request, OptionalBody<SkipHead> in) {
  return settle_head(request, Unblock::skip, {in.value_or(SkipHead{}), {}});
}

Task<Reply<HeadSettled>> dead_letter(Request& request, OptionalBody<DeadLetterHead> in) {
  return settle_head(request, Unblock::dead_letter, in.value_or(DeadLetterHead{}));
}

struct ForceQuery {
  bool force = false;
  static constexpr std::array kFields{
      field("force", "Also if a sink has not committed the messages. The lake then records them as lost.")};
};
BOOST_DESCRIBE_STRUCT(ForceQuery, (), (force))
struct MessagesRemoved {
  std::string_view queue;
  Omitted<std::string> partition;
  std::uint64_t messages, dead_letters;
};
BOOST_DESCRIBE_STRUCT(MessagesRemoved, (), (queue, partition, messages, dead_letters))

Task<Reply<MessagesRemoved>> purge(Request& request, Query<ForceQuery> in) {
  const machine::PurgeCommand command{request.param("queue"), request.find_param("partition"), in.force};
  const auto done = co_await control(request, command);
  if (!done) co_return done.error();
  audit_log(request).info(command.partition ? "partition_deleted" : "queue_purged",
                          {{"messages", done->messages}, {"dead_letters", done->dead_letters}});
  co_return MessagesRemoved{command.queue, command.partition, done->messages, done->dead_letters};
}

constexpr Touches kManaged = in_path(Action::manage);

std::vector<Route> pause_routes() {
  using enum Method;
  using enum Cost;
  constexpr std::string_view kPause = "Pops get no messages. Pushes, and acks of earlier pops, go on.";
  constexpr std::string_view kResume = "Ends this pause. Other pauses in the queue remain.";
  constexpr std::string_view kTooMany = "The queue has too many pauses.";
  return {
      route<list_pauses>(get, "/api/v1/resources/queues/:queue/pauses", kRead, in_path(Action::read), bounded)
          .consistent()
          .describe("listPauses", "List the pauses in a queue",
                    "One without a group and a partition is that of the queue."),
      route<set_paused<true>>(post, "/api/v1/resources/queues/:queue/pause", kConfigure, kManaged, bounded)
          .describe("pauseQueue", "Pause a queue", kPause),
      route<set_paused<false>>(post, "/api/v1/resources/queues/:queue/resume", kConfigure, kManaged, bounded)
          .describe("resumeQueue", "Resume a queue", kResume),
      route<set_paused<true>>(post, "/api/v1/resources/queues/:queue/partitions/:partition/pause", kConfigure,
                              kManaged, bounded)
          .describe("pausePartition", "Pause a partition for all groups", kPause)
          .responds(409, kTooMany),
      route<set_paused<false>>(post, "/api/v1/resources/queues/:queue/partitions/:partition/resume",
                               kConfigure, kManaged, bounded)
          .describe("resumePartition", "Resume a partition", kResume),
      route<set_paused<true>>(post, "/api/v1/consumer-groups/:group/queues/:queue/pause", kConfigure,
                              kManaged, bounded)
          .describe("pauseGroup", "Pause a group on a queue", kPause)
          .responds(409, kTooMany),
      route<set_paused<false>>(post, "/api/v1/consumer-groups/:group/queues/:queue/resume", kConfigure,
                               kManaged, bounded)
          .describe("resumeGroup", "Resume a group on a queue", kResume),
  };
}

std::vector<Route> stuck_partition_routes() {
  using enum Method;
  using enum Cost;
  constexpr std::string_view kNoHead = "There is no head message, or it is not at `offset`.";
  return {
      route<list_holds>(get, "/api/v1/resources/queues/:queue/holds", kRead, kInInput, scan)
          .consistent()
          .describe("listHolds", "List the held partitions of a queue",
                    "With `onExhausted: hold`, each waits until it is released, or its head message is "
                    "skipped or dead-lettered."),
      route<release>(post, "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/release",
                     kConfigure, kManaged, bounded)
          .describe("releasePartition", "Release a lease or a hold",
                    "Ends the lease, retry delay or hold. An ack with the former lease id is rejected. A "
                    "held message gets all its retries again.")
          .responds(409, "Another lease holds the partition."),
      route<skip>(post, "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/skip", kConfigure,
                  kManaged, bounded)
          .describe("skipHead", "Skip the head message",
                    "Ends the lease, and moves the group past one message.")
          .responds(409, kNoHead),
      route<dead_letter>(post,
                         "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/dead-letter",
                         kConfigure, kManaged, bounded)
          .describe("deadLetterHead", "Dead-letter the head message",
                    "Skips it, and keeps it as a dead letter.")
          .responds(409, kNoHead),
  };
}

std::vector<Route> purge_routes() {
  using enum Method;
  using enum Cost;
  return {
      route<purge>(post, "/api/v1/resources/queues/:queue/purge", kAdminister, kManaged, bounded)
          .describe("purgeQueue", "Purge a queue",
                    "Removes its messages. Options, groups, offsets, timers and dead letters remain.")
          .responds(409, "A sink has not committed the messages."),
      route<purge>(del, "/api/v1/resources/queues/:queue/partitions/:partition", kAdminister, kManaged,
                   bounded)
          .describe("deletePartition", "Delete a partition",
                    "Removes its messages, cursors, dead letters and stream state.")
          .responds(409,
                    "A sink has not committed the messages, or the offsets must not restart: Kafka clients "
                    "rely on them, or the queue has `readBeyondRetention`."),
  };
}

}  // namespace

std::vector<Route> routes() {
  std::vector<Route> all;
  for (const auto part : {pause_routes, stuck_partition_routes, purge_routes})
    std::ranges::move(part(), std::back_inserter(all));
  for (Route& one : all) {
    one.responds(404, "A name in the path does not exist.");
    if (one.method != Method::get) one.unknown_names(UnknownName::reject);
  }
  return all;
}

}  // namespace queen::api::control_routes
