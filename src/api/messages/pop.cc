// Pop: parsing, rendering, and releasing the leases of responses that are not delivered.
#include "api/messages/pop.h"

#include <limits>

#include "api/common/message_json.h"
#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "base/text.h"
#include "base/time_units.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using Mode = machine::Subscription::Mode;

constexpr std::int64_t kPartitionsMax = 64;
constexpr std::int64_t kBatchDefault = 200;
// The broker completes a long poll by its timeout. The handler's own deadline is this much later.
constexpr std::int64_t kParkedGraceMs = 250;

http::Response pop_bad_request(std::string_view text) {
  http::Response response;
  response.status = 400;
  JsonWriter out(response.body);
  out.open('{').name("success").boolean(false).name("error").text(text);
  out.name("code").text("bad_request").name("messages").raw("[]").close('}');
  return response;
}

machine::Subscription subscription_of(Query& query, Mode fallback) {
  machine::Subscription out;
  const auto mode = subscription_mode(query.text("subscriptionMode").value_or(""), fallback);
  if (!mode) query.fail("subscriptionMode", "new or all");
  out.mode = mode.value_or(fallback);
  const auto from = query.text("subscriptionFrom");
  if (!from) return out;
  const std::string text = trim(*from);
  if (lower_ascii(text) == "now") {
    out.mode = Mode::timestamp;
    out.from_now = true;
  } else if (const auto instant = parse_iso_micros(text)) {
    // Round down to a whole millisecond, including before 1970.
    const std::int64_t rest = (*instant % kMsUs + kMsUs) % kMsUs;
    out.mode = Mode::timestamp;
    out.from_us = *instant - rest;
  } else if (!text.empty()) {
    query.fail("subscriptionFrom", "now, or an ISO 8601 time such as 2026-01-31T12:00:00Z");
  }
  return out;
}

// A batch is limited to the number of messages that one request can acknowledge.
std::uint32_t clamp_batch(std::int64_t batch) {
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(batch, 1, kAcksMax));
}

enum class PopKind : std::uint8_t { queue, pinned, discovery };
// Reads `batch` and `partitions`. With `autopilot`, the broker chooses whichever of them is absent.
void read_sizes(Query& query, PopKind kind, PopRequest& out) {
  machine::PopCommand& command = out.command;
  const auto batch = query.integer("batch");
  const auto partitions = query.integer("partitions");
  command.batch = clamp_batch(batch.value_or(kBatchDefault));
  const bool conflating = command.conflation.value_or(false);
  const std::int64_t partitions_default = conflating ? command.batch : 1;
  command.partitions_max = static_cast<std::uint32_t>(
      std::clamp<std::int64_t>(partitions.value_or(partitions_default), 1, kPartitionsMax));
  if (kind == PopKind::pinned) command.partitions_max = 1;
  const bool requested = query.boolean("autopilot").value_or(false);
  const bool autopilot = requested && kind == PopKind::queue && !conflating;
  command.autopilot_batch = autopilot && !batch;
  command.autopilot_partitions = autopilot && !partitions;
}

void read_common(Query& query, PopKind kind, const ApiSettings& settings, PopRequest& out) {
  machine::PopCommand& command = out.command;
  command.group = query.non_empty("consumerGroup").value_or(std::string(machine::kQueueMode));
  command.conflation = query.boolean("conflation");
  read_sizes(query, kind, out);
  out.timeout_ms = Context::clamp_ms(query.integer("timeout").value_or(settings.default_timeout_ms));
  command.lease_seconds = static_cast<std::int32_t>(std::clamp<std::int64_t>(
      query.integer("leaseSeconds").value_or(0), 0, std::numeric_limits<std::int32_t>::max()));
  const bool commit = query.boolean("commitOnDelivery").value_or(false);
  const bool auto_ack = query.boolean("autoAck").value_or(false);
  command.commit_on_delivery = commit || auto_ack;
  command.subscription = subscription_of(query, settings.default_subscription);
  out.group_named = query.non_empty("consumerGroup").has_value();
  out.frames = query.boolean("frames").value_or(false);
  // Without a group, delivery always starts at the oldest message.
  if (!out.group_named && command.subscription.mode != Mode::all)
    for (const std::string_view name : {"subscriptionMode", "subscriptionFrom"})
      if (query.non_empty(name)) out.ignored.add("query", name);
}

