// Transactions: acks, pushes, positions, keys and timers in one atomic step. A malformed body gets 400. An
// invalid value is a rollback, which has the status 200.
#include <map>
#include <set>

#include "api/messages.h"
#include "api/resources.h"
#include "api/routes/kv.h"
#include "api/routes/timers.h"
#include "broker/pipeline/submit.h"
#include "request/topic_placement.h"
#include "wire/client_forms.h"

namespace queen::api::transaction_routes {
namespace {

using kv_routes::KvOpResult;
using timer_routes::TimerResult;

// As in their own routes, pushes and acks are declared here and parsed by hand.
struct TransactionPushItems {
  wire::Constant<"push"> type;
  std::vector<PushItem> items;
  static constexpr std::array kFields{field("type").required(), field("items").required()};
};
BOOST_DESCRIBE_STRUCT(TransactionPushItems, (), (type, items))

struct TransactionPush : PushItem {
  wire::Constant<"push"> type;
  static constexpr std::array kFields{field("type").required()};
};
BOOST_DESCRIBE_STRUCT(TransactionPush, (PushItem), (type))

struct TransactionAck : AckItem {
  wire::Constant<"ack"> type;
  std::optional<std::string> consumer_group;
  static constexpr std::array kFields{field("type").required()};
};
BOOST_DESCRIBE_STRUCT(TransactionAck, (AckItem), (type, consumer_group))

constexpr const char* kBadMode = "the subscriptionMode of a position must be new or all";
struct TransactionPosition {
  std::string queue, consumer_group, partition;
  Omitted<std::optional<std::int64_t>> offset;
  std::string metadata, subscription_mode;
  static constexpr std::array kFields{
      field("queue").required().non_empty().error("a position needs a {}"),
      field("consumer_group").required().non_empty().error("a position needs a {}"),
      field("partition").error("the {} of a position must be a string"),
      field("offset", "The next one to read; null removes the cursor.")
          .required()
          .range(0)
          .literal()
          .error("the offset of a position must be an integer, at least 0, or null"),
      field("metadata", "At most 4,096 bytes.").error("the {} of a position must be a string"),
      field("subscription_mode", "new or all; used if the group does not exist yet.").error(kBadMode)};
};
BOOST_DESCRIBE_STRUCT(TransactionPosition, (),
                      (queue, consumer_group, partition, offset, metadata, subscription_mode))

struct TransactionRequest {
  Operations<std::variant<TransactionPushItems, TransactionPush, TransactionAck>> operations;
  std::vector<wire::Deferred<std::string>> required_leases;
  Operations<kv_routes::KvOperation> kv;
  Operations<timer_routes::TimerOperation> timers;
  Operations<TransactionPosition> positions;
  static constexpr std::array kFields{
      field("required_leases", "If the request names exactly one lease, acks without a leaseId use it."),
      field("kv", "At most 64 operations on 256 keys, without getPrefix."),
      field("positions", "At most 16,384.")};
};
BOOST_DESCRIBE_STRUCT(TransactionRequest, (), (operations, required_leases, kv, timers, positions))

struct TransactionRolledBack {
  Uuid transaction_id;
  bool success = false;
  std::string_view reason;
  std::string error;
  std::span<const JsonValue> results{};
  Omitted<bool> ok{};
  Omitted<kv_routes::KvFailure> kv_failure{};
  static constexpr std::array kFields{field("results", "Empty."), field("kv_failure").flatten()};
};
BOOST_DESCRIBE_STRUCT(TransactionRolledBack, (),
                      (transaction_id, success, reason, error, results, ok, kv_failure))

TransactionRolledBack rolled_back(const Uuid& id, std::string_view reason, std::string_view error) {
  return {.transaction_id = id, .reason = reason, .error = fmt::format("{}; transaction rolled back", error)};
}

// A request that has been read. It borrows the body.
struct Transaction {
  // A pushed item, or command.acks[*group].items[item].
  struct Part {
    std::optional<std::size_t> group;
    std::size_t item;
  };
  Uuid id;
  PushBody push{};
  machine::TransactionCommand command{};  // without its pushes and generated ids
  std::vector<Part> parts{};              // in the order of their results
  broker::PushPlaces places{};            // of the items in the command that was last prepared
};

// Runs the checks that need no state.
class TransactionReader {
 public:
  using Failure = std::optional<http::Response>;
  TransactionReader(Request& request, Transaction& out) : request_(request), out_(out) {}

