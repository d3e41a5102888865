// Pop: its parameters, its JSON and binary responses, and releasing the leases of undelivered responses.
#include "api/resources.h"
#include "api/route.h"
#include "base/time_units.h"
#include "query/filter/filter.h"
#include "query/state/state_reads.h"
#include "request/derived_labels.h"

namespace queen::api::pop_routes {
namespace {

using Mode = machine::Subscription::Mode;

constexpr std::uint32_t kPartitionsMax = 64;
constexpr std::uint32_t kBatchDefault = 200;
constexpr std::size_t kConsumerBytesMax = 128;
// How long after its timeout a pop may still wait for the result of an attempt to lease messages. The
// published clients wait five seconds longer than the timeout that they send.
constexpr std::int64_t kAttemptGraceMs = 3000;
// The broker completes a long poll by its deadline. The handler's own deadline is this much later.
constexpr std::int64_t kParkedGraceMs = 250;

struct PinnedQuery {
  std::string consumer_group, consumer, subscription_mode, subscription_from;
  std::string where;
  std::optional<bool> conflation;
  std::optional<std::uint32_t> batch;
  std::optional<std::int64_t> timeout;
  std::int32_t lease_seconds = 0;
  bool commit_on_delivery = false, auto_ack = false, frames = false, wait = false;
  static constexpr std::array kFields{
      field("consumer_group", "Absent or empty selects queue mode."),
      field("consumer",
            "Names this consumer to operators; up to 128 bytes. Defaults to the header Queen-Consumer."),
      field("subscription_mode", "Where a new consumer group starts: new or all."),
      field("subscription_from", "now or an ISO instant; wins over the mode."),
      field("where",
            "The group's filter, such as `data.total >= 50`. Its first pop sets it, and a later one may "
            "repeat it."),
      field("conflation", "Deliver only the newest message of each partition."),
      // The batch is limited to what one ack request can acknowledge.
      field("batch", "Maximum messages across all partitions; 200 by default.").clamp(1, kAcksMax),
      field("timeout",
            "The longest wait with `wait`, and otherwise the deadline; DEFAULT_TIMEOUT by default.")
          .clamp(0, 60'000)
          .in_milliseconds(),
      field("lease_seconds", "0 uses each queue's leaseTime.").range(0, INT32_MAX).in_seconds(),
      field("commit_on_delivery", "Acknowledge messages on delivery, without a lease."),
      field("auto_ack", "The same as commitOnDelivery."),
      field("frames", "Return messages in the binary format, if each is a JSON value alone."),
      field("wait", "Long poll: hold the request until there is a message.")};
};
BOOST_DESCRIBE_STRUCT(PinnedQuery, (),
                      (consumer_group, consumer, subscription_mode, subscription_from, where, conflation,
                       batch, timeout, lease_seconds, commit_on_delivery, auto_ack, frames, wait))
struct UnpinnedQuery : PinnedQuery {
  std::optional<std::uint32_t> partitions;
  static constexpr std::array kFields{
      field("partitions", "Partitions to claim at most; 1 by default.").clamp(1, kPartitionsMax)};
};
BOOST_DESCRIBE_STRUCT(UnpinnedQuery, (PinnedQuery), (partitions))
struct QueueQuery : UnpinnedQuery {
  bool autopilot = false;
  static constexpr std::array kFields{
      field("autopilot", "The broker picks batch and partitions, whichever is not sent.")};
};
BOOST_DESCRIBE_STRUCT(QueueQuery, (UnpinnedQuery), (autopilot))
struct DiscoveryQuery : UnpinnedQuery {
  std::optional<std::string> namespace_, task;
};
BOOST_DESCRIBE_STRUCT(DiscoveryQuery, (UnpinnedQuery), (namespace_, task))

struct Message {
  Uuid id;
  std::string_view transaction_id;
  std::optional<Uuid> trace_id;
  JsonValue data;
  std::optional<std::string_view> producer_sub;
  Instant created_at;
  wire::Digits partition_id;
  std::string_view partition, lease_id, consumer_group;
  std::uint64_t delivery_attempt, offset;
  wire::ContentFields content;
  static constexpr std::array kFields{field("content").flatten()};
};
BOOST_DESCRIBE_STRUCT(Message, (),
                      (id, transaction_id, trace_id, data, content, producer_sub, created_at, partition_id,
                       partition, lease_id, consumer_group, delivery_attempt, offset))
struct Autopilot {
  std::uint32_t partitions, batch;
};
BOOST_DESCRIBE_STRUCT(Autopilot, (), (partitions, batch))
// Written by render_pop().
struct PopResponse {
  bool success;
  std::string_view queue, partition, partition_id, lease_id, consumer_group;
  std::span<const Message> messages;
  std::uint32_t partitions_claimed;
  Omitted<bool> conflation, conflation_conflict, filtered;
  Omitted<Autopilot> autopilot;
};
BOOST_DESCRIBE_STRUCT(PopResponse, (),
                      (success, queue, partition, partition_id, lease_id, consumer_group, messages,
                       partitions_claimed, conflation, conflation_conflict, filtered, autopilot))

// The request fields needed to render the response.
struct PopEcho {
  std::string queue;
  std::optional<std::string> partition;
  std::string group;
  Uuid lease_id;
  bool commit_on_delivery = false;
  bool autopilot = false;  // the broker chose at least one of batch and partitions
  bool frames = false;     // messages are returned in the binary format
  bool filtered = false;   // the request has a filter
};

// Appends a u32 length and then whatever `append_content` appends.
template <class Append>
void append_length_prefixed(Bytes& out, const Append& append_content) {
  append_le<std::uint32_t>(out, 0);
  const std::size_t start = out.size();
  append_content();
  store_le(&out[start - sizeof(std::uint32_t)], static_cast<std::uint32_t>(out.size() - start));
}

void append_wire_frame(Bytes& out, const query::Message& message) {
  constexpr int kHasTraceId = 1, kHasProducer = 2;
  out += static_cast<char>((message.trace_id ? kHasTraceId : 0) | (message.producer_sub ? kHasProducer : 0));
  out += message.id.view();
  if (message.trace_id) out += message.trace_id->view();
  append_sized16(out, message.transaction_id);
  if (message.producer_sub) append_sized16(out, *message.producer_sub);
  if (!message.null_payload) out += message.payload;
}

void append_wire_record(Bytes& out, std::span<const query::Message> messages) {
  append_le<std::uint64_t>(out, messages.front().offset);
  append_le<std::int64_t>(out, messages.front().ts_us);
  append_le(out, static_cast<std::uint32_t>(messages.size()));
  out += '\0';  // uncompressed
  append_length_prefixed(out, [&] {
    for (const query::Message& message : messages)
      append_length_prefixed(out, [&] { append_wire_frame(out, message); });
  });
}

// Appends the number of records, and the records. Each holds consecutive messages with one timestamp.
void append_wire_records(Bytes& out, std::span<const query::Message> messages) {
  const std::size_t start = out.size();
  std::uint32_t records = 0;
  append_le(out, records);
  for (; !messages.empty(); ++records) {
    std::size_t count = 1;
    while (count < messages.size() && messages[count].ts_us == messages[0].ts_us &&
           messages[count].offset == messages[0].offset + count)
      ++count;
    append_wire_record(out, messages.first(count));
    messages = messages.subspan(count);
  }
  store_le(&out[start], records);
}

// Encodes the binary response (docs/formats/wire.md), whose frames differ from those of the queue log.
std::string render_pop_frames(const PopEcho& echo, const broker::PopResponse& result,
                              std::string_view metadata) {
  Bytes out = "QPF1\x01";
  append_sized32(out, metadata);
  append_sized16(out, echo.queue);
  append_sized16(out, echo.commit_on_delivery ? std::string() : echo.lease_id.str());
  append_sized16(out, echo.group);
  append_le(out, static_cast<std::uint32_t>(result.parts.size()));
  for (const auto& [claim, messages, over_budget, key_error] : result.parts) {
    append_le<std::uint64_t>(out, claim.pid.value);
    append_sized16(out, claim.partition);
    append_le<std::uint64_t>(out, claim.deliver_from);
    // The claim has been shortened if not all of its messages were read.
    append_le<std::uint64_t>(out, messages.empty() ? claim.last : messages.back().offset);
    append_le<std::uint32_t>(out, claim.delivery_attempt);
    append_wire_records(out, messages);
  }
  return out;
}

std::size_t message_count(const broker::PopResponse& result) {
  std::size_t count = 0;
  for (const broker::PopPart& part : result.parts) count += part.messages.size();
  return count;
}

// The binary response has no place for a key, headers or a binary value. Its clients also accept JSON.
bool fits_frames(const broker::PopResponse& result) {
  for (const broker::PopPart& part : result.parts)
    for (const query::Message& message : part.messages)
      if (is_extended_payload(message.payload)) return false;
  return true;
}

// Appends the fields that all messages of one claim share.
void append_part_tail(std::string& text, const PopEcho& echo, const machine::PopClaim& claim) {
  text += R"(,"partitionId":")";
  JsonWriter(text).number(claim.pid.value);
  text += R"(","partition":)";
  append_json_string(text, claim.partition);
  text += R"(,"leaseId":")";
  if (!echo.commit_on_delivery) echo.lease_id.append_to(text);
  text += R"(","consumerGroup":)";
  append_json_string(text, echo.group);
  text += R"(,"deliveryAttempt":)";
  JsonWriter(text).number(claim.delivery_attempt);
  text += R"(,"offset":)";
}