// Runs the validation shared by all kinds of pop. Returns the error response, if any.
std::optional<http::Response> validate_pop(const PopRequest& request, std::string_view tenant) {
  const machine::PopCommand& command = request.command;
  const std::string_view pinned =
      command.partition ? std::string_view(*command.partition) : std::string_view{};
  // A pop may create its queue and group, so the names must be valid for storage.
  if (!is_utf8(command.queue) || !is_utf8(pinned) || !is_utf8(command.group))
    return request_error_response(bad_request("a name is not UTF-8"));
  if (!names_fit(tenant, command.queue, pinned, command.group))
    return request_error_response(name_too_long());
  if (command.conflation.value_or(false) && !request.group_named)
    return pop_bad_request("conflation=true needs a consumerGroup");
  if (command.conflation.value_or(false) && command.commit_on_delivery)
    return pop_bad_request("conflation=true cannot be used with commitOnDelivery or autoAck");
  return std::nullopt;
}

std::size_t message_count(const broker::PopResponse& result) {
  std::size_t count = 0;
  for (const broker::PopPart& part : result.parts) count += part.messages.messages.size();
  return count;
}

// Renders the fields that all messages of one claim share.
std::string part_tail(const PopEcho& echo, const machine::PopClaim& claim) {
  std::string text;
  text += R"(,"partitionId":")" + std::to_string(claim.pid.value) + R"(","partition":)";
  append_json_string(text, claim.partition);
  text += R"(,"leaseId":")" + (echo.commit_on_delivery ? std::string() : echo.lease_id.str());
  text += R"(","consumerGroup":)";
  append_json_string(text, echo.group);
  text += R"(,"deliveryAttempt":)" + std::to_string(claim.delivery_attempt) + R"(,"offset":)";
  return text;
}

void render_popped_message(std::string& text, const broker::Message& message, std::string_view tail) {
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
  append_payload(text, message);
  text += R"(,"producerSub":)";
  if (message.producer_sub) {
    append_json_string(text, *message.producer_sub);
  } else {
    text += "null";
  }
  text += R"(,"createdAt":)";
  JsonWriter(text).instant(message.ts_us);
  text += tail;
  JsonWriter(text).number(message.offset);
  text += '}';
}

void render_popped_messages(std::string& text, const PopEcho& echo, const broker::PopResponse& result) {
  bool first = true;
  for (const broker::PopPart& part : result.parts) {
    const std::string tail = part_tail(echo, part.claim);
    for (const broker::Message& message : part.messages.messages) {
      if (!first) text += ',';
      first = false;
      render_popped_message(text, message, tail);
    }
  }
}

std::size_t rendered_bytes(const PopEcho& echo, const broker::PopResponse& result) {
  constexpr std::size_t kMessageBytes = 420;
  std::size_t bytes = 512;
  for (const broker::PopPart& part : result.parts)
    for (const broker::Message& message : part.messages.messages)
      bytes += kMessageBytes + message.payload.size() + message.transaction_id.size() +
               part.claim.partition.size() + echo.group.size();
  return bytes;
}

void write_pop_metadata(JsonWriter& out, const PopEcho& echo, const broker::PopResponse& result) {
  if (result.conflation) out.name("conflation").boolean(true);
  if (result.conflation_conflict) out.name("conflationConflict").boolean(true);
  if (echo.autopilot) {
    out.name("autopilot").open('{').name("partitions").number(result.partitions_max);
    out.name("batch").number(result.batch).close('}');
  }
}

