// Stream processing: queries, their state, and the cycle, which commits state, sink pushes and the ack of the
// source in one atomic step. Windows and operators run in the client.
#include "api/messages.h"
#include "api/resources.h"
#include "api/routes/operations.h"
#include "base/time_units.h"
#include "broker/quota/tenant_footprint.h"
#include "query/state/streams_reads.h"
#include "request/topic_placement.h"
#include "store/schema/tables.h"

namespace queen::api::stream_routes {
namespace {

constexpr std::int64_t kPartitionsMax = 1000;  // in a claim or a page

constexpr wire::Rule required_text(std::string_view member, std::string_view description = {}) {
  return field(member, description).required("{} is required").range(1).range_error("{} is required");
}

struct StreamsError {
  static constexpr bool kSnakeCase = true;
  bool success = false;
  Omitted<bool> denied{};
  Omitted<Uuid> query_id{};
  Omitted<std::string_view> name{};
  std::string_view error;
  Omitted<std::string_view> reason{};
};
BOOST_DESCRIBE_STRUCT(StreamsError, (), (success, denied, query_id, name, error, reason))

http::Response missing(std::string_view error) {
  return json_response(404, StreamsError{.error = error});
}

// A query and its state belong to whoever may consume its source as this group, which runners use by default.
std::string group_of_query(std::string_view name) {
  return fmt::format("streams.{}", name);
}

// Requires the right to consume the query's source as group_of_query(), and returns that group.
// `other_group`, if not empty, is a further group under which the request takes leases.
std::string require_query(Decision& decision, const Request& request, const Uuid& id, Names partitions,
                          std::string_view other_group = {}) {
  const auto query =
      store::kStreamsQueries.get(request.broker().queries().state().rows().read(), {request.tenant, id});
  std::string group = group_of_query(query ? query->name : "");
  const auto source = query ? std::optional(Resource::queue(query->source, partitions, group)) : std::nullopt;
  decision.require_by_id(Action::consume, source, "query_id", id.str());
  if (query && !other_group.empty())
    decision.require(Action::consume, Resource::queue(query->source, partitions, other_group));
  return group;
}

struct StreamsRegistration {
  static constexpr bool kSnakeCase = true;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  std::string name, source_queue, config_hash;
  std::optional<std::string> sink_queue;
  bool reset = false;
  static constexpr std::array kFields{
      required_text("name"), required_text("source_queue"),
      required_text("config_hash", "Identifies the operators that the stored state belongs to."),
      field("reset", "Accepts another config_hash, and discards the state.").expected("a boolean")};
};
BOOST_DESCRIBE_STRUCT(StreamsRegistration, (), (name, source_queue, config_hash, sink_queue, reset))

struct StreamsQuery {
  static constexpr bool kSnakeCase = true;
  bool success;
  Uuid query_id;
  std::string_view name, config_hash;
  bool fresh, reset;
};
BOOST_DESCRIBE_STRUCT(StreamsQuery, (), (success, query_id, name, config_hash, fresh, reset))

// Returns nullopt for no limit. Only the default tenant and a tenant of the proxy need no grant.
std::optional<std::uint64_t> queries_max(const Request& request) {
  const auto grant = request.broker().queries().state().quota(store::QuotaKind::streams, request.tenant);
  if (!grant && request.policy() != nullptr) return request.policy()->queues_max;
  if (request.tenant == kDefaultTenant) return std::nullopt;
  if (!grant || !grant->enabled) return 0;
  if (grant->max_queries <= 0) return std::nullopt;
  return static_cast<std::uint64_t>(grant->max_queries);
}

Task<Reply<StreamsQuery>> register_query(Request& request, Body<StreamsRegistration> in) {
  if (in.sink_queue == "") in.sink_queue.reset();
  const auto former_source = [&] {
    return broker::streams_query_source(request.broker().queries().state(), request.tenant, in.name);
  };
  const auto sources = [&](Decision& decision) {
    const std::string group = group_of_query(in.name);
    decision.require(Action::consume, Resource::queue(in.source_queue, Names::every(), group));
    if (in.sink_queue) decision.require(Action::produce, Resource::messages(*in.sink_queue, Names::some()));
    if (const auto former = former_source())
      decision.require_by_id(Action::consume, Resource::queue(*former, Names::every(), group), "query",
                             in.name);
  };
  if (request.restricted())
    if (const auto current = co_await request.catch_up(); !current) co_return current.error();
  if (auto refusal = request.authorize(sources)) co_return *refusal;
  if (request.policy() != nullptr) {
    request::RequestSummary summary{.needs_storage = !former_source()};
    summary.add_row(in.name.size() + in.source_queue.size() + in.sink_queue.value_or("").size() +
                    in.config_hash.size());
    if (auto rejection = request.check_policy(summary)) co_return *rejection;
  }
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  machine::StreamsRegisterCommand command{in.name,  in.source_queue,  in.sink_queue,       in.config_hash,
                                          in.reset, request.new_id(), queries_max(request)};
  const auto outcome = co_await request.submit(std::move(command));
  if (!outcome) co_return outcome.error();
  if (outcome->denied)
    co_return json_response(
        403, StreamsError{.denied = true,
                          .error = "the tenant has no streams grant, or has reached its maxQueries limit"});
  if (outcome->mismatch)
    co_return json_response(409, StreamsError{.query_id = outcome->query_id,
                                              .name = in.name,
                                              .error = "config_hash mismatch; retry with reset:true"});
  co_return StreamsQuery{true, outcome->query_id, in.name, in.config_hash, outcome->fresh, outcome->reset};
}

struct OfQuery {
  static constexpr bool kSnakeCase = true;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  std::string query_id;
  static constexpr std::array kFields{required_text("query_id", "The UUID that its registration returned.")};