void append_message_head(std::string& text, const query::Message& message) {
  text += R"({"id":")";
  message.id.append_to(text);
  text += R"(","transactionId":)";
  append_json_string(text, message.transaction_id);
  text += R"(,"traceId":)";
  if (message.trace_id) {
    JsonWriter(text).uuid(*message.trace_id);
  } else {
    text += "null";
  }
  text += R"(,"data":)";
  if (is_extended_payload(message.payload)) {
    const MessageContent content = MessageContent::of(message.payload);
    wire::append_response_fields(text += content.json(), content);
  } else {
    text += message.null_payload ? "null" : message.payload;
  }
  text += R"(,"producerSub":)";
  if (message.producer_sub) {
    append_json_string(text, *message.producer_sub);
  } else {
    text += "null";
  }
  text += R"(,"createdAt":)";
  JsonWriter(text).instant(message.ts_us);
}

[[gnu::flatten]] void render_popped_messages(std::string& text, const PopEcho& echo,
                                             const broker::PopResponse& result) {
  bool first = true;
  for (const broker::PopPart& part : result.parts) {
    std::size_t tail_at = 0, tail_bytes = 0;  // in `text`, once the first message has it
    for (const query::Message& message : part.messages) {
      if (!first) text += ',';
      first = false;
      append_message_head(text, message);
      if (tail_bytes == 0) {
        tail_at = text.size();
        append_part_tail(text, echo, part.claim);
        tail_bytes = text.size() - tail_at;
      } else {
        text.append(text, tail_at, tail_bytes);
      }
      JsonWriter(text).number(message.offset);
      text += '}';
    }
  }
}