// The state of a pop in flight.
struct PopJob {
  PopJob(Deadlines& deadlines, std::unique_ptr<Reply> reply) : pending(deadlines, std::move(reply)) {}
  Pending pending;
  PopEcho echo;
  std::string tenant;
  std::atomic<broker::WriteService::PopId> id = 0;  // 0 until WriteService::pop() returns
  std::atomic<bool> abandoned = false;              // the client disconnected or the deadline expired
};

// Cancels the pop. If it has no id yet, start_pop() sees `abandoned` and cancels it.
void abandon(const SharedContext& context, const std::shared_ptr<PopJob>& job) {
  job->abandoned = true;
  const auto id = job->id.load();
  if (id != 0) context->broker.writes().cancel_pop(id);
}

void release_lease(const SharedContext& context, const PopJob& job, const broker::PopResponse& result) {
  // With commitOnDelivery there is no lease, so the messages of a lost response are not redelivered.
  if (result.parts.empty() || job.echo.commit_on_delivery) return;
  context->broker.writes().release(job.tenant, job.echo.group, job.echo.lease_id, result);
}

// Returns a callback that releases the lease if the response is not delivered. It retains no payloads, but
// their charge, because it lives until the response has been sent.
UniqueFunction<void()> release_callback(const SharedContext& context, const PopJob& job,
                                        const broker::PopResponse& result) {
  broker::PopResponse claims;
  claims.charge = result.charge;
  for (const broker::PopPart& part : result.parts) claims.parts.push_back({part.claim, {}});
  return [context, tenant = job.tenant, group = job.echo.group, lease = job.echo.lease_id,
          commit = job.echo.commit_on_delivery, claims = std::move(claims)] {
    if (!commit) context->broker.writes().release(tenant, group, lease, claims);
  };
}

void finish_pop(const SharedContext& context, const std::shared_ptr<PopJob>& job,
                const broker::RequestResult<broker::PopResponse>& result) {
  const bool owned = job->pending.claim();
  if (result && (!owned || job->pending.client_gone())) release_lease(context, *job, *result);
  if (!owned) return;
  if (!result) {
    const broker::RequestError& error = result.error();
    if (error.code == broker::kKeyMissing &&
        context->ignored_warnings.admit(error.error, context->deadlines.now_us()))
      context->log.warn(error.code, {{"reason", error.error}});
    return job->pending.send(request_error_response(error));
  }
  http::Response response = with_items(render_pop(job->echo, *result), message_count(*result));
  if (!result->parts.empty())
    response.undelivered = std::make_shared<http::Undelivered>(release_callback(context, *job, *result));
  job->pending.send(std::move(response));
}

void start_pop(const SharedContext& context, Inbound& inbound, PopRequest request) {
  report_ignored(*context, inbound.request, inbound.reply, request.ignored);
  auto job = std::make_shared<PopJob>(context->deadlines, std::move(inbound.reply));
  const std::int64_t now = context->clock.wall_us();
  request.command.lease_id = make_uuid_v7(now, context->random);
  request.command.queue_uuid = make_uuid_v7(now, context->random);
  request.command.group_uuid = make_uuid_v7(now, context->random);
  job->echo = echo_of(request);
  job->tenant = inbound.tenant;
  const std::int64_t deadline = context->deadline_us(request.timeout_ms);
  const std::int64_t grace = request.wait ? kParkedGraceMs * kMsUs : 0;
  job->pending.set_deadline(deadline + grace, [context, job] {
    if (job->pending.respond(timeout_response())) abandon(context, job);
  });
  // Register before submitting, because another thread may send the response before pop() returns.
  job->pending.on_disconnect([context, job] { abandon(context, job); });
  machine::Command command{inbound.tenant, make_uuid_v7(now, context->random), std::move(request.command)};
  const auto id =
      context->broker.writes().pop(std::move(command), request.wait, deadline,
                                   [context, job](const broker::RequestResult<broker::PopResponse>& result) {
                                     finish_pop(context, job, result);
                                   });
  job->id = id;
  if (job->abandoned) context->broker.writes().cancel_pop(id);
}