  Failure read() {
    decltype(PushBody::items) attached;  // the messages of a binary body, which follow the operations
    if (is_binary_transaction(request_.http.body)) {
      auto binary = parse_binary_body(request_.http.body, binary_limits(request_));
      if (!binary) return error_response(binary.error());
      out_.push = *std::move(binary);
      attached.swap(out_.push.items);
    }
    const auto json = request::body_value(json_part(request_.http.body));
    if (!json) return error_response(json.error());
    TransactionRequest in;
    if (const auto error = wire::read(*json, in)) return malformed(error->error);

    for (const JsonValue& operation : in.operations)
      if (auto failure = read_operation(operation)) return failure;
    for (const broker::PushItem& item : attached) add_item(item);
    if (auto failure = infer_lease(in)) return failure;
    if (const auto fault = kv_routes::read_in_transaction(request_, in.kv, out_.command.kv))
      return json_response(http_status(fault->error), rolled_back(out_.id, fault->reason, fault->detail));
    if (auto failure = read_timers(in)) return failure;
    for (const JsonValue& position : in.positions) read_position(position);
    if (const auto error = check_push_names(out_.push, request_.tenant)) return error_response(*error);
    if (in.operations.empty() && attached.empty() && in.kv.empty() && in.timers.empty() &&
        in.positions.empty())
      roll_back(bad_request("a transaction needs operations, kv, timers or positions"));
    if (in.positions.size() > kPositionsMax)
      roll_back(bad_request(fmt::format("at most {} positions per transaction", kPositionsMax)));
    return std::move(rollback_);
  }

 private:
  static constexpr std::size_t kPositionsMax = 16'384, kMetadataBytesMax = 4096;

  Failure malformed(std::string_view error, std::string_view reason = "bad_request") const {
    return json_response(400, rolled_back(out_.id, reason, error));
  }

  // Records the first reason. Reading continues, because a malformed body takes precedence.
  void roll_back(const RequestError& why) {
    if (!rollback_) rollback_ = json_response(200, rolled_back(out_.id, name_of(why.code), why.error));
  }

  Failure read_operation(const JsonValue& json) {
    if (JsonScanner scanner(json.text); !fields_.read(scanner))
      return malformed("an operation must be an object");
    const JsonValue* type = fields_.find("type");
    const auto name = type != nullptr ? string_of(*type) : std::nullopt;
    if (name == "push") return read_push();
    if (name == "ack") return read_ack();
    if (name == "kv" || name == "timer" || name == "timers")
      return malformed(*name + " operations belong in their own array");
    if (name == "link") return malformed("this broker does not support links; push a copy of the message");
    return malformed("the type of an operation must be push or ack");
  }

  Failure read_push() {
    const JsonValue* items = fields_.find_set("items");
    if (items == nullptr) {
      if (fields_.find_set("queue") != nullptr && has_payload()) return read_item();
      roll_back(bad_request("a push needs items, or a queue and a payload"));
      return std::nullopt;
    }
    for (const std::string_view name : {"queue", "partition", "payload", "transactionId"})
      if (const JsonValue* value = fields_.find_set(name); value != nullptr && value->text != R"("")")
        return malformed(fmt::format("{} belongs in each of the items", name));
    for (const std::string_view name : wire::kFieldNames<wire::ContentInput>)
      if (fields_.find_set(name) != nullptr)
        return malformed(fmt::format("{} belongs in each of the items", name));
    JsonScanner scanner(items->text);
    if (!scanner.enter_array()) return malformed("items must be an array");
    while (scanner.next_element()) {
      if (!fields_.read(scanner)) return malformed("an item must be an object");
      if (auto failure = read_item()) return failure;
    }
    return std::nullopt;
  }

  bool has_payload() const {
    return fields_.find("payload") != nullptr || fields_.find_set("payloadBase64") != nullptr;
  }