std::size_t rendered_bytes(const PopEcho& echo, const broker::PopResponse& result) {
  constexpr std::size_t kMessageBytes = 420;
  std::size_t bytes = 512;
  for (const broker::PopPart& part : result.parts) {
    const std::size_t names = json_escaped_bytes(part.claim.partition) + json_escaped_bytes(echo.group);
    for (const query::Message& message : part.messages)
      bytes += kMessageBytes + names + message.rendered_bytes();
  }
  return bytes;
}

void write_pop_metadata(JsonWriter& out, const PopEcho& echo, const broker::PopResponse& result) {
  if (result.conflation) out.name("conflation").boolean(true);
  if (result.conflation_conflict) out.name("conflationConflict").boolean(true);
  if (result.filtered || echo.filtered) out.name("filtered").boolean(true);
  if (echo.autopilot) {
    out.name("autopilot").open('{').name("partitions").number(result.partitions_max);
    out.name("batch").number(result.batch).close('}');
  }
}

// Returns 200 with the messages. If there are none, returns 204 unless conflation or a filter must be
// reported.
http::Response render_pop(const PopEcho& echo, const broker::PopResponse& result) {
  const bool empty = message_count(result) == 0;
  const bool has_flags = result.conflation || result.conflation_conflict || result.filtered || echo.filtered;
  if (empty && !has_flags) return {.status = 204};
  if (echo.frames && !empty && fits_frames(result)) {
    std::string metadata;
    JsonWriter out(metadata);
    write_pop_metadata(out.open('{').name("frames").boolean(true), echo, result);
    out.close('}');
    return {200, "application/x-queen-pop", render_pop_frames(echo, result, metadata)};
  }
  http::Response response;
  std::string& text = response.body;
  text.reserve(rendered_bytes(echo, result));
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("queue").text(echo.queue).name("partition");
  if (!empty) {
    out.text(result.parts[0].claim.partition).name("partitionId").digits(result.parts[0].claim.pid.value);
  } else {
    out.text(echo.partition.value_or("")).name("partitionId").text("");
  }
  out.name("leaseId");
  if (empty || echo.commit_on_delivery) {
    out.text("");
  } else {
    out.uuid(echo.lease_id);
  }
  out.name("consumerGroup").text(echo.group).name("messages").open('[');
  render_popped_messages(text, echo, result);
  out.close(']').name("partitionsClaimed").number(empty ? 0 : result.parts.size());
  write_pop_metadata(out, echo, result);
  out.close('}');
  return response;
}