void handle_pop(const SharedContext& context, Inbound inbound, std::optional<std::string> partition) {
  Query query([&request = inbound.request](std::string_view name) { return request.query_value(name); });
  auto parsed = parse_pop(std::move(query), inbound.request.params[0], std::move(partition), inbound.tenant,
                          context->settings);
  if (!parsed) return inbound.reply->send(std::move(parsed).error());
  if (policy_of(inbound.request) != nullptr) {
    RequestSummary summary{.group = RequestSummary::Group{parsed->command.queue, parsed->command.group},
                           .waits = parsed->wait};
    if (!parsed->command.partition) summary.destinations.push_back({parsed->command.queue, {}});
    if (!passes_policy(inbound, summary)) return;
  }
  start_pop(context, inbound, *std::move(parsed));
}

}  // namespace

PopParse parse_pop(Query query, std::string queue, std::optional<std::string> partition,
                   std::string_view tenant, const ApiSettings& settings) {
  PopRequest out;
  machine::PopCommand& command = out.command;
  command.queue = std::move(queue);
  command.partition = std::move(partition);
  read_common(query, command.partition ? PopKind::pinned : PopKind::queue, settings, out);
  out.wait = query.boolean("wait").value_or(false);
  if (!query.error().empty()) return tl::unexpected(query_error_response(query.error()));
  if (command.queue.empty())
    return tl::unexpected(request_error_response(bad_request("queue must not be empty")));
  if (auto error = validate_pop(out, tenant)) return tl::unexpected(*std::move(error));
  return out;
}

PopParse parse_discovery(Query query, std::string_view tenant, const ApiSettings& settings) {
  PopRequest out;
  machine::PopCommand& command = out.command;
  command.labels = machine::PopLabels{query.non_empty("namespace"), query.non_empty("task")};
  read_common(query, PopKind::discovery, settings, out);
  if (query.boolean("wait").value_or(false)) out.ignored.add("query", "wait");
  if (!query.error().empty()) return tl::unexpected(query_error_response(query.error()));
  if (!command.labels->namespace_name && !command.labels->task)
    return tl::unexpected(pop_bad_request("a discovery pop requires a namespace or a task"));
  if (auto error = validate_pop(out, tenant)) return tl::unexpected(*std::move(error));
  return out;
}

PopEcho echo_of(const PopRequest& request) {
  const machine::PopCommand& command = request.command;
  return {
      command.queue,    command.partition,          command.group,
      command.lease_id, command.commit_on_delivery, command.autopilot_batch || command.autopilot_partitions,
      request.frames};
}

http::Response render_pop(const PopEcho& echo, const broker::PopResponse& result) {
  const bool empty = message_count(result) == 0;
  http::Response response;
  if (empty && !result.conflation && !result.conflation_conflict) {
    response.status = 204;
    return response;
  }
  if (echo.frames && !empty) {
    std::string metadata;
    JsonWriter out(metadata);
    write_pop_metadata(out.open('{').name("frames").boolean(true), echo, result);
    out.close('}');
    response.content_type = "application/x-queen-pop";
    response.body = render_pop_frames(echo, result, metadata);
    return response;
  }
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

void handle_pop_discovery(const SharedContext& context, Inbound inbound) {
  Query query([&request = inbound.request](std::string_view name) { return request.query_value(name); });
  auto parsed = parse_discovery(std::move(query), inbound.tenant, context->settings);
  if (!parsed) return inbound.reply->send(std::move(parsed).error());
  start_pop(context, inbound, *std::move(parsed));
}

void handle_pop_queue(const SharedContext& context, Inbound inbound) {
  handle_pop(context, std::move(inbound), std::nullopt);
}

void handle_pop_partition(const SharedContext& context, Inbound inbound) {
  std::string partition = inbound.request.params[1];
  if (partition.empty()) partition = kDefaultPartition;
  handle_pop(context, std::move(inbound), std::move(partition));
}

}  // namespace queen::api