  Failure read_item() {
    const JsonValue* payload = fields_.find("payload");
    if (fields_.find("queue") == nullptr) return malformed("an item has no queue");
    if (!has_payload()) return malformed("an item has no payload");
    broker::PushItem item;
    std::optional<std::string_view> queue, partition, trace;
    if (!read_view("queue", queue) || !queue) return malformed("queue must be a string");
    if (queue->empty()) return malformed("queue must not be empty");
    if (!read_view("partition", partition)) return malformed("partition must be a string");
    if (!read_view("transactionId", item.transaction_id)) return malformed("transactionId must be a string");
    if (item.transaction_id.value_or("").size() > request::kTransactionIdBytesMax)
      return error_response(bad_request("transactionId is longer than 65535 bytes"));
    const bool trace_is_text = read_view("traceId", trace);
    item.trace_id = wire::parse_trace_id(trace.value_or(""));
    if (!trace_is_text || (!item.trace_id && !trace.value_or("").empty()))
      return malformed(wire::kBadTraceId);
    item.queue = *queue;
    item.partition = partition.value_or("").empty() ? request::kDefaultPartition : *partition;
    item.null_payload = payload == nullptr || payload->is_null();
    if (!item.null_payload) item.payload = payload->text;
    if (const auto error = add_content(item, wire::ContentInput::of(fields_), out_.push.arena))
      return malformed(error->error);
    add_item(item);
    return std::nullopt;
  }

  // Reads a string that may be absent or null. Returns false if the field has another type.
  bool read_view(std::string_view name, std::optional<std::string_view>& out) {
    const JsonValue* value = fields_.find_set(name);
    if (value != nullptr) out = view_of(*value, out_.push.arena);
    return value == nullptr || out.has_value();
  }

  void add_item(const broker::PushItem& item) {
    out_.parts.push_back({std::nullopt, out_.push.items.size()});
    out_.push.items.push_back(item);
  }

  // Builds one command per group, so that acks of the same partition and lease are planned together.
  Failure read_ack() {
    if (++acks_ > kAcksMax)
      return error_response(too_many_elements("the list of acks in body.operations", kAcksMax));
    auto item = parse_ack_item(fields_, request_.shared_from_this());
    if (!item) return malformed(item.error().error);
    const JsonValue* named = fields_.find_set("consumerGroup");
    auto group = named != nullptr ? string_of(*named, LoneSurrogate::replace) : std::string();
    if (!group) return malformed("consumerGroup must be a string");
    if (group->empty()) group = machine::kQueueMode;
    if (item->partition_id.empty() ||
        item->partition_id.view().find_first_not_of("0123456789") != std::string::npos)
      roll_back(bad_request("partitionId is not a partition id"));
    if (!request::names_fit(request_.tenant, {}, {}, *group)) roll_back(request::name_too_long());
    if (!item->lease_id.empty() && !leases_.contains(item->lease_id.view()))
      leases_.insert(item->lease_id.str());
    const auto [at, fresh] = groups_.try_emplace(*group, out_.command.acks.size());
    if (fresh) out_.command.acks.emplace_back().group = *group;
    auto& items = out_.command.acks[at->second].items;
    out_.parts.push_back({at->second, items.size()});
    items.push_back(*std::move(item));
    return std::nullopt;
  }

  Failure infer_lease(const TransactionRequest& in) {
    for (const JsonValue& element : in.required_leases) {
      auto lease = string_of(element, LoneSurrogate::replace);
      if (!lease) return malformed("requiredLeases must hold strings");
      if (!lease->empty()) leases_.insert(*std::move(lease));
    }
    if (leases_.size() != 1) return std::nullopt;
    const SharedBytes only = *leases_.begin();
    for (machine::AckCommand& ack : out_.command.acks)
      for (machine::AckItem& item : ack.items) item.lease_id = only;
    return std::nullopt;
  }

  Failure read_timers(const TransactionRequest& in) {
    const Rejection fault = timer_routes::read_timers(request_, in.timers, out_.command.timers);
    if (!fault) return std::nullopt;
    const std::string& text = fault->detail.empty() ? fault->reason : fault->detail;
    if (timer_routes::is_refusal(*fault)) return error_response({fault->error, text});
    if (fault->reason == "timers_server_owned_field") return malformed(text, fault->reason);
    if (fault->error == ErrorCode::timers_bad_request && fault->reason != "timers_encrypted_conflict")
      return malformed("timers: " + text);
    roll_back({fault->error == ErrorCode::name_too_long ? fault->error : ErrorCode::bad_request, text});
    return std::nullopt;
  }