http::Response pop_bad_request(std::string_view text) {
  http::Response response{.status = 400};
  JsonWriter out(response.body);
  out.open('{').name("success").boolean(false).name("error").text(text);
  out.name("code").text(name_of(ErrorCode::bad_request)).name("messages").raw("[]").close('}');
  return response;
}

// Errors: the text for query_error_response().
RequestResult<machine::Subscription> subscription_of(const PinnedQuery& in, Mode fallback) {
  const auto mode = request::subscription_mode(in.subscription_mode, fallback);
  if (!mode) return bad_request("subscriptionMode must be new or all");
  const std::string from = trim(in.subscription_from);
  machine::Subscription out;
  out.mode = from.empty() ? *mode : Mode::timestamp;
  out.from_now = lower_ascii(from) == "now";
  if (from.empty() || out.from_now) return out;
  const auto instant = wire::InstantMs::parse(from);
  if (!instant)
    return bad_request("subscriptionFrom must be now, or an ISO 8601 time such as 2026-01-31T12:00:00Z");
  out.from_us = *instant;
  return out;
}

// Checks the names of a pop, and the combination of its options. Returns the rejection, if any.
std::optional<http::Response> check_pop(const Request& request, const PinnedQuery& in,
                                        const machine::PopCommand& command) {
  if (command.labels && !command.labels->namespace_name && !command.labels->task)
    return pop_bad_request("a discovery pop requires a namespace or a task");
  if (!command.labels && command.queue.empty()) return error_response(bad_request("queue must not be empty"));

  // A pop may create its queue and group, so the names must be valid for storage.
  const std::string_view pinned =
      command.partition ? std::string_view(*command.partition) : std::string_view{};
  if (!is_utf8(command.queue) || !is_utf8(pinned) || !is_utf8(command.group))
    return error_response(bad_request("a name is not UTF-8"));
  if (!request::names_fit(request.tenant, command.queue, pinned, command.group))
    return error_response(request::name_too_long());

  if (command.conflation.value_or(false) && in.consumer_group.empty())
    return pop_bad_request("conflation=true needs a consumerGroup");
  if (command.conflation.value_or(false) && command.commit_on_delivery)
    return pop_bad_request("conflation=true cannot be used with commitOnDelivery or autoAck");
  return std::nullopt;
}

