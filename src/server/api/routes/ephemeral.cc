// Ephemeral queues, whose messages are only in memory.
#include "api/messages.h"
#include "base/time_units.h"
#include "broker/quota/held_memory.h"
#include "ephemeral/message_id.h"

namespace queen::api::ephemeral_routes {
namespace {

using QueueAction = ephemeral::QueueCall::Action;

RequestError invalid(std::string what) {
  return {ErrorCode::ephemeral_bad_request, std::move(what)};
}

http::Response ephemeral_error_response(const RequestError& error) {
  return error_response(error.code == ErrorCode::bad_body ? invalid("the body must be a JSON object")
                                                          : error);
}

std::optional<RequestError> check_name(std::string_view what, std::string_view name) {
  constexpr std::size_t kBytesMax = 512;
  const auto is_control = [](unsigned char c) { return c < 0x20 || c == 0x7F; };
  if (name.empty()) return invalid(fmt::format("{} must not be empty", what));
  if (name.size() > kBytesMax) return invalid(fmt::format("{} must be at most {} bytes", what, kBytesMax));
  if (std::ranges::any_of(name, is_control))
    return invalid(fmt::format("{} must have no control characters", what));
  if (!is_utf8(name)) return invalid(fmt::format("{} must be UTF-8", what));
  return std::nullopt;
}

// Checks the operator's switch, the tenant's grant and, for pushed `messages`, its rate.
std::optional<http::Response> check_limiter(const Request& request, std::int64_t messages = 0) {
  const auto denied = request.context->limiter.ephemeral(request.tenant, messages);
  if (!denied) return std::nullopt;
  const std::string body = JsonObject().text("error", denied->detail).text("code", denied->error).str();
  return with_retry_after(text_response(status_of(*denied), body), denied->retry_after_s);
}

// Without a quota, a tenant of the proxy gets its plan's number of queues and an eighth of the node's memory.
// No tenant gets more memory than its account has left.
ephemeral::TenantQuota quota_of(const Request& request) {
  constexpr std::int64_t kSharesOfNode = 8, kLowestLimit = 1;  // 0 is unlimited
  ephemeral::TenantQuota out;
  auto memory = request.broker().admin().held_memory().ephemeral_bytes_max(request.tenant);
  if (const auto row = request.context->limiter.quota(store::QuotaKind::ephemeral, request.tenant)) {
    out = {row->max_bytes, row->max_queues};
  } else if (request.policy() != nullptr) {
    if (const auto queues = request.policy()->queues_max)
      out.queues = std::max(static_cast<std::int64_t>(*queues), kLowestLimit);
    memory =
        std::min(memory.value_or(INT64_MAX), request.settings().ephemeral.node_bytes_max / kSharesOfNode);
  }
  if (memory) out.memory_bytes = std::max(*memory, kLowestLimit);
  return out;
}

constexpr wire::Rule list_field(std::string_view member, std::string_view element_error) {
  return field(member)
      .required()
      .range(0, 10'000)
      .range_error("at most 10000 {} per call")
      .element_error(element_error);
}

struct EphemeralQueueName {
  static constexpr ErrorCode kCode = ErrorCode::ephemeral_bad_request;
  std::string queue;
  static constexpr std::array kFields{
      field("queue", "1 to 512 bytes without control characters.").required()};
};
BOOST_DESCRIBE_STRUCT(EphemeralQueueName, (), (queue))

struct EphemeralGroupName {
  std::string group{ephemeral::kSharedGroup};
  static constexpr std::array kFields{field("group", "Requests without a consumer group share one cursor.")};
};
BOOST_DESCRIBE_STRUCT(EphemeralGroupName, (), (group))

struct EphemeralPayload : wire::ContentInput {
  static constexpr std::string_view kError = "a message must be an object with a payload";
  JsonValue payload;
  static constexpr std::array kFields{
      field("payload", "Kept byte for byte. Required without payloadBase64.")};
};
BOOST_DESCRIBE_STRUCT(EphemeralPayload, (wire::ContentInput), (payload))

struct EphemeralPush : EphemeralQueueName {
  std::string partition{ephemeral::kDefaultPartition};
  std::vector<EphemeralPayload> messages;
  static constexpr std::array kFields{list_field("messages", EphemeralPayload::kError)};
};
BOOST_DESCRIBE_STRUCT(EphemeralPush, (EphemeralQueueName), (partition, messages))

struct EphemeralPushed {
  std::uint64_t pushed;
};
BOOST_DESCRIBE_STRUCT(EphemeralPushed, (), (pushed))

RequestResult<std::vector<Bytes>> payloads_of(const EphemeralPush& in) {
  std::vector<Bytes> out;
  out.reserve(in.messages.size());
  for (const EphemeralPayload& message : in.messages) {
    if (message.payload.text.empty() && message.payload_base64.is_null())
      return invalid(std::string(EphemeralPayload::kError));
    if (message.empty()) {
      out.emplace_back(message.payload.text);
      continue;
    }
    auto payload = message.encode(message.payload.text);
    if (!payload) return invalid(payload.error().error);
    out.push_back(payload->empty() ? "null" : *std::move(payload));
  }
  return out;
}

Task<Reply<EphemeralPushed>> push(Request& request, Body<EphemeralPush> in) {
  if (auto error = check_name("queue", in.queue)) co_return *error;
  if (auto error = check_name("partition", in.partition)) co_return *error;
  if (auto refusal = request.authorize(Action::produce, Resource::messages(in.queue, in.partition)))
    co_return *refusal;
  auto payloads = payloads_of(in);
  if (!payloads) co_return payloads.error();
  request::RequestSummary summary;
  for (const Bytes& payload : *payloads) summary.add_message(payload.size());
  if (auto rejection = request.check_policy(summary)) co_return *rejection;
  if (auto rejection = check_limiter(request, std::ssize(in.messages))) co_return *rejection;

  ephemeral::PushCall call{{request.tenant, in.queue}, in.partition, *std::move(payloads), quota_of(request)};
  const auto count = co_await request.context->ephemeral.push(std::move(call));
  if (!count) co_return count.error();
  co_return json_response(201, EphemeralPushed{*count}, *count);
}

struct EphemeralPopQuery : EphemeralGroupName {
  static constexpr ErrorCode kCode = ErrorCode::ephemeral_bad_request;
  std::string queue;
  std::optional<std::string> partition;
  std::uint32_t batch = 1;
  bool wait = false;
  std::optional<std::int64_t> timeout;
  bool commit_on_delivery = false, auto_ack = false;
  static constexpr std::int64_t kTimeoutMsMax = 300'000;
  static constexpr std::array kFields{
      field("queue", "The queue.").required("queue must not be empty"),
      field("partition", "Only this partition. Defaults to all partitions, in name order.").allow_empty(),
      field("batch", "The most messages to return.").clamp(1, 10'000),
      field("wait", "Wait for a message."),
      field("timeout", "The longest wait.").clamp(0, kTimeoutMsMax).in_milliseconds(),
      field("commit_on_delivery", "Acknowledge messages on delivery, without a lease."),
      field("auto_ack", "An older name of commitOnDelivery.")};
};
BOOST_DESCRIBE_STRUCT(EphemeralPopQuery, (EphemeralGroupName),
                      (queue, partition, batch, wait, timeout, commit_on_delivery, auto_ack))

RequestResult<ephemeral::PopRequest> pop_request(const Request& request, const EphemeralPopQuery& in) {
  if (auto error = check_name("queue", in.queue)) return *error;
  if (auto error = in.partition ? check_name("partition", *in.partition) : std::nullopt) return *error;
  if (auto error = check_name("group", in.group)) return *error;
  if (auto refusal = request.authorize(Action::consume, Resource::queue(in.queue, in.partition, in.group)))
    return *refusal;
  ephemeral::PopRequest out;
  out.name = {request.tenant, in.queue};
  out.partition = in.partition;
  out.group = in.group;
  out.batch = in.batch;
  out.commit = in.commit_on_delivery || in.auto_ack;
  const auto default_ms = std::min(request.settings().default_timeout_ms, EphemeralPopQuery::kTimeoutMsMax);
  if (in.wait)
    out.wait_until_us = request.context->deadlines.now_us() + in.timeout.value_or(default_ms) * kMsUs;
  return out;
}

struct EphemeralMessage {
  std::string_view id, partition;
  std::uint32_t attempts;
  JsonValue payload;
  Omitted<wire::ContentFields> content{};
  static constexpr std::array kFields{field("content").flatten()};
};
BOOST_DESCRIBE_STRUCT(EphemeralMessage, (), (id, partition, attempts, payload, content))

struct EphemeralMessages {
  std::string_view queue;
  std::vector<EphemeralMessage> messages{};
};
BOOST_DESCRIBE_STRUCT(EphemeralMessages, (), (queue, messages))

// Sizes the body in advance, and counts it against the budget until the client has it.
http::Response delivery(const Request& request, std::string_view queue,
                        const std::vector<ephemeral::Message>& messages,
                        UniqueFunction<void()> if_undelivered) {
  constexpr std::uint64_t kEnvelopeBytes = 64;
  std::uint64_t bytes = kEnvelopeBytes + queue.size();
  EphemeralMessages out{queue};
  for (const ephemeral::Message& message : messages) {
    const MessageContent content = MessageContent::of(*message.payload);
    out.messages.push_back({message.id, message.partition, message.attempts, wire::raw(content.json())});
    if (content.is_extended()) out.messages.back().content = wire::ContentFields::of(content);
    bytes += ephemeral::message_bytes(message.partition, *message.payload);
  }
  http::Response response = text_response(200, {}, messages.size());
  response.body.reserve(bytes);  // the pop's reservation covers a large one
  JsonWriter writer(response.body);
  wire::write(writer, out);

  response.undelivered = std::make_shared<http::Undelivered>(
      [weak = std::weak_ptr(request.context), run = std::move(if_undelivered),
       charge = request.settings().responses->charge(response.body.size())]() mutable {
        if (const auto open = weak.lock()) run();
      });
  return response;
}

Task<Reply<EphemeralMessages>> pop(Request& request, Query<EphemeralPopQuery> query) {
  const auto wanted = pop_request(request, query);
  if (!wanted) co_return wanted.error();
  if (auto rejection = request.check_policy({.waits = wanted->wait_until_us.has_value()}))
    co_return *rejection;
  if (auto rejection = check_limiter(request)) co_return *rejection;
  broker::EphemeralQueues& queues = request.context->ephemeral;
  const auto popped = co_await queues.pop(*wanted, quota_of(request), request.long_poll());
  if (!popped) co_return popped.error();
  auto release = queues.releaser(*wanted, popped->messages);
  if (wanted->commit || !request.responder.client_gone())
    co_return delivery(request, wanted->name.queue, popped->messages, std::move(release));
  release();
  co_return EphemeralMessages{wanted->name.queue};
}

struct EphemeralAck {
  static constexpr std::string_view kError = "an ack must be an object with an id";
  std::string id, status = "completed";
  JsonValue error;
  static constexpr std::array kFields{
      field("id").required().error(kError),
      field("status", "completed, failed or retry.").range(1).expected("completed, failed or retry"),
      field("error", "Has no effect.")};
};
BOOST_DESCRIBE_STRUCT(EphemeralAck, (), (id, status, error))

struct EphemeralAcks : EphemeralQueueName, EphemeralGroupName {
  std::vector<EphemeralAck> acks;
  static constexpr std::array kFields{list_field("acks", EphemeralAck::kError)};
};
BOOST_DESCRIBE_STRUCT(EphemeralAcks, (EphemeralQueueName, EphemeralGroupName), (acks))

struct EphemeralAckResult {
  std::string_view id;
  ephemeral::AckOutcome outcome;
};
BOOST_DESCRIBE_STRUCT(EphemeralAckResult, (), (id, outcome))

struct EphemeralAcked {
  std::vector<EphemeralAckResult> results;
};
BOOST_DESCRIBE_STRUCT(EphemeralAcked, (), (results))

ephemeral::Status ephemeral_status(machine::AckStatus status) {
  if (status == machine::AckStatus::completed) return ephemeral::Status::done;
  return status == machine::AckStatus::retry ? ephemeral::Status::retry : ephemeral::Status::failed;
}

Task<Reply<EphemeralAcked>> ack(Request& request, Body<EphemeralAcks> in) {
  if (in.group.empty()) in.group = ephemeral::kSharedGroup;
  if (auto error = check_name("queue", in.queue)) co_return *error;
  if (auto error = check_name("group", in.group)) co_return *error;
  const auto acked = [&](Decision& decision) {
    decision.require(Action::consume, Resource::queue(in.queue, Names::some(), in.group));
    for (const EphemeralAck& one : in.acks)
      if (const auto id = ephemeral::parse_message_id(one.id))
        decision.require(Action::consume, Resource::queue(in.queue, id->partition, in.group));
  };
  if (auto refusal = request.authorize(acked)) co_return *refusal;
  ephemeral::AckCall call{{request.tenant, in.queue}, in.group, {}};
  for (const EphemeralAck& one : in.acks) {
    const auto status = parse_ack_status(one.status);
    if (!status) co_return invalid(status.error().error);
    call.acks.push_back({one.id, ephemeral_status(*status)});
  }
  if (auto rejection = check_limiter(request)) co_return *rejection;
  const auto result = co_await request.context->ephemeral.ack(std::move(call));
  if (auto error = broker::error_of(result)) co_return *error;
  EphemeralAcked out;
  for (std::size_t i = 0; i < result.outcomes.size(); ++i)
    out.results.push_back({in.acks[i].id, result.outcomes[i]});
  co_return out;
}

// The default limit is above any real one, and keeps time arithmetic from overflowing.
constexpr wire::Rule amount(std::string_view member, std::string_view description,
                            std::int64_t max = std::int64_t{1} << 40) {
  return field(member, description).not_null().literal().range(0, max);
}

struct EphemeralWindow {
  std::int64_t ms = 0, count = 0;
  static constexpr std::array kFields{amount("ms", {}, ephemeral::kWindowMsMax).in_milliseconds(),
                                      amount("count", {}, ephemeral::kWindowCountMax)};
};
BOOST_DESCRIBE_STRUCT(EphemeralWindow, (), (ms, count))

BOOST_DEFINE_ENUM_CLASS(WhenFull, reject, dropOldest)

struct EphemeralOptions {
  std::int64_t max_bytes = 0, max_length = 0;
  WhenFull policy = WhenFull::reject;
  std::int64_t ttl_seconds = 0, lease_seconds = 0, retry_limit = 0;
  EphemeralWindow window_buffer;
  static constexpr std::array kFields{
      amount("max_bytes", "Of all payloads; 0 selects the node's default, which is also the most.", INT64_MAX)
          .in_bytes(),
      amount("max_length", "In messages; 0 selects the node's default, which is also the most."),
      field("policy", "What a push into a full queue does.").not_null(),
      amount("ttl_seconds", "Older messages are dropped; 0 keeps them.").in_seconds(),
      amount("lease_seconds", "0 selects the node's default.", ephemeral::kLeaseSecondsMax).in_seconds(),
      amount("retry_limit", "0 selects the node's default.", ephemeral::kRetryLimitMax),
      field("window_buffer", "A waiting pop collects messages for `ms`, or until it has `count`.")
          .not_null()};
};
BOOST_DESCRIBE_STRUCT(EphemeralOptions, (),
                      (max_bytes, max_length, policy, ttl_seconds, lease_seconds, retry_limit, window_buffer))

EphemeralOptions options_of(const ephemeral::Declaration& in) {
  const auto policy = in.policy == ephemeral::Policy::reject ? WhenFull::reject : WhenFull::dropOldest;
  const EphemeralWindow window{in.window_ms, in.window_count};
  return {in.max_bytes, in.max_length, policy, in.ttl_seconds, in.lease_seconds, in.retry_limit, window};
}

ephemeral::Declaration declaration_of(const EphemeralOptions& in) {
  const auto policy =
      in.policy == WhenFull::reject ? ephemeral::Policy::reject : ephemeral::Policy::drop_oldest;
  return {in.max_bytes,        in.max_length,         policy,
          in.ttl_seconds,      in.lease_seconds,      in.retry_limit,
          in.window_buffer.ms, in.window_buffer.count};
}

struct EphemeralConfigure : EphemeralQueueName {
  EphemeralOptions options;
};
BOOST_DESCRIBE_STRUCT(EphemeralConfigure, (EphemeralQueueName), (options))

// Rejects unknown fields at every depth of an EphemeralConfigure.
std::optional<RequestError> check_known(const JsonFields& fields, const wire::Shape& shape,
                                        std::size_t depth = 0) {
  constexpr std::array kPrefixes{"field ", "option ", "option windowBuffer."};
  for (const std::string_view name : fields.names())
    if (std::ranges::count(shape.fields, name, &wire::Field::name) == 0)
      return invalid(
          fmt::format("unknown {}{}{}", kPrefixes.at(depth), name, wire::spelling_hint(name, shape)));
  for (const wire::Field& known : shape.fields) {
    const JsonValue* value = fields.find(known.name);
    if (known.shape->kind != wire::Kind::object || value == nullptr || value->kind != JsonKind::object)
      continue;
    const auto inner = JsonFields::of(*value);
    if (!inner) return invalid("a field name is not valid Unicode");
    if (auto error = check_known(*inner, *known.shape, depth + 1)) return error;
  }
  return std::nullopt;
}

BOOST_DEFINE_ENUM_CLASS(Tier, declared, implicit)

struct EphemeralDeclaration {
  std::string_view queue;
  Tier tier;
  EphemeralOptions options;
};
BOOST_DESCRIBE_STRUCT(EphemeralDeclaration, (), (queue, tier, options))

Task<Reply<EphemeralDeclaration>> configure(Request& request) {
  const auto fields = request::body_fields(request.http.body);
  if (!fields) co_return fields.error();
  if (auto error = check_known(*fields, *request.route.input.body)) co_return *error;
  EphemeralConfigure in;
  if (const auto read = read_body(request.http.body, in); !read) co_return invalid(read.error().error);
  if (const std::int64_t max = request.settings().ephemeral.queue_length_max; in.options.max_length > max)
    co_return invalid(fmt::format(
        "maxLength is {}, and must be at most {}; lower it, or raise QUEEN_EPHEMERAL_QUEUE_MAX_LENGTH",
        in.options.max_length, max));
  if (auto error = check_name("queue", in.queue)) co_return *error;
  if (auto refusal = request.authorize(Action::manage, Resource::queue(in.queue))) co_return *refusal;
  if (auto rejection = check_limiter(request)) co_return *rejection;
  const bool declared = request.broker().queries().state().ephemeral(request.tenant, in.queue).has_value();
  if (auto rejection = request.check_policy({.needs_storage = !declared})) co_return *rejection;
  const ephemeral::QueueName name{request.tenant, in.queue};
  if (!request.context->ephemeral.engine().may_declare(name, quota_of(request)))
    co_return *broker::error_of({.error = ephemeral::CapacityError::tenant_full});

  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  const machine::EphemeralConfigureCommand command{in.queue, broker::row_of(declaration_of(in.options))};
  const auto stored = co_await request.submit(command);
  if (!stored) co_return stored.error();
  const request::Deadlines::Timer timer = request.expire_at(request.deadline_us());
  co_await request.context->ephemeral.apply_declaration(name, stored->row);
  co_return EphemeralDeclaration{in.queue, Tier::declared, options_of(broker::declaration_of(stored->row))};
}

struct EphemeralReset {
  std::string_view queue;
  std::uint64_t dropped;
};
BOOST_DESCRIBE_STRUCT(EphemeralReset, (), (queue, dropped))

Task<Reply<EphemeralReset>> reset(Request& request, Body<EphemeralQueueName> in) {
  if (auto error = check_name("queue", in.queue)) co_return *error;
  if (auto refusal = request.authorize(Action::manage, Resource::queue(in.queue))) co_return *refusal;
  if (auto rejection = check_limiter(request)) co_return *rejection;
  const ephemeral::QueueCall call{{request.tenant, in.queue}, QueueAction::reset};
  const auto result = co_await request.context->ephemeral.change(call);
  if (auto error = broker::error_of(result)) co_return *error;
  co_return EphemeralReset{in.queue, result.count};
}

struct EphemeralDeleted {
  std::string_view queue;
  bool deleted, declared;
};
BOOST_DESCRIBE_STRUCT(EphemeralDeleted, (), (queue, deleted, declared))

Task<Reply<EphemeralDeleted>> delete_queue(Request& request) {
  const machine::EphemeralDeleteCommand command{request.param("queue")};
  if (auto error = check_name("queue", command.queue)) co_return *error;
  if (auto rejection = check_limiter(request)) co_return *rejection;
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  const auto outcome = co_await request.submit(command);
  if (!outcome) co_return outcome.error();
  const ephemeral::QueueCall call{{request.tenant, command.queue}, QueueAction::remove};
  const auto removed = co_await request.wait(request.context->ephemeral.change(call));
  if (auto error = broker::error_of(removed)) co_return *error;
  co_return EphemeralDeleted{command.queue, removed.count > 0 || outcome->declared, outcome->declared};
}

struct EphemeralQueue {
  std::string queue;
  Tier tier;
  std::uint64_t depth;
  std::int64_t bytes;
  std::uint64_t partitions, groups;
  ephemeral::Drops drops;
  EphemeralOptions options;
  static constexpr std::array kFields{
      field("drops", "Messages that were dropped, by the limit that they exceeded."),
      field("options", "With the node's defaults and limits applied.")};
};
BOOST_DESCRIBE_STRUCT(EphemeralQueue, (), (queue, tier, depth, bytes, partitions, groups, drops, options))

struct EphemeralQueues {
  std::vector<EphemeralQueue> queues;
  std::size_t count = 0;
  std::int64_t cell_bytes = 0;
  static constexpr std::array kFields{
      field("cell_bytes", "The memory of all ephemeral queues; through the proxy, the tenant's payloads.")};
};
BOOST_DESCRIBE_STRUCT(EphemeralQueues, (), (queues, count, cell_bytes))

Reply<EphemeralQueues> list(Request& request) {
  const auth::Rights& rights = request.rights();
  EphemeralQueues out;
  for (const ephemeral::QueueView& one : request.context->ephemeral.queues(request.tenant)) {
    if (!rights.allows(Action::read, Resource::queue(one.queue))) continue;
    out.queues.push_back({one.queue, one.declared ? Tier::declared : Tier::implicit, one.depth, one.bytes,
                          one.partitions, one.groups, one.drops, options_of(one.options)});
    out.cell_bytes += one.bytes;
  }
  out.count = out.queues.size();
  if (request.policy() == nullptr && !rights.restricted())
    out.cell_bytes = request.context->ephemeral.engine().bytes();
  return out;
}

struct EphemeralPartitionDepth {
  std::string_view partition;
  std::uint64_t pending;
  std::int64_t bytes;
};
BOOST_DESCRIBE_STRUCT(EphemeralPartitionDepth, (), (partition, pending, bytes))

struct EphemeralGroupDepth {
  std::string_view group;
  std::uint64_t pending, skipped;
};
BOOST_DESCRIBE_STRUCT(EphemeralGroupDepth, (), (group, pending, skipped))

struct EphemeralDepth {
  std::string_view queue, group;
  Tier tier;
  std::uint64_t pending, partitions_pending;
  std::int64_t bytes;
  std::vector<EphemeralPartitionDepth> partitions{};
  std::vector<EphemeralGroupDepth> groups{};
};
BOOST_DESCRIBE_STRUCT(EphemeralDepth, (),
                      (queue, group, tier, pending, partitions_pending, bytes, partitions, groups))

Reply<EphemeralDepth> depth(Request& request, Query<EphemeralGroupName> query) {
  const std::string& queue = request.param("queue");
  if (auto error = check_name("queue", queue)) return *error;
  if (auto error = check_name("group", query.group)) return *error;
  const auto found = request.context->ephemeral.depth({request.tenant, queue}, query.group);
  if (!found) return RequestError{ErrorCode::ephemeral_queue_not_found, "ephemeral queue not found"};
  const Tier tier = found->declared ? Tier::declared : Tier::implicit;
  EphemeralDepth out{queue, query.group, tier, found->pending, found->partitions_pending, found->bytes};
  for (const auto& one : found->partitions) out.partitions.push_back({one.name, one.pending, one.bytes});
  for (const auto& one : found->groups) out.groups.push_back({one.name, one.pending, one.skipped});
  return out;
}

Reply<ErrorBody> peer_only(Request&) {
  return RequestError{ErrorCode::ephemeral_peer_only,
                      "nodes call each other on the peer port, not on this route"};
}

Route peer_route(Method method, std::string_view pattern, std::string_view id) {
  return route<peer_only>(method, pattern, kAdministerNode, kNoResource, Cost::bounded)
      .status(403)
      .describe(id, "Always 403", "Nodes call each other on the peer port, never over HTTP.");
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr Permission kPush{Access::write_only, Scope::state_write, Operation::push, Feature::ephemeral};
  constexpr Permission kPop{Access::read_write, Scope::state_write, Operation::delivery, Feature::ephemeral};
  constexpr Permission kChange{Access::read_write, Scope::state_write, Operation::configure,
                               Feature::ephemeral};
  constexpr Permission kDelete{Access::admin, Scope::state_write, Operation::configure, Feature::ephemeral};
  constexpr Permission kInspect{Access::read_only, Scope::state_read, Operation::read, Feature::ephemeral};
  std::vector<Route> all{
      route<push>(post, "/api/v1/ephemeral/push", kPush.growing(), kInInput, bounded)
          .status(201)
          .describe("ephemeralPush", "Push into an in-memory queue",
                    "Accepts all messages or none, and creates the queue if needed. A crash loses them.")
          .example(R"({"queue":"presence","messages":[{"payload":{"user":7}}]})", R"({"pushed":1})"),
      route<pop>(get, "/api/v1/ephemeral/pop", kPop, kInInput, bounded)
          .unsupported({"query", "where", "filters on ephemeral queues; use a durable queue"})
          .describe(
              "ephemeralPop", "Pop messages from an in-memory queue",
              "Leases the messages until they are acknowledged. Returns an empty list if there are none."),
      route<ack>(post, "/api/v1/ephemeral/ack", kPop, kInInput, bounded)
          .describe("ephemeralAck", "Acknowledge messages of an in-memory queue",
                    "Returns an outcome for each id. There are no dead letters: a message that exceeds "
                    "retryLimit is dropped."),
      route<configure>(post, "/api/v1/ephemeral/configure", kChange, kInInput, bounded)
          .body<EphemeralConfigure>()
          .body_checks(BodyChecks::limits)
          .status(201)
          .describe(
              "ephemeralConfigure", "Declare an in-memory queue",
              "Replaces all options. Unlike the messages, they are durable. Unknown fields are rejected.")
          .example(R"({"queue":"presence","options":{"maxLength":1000,"policy":"dropOldest"}})", {}),
      route<reset>(post, "/api/v1/ephemeral/reset", kChange, kInInput, bounded)
          .describe("ephemeralReset", "Drop all messages of an in-memory queue",
                    "Acts on every node, and keeps the declaration."),
      route<delete_queue>(del, "/api/v1/ephemeral/queue/:queue", kDelete, in_path(Action::manage), bounded)
          .describe("ephemeralDelete", "Delete an in-memory queue and its declaration",
                    "Acts on every node. Returns whether the queue existed and was declared."),
      route<list>(get, "/api/v1/ephemeral/queues", kInspect, kInResults, scan)
          .describe("ephemeralQueues", "List in-memory queues",
                    "Returns them by name, with the figures of this node."),
      route<depth>(get, "/api/v1/ephemeral/queues/:queue/depth", kInspect, in_path(Action::read), scan)
          .describe("ephemeralDepth", "Show how much an in-memory queue holds",
                    "Counts the messages on this node that the group has not acknowledged.")
          .responds(404, "No such queue."),
      peer_route(post, "/api/v1/ephemeral/_adopt", "ephemeralAdopt"),
      peer_route(post, "/api/v1/ephemeral/_leaving", "ephemeralLeaving"),
      peer_route(get, "/api/v1/ephemeral/_ready", "ephemeralReady"),
  };
  for (Route& one : all) one.errors(ephemeral_error_response);
  return all;
}

}  // namespace queen::api::ephemeral_routes