  void read_position(const JsonValue& json) {
    TransactionPosition in;
    if (const auto error = wire::read(json, in, "a position")) return roll_back(bad_request(error->error));
    if (in.partition.empty()) in.partition = request::kDefaultPartition;
    const auto mode =
        request::subscription_mode(in.subscription_mode, request_.settings().default_subscription);
    if (!mode) return roll_back(bad_request(kBadMode));
    if (in.metadata.size() > kMetadataBytesMax)
      return roll_back(
          {ErrorCode::too_large, fmt::format("metadata must be at most {} bytes", kMetadataBytesMax)});
    if (!request::names_fit(request_.tenant, in.queue, in.partition, in.consumer_group))
      return roll_back(request::name_too_long());
    out_.command.positions.push_back(
        {in.queue, in.partition, in.consumer_group, *in.offset, in.metadata, {*mode}});
  }

  Request& request_;
  Transaction& out_;
  JsonFields fields_;  // of the current operation or item
  Failure rollback_;
  std::map<std::string, std::size_t> groups_;
  std::set<std::string, std::less<>> leases_;
  std::size_t acks_ = 0;
};

machine::Command prepare(Request& request, Transaction& transaction) {
  const broker::PayloadEncryptor encryptor = request.context->encryptor_for(request.tenant);
  const broker::EncodeOptions options = request.context->encode_options(encryptor, request.producer());
  broker::EncodedPush push = broker::encode_push(transaction.push.items, options);
  transaction.places = std::move(push.places);
  machine::TransactionCommand command;
  command.push = std::move(push.command);
  command.acks = transaction.command.acks;
  command.kv = transaction.command.kv;
  command.timers = timer_routes::prepare_timers(request, transaction.command.timers);
  command.positions = transaction.command.positions;
  command.positions_bytes_max = options.batch_bytes_max;
  for (machine::AckCommand& ack : command.acks) {
    if (request.policy() != nullptr) request::truncate_errors(ack);
    assign_dead_letter_ids(ack, options.wall_us, options.random);
  }

  machine::Command complete = request.command(std::move(command));
  complete.request_id = transaction.id;
  return complete;
}

template <wire::Text tag>
struct ResultOf : ResultIndex {
  Omitted<std::size_t> op_index{};
  wire::Constant<tag> type{};
  static constexpr std::array kFields{field("op_index", "Its index in `kv`, `timers` or `positions`.")};
  BOOST_DESCRIBE_CLASS(ResultOf, (ResultIndex), (op_index, type), (), ())
};

struct TransactionPushResult : ResultOf<"push"> {
  bool success;
  PushedItem::TransactionId transaction_id;
  Uuid message_id;
  std::string_view queue_name;
  Omitted<bool> duplicate{};
};
BOOST_DESCRIBE_STRUCT(TransactionPushResult, (ResultOf<"push">),
                      (success, transaction_id, message_id, queue_name, duplicate))

struct TransactionAckResult : ResultOf<"ack"> {
  bool success;
  std::string_view transaction_id;
  wire::Null error;
  bool dlq;
};
BOOST_DESCRIBE_STRUCT(TransactionAckResult, (ResultOf<"ack">), (success, transaction_id, error, dlq))

struct TransactionKvResult : ResultOf<"kv">, KvOpResult {};
BOOST_DESCRIBE_STRUCT(TransactionKvResult, (ResultOf<"kv">, KvOpResult), ())

struct TransactionTimerResult : ResultOf<"timer">, TimerResult {};
BOOST_DESCRIBE_STRUCT(TransactionTimerResult, (ResultOf<"timer">, TimerResult), ())

struct TransactionPositionResult : ResultOf<"position"> {
  bool success = true;
};
BOOST_DESCRIBE_STRUCT(TransactionPositionResult, (ResultOf<"position">), (success))

using Results = std::vector<std::variant<TransactionPushResult, TransactionAckResult, TransactionKvResult,
                                         TransactionTimerResult, TransactionPositionResult>>;
struct TransactionCommitted {
  Uuid transaction_id;
  bool success = true;
  Omitted<std::size_t> pushed{}, duplicate{}, acked{};
  Results results{};
  static constexpr std::array kFields{
      field("pushed",
            "The three counts replace the results of pushes and acks if a binary body asks for it."),
      field("results", "Numbered in this order: pushed items and acks, kv, timers, positions.")};
};
BOOST_DESCRIBE_STRUCT(TransactionCommitted, (), (transaction_id, success, pushed, duplicate, acked, results))

Results push_and_ack_results(const Transaction& transaction, const machine::TransactionOutcome& outcome) {
  const std::vector<PushedItem> pushed =
      pushed_items(transaction.push.items, transaction.places, outcome.push);
  Results out;
  out.reserve(transaction.parts.size());
  for (const auto& [group, item] : transaction.parts) {
    const ResultIndex index{out.size()};
    if (group) {
      const std::string_view id = transaction.command.acks[*group].items[item].transaction_id;
      out.emplace_back(TransactionAckResult{{index}, true, id, {}, outcome.acks[*group].items[item].dlq});
    } else {
      const PushedItem& message = pushed[item];
      TransactionPushResult result{{index}, true, message.transaction_id, message.message_id, message.queue};
      if (message.duplicate) result.duplicate = true;
      out.emplace_back(result);
    }
  }
  return out;
}

TransactionCommitted committed(const Transaction& transaction, const machine::TransactionOutcome& outcome) {
  TransactionCommitted out{transaction.id};
  if (transaction.push.counts_only) {
    out.pushed = request::stored_messages(outcome.push);
    out.duplicate = transaction.push.items.size() - *out.pushed;
    out.acked = transaction.parts.size() - transaction.push.items.size();
  } else {
    out.results = push_and_ack_results(transaction, outcome);
  }
  const machine::TransactionCommand& command = transaction.command;
  std::size_t index = transaction.parts.size();
  for (std::size_t i = 0; i < command.kv.ops.size(); ++i)
    out.results.emplace_back(
        TransactionKvResult{{{index++}, i}, kv_routes::result_of(command.kv.ops[i], outcome.kv.ops[i])});
  for (std::size_t i = 0; i < command.timers.ops.size(); ++i)
    out.results.emplace_back(TransactionTimerResult{
        {{index++}, i}, timer_routes::result_of(command.timers.ops[i], outcome.timers.ops[i])});
  for (std::size_t i = 0; i < command.positions.size(); ++i)
    out.results.emplace_back(TransactionPositionResult{{{index++}, i}});
  return out;
}

TransactionRolledBack rolled_back(const Transaction& transaction,
                                  const machine::TransactionOutcome& outcome) {
  TransactionRolledBack out = rolled_back(transaction.id, outcome.reason, outcome.error);
  if (!outcome.kv.failed_index) return out;
  out.ok = false;
  out.kv_failure = kv_routes::failure_of(transaction.command.kv, outcome.kv);
  out.kv_failure->failed_index += transaction.parts.size();
  return out;
}

// Exceeding the tenant's timer horizon is a rollback with status 200, as it is for the node's horizon.
http::Response denied_transaction(const Uuid& id, const broker::Denied& denied) {
  if (denied.error == "timer_horizon_exceeded")
    return json_response(200, rolled_back(id, "bad_request", denied.detail));
  return with_retry_after(json_response(status_of(denied), rolled_back(id, denied.error, denied.detail)),
                          denied.retry_after_s);
}

void require_parts(Decision& decision, const Request& request, const Transaction& transaction) {
  const machine::TransactionCommand& command = transaction.command;
  require(decision, request, transaction.push.items);
  for (const machine::AckCommand& ack : command.acks) require(decision, request, ack);
  for (const machine::Position& at : command.positions) {
    decision.require(Action::consume, Resource::queue(at.queue, at.partition, at.group));
    require_registration(decision, request, at.queue, at.group);
  }
  require(decision, command.kv);
  require(decision, request, command.timers);
}

// The results repeat the ids of a binary body, which JSON can make six times as long. They must not turn out
// to be too large after the commit. The other half of the limit is for the rest of the results.
std::optional<RequestError> check_result_size(const Request& request, const Transaction& transaction) {
  const std::uint64_t bytes_max = request.settings().responses->response_bytes_max() / 2;
  if (transaction.push.counts_only || request.size.result_bytes <= bytes_max) return std::nullopt;
  return RequestError{ErrorCode::body_too_large,
                      fmt::format("the ids and names in the results may need {} bytes, and the limit is {}; "
                                  "split the transaction, or raise QUEEN_RESPONSE_BUDGET_MB",
                                  request.size.result_bytes, bytes_max)};
}

Task<Reply<TransactionCommitted, TransactionRolledBack>> commit(Request& request) {
  Transaction transaction{request.new_id()};
  if (auto failure = TransactionReader(request, transaction).read()) {
    // A rollback has the status 200, and a successful response is withheld unless the handler has asked for a
    // decision. This transaction has touched nothing, so the decision is empty.
    std::ignore = request.authorize([](Decision&) {});
    co_return *failure;
  }
  request::TopicPlacement(request.broker().queries().state().rows(), request.tenant)
      .place(transaction.push.items, transaction.push.arena);
  const auto parts = [&](Decision& decision) { require_parts(decision, request, transaction); };
  if (request.restricted())
    if (auto refusal = co_await request.authorize_ids(parts)) co_return *refusal;
  // Checked after reading, because a transaction that only acks must be accepted.
  if (auto error = transaction.push.items.empty() ? std::nullopt : request.check_memory()) co_return *error;
  if (auto error = check_result_size(request, transaction)) co_return *error;
  request.size.result_bytes += kv_routes::result_bytes_of(request, transaction.command.kv);
  if (!request.reserve())
    if (const auto room = co_await request.wait_for_memory(); !room) co_return room.error();
  if (auto rejection = request.check_content(transaction.push.items, transaction.command))
    co_return *rejection;

  const timer_routes::TimerUsage usage = timer_routes::usage_of(request, transaction.command.timers);
  const auto scheduled = static_cast<std::size_t>(usage.adds.timers);
  auto timers_charge = scheduled > 0 ? request.context->limiter.timers_in_transaction(
                                           request.tenant, usage.adds, usage.delay_us_max)
                                     : broker::TenantLimiter::ChargeResult();
  if (!timers_charge) co_return denied_transaction(transaction.id, timers_charge.error());
  auto kv_charge = kv_routes::charge_in_transaction(request, transaction.command.kv);
  if (!kv_charge) {
    timers_charge->refund();
    co_return denied_transaction(transaction.id, kv_charge.error());
  }

  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  const auto command = [&] { return prepare(request, transaction); };
  auto outcome = co_await submit_encrypting<machine::TransactionOutcome>(request, command);
  if (outcome) kv_routes::withhold_values(request, transaction.command.kv, outcome->kv);
  if (outcome && outcome->reason.empty())
    co_return json_response(200, committed(transaction, *outcome),
                            request::stored_messages(outcome->push) + scheduled);
  if (outcome || broker::had_no_effect(outcome.error())) {
    timers_charge->refund();
    kv_charge->refund();
  }
  if (!outcome) co_return outcome.error();
  co_return rolled_back(transaction, *outcome);
}

}  // namespace

std::vector<Route> routes() {
  constexpr Permission kCommit{Access::read_write, Scope::produce, Operation::txn};
  return {
      route<commit>(Method::post, "/api/v1/transaction", kCommit.growing(), kInInput, Cost::bounded)
          .body<TransactionRequest>()
          .unknown_names(UnknownName::reject)  // it may be a part that the acks must not commit without
          .checks_quotas()
          .binary("application/x-queen-push", {})
          .describe("transaction", "Acknowledge, push, set positions and write keys: all or nothing",
                    "A rollback also has the status 200, so check `success`. After a 503 it may have "
                    "committed; a transactionId on each push makes a retry safe.")
          .example(
              R"({"operations":[{"type":"ack","transactionId":"order-17","partitionId":"42"},)"
              R"({"type":"push","queue":"invoices","payload":{"order":17},"transactionId":"invoice-17"}],)"
              R"("requiredLeases":["01b7c0df-1111-7222-8333-444455556666"]})",
              {})
          .responds<std::variant<TransactionRolledBack, ErrorBody>>(400, "The body is malformed."),
  };
}

}  // namespace queen::api::transaction_routes
