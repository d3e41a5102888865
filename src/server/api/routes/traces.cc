// Traces: events that consumers record about a message.
#include "query/browse/traces.h"

#include <set>

#include "api/resources.h"
#include "api/routes/views.h"
#include "store/schema/tables.h"
#include "wire/client_forms.h"

namespace queen::api::trace_routes {
namespace {

constexpr std::size_t kNamesMax = 256;  // of one event; each adds an index row

struct NewTrace {
  std::string transaction_id;
  std::optional<std::string> partition_id;
  std::vector<std::string> trace_names;
  std::string event_type = "event";
  std::optional<std::string> consumer_group, worker, message_id, trace_id;
  JsonValue data;
  static constexpr std::array kFields{
      field("transaction_id")
          .alias("transaction_id")
          .required()
          .non_empty()
          .error("{} is required")
          .code(ErrorCode::bad_request),
      field("partition_id", "The partition's number or UUID.").alias("partition_id"),
      field("trace_names", "Up to 256 names to find it by.").alias("names").expected("an array of strings"),
      field("event_type").alias("type"),
      field("trace_id", "A UUID or 32 hex digits; returned as a UUID. Defaults to a new one.")};
};
BOOST_DESCRIBE_STRUCT(NewTrace, (),
                      (transaction_id, partition_id, trace_names, event_type, consumer_group, worker,
                       message_id, trace_id, data))
struct TraceStored {
  bool success;
  Uuid trace_id;
};
BOOST_DESCRIBE_STRUCT(TraceStored, (), (success, trace_id))

// Also checks that all store keys of the event fit.
RequestResult<store::TraceRow> row_of(const Request& request, const NewTrace& in) {
  const Uuid id = request.new_id();
  const auto trace_id = in.trace_id ? wire::parse_trace_id(*in.trace_id) : id;
  if (!trace_id) return bad_request(wire::kBadTraceId);
  if (in.event_type.empty()) return bad_request("eventType must not be empty");
  const auto pid = only_if(in.partition_id.has_value(), Pid{});
  if (store::kTraces.key(request.tenant, pid, in.transaction_id, 0).size() > store::kKeyBytesMax)
    return RequestError{ErrorCode::name_too_long, "transactionId makes a key longer than 511 bytes"};
  Bytes data(in.data.is_null() ? "null" : in.data.text);
  store::TraceRow row{id,        *trace_id, in.event_type, std::move(data), in.message_id, in.consumer_group,
                      in.worker, {}};
  std::set<std::string_view> seen;
  for (const std::string& name : in.trace_names) {
    if (name.empty()) return bad_request("a trace name must not be empty");
    if (!seen.insert(name).second) continue;
    if (seen.size() > kNamesMax) return bad_request("traceNames has more than 256 names");
    if (store::kTraceNames.key(request.tenant, name, 0, Uuid{}).size() > store::kKeyBytesMax)
      return RequestError{ErrorCode::name_too_long, "a trace name makes a key longer than 511 bytes"};
    row.names.push_back(name);
  }
  return row;
}

http::Response partition_not_found() {
  return json_response(404, Failure{.error = "Partition not found"});
}

http::Response trace_error(const RequestError& error) {
  http::Response response = error_response(error);
  if (error.code == ErrorCode::name_too_long) response.status = 400;
  return response;
}

Task<Reply<TraceStored>> append(Request& request, Body<NewTrace> in) {
  auto row = row_of(request, in);
  if (!row) co_return row.error();
  request::RequestSummary summary{.rows = std::ssize(row->names), .grows = true};
  summary.add_row(request.http.body.size());
  if (auto rejection = request.check_policy(summary)) co_return *std::move(rejection);
  const Uuid trace_id = row->trace_id;
  machine::TraceCommand command{{}, in.transaction_id, *std::move(row)};
  const Names group = in.consumer_group ? in.consumer_group : Names::some();
  if (in.partition_id) {
    if (const auto current = co_await request.catch_up(); !current) co_return current.error();
    // A number is looked up, but a UUID is searched among all partitions.
    if (!Uuid::parse(*in.partition_id))
      co_await resume_on(request.broker().queries());
    else if (const auto turn = co_await request.scan(); !turn)
      co_return turn.error();
    if (auto refusal = authorize_partition(request, Action::consume, *in.partition_id, group))
      co_return *refusal;
    command.pid = request.broker().admin().traces().partition(request.tenant, *in.partition_id);
    if (!command.pid) co_return partition_not_found();
  } else if (auto refusal =
                 request.authorize(Action::consume, Resource::queue(Names::every(), Names::every(), group))) {
    co_return *refusal;
  }
  const auto outcome = co_await request.submit(std::move(command));
  if (!outcome) co_return outcome.error();
  if (!outcome->stored) co_return partition_not_found();
  co_return TraceStored{true, trace_id};
}

// Clients read either spelling.
struct TraceEvent {
  const query::TraceEvent& source;
  Uuid traceId = source.row.trace_id, trace_id = traceId;
  std::string_view transactionId = source.transaction_id, transaction_id = transactionId;
  std::optional<wire::Digits> partitionId = only_if(source.pid.has_value(), source.pid.value_or(Pid{}).value),
                              partition_id = partitionId;
  std::optional<std::string_view> messageId = source.row.message_id, message_id = messageId;
  std::optional<std::string_view> consumerGroup = source.row.group, consumer_group = consumerGroup;
  std::string_view eventType = source.row.event_type, event_type = eventType;
  Instant createdAt = source.row.created_at, created_at = createdAt;
  std::optional<std::string_view> worker = source.row.worker, worker_id = worker;
  std::span<const std::string> names = source.row.names, trace_names = names;
  JsonValue data = wire::raw(source.row.data);
  std::optional<std::string_view> queue_name = source.queue, partition_name = source.partition;
  Null message_payload{};
  static constexpr bool kSnakeCase = true;
};
BOOST_DESCRIBE_STRUCT(TraceEvent, (),
                      (traceId, trace_id, transactionId, transaction_id, partitionId, partition_id, messageId,
                       message_id, consumerGroup, consumer_group, eventType, event_type, createdAt,
                       created_at, worker, worker_id, names, trace_names, data, queue_name, partition_name,
                       message_payload))
struct TracePage {
  std::span<const TraceEvent> traces, events;
  std::uint64_t total;
  Pagination pagination;
};
BOOST_DESCRIBE_STRUCT(TracePage, (), (traces, events, total, pagination))

Reply<TracePage> page_of(const Request& request, const PageQuery<200>& in, const query::TracePage& page) {
  std::vector<TraceEvent> events = views_of<TraceEvent>(page.events);
  const Pagination pagination = in.paginate(request, events, page.ended_early, /*copies=*/2);
  return TracePage{.traces = events, .events = events, .total = page.total, .pagination = pagination};
}

Reply<TracePage> of_message(Request& request, Query<PageQuery<200>> in) {
  if (auto refusal = authorize_partition(request, Action::read, request.param("partitionId"), Names::some()))
    return *refusal;
  const query::Traces& traces = request.broker().admin().traces();
  query::TracePage page;
  if (const auto pid = traces.partition(request.tenant, request.param("partitionId")))
    page = traces.of_message(request.tenant, *pid, request.param("transactionId"), in.range(request));
  return page_of(request, in, page);
}

Reply<TracePage> by_name(Request& request, Query<PageQuery<200>> in) {
  const auto page =
      request.broker().admin().traces().by_name(request.tenant, request.param("name"), in.range(request));
  return page_of(request, in, page);
}

struct TraceName {
  const query::TraceName& source;
  std::string_view trace_name = source.name;
  std::uint64_t trace_count = source.traces, message_count = source.messages;
  Instant last_seen = source.last_seen;
  static constexpr bool kSnakeCase = true;
};
BOOST_DESCRIBE_STRUCT(TraceName, (), (trace_name, trace_count, message_count, last_seen))
struct TraceNamePage {
  std::vector<TraceName> trace_names;
  std::uint64_t total;
  Pagination pagination;
  static constexpr bool kSnakeCase = true;
};
BOOST_DESCRIBE_STRUCT(TraceNamePage, (), (trace_names, total, pagination))

Reply<TraceNamePage> list_names(Request& request, Query<PageQuery<100>> in) {
  const auto page = request.broker().admin().traces().names(request.tenant, in.range(request));
  TraceNamePage out{.trace_names = views_of<TraceName>(page.names), .total = page.total, .pagination = {}};
  out.pagination = in.paginate(request, out.trace_names, /*read_ended_early=*/false);
  return out;
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr Permission kTrace{Access::read_write, Scope::state_write, Operation::txn, Feature::traces};
  constexpr std::string_view kPage = "Returns one page, newest first, as both `traces` and `events`.";
  return {
      route<append>(post, "/api/v1/traces", kTrace, kInInput, bounded)
          .status(201)
          .errors(trace_error)
          .describe("postTrace", "Store a trace event", "Records a step in the processing of a message.")
          .example(R"({"transactionId":"order-7","traceNames":["checkout"],"data":{"step":"paid"}})", {})
          .responds<Failure>(404, "No such partition."),
      route<list_names>(get, "/api/v1/traces/names", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("traceNames", "List trace names", "Counts the events and messages of each, by name."),
      route<by_name>(get, "/api/v1/traces/by-name/:name", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("tracesByName", "List the trace events of a name", kPage),
      route<of_message>(get, "/api/v1/traces/:partitionId/:transactionId", kRead, kInInput, scan)
          .consistent()
          .describe("tracesOfMessage", "List the trace events of a message", kPage),
  };
}

}  // namespace queen::api::trace_routes