// Returns the filter of a pop that has `where`, as it is stored.
RequestResult<std::string> filter_of(const Request& request, const PinnedQuery& in,
                                     const machine::PopCommand& command) {
  if (command.labels)
    return bad_request("where needs a queue; a pop by label obeys the filters that the group has");
  if (in.consumer_group.empty()) return bad_request("where needs a consumerGroup");
  if (in.conflation.value_or(false)) return bad_request("where cannot be used with conflation");

  const auto filter = query::Filter::parse(in.where);
  if (!filter) return filter.error();
  if (auto refusal = request.broker().queries().state().require_upgrade_complete("where"))
    return *std::move(refusal);
  return filter->json();
}

// Checks a pop against the caller's grants and the tenant's plan. Returns the rejection, if any.
std::optional<http::Response> authorize_pop(Request& request, const PinnedQuery& in,
                                            const machine::PopCommand& command) {
  // If the pop names no queue or no partition, the caller needs a grant for all of them: the planner may pick
  // any, and a lease cannot be filtered afterwards.
  const auto popped = [&](Decision& decision) {
    const Names queue = command.labels ? Names::every() : Names(command.queue);
    decision.require(Action::consume, Resource::queue(queue, command.partition, command.group));
    if (command.partition && (command.conflation.value_or(false) || !command.filter.empty()))
      require_registration(decision, request, command.queue, command.group);
  };
  if (auto refusal = request.authorize(popped)) return error_response(*refusal);

  if (request.policy() == nullptr) return std::nullopt;
  request::RequestSummary summary{.group = {{command.queue, command.group}}, .waits = in.wait};
  if (!command.partition) summary.destinations.push_back({command.queue, {}});
  return request.check_policy(summary);
}

// Completes `command` with what all kinds of pop share, and checks it. Returns the rejection, if any.
std::optional<http::Response> prepare(Request& request, const PinnedQuery& in, machine::PopCommand& command) {
  const auto subscription = subscription_of(in, request.settings().default_subscription);
  if (!subscription) return query_error_response(subscription.error().error);

  command.subscription = *subscription;
  command.group = in.consumer_group.empty() ? machine::kQueueMode : in.consumer_group;
  command.conflation = in.conflation;
  command.batch = in.batch.value_or(kBatchDefault);
  command.lease_seconds = in.lease_seconds;
  command.commit_on_delivery = in.commit_on_delivery || in.auto_ack;
  command.lease_id = request.new_id();
  command.queue_uuid = request.new_id();
  command.group_uuid = request.new_id();

  if (auto rejection = check_pop(request, in, command)) return rejection;
  if (!in.where.empty()) {
    auto filter = filter_of(request, in, command);
    if (!filter) return error_response(filter.error());
    command.filter = *std::move(filter);
  }
  return authorize_pop(request, in, command);
}

IgnoredInput without_effect(const PinnedQuery& in, const machine::PopCommand& command) {
  IgnoredInput ignored;
  // Without a group, delivery always starts at the oldest message.
  if (in.consumer_group.empty() && command.subscription.mode != Mode::all) {
    if (!in.subscription_mode.empty()) ignored.add("query", "subscriptionMode");
    if (!in.subscription_from.empty()) ignored.add("query", "subscriptionFrom");
  }
  if (in.wait && command.labels) ignored.add("query", "wait");
  return ignored;
}

// Returns the callback that releases the lease if the response is not delivered. The callback lives until the
// response has been sent, so it keeps the memory charge of the payloads, but not the payloads themselves.
auto release_on_loss(const Request& request, PopEcho echo, broker::PopResponse claims) {
  for (broker::PopPart& part : claims.parts) part.messages = {};
  claims.read.reset();
  return std::make_shared<http::Undelivered>([weak = std::weak_ptr(request.context), tenant = request.tenant,
                                              echo = std::move(echo), claims = std::move(claims)] {
    // With commitOnDelivery there is no lease, so the messages of a lost response are not redelivered.
    if (const auto context = weak.lock(); context && !echo.commit_on_delivery)
      context->broker.writes().release(tenant, echo.group, echo.lease_id, claims);
  });
}

