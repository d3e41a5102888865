// Lists, summarizes, deletes and replays dead letters.
#include "query/browse/dead_letters.h"

#include "api/decoding.h"
#include "api/resources.h"
#include "api/routes/operations.h"
#include "api/routes/views.h"
#include "crypto/envelope.h"
#include "machine/model/dead_letter_copy.h"
#include "request/topic_placement.h"

namespace queen::api::dead_letter_routes {
namespace {

constexpr std::size_t kSignaturesMax = 8;

const query::DeadLetters& dead_letters(const Request& request) {
  return request.broker().admin().dead_letters();
}

// Returns the dead letters of the message that the path names.
query::DeadLetters::OfMessage of_message(const Request& request) {
  auto found = dead_letters(request).of_message(request.tenant, request.param("partitionId"),
                                                request.param("transactionId"));
  return std::move(found).value_or(query::DeadLetters::OfMessage{});
}

struct ListQuery : PageQuery<100> {
  std::optional<std::string> queue, consumer_group, partition, signature;
  std::optional<InstantMs> from, to;
  static constexpr std::array kFields{field("queue", "Only dead letters of this queue."),
                                      field("consumer_group", "Only this consumer group."),
                                      field("partition", "Only from partitions with this name."),
                                      field("signature", "Only errors with this text of `dlq-signatures`."),
                                      field("from", "Failed at or after this time."),
                                      field("to", "Failed at or before this time.")};
};
BOOST_DESCRIBE_STRUCT(ListQuery, (PageQuery<100>), (queue, consumer_group, partition, signature, from, to))

struct DeadLetter {
  const query::DeadLetter& source;
  Uuid id = source.id;
  std::string_view queue = source.queue;
  std::optional<std::string_view> partition = source.partition;
  wire::Digits partition_id = source.row.pid.value;
  Instant created_at = source.row.failed_at;
  std::string_view consumer_group = source.row.group;
  std::int64_t offset = source.row.offset;
  std::optional<Uuid> message_id = source.row.message_id;
  Omitted<bool> payload_available = only_if(source.key_error.has_value(), false);
  std::string_view transaction_id = source.row.transaction_id;
  JsonValue data = wire::raw(MessageContent::of(source.row.payload).json()), payload = data;
  wire::ContentFields content = wire::ContentFields::of(MessageContent::of(source.row.payload));
  std::string_view error_message = source.row.error;
  std::uint32_t retry_count = source.row.retry_count;
  Instant failed_at = created_at;
  DecodedFields decoding{};
  static constexpr std::array kFields{
      field("offset", "-1 for a timer."), field("content").flatten(), field("decoding").flatten(),
      field("payload_available", "Present, as false, if this node lacks the encryption key.")};
};
BOOST_DESCRIBE_STRUCT(DeadLetter, (),
                      (id, queue, partition, partition_id, created_at, consumer_group, offset, message_id,
                       payload_available, transaction_id, data, payload, content, decoding, error_message,
                       retry_count, failed_at))
struct DeadLetterPage {
  std::vector<DeadLetter> messages;
  std::uint64_t total;
  Pagination pagination;
};
BOOST_DESCRIBE_STRUCT(DeadLetterPage, (), (messages, total, pagination))

Reply<DeadLetterPage> list(Request& request, Query<ListQuery> in) {
  query::DeadLetterFilter filter{in.queue, in.consumer_group, in.partition};
  if (in.from) filter.from_us = in.from->us;
  if (in.to) filter.to_us = in.to->us + kMsUs - 1;  // includes that whole millisecond
  if (in.signature)
    filter.error = [&in](std::string_view error) { return query::error_signature(error) == in.signature; };
  const auto page = dead_letters(request).page(request.tenant, filter, in.range(request));
  for (const query::DeadLetter& one : page.dead_letters)
    if (one.key_error && in.queue) return *one.key_error;
  DeadLetterPage out{views_of<DeadLetter>(page.dead_letters), page.total, {}};
  PageDecoder decoder(request);
  for (DeadLetter& one : out.messages)
    one.decoding = decoder.decode(one.source.queue, MessageContent::of(one.source.row.payload));
  out.pagination = in.paginate(request, out.messages, page.ended_early);
  return out;
}

struct SignaturesQuery {
  std::string queue;
  std::size_t limit = 200;
  static constexpr std::array kFields{
      field("queue", "The queue of the dead letters.").required("queue required"),
      field("limit", "The number of recent dead letters to sample.").clamp(1, 1000)};
};
BOOST_DESCRIBE_STRUCT(SignaturesQuery, (), (queue, limit))

struct CountByRetries {
  std::uint64_t retry_count, n;
};
BOOST_DESCRIBE_STRUCT(CountByRetries, (), (retry_count, n))
struct CountByGroup {
  std::string_view group;
  std::uint64_t n;
};
BOOST_DESCRIBE_STRUCT(CountByGroup, (), (group, n))
struct CountBySignature {
  std::string_view text;
  std::uint64_t n;
  Decimal share;
};
BOOST_DESCRIBE_STRUCT(CountBySignature, (), (text, n, share))
struct CountByDay {
  std::string_view day;
  std::uint64_t n;
};
BOOST_DESCRIBE_STRUCT(CountByDay, (), (day, n))
struct DeadLetterSignatures {
  std::string queue;
  std::uint64_t rows_now, sample;
  std::vector<CountByRetries> retry_counts{};
  std::vector<CountByGroup> groups{};
  std::optional<InstantSeconds> oldest{}, newest{};
  std::uint64_t avg_bytes = 0;
  std::vector<CountBySignature> signatures{};
  std::vector<CountByDay> by_day{};
};
BOOST_DESCRIBE_STRUCT(DeadLetterSignatures, (),
                      (queue, rows_now, sample, retry_counts, groups, oldest, newest, avg_bytes, signatures,
                       by_day))

Reply<DeadLetterSignatures> summarize(Request& request) {
  SignaturesQuery in;
  if (const auto parsed = read_query(request, in); !parsed) {
    const wire::ReadError& error = parsed.error();
    return error.fault == wire::Fault::missing ? json_response(400, ErrorBody{error.error})
                                               : query_error_response(error.error);
  }
  const PageQuery<100> newest{.limit = in.limit};
  const auto page = dead_letters(request).page(request.tenant, {in.queue, {}}, newest.range(request));
  DeadLetterSignatures out{to_valid_utf8(in.queue), page.total, page.dead_letters.size()};
  if (out.sample == 0) return out;

  std::map<std::uint32_t, std::uint64_t> retries;
  std::map<std::string, std::uint64_t> groups, texts, days;
  std::uint64_t bytes = 0;
  for (const query::DeadLetter& one : page.dead_letters) {
    const std::string failed_at = iso_micros(one.row.failed_at);
    ++retries[one.row.retry_count];
    ++groups[one.row.group];
    ++texts[query::error_signature(one.row.error)];
    ++days[failed_at.substr(0, failed_at.find('T'))];
    bytes += one.row.payload.size();
  }
  out.oldest = page.dead_letters.back().row.failed_at;
  out.newest = page.dead_letters.front().row.failed_at;
  out.avg_bytes = bytes / out.sample;
  for (const auto& [count, n] : retries) out.retry_counts.push_back({count, n});
  for (const auto& [group, n] : groups) out.groups.push_back({group, n});
  for (const auto& [day, n] : days) out.by_day.push_back({day, n});
  for (const auto& [text, n] : texts) out.signatures.push_back({text, n, average(n, out.sample)});
  std::ranges::stable_sort(out.signatures, std::greater<>(), &CountBySignature::n);
  out.signatures.resize(std::min(out.signatures.size(), kSignaturesMax));
  return out;
}

// Returns the number removed. Submits no command if there are none.
Task<RequestResult<std::uint64_t>> remove_all(Request& request, std::string queue, std::vector<Uuid> ids) {
  if (ids.empty()) co_return 0U;
  machine::DeadLetterDeleteCommand command{std::move(queue), std::move(ids)};
  const auto outcome = co_await request.submit(std::move(command));
  if (!outcome) co_return outcome.error();
  co_return outcome->removed;
}

struct PurgeQuery {
  std::string queue;
  std::optional<std::string> consumer_group;
  static constexpr std::array kFields{
      field("queue", "The queue of the dead letters.").required("queue is required"),
      field("consumer_group", "Only this consumer group.")};
};
BOOST_DESCRIBE_STRUCT(PurgeQuery, (), (queue, consumer_group))
struct DeadLettersPurged {
  bool success;
  std::string_view queue;
  std::optional<std::string_view> consumer_group;
  std::uint64_t deleted;
};
BOOST_DESCRIBE_STRUCT(DeadLettersPurged, (), (success, queue, consumer_group, deleted))

Task<Reply<DeadLettersPurged>> purge(Request& request) {
  PurgeQuery in;
  if (const auto parsed = read_query(request, in); !parsed)
    co_return json_response(400, Failure{.error = parsed.error().error,
                                         .message = "set the queue parameter to the queue to purge"});
  if (!is_utf8(in.queue) || !is_utf8(in.consumer_group.value_or("")))
    co_return bad_request("queue and consumerGroup must be UTF-8");
  if (auto refusal =
          request.authorize(Action::manage, Resource::queue(in.queue, Names::every(), in.consumer_group)))
    co_return *refusal;
  auto ids = dead_letters(request).of_queue(request.tenant, in.queue, in.consumer_group);
  const auto removed = co_await remove_all(request, in.queue, std::move(ids));
  if (!removed) co_return removed.error();
  co_return DeadLettersPurged{true, in.queue, in.consumer_group, *removed};
}

struct MessageDeleted {
  bool success;
  std::string partition_id, transaction_id;
  Omitted<std::uint64_t> deleted;
  Omitted<std::string_view> error{}, message{};
};
BOOST_DESCRIBE_STRUCT(MessageDeleted, (), (success, partition_id, transaction_id, deleted, error, message))

Task<Reply<MessageDeleted>> delete_message(Request& request) {
  if (auto refusal = authorize_partition(request, Action::manage, request.param("partitionId")))
    co_return *refusal;
  const auto found = of_message(request);
  const auto removed = co_await remove_all(request, found.queue, found.ids);
  if (!removed) co_return removed.error();
  MessageDeleted out{*removed > 0, to_valid_utf8(request.param("partitionId")),
                     to_valid_utf8(request.param("transactionId")), only_if(*removed > 0, *removed)};
  if (out.success) co_return out;
  out.error = "Message not found";
  out.message = "the message has no dead letter; only dead letters can be deleted";
  co_return json_response(404, out);
}

struct ReplayTarget {
  std::optional<std::string> queue, partition;
  static constexpr std::array kFields{field("queue", "Not empty. Defaults to the original queue."),
                                      field("partition", "Not empty. Defaults to the original partition.")};
};
BOOST_DESCRIBE_STRUCT(ReplayTarget, (), (queue, partition))

struct ReplayedCopy {
  int index = 0;
  Uuid message_id{};
  std::string transaction_id, queue_name;
  std::string_view status{};
  std::uint64_t offset = 0;
  static constexpr bool kSnakeCase = true;
  static constexpr std::array kFields{field("queue_name").named("queueName")};
};
BOOST_DESCRIBE_STRUCT(ReplayedCopy, (), (index, message_id, transaction_id, queue_name, status, offset))
struct Replayed {
  const query::DeadLetter& source;
  const ReplayTarget& target;
  bool success = true;
  std::string_view result{};
  std::string queue = target.queue.value_or(source.queue);
  std::string partition =
      target.partition.value_or(source.partition.value_or(std::string(request::kDefaultPartition)));
  std::string_view consumer_group = source.row.group;
  Uuid dlq_id = source.id;
  std::string_view original_transaction_id = source.row.transaction_id;
  ReplayedCopy replayed_as{.transaction_id = std::string(machine::kDeadLetterCopyPrefix) + source.id.str(),
                           .queue_name = queue};
  bool dlq_row_removed = false;
  static constexpr std::array kFields{field("result", "moved, or duplicate if the copy exists already.")};
};
BOOST_DESCRIBE_STRUCT(Replayed, (),
                      (success, result, queue, partition, consumer_group, dlq_id, original_transaction_id,
                       replayed_as, dlq_row_removed))
struct ReplayConflict {
  bool success = false;
  std::string_view error, reason;
  bool dlq_row_removed = false;
};
BOOST_DESCRIBE_STRUCT(ReplayConflict, (), (success, error, reason, dlq_row_removed))

http::Response gone() {
  return json_response(404, Failure{.result = "gone", .error = "Message not found"});
}

http::Response conflict(std::string_view reason, std::string_view error) {
  return json_response(409, ReplayConflict{.error = error, .reason = reason});
}

http::Response replay_error(const RequestError& error) {
  if (http_status(error.code) != 400) return error_response(error);
  return json_response(400, Failure{.error = error.error, .code = error.code});
}

// Dead-lettered timers cannot be replayed: the copy would be rejected for the same reason as the timer, and
// the stored payload may differ from the scheduled one.
bool was_timer(const query::DeadLetter& dead_letter) {
  return dead_letter.row.offset < 0;
}

// Whether the payload is the envelope of a lost key. A copy would stay ciphertext even if the key is found.
bool has_lost_key(const Context& context, const query::DeadLetter& dead_letter) {
  JsonValue value;
  if (!dead_letter.stored_encrypted || !JsonScanner(dead_letter.row.payload).value(value)) return false;
  const auto envelope = string_of(value);
  const auto key_id = envelope ? crypto::key_id_of(*envelope) : std::nullopt;
  return key_id && context.encryption_keys().state_of(*key_id) == query::KeyState::lost;
}

// Several groups may have dead-lettered the same message. Returns the oldest dead letter, skipping
// dead-lettered timers with the same id.
std::optional<query::DeadLetter> find_by_message(const Request& request) {
  std::optional<query::DeadLetter> found;
  for (const Uuid& id : of_message(request).ids) {
    if (auto one = dead_letters(request).by_id(request.tenant, id)) found = std::move(one);
    if (found && !was_timer(*found)) break;
  }
  return found;
}

std::optional<query::DeadLetter> find_by_id(const Request& request) {
  const auto id = Uuid::parse(request.param("id"));
  return id ? dead_letters(request).by_id(request.tenant, *id) : std::nullopt;
}

std::optional<RequestError> authorize_source(const Request& request,
                                             const std::optional<query::DeadLetter>& found) {
  const auto id = request.find_param("id");
  if (!id) return authorize_partition(request, Action::manage, request.param("partitionId"));
  std::optional<Resource> source;
  if (found) source = Resource::queue(found->queue, found->partition, found->row.group);
  return request.authorize(
      [&](Decision& decision) { decision.require_by_id(Action::manage, source, "dead letter", *id); });
}

// Requires the grants for a replay. Every group gets the copy. A copy in another queue or partition also
// reaches callers who may not read the original, so moving it requires the right to read the original.
void require_target(Decision& decision, const Request& request, const Replayed& replay) {
  const query::DeadLetter& source = replay.source;
  const bool moves = replay.queue != source.queue || replay.partition != source.partition;
  if (moves) decision.require(Action::read, Resource::messages(source.queue, source.partition));
  if (!moves && decision.rights().allows(Action::manage, Resource::queue(replay.queue, replay.partition)))
    return;

  broker::PushItem copy;
  copy.queue = replay.queue;
  copy.partition = replay.partition;
  copy.payload = source.row.payload;
  require(decision, request, std::span<const broker::PushItem>(&copy, 1));
}

std::optional<http::Response> check_replay(const Request& request, const Replayed& replay) {
  const query::DeadLetter& dead_letter = replay.source;
  if (was_timer(dead_letter))
    return conflict("timer_dead_letter", "a dead-lettered timer cannot be replayed; schedule it again");
  if (!request::names_fit(request.tenant, replay.queue, replay.partition))
    return error_response(request::name_too_long());
  if (dead_letter.key_error) return error_response(*dead_letter.key_error);
  if (has_lost_key(*request.context, dead_letter))
    return conflict("encryption_key_lost",
                    "the key of the dead letter is lost; restore the key, or delete the dead letter");
  request::RequestSummary summary;
  summary.add_message({replay.queue, replay.partition}, dead_letter.row.payload.size());
  if (auto rejection = request.check_policy(summary)) return rejection;
  if (dead_letter.stored_encrypted && request.settings().cipher == nullptr)
    return conflict("encryption_required", "the dead letter is encrypted, and this node has no key");
  return std::nullopt;
}

// Returns the payload with exactly one kReplayHeader. The copy of a copy still names the first message.
Bytes with_original_id(const store::DeadLetterRow& row) {
  MessageContent content = MessageContent::of(row.payload);
  MessageHeader original{kReplayHeader, row.transaction_id};
  Bytes headers;
  for (const MessageHeader header : content.headers) {
    if (header.name != kReplayHeader)
      append_header(headers, header);
    else if (row.transaction_id.starts_with(machine::kDeadLetterCopyPrefix))
      original = header;
  }
  append_header(headers, original);
  content.headers = {headers};
  return content.encode();
}

// Encodes the copy, whose producer is the caller, and notes its id in `replay`.
machine::DeadLetterReplayCommand prepare(const Request& request, Replayed& replay) {
  const query::DeadLetter& dead_letter = replay.source;
  broker::PushItem item;
  item.queue = replay.queue;
  item.partition = replay.partition;
  const Bytes payload = with_original_id(dead_letter.row);
  item.null_payload = payload == "null";
  if (!item.null_payload) item.payload = payload;
  item.transaction_id = replay.replayed_as.transaction_id;
  broker::PayloadEncryptor encryptor = request.context->encryptor_for(request.tenant);
  if (dead_letter.stored_encrypted) encryptor.encrypt_for_all_queues();
  auto push = broker::encode_push({&item, 1}, request.context->encode_options(encryptor, request.producer()));
  replay.replayed_as.message_id = push.places.at(0).id;
  return {dead_letter.queue, dead_letter.id, std::move(push.command)};
}

Task<RequestResult<machine::DeadLetterReplayOutcome>> submit_copy(Request& request, Replayed& replay) {
  // The copy of an encrypted message is encrypted even if its queue is not. The planner checks the key only
  // for encrypted queues, so activate it here.
  if (replay.source.stored_encrypted)
    if (const auto active = co_await request.activate_key(); !active) co_return active.error();
  const auto command = [&] { return request.command(prepare(request, replay)); };
  co_return co_await submit_encrypting<machine::DeadLetterReplayOutcome>(request, command);
}

Task<Reply<Replayed>> replay_dead_letter(Request& request, OptionalBody<ReplayTarget> in) {
  using Verdict = machine::DeadLetterReplayOutcome::Verdict;
  const ReplayTarget target = in.value_or(ReplayTarget{});
  if (target.queue == "") co_return bad_request("queue must not be empty");
  if (target.partition == "") co_return bad_request("partition must not be empty");
  const auto dead_letter = request.find_param("id") ? find_by_id(request) : find_by_message(request);
  if (auto refusal = authorize_source(request, dead_letter)) co_return *refusal;
  if (!dead_letter) co_return gone();
  Replayed out{*dead_letter, target};
  request::TopicPlacement placement(request.broker().queries().state().rows(), request.tenant);
  if (auto placed = placement.partition_for(out.queue, out.partition, dead_letter->row.payload))
    out.partition = *std::move(placed);
  if (auto refusal = request.authorize([&](Decision& decision) { require_target(decision, request, out); }))
    co_return *refusal;
  if (auto rejection = check_replay(request, out)) co_return *std::move(rejection);

  const auto outcome = co_await submit_copy(request, out);
  if (!outcome && http_status(outcome.error().code) == 400)
    co_return conflict(name_of(outcome.error().code), outcome.error().error);
  if (!outcome) co_return outcome.error();
  if (outcome->verdict == Verdict::gone) co_return gone();
  const bool moved = outcome->verdict == Verdict::moved;
  out.result = moved ? "moved" : "duplicate";
  out.dlq_row_removed = moved;
  out.replayed_as.status = moved ? "queued" : "duplicate";
  out.replayed_as.offset = outcome->offset;
  if (!moved) out.replayed_as.message_id = {};
  co_return json_response(200, out, moved ? 1 : 0);
}

Route replay_route(std::string_view pattern) {
  constexpr auto kReplay = Permission(Access::read_write, Scope::queue_admin, Operation::push).growing();
  return route<replay_dead_letter>(Method::post, pattern, kReplay, kInInput, Cost::scan)
      .consistent()
      .errors(replay_error)
      .example(R"({"queue":"orders-repair"})", {})
      .responds<Failure>(404, "No such dead letter.")
      .responds<ReplayConflict>(409, "The replay was rejected, and the dead letter remains.");
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  return {
      route<list>(get, "/api/v1/dlq", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("listDeadLetters", "List dead letters", "Returns a page with payloads, newest first."),
      route<summarize>(get, "/api/v1/analytics/dlq-signatures", kRead, kInVisibleQueues, scan)
          .query<SignaturesQuery>()
          .describe("deadLetterSignatures", "Summarize dead letters",
                    "Counts the newest by group, retries, day, and error without its numbers and ids."),
      route<purge>(del, "/api/v1/dlq", kAdminister, kInInput, scan)
          .consistent()
          .query<PurgeQuery>()
          .describe("purgeDeadLetters", "Delete a queue's dead letters",
                    "Many are deleted in steps, which an error does not undo.")
          .example({}, R"({"success":true,"queue":"orders","consumerGroup":null,"deleted":3})"),
      route<delete_message>(del, "/api/v1/messages/:partitionId/:transactionId", kConfigure, kInInput, scan)
          .consistent()
          .describe("deleteMessage", "Delete the dead letters of a message",
                    "Deletes those of all groups. The message stays in its partition.")
          .responds<MessageDeleted>(404, "The message has no dead letter."),
      replay_route("/api/v1/dlq/:id/replay")
          .describe("replayDeadLetter", "Replay a dead letter",
                    "Appends a copy of the message and removes the dead letter, atomically. The copy's "
                    "header `queen-original-transaction-id` names the original."),
      replay_route("/api/v1/messages/:partitionId/:transactionId/retry")
          .describe("retryMessage", "Replay a message's dead letter",
                    "If several groups have dead-lettered it, each call replays the oldest."),
  };
}

}  // namespace queen::api::dead_letter_routes