  RequestResult<Uuid> query() const {
    if (const auto id = Uuid::parse(query_id)) return *id;
    return bad_request("query_id must be a UUID");
  }
};
BOOST_DESCRIBE_STRUCT(OfQuery, (), (query_id))

// Resolving a UUID scans all partitions.
struct OfPartition : OfQuery {
  std::string partition_id;
  static constexpr std::array kFields{
      required_text("partition_id", "The partition id returned by a pop, or the partition's UUID.")};
};
BOOST_DESCRIBE_STRUCT(OfPartition, (OfQuery), (partition_id))

struct StreamsStateRequest : OfPartition {
  std::vector<std::string> keys;
  std::string key_prefix;
  std::optional<std::int64_t> ripe_at_or_before;
  static constexpr std::array kFields{
      field("keys", "Empty selects all.").element_error("keys must hold strings"),
      field("ripe_at_or_before",
            "Only rows whose value.windowEnd is an integer at or before this time since the epoch.")
          .in_milliseconds()};
};
BOOST_DESCRIBE_STRUCT(StreamsStateRequest, (OfPartition), (keys, key_prefix, ripe_at_or_before))

struct StreamsRow {
  static constexpr bool kSnakeCase = true;
  std::string_view key;
  JsonValue value;
  Instant updated_at;
};
BOOST_DESCRIBE_STRUCT(StreamsRow, (), (key, value, updated_at))

struct StreamsState {
  bool success = true;
  std::vector<StreamsRow> rows;
};
BOOST_DESCRIBE_STRUCT(StreamsState, (), (success, rows))

Task<Reply<StreamsState>> state(Request& request, Body<StreamsStateRequest> in) {
  const auto query = in.query();
  if (!query) co_return query.error();
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  // A runner reads its state for every batch, and must not wait for the statistics of its tenant.
  const Cost cost = parse_pid(in.partition_id) ? Cost::bounded : Cost::scan;
  const auto ready = co_await read_barrier(request, cost, kWriteTimeout);
  if (!ready) co_return ready.error();

  const query::StreamsReads reads(request.broker().queries().state());
  const auto pid = reads.resolve_partition(request.tenant, *query, in.partition_id);
  const auto owner = [&](Decision& decision) {
    const std::string group = require_query(decision, request, *query, Names::some());
    require_partition(decision, request, Action::consume, pid, in.partition_id, group);
  };
  if (auto refusal = request.authorize(owner)) co_return *refusal;
  if (!pid) co_return not_found("not found");
  const auto bytes_max =
      std::max(request.settings().responses->large_bytes_left(), ResponseBudget::kSmallBytesMax);
  const query::StreamsStateFilter filter{std::move(in.keys), in.key_prefix, bytes_max, in.ripe_at_or_before};
  const auto rows = reads.state(request.tenant, *query, *pid, filter);
  if (!rows && rows.error() == query::StreamsStateError::not_found) co_return not_found("not found");
  if (!rows)
    co_return RequestError{
        ErrorCode::memory_pressure,
        fmt::format("the state exceeds the {} bytes that are left for responses; retry later, select "
                    "fewer rows with keys or key_prefix, or raise QUEEN_RESPONSE_BUDGET_MB",
                    bytes_max)};
  StreamsState out;
  for (const auto& [key, row] : *rows) out.rows.push_back({key, wire::raw(row.value), row.updated});
  co_return out;
}

struct PartitionId {
  static constexpr std::string_view kSchema = wire::Digits::kSchema, kExpected = "a partition id";
  static constexpr std::string_view kError = "{}: a partition id must be a string of decimal digits";
  bool read(const JsonValue& json) {
    pid = parse_pid(string_of(json).value_or(""));
    return pid.has_value();
  }
  std::optional<Pid> pid;
};

struct StreamsPartitionsRequest : OfQuery {
  std::size_t limit = kPartitionsMax;
  std::int64_t untouched_for_ms = 0;
  PartitionId after;
  static constexpr std::array kFields{
      field("limit").range(1, kPartitionsMax),
      field("untouched_for_ms", "Leaves out partitions with newer state.")
          .range(0, INT64_MAX / kMsUs)
          .in_milliseconds(),
      field("after", "The `next` of the previous page.").error(PartitionId::kError)};
};
BOOST_DESCRIBE_STRUCT(StreamsPartitionsRequest, (OfQuery), (limit, untouched_for_ms, after))

struct StreamsPartition {
  static constexpr bool kSnakeCase = true;
  wire::Digits partition_id;
  std::string_view partition, queue;
  Instant updated_at;
};
BOOST_DESCRIBE_STRUCT(StreamsPartition, (), (partition_id, partition, queue, updated_at))

struct StreamsPartitions {
  bool success = true;
  std::vector<StreamsPartition> partitions;
  Omitted<wire::Digits> next;
};
BOOST_DESCRIBE_STRUCT(StreamsPartitions, (), (success, partitions, next))

Task<Reply<StreamsPartitions>> partitions(Request& request, Body<StreamsPartitionsRequest> in) {
  const auto query = in.query();
  if (!query) co_return query.error();
  query::StreamsPartitionFilter filter{in.after.pid, std::nullopt, in.limit};
  if (in.untouched_for_ms > 0)
    filter.untouched_since_us = request.context->clock.wall_us() - in.untouched_for_ms * kMsUs;
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  const auto ready = co_await read_barrier(request, Cost::scan, kWriteTimeout);
  if (!ready) co_return ready.error();
  const auto source = [&](Decision& decision) { require_query(decision, request, *query, Names::every()); };
  if (auto refusal = request.authorize(source)) co_return *refusal;

  const auto page =
      query::StreamsReads(request.broker().queries().state()).partitions(request.tenant, *query, filter);
  if (!page) co_return missing("query not found");
  StreamsPartitions out;
  for (const auto& one : page->partitions)  // a query keeps its state when it gets another source
    if (request.rights().allows(Action::consume, Resource::messages(one.queue, one.name)))
      out.partitions.push_back({one.pid.value, one.name, one.queue, one.updated_us});
  if (page->more) out.next = page->partitions.back().pid.value;
  co_return out;
}

struct StreamsClaimRequest : OfQuery {
  std::string consumer_group;
  std::int64_t lease_seconds = 30;
  std::vector<PartitionId> partition_ids;
  static constexpr std::string_view kCountError = "partition_ids must hold 1 to 1000 ids";
  static constexpr std::array kFields{field("consumer_group", "By default `streams.<name of the query>`."),
                                      field("lease_seconds").range(1, 600).in_seconds(),
                                      field("partition_ids")
                                          .required(kCountError)
                                          .range(1, kPartitionsMax)
                                          .range_error(kCountError)
                                          .element_error(PartitionId::kError)};
};
BOOST_DESCRIBE_STRUCT(StreamsClaimRequest, (OfQuery), (consumer_group, lease_seconds, partition_ids))

struct StreamsClaimedPartition {
  static constexpr bool kSnakeCase = true;
  wire::Digits partition_id;
  std::string_view partition;
  machine::StreamsClaimOutcome::Status status;
  Omitted<Instant> lease_expires_at{};
  static constexpr std::array kFields{
      field("status", "busy: it has a live lease. backlog: the group has not consumed all of its messages.")};
};
BOOST_DESCRIBE_STRUCT(StreamsClaimedPartition, (), (partition_id, partition, status, lease_expires_at))

struct StreamsClaim {
  static constexpr bool kSnakeCase = true;
  bool success;
  Uuid lease_id;
  std::int64_t lease_seconds, now_ms;
  std::vector<StreamsClaimedPartition> partitions{};
};
BOOST_DESCRIBE_STRUCT(StreamsClaim, (), (success, lease_id, lease_seconds, now_ms, partitions))

Task<Reply<StreamsClaim>> claim(Request& request, Body<StreamsClaimRequest> in) {
  const auto query = in.query();
  if (!query) co_return query.error();
  if (!request::names_fit(request.tenant, {}, {}, in.consumer_group)) co_return request::name_too_long();
  const auto source = [&](Decision& decision) {
    require_query(decision, request, *query, Names::every(), in.consumer_group);
  };
  if (request.restricted())
    if (auto refusal = co_await request.authorize_ids(source)) co_return *refusal;
  if (auto rejection = request.check_policy({.consumes = true})) co_return *rejection;
  machine::StreamsClaimCommand command{*query, {}, in.consumer_group, request.new_id(), in.lease_seconds};
  for (const PartitionId& id : in.partition_ids) command.pids.push_back(*id.pid);
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  const auto outcome = co_await request.submit(command);
  if (!outcome) co_return outcome.error();
  if (!outcome->found) co_return missing("query not found");

  StreamsClaim out{true, command.lease_id, (outcome->expires_us - outcome->now_us) / kSecondUs,
                   outcome->now_us / kMsUs};
  for (const auto& one : outcome->partitions) {
    out.partitions.push_back({one.pid.value, one.name, one.status});
    if (one.status == machine::StreamsClaimOutcome::Status::claimed)
      out.partitions.back().lease_expires_at = outcome->expires_us;
  }
  co_return out;
}

struct StreamsStateOp {
  std::string type = "upsert", key;
  JsonValue value{.text = "null"};
  static constexpr std::array kFields{field("type", "upsert or delete."),
                                      field("key").required("each of state_ops needs a key")};
};
BOOST_DESCRIBE_STRUCT(StreamsStateOp, (), (type, key, value))

struct StreamsPushItem : wire::ContentInput {
  std::string queue, partition;
  Omitted<JsonValue> payload, data;
  JsonValue link;
  std::optional<std::string> message_id;
  std::string transaction_id;
  static constexpr std::string_view kNoQueue = "each of push_items needs a queue";
  static constexpr std::array kFields{
      field("queue").required(kNoQueue).range(1).range_error(kNoQueue),
      field("data", "Used if there is no payload. By default an empty object."),
      field("link", "Links are not supported. The item must also have a payload, which is stored as a copy."),
      field("message_id", "A UUID; generated if absent."),
      field("transaction_id")
          .range(0, request::kTransactionIdBytesMax)
          .range_error("{} is longer than 65535 bytes")};
};
BOOST_DESCRIBE_STRUCT(StreamsPushItem, (wire::ContentInput),
                      (queue, partition, payload, data, link, message_id, transaction_id))

struct StreamsAck {
  JsonValue transaction_id;
  std::string lease_id, status;
  std::int64_t count = 0;
  static constexpr std::array kFields{
      field("transaction_id", "Has no effect."), field("status", "completed (the default), failed or retry."),
      field("count", "If the lease is kept: the messages to ack from the start of the batch.").range(0)};
};
BOOST_DESCRIBE_STRUCT(StreamsAck, (), (transaction_id, lease_id, status, count))

struct StreamsCycleRequest : OfPartition {
  std::string consumer_group;
  bool release_lease = true;
  std::vector<StreamsStateOp> state_ops;
  std::vector<StreamsPushItem> push_items;
  std::optional<StreamsAck> ack;
  static constexpr std::array kFields{
      field("release_lease").expected("a boolean"), field("state_ops").element_error("{} must hold objects"),
      field("push_items").element_error("{} must hold objects"), field("ack").error("{} must hold objects")};
};
BOOST_DESCRIBE_STRUCT(StreamsCycleRequest, (OfPartition),
                      (consumer_group, release_lease, state_ops, push_items, ack))

// Returns the command without its partition and pushes.
RequestResult<machine::StreamsCycleCommand> cycle_command(const StreamsCycleRequest& in,
                                                          std::string_view tenant) {
  const auto query = in.query();
  if (!query) return query.error();
  machine::StreamsCycleCommand out;
  out.query_id = *query;
  out.release_lease = in.release_lease;
  if (!in.consumer_group.empty()) out.group = in.consumer_group;
  if (!request::names_fit(tenant, {}, {}, out.group)) return request::name_too_long();
  for (const StreamsStateOp& op : in.state_ops) {
    if (op.type != "upsert" && op.type != "delete") return bad_request("type must be upsert or delete");
    if (store::kStreamsState.key(Uuid{}, Pid{}, op.key).size() > store::kKeyBytesMax)
      return request::name_too_long();
    out.state.push_back({op.key, std::nullopt});
    if (op.type == "upsert") out.state.back().value = op.value.text;
  }
  if (!in.ack) return out;
  const auto status = parse_ack_status(in.ack->status);
  if (!status) return bad_request(status.error().error);
  if (*status == machine::AckStatus::dlq)
    return bad_request("status dlq needs a single message and a cycle acks a batch; use POST /api/v1/ack");
  out.ack = {.lease_id = in.ack->lease_id,
             .completed = *status == machine::AckStatus::completed,
             .count = in.ack->count,
             .failed = *status == machine::AckStatus::failed};
  return out;
}

// The result borrows `in` and `arena`.
RequestResult<std::vector<broker::PushItem>> cycle_items(const StreamsCycleRequest& in,
                                                         std::string_view tenant, StringArena& arena) {
  constexpr JsonValue kEmptyObject{JsonKind::object, false, "{}"};
  std::vector<broker::PushItem> out;
  for (const StreamsPushItem& given : in.push_items) {
    if (!given.link.is_null() && !given.payload && !given.data && given.payload_base64.is_null())
      return bad_request("this broker does not support links; send the payload beside link");
    broker::PushItem& item = out.emplace_back();
    item.queue = given.queue;
    item.partition = given.partition.empty() ? request::kDefaultPartition : std::string_view(given.partition);
    const JsonValue payload = given.payload.value_or(
        given.data.value_or(given.payload_base64.is_null() ? kEmptyObject : JsonValue{}));
    item.null_payload = payload.is_null();
    if (!item.null_payload) item.payload = payload.text;
    if (auto error = add_content(item, given, arena)) return *std::move(error);
    if (!given.transaction_id.empty()) item.transaction_id = given.transaction_id;
    if (given.message_id) item.message_id = Uuid::parse(*given.message_id);
    if (given.message_id && !item.message_id) return bad_request("messageId must be a UUID");
    if (!request::names_fit(tenant, item.queue, item.partition)) return request::name_too_long();
  }
  return out;
}

struct StreamsPushResult {
  std::string_view queue_name;
  Uuid message_id;
  PushedItem::TransactionId transaction_id;
  std::string_view status;
  static constexpr std::array kFields{
      field("status", "created, or duplicate if it repeats an earlier item.")};
};
BOOST_DESCRIBE_STRUCT(StreamsPushResult, (), (queue_name, message_id, transaction_id, status))

struct StreamsAckResult {
  static constexpr bool kSnakeCase = true;
  bool success;
  std::int64_t count;
  bool lease_released, dlq = false;
};
BOOST_DESCRIBE_STRUCT(StreamsAckResult, (), (success, count, lease_released, dlq))

struct StreamsCycle {
  static constexpr bool kSnakeCase = true;
  bool success;
  Uuid query_id;
  wire::Digits partition_id;
  std::string_view queue;
  std::uint32_t state_ops_applied;
  std::vector<StreamsPushResult> push_results{};
  std::optional<StreamsAckResult> ack_result{};
  static constexpr std::array kFields{field("queue", "The source queue.").named("queueName")};
};
BOOST_DESCRIBE_STRUCT(StreamsCycle, (),
                      (success, query_id, partition_id, queue, state_ops_applied, push_results, ack_result))

Task<Reply<StreamsCycle, StreamsError>> cycle(Request& request, Body<StreamsCycleRequest> in) {
  const auto base = cycle_command(in, request.tenant);
  if (!base) co_return base.error();
  StringArena arena;
  auto items = cycle_items(in, request.tenant, arena);
  if (!items) co_return items.error();
  request::TopicPlacement(request.broker().queries().state().rows(), request.tenant).place(*items, arena);
  auto pid = parse_pid(in.partition_id);
  if (!pid) {
    auto ready = co_await request.catch_up();
    if (ready) ready = co_await request.scan();
    if (!ready) co_return ready.error();
    const query::StreamsReads reads(request.broker().queries().state());
    pid = reads.resolve_partition(request.tenant, base->query_id, in.partition_id);
  }
  const auto parts = [&](Decision& decision) {
    const std::string group = require_query(decision, request, base->query_id, Names::some());
    require_partition(decision, request, Action::consume, pid, in.partition_id, group);
    if (base->ack) require_ack(decision, request, pid, in.partition_id, base->group, base->ack->lease_id);
    require(decision, request, *items);
  };
  if (request.restricted())
    if (auto refusal = co_await request.authorize_ids(parts)) co_return *refusal;
  if (auto rejection = request.check_content(*items, *base)) co_return *rejection;
  if (!pid) co_return missing("query or partition not found");

  broker::PushPlaces places;
  const auto prepare = [&] {
    const broker::PayloadEncryptor encryptor = request.context->encryptor_for(request.tenant);
    auto push = broker::encode_push(*items, request.context->encode_options(encryptor, request.producer()));
    places = std::move(push.places);
    machine::StreamsCycleCommand command = *base;
    command.pid = *pid;
    command.push = std::move(push.command);
    return request.command(std::move(command));
  };
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  const auto outcome = co_await submit_encrypting<machine::StreamsCycleOutcome>(request, prepare);
  if (!outcome) co_return outcome.error();
  if (!outcome->found) co_return missing("query or partition not found");
  if (!outcome->reason.empty()) co_return StreamsError{.error = outcome->error, .reason = outcome->reason};

  StreamsCycle out{true, base->query_id, pid->value, outcome->queue, outcome->state_ops};
  for (const PushedItem& item : pushed_items(*items, places, outcome->push))
    out.push_results.push_back(
        {item.queue, item.message_id, item.transaction_id, item.duplicate ? "duplicate" : "created"});
  if (outcome->ack)
    out.ack_result = StreamsAckResult{true, outcome->ack->count, outcome->ack->lease_released};
  co_return json_response(200, out, request::stored_messages(outcome->push));
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr Permission kRegister{Access::read_write, Scope::state_write, Operation::configure,
                                 Feature::streams};
  constexpr Permission kReadState{Access::read_only, Scope::state_write, Operation::read, Feature::streams};
  constexpr Permission kProcess{Access::read_write, Scope::state_write, Operation::txn, Feature::streams};
  return {
      route<register_query>(post, "/streams/v1/queries", kRegister, kInInput, bounded)
          .checks_quotas()
          .describe(
              "registerStreamsQuery", "Register a query, or find it by its name",
              "Returns the query_id that the other streams routes take. `fresh` is true for a new query.")
          .example(R"({"name":"totals","source_queue":"sales","sink_queue":"sums","config_hash":"v1"})", {})
          .responds<StreamsError>(409, "The query exists with a different config_hash."),
      route<state>(post, "/streams/v1/state/get", kReadState, kInInput, bounded)
          .describe("getStreamsState", "Read a query's state of one partition",
                    "Returns the rows that match every filter, by key. It sees all acknowledged cycles.")
          .responds(404, "No such query or partition."),
      route<partitions>(post, "/streams/v1/state/partitions", kReadState, kInInput, bounded)
          .describe(
              "listStreamsPartitions", "List the partitions in which a query has state",
              "Returns one page, by partition id. A runner uses it to find the windows of idle partitions.")
          .responds<StreamsError>(404, "No such query."),
      route<claim>(post, "/streams/v1/claim", kProcess, kInInput, bounded)
          .describe("claimStreamsPartitions", "Lease idle partitions to close their windows",
                    "The lease covers no messages. A cycle that names it is rejected once it has ended.")
          .responds<StreamsError>(404, "No such query."),
      route<cycle>(post, "/streams/v1/cycle", kProcess, kInInput, bounded)
          .unknown_names(UnknownName::reject)  // it may be a part that the ack must not commit without
          .describe("commitStreamsCycle",
                    "Commit state, sink pushes and the ack of the source, all or nothing",
                    "A rollback also has the status 200, so check `success`.")
          .example(R"({"query_id":"01b7c0df-1111-7222-8333-444455556666","partition_id":"42",)"
                   R"("state_ops":[{"key":"total","value":17}],"push_items":[{"queue":"sums","payload":17}],)"
                   R"("ack":{"leaseId":"01b7c0df-2222-7222-8333-444455556666"}})",
                   {})
          .responds<StreamsError>(404, "No such query or partition."),
  };
}

}  // namespace queen::api::stream_routes