Reply<PopResponse> respond(Request& request, PopEcho& echo, RequestResult<broker::PopResponse>&& result) {
  if (!result) {
    const auto& [code, reason] = result.error();
    Context& context = *request.context;
    if (code == ErrorCode::encryption_key_missing &&
        context.ignored_warnings.admit(reason, context.deadlines.now_us()))
      context.log.warn(name_of(code), {{"reason", reason}});
    return result.error();
  }
  http::Response response = render_pop(echo, *result);
  response.items = message_count(*result);
  // Replace the broker's charge with the true size. The broker's estimate is far too high for some keys and
  // headers.
  if (response.body.size() >= ResponseBudget::kChargedBytesMin && !fits_frames(*result))
    result->charge = request.settings().responses->charge(response.body.size());
  if (!result->parts.empty())
    response.undelivered = release_on_loss(request, std::move(echo), *std::move(result));
  // If the client has gone, release the lease now. A client that has closed only its sending side would still
  // accept the write, and the response would count as delivered.
  if (request.responder.client_gone()) response.undelivered.reset();
  return response;
}

// Every long poll keeps this frame, so all other work is in ordinary functions. The response is rendered on
// the thread that has read the messages.
Task<Reply<PopResponse>> await_pop(Request& request, Task<RequestResult<broker::PopResponse>> popped,
                                   PopEcho echo, request::Deadlines::Timer timer) {
  auto result = co_await popped;
  timer.reset();
  co_return respond(request, echo, std::move(result));
}

Task<Reply<PopResponse>> reject(http::Response response) {
  co_return response;
}

// The timeout of a long poll limits its wait for messages, not the time that a busy broker takes to look for
// them. A timeout of 0 cannot mean the latter either.
std::int64_t attempt_grace_us(std::int64_t timeout_ms, bool wait) {
  if (!wait && timeout_ms > 0) return 0;
  return (Context::clamp_ms(timeout_ms + kAttemptGraceMs) - Context::clamp_ms(timeout_ms)) * kMsUs;
}

Task<Reply<PopResponse>> pop(Request& request, const PinnedQuery& in, machine::PopCommand command) {
  const std::string_view consumer =
      in.consumer.empty() ? request.http.headers.get("queen-consumer") : in.consumer;
  if (consumer.size() > kConsumerBytesMax || !is_utf8(consumer))
    return reject(pop_bad_request(
        fmt::format("consumer (or Queen-Consumer) must be at most {} bytes of UTF-8", kConsumerBytesMax)));
  if (auto rejection = prepare(request, in, command)) return reject(*std::move(rejection));
  request.report(without_effect(in, command));
  const bool wait = in.wait && !command.labels;
  const bool autopilot = command.autopilot_batch || command.autopilot_partitions;
  PopEcho echo{command.queue,    command.partition,          command.group,
               command.lease_id, command.commit_on_delivery, autopilot,
               in.frames,        !command.filter.empty()};
  if (in.timeout) request.set_timeout_ms(*in.timeout);
  request.timeout_text = kWriteTimeout;
  broker::PopClient client{request.long_poll(), [&request](UniqueFunction<void()> work) {
                             request.responder.post(std::move(work));
                           }};
  client.consumer = {std::string(consumer), request.http.peer_address};
  if (request.http.principal) client.consumer.subject = request.http.principal->subject;
  client.grace_us = attempt_grace_us(in.timeout.value_or(request.settings().default_timeout_ms), wait);
  request::Deadlines::Timer timer =
      request.expire_at(request.deadline_us() + client.grace_us + (wait ? kParkedGraceMs * kMsUs : 0));
  machine::Command complete{request.tenant, request.new_id(), std::move(command)};
  request::withhold_labels(complete, request.rights(), request.broker());
  auto popped =
      request.broker().writes().pop(std::move(complete), wait, request.deadline_us(), std::move(client));
  return await_pop(request, std::move(popped), std::move(echo), std::move(timer));
}

std::uint32_t partitions_max(const UnpinnedQuery& in) {
  return in.partitions.value_or(
      in.conflation.value_or(false) ? std::min(in.batch.value_or(kBatchDefault), kPartitionsMax) : 1);
}

Task<Reply<PopResponse>> pop_queue(Request& request, Query<QueueQuery> in) {
  machine::PopCommand command;
  command.queue = request.param("queue");
  command.partitions_max = partitions_max(in);
  const bool autopilot = in.autopilot && !in.conflation.value_or(false);
  command.autopilot_batch = autopilot && !in.batch;
  command.autopilot_partitions = autopilot && !in.partitions;
  return pop(request, in, std::move(command));
}

// pop_partition() and pop_discovery() validate all parameters of a queue's pop, even those that have no
// effect on them.
Task<Reply<PopResponse>> pop_partition(Request& request) {
  QueueQuery in;
  if (const auto read = read_query(request, in); !read)
    return reject(query_error_response(read.error().error));
  machine::PopCommand command;
  command.queue = request.param("queue");
  command.partition =
      request.param("partition").empty() ? request::kDefaultPartition : request.param("partition");
  command.partitions_max = 1;
  return pop(request, in, std::move(command));
}

Task<Reply<PopResponse>> pop_discovery(Request& request, Query<DiscoveryQuery> in) {
  QueueQuery all;
  if (const auto read = read_query(request, all); !read)
    return reject(query_error_response(read.error().error));
  machine::PopCommand command;
  command.labels = machine::PopLabels{in.namespace_, in.task};
  command.partitions_max = partitions_max(in);
  return pop(request, in, std::move(command));
}

template <auto handler>
Route pop_route(std::string_view pattern, Permission permission) {
  Route out = route<handler>(Method::get, pattern, permission, kInInput, Cost::bounded);
  return out.binary({}, "application/x-queen-pop").responds<void>(204, "Nothing is available.");
}

}  // namespace

std::vector<Route> routes() {
  return {
      pop_route<pop_queue>("/api/v1/pop/queue/:queue", kConsume)
          .unsupported({"query", "partition", "a partition as a parameter; add /partition/NAME to the path"})
          .describe("popQueue", "Lease messages of a queue",
                    "Leases ready partitions and returns their next messages in order. No other consumer of "
                    "the group gets these partitions until the messages are acknowledged or the lease ends.")
          .example({}, R"({"success":true,"queue":"orders","partition":"ada","partitionId":"1",
              "leaseId":"019b6a52-4000-7000-8000-0c1d2e3f4a5b","consumerGroup":"ship","partitionsClaimed":1,
              "messages":[{"id":"019b6a52-3c00-7000-8000-5f1d2c3b4a59","transactionId":"o-1","traceId":null,
                "data":42,"producerSub":null,"createdAt":"2026-01-31T12:00:00.000000Z","partitionId":"1",
                "partition":"ada","leaseId":"019b6a52-4000-7000-8000-0c1d2e3f4a5b","consumerGroup":"ship",
                "deliveryAttempt":1,"offset":0}]})"),
      pop_route<pop_partition>("/api/v1/pop/queue/:queue/partition/:partition", kConsume)
          .query<PinnedQuery>()
          .describe("popPartition", "Lease messages of one partition",
                    "Returns nothing while another consumer of the group holds the partition."),
      pop_route<pop_discovery>("/api/v1/pop", kConsume.unproxied())
          .unsupported({"query", "partition",
                        "a partition in a pop by label; use /api/v1/pop/queue/QUEUE/partition/NAME"})
          .describe("popDiscovery", "Lease messages of the queues that have a label",
                    "Requires `namespace`, `task` or both. It never waits."),
  };
}

}  // namespace queen::api::pop_routes
