// Parses a transaction and runs the checks that need no state. A malformed body is rejected with 400. An
// invalid value is reported as a rollback with status 200.
#include <algorithm>
#include <array>
#include <map>
#include <set>

#include "api/common/names.h"
#include "api/messages/ack.h"
#include "api/messages/transaction.h"
#include "json/reader.h"

namespace queen::api {
namespace {

constexpr std::size_t kTransactionPositionsMax = 16'384;
constexpr std::size_t kMetadataBytesMax = 4096;
constexpr KvLimits kKvLimits{64, 256, 0, false};

using TransactionParseError = std::optional<TransactionError>;

TransactionParseError malformed(std::string error) {
  return RolledBack{400, "bad_request", std::move(error)};
}

class TransactionParser {
 public:
  TransactionParser(std::string_view tenant, const ApiSettings& settings, const TimerLimits& timers)
      : tenant_(tenant), settings_(settings), timer_limits_(timers) {}

  tl::expected<TransactionBody, TransactionError> run(const JsonFields& top, const PushBody& attached) {
    out_.push.counts_only = attached.counts_only;
    if (auto failure = read(top, attached.items)) return tl::unexpected(*std::move(failure));
    return std::move(out_);
  }

 private:
  TransactionParseError read(const JsonFields& top, const std::vector<broker::PushItem>& attached) {
    constexpr std::array<std::string_view, 5> kArrays = {"operations", "requiredLeases", "kv", "timers",
                                                         "positions"};
    std::array<std::vector<JsonValue>, kArrays.size()> lists;
    for (std::size_t i = 0; i < kArrays.size(); ++i) {
      const JsonValue* value = top.find_set(kArrays[i]);
      auto elements = value != nullptr ? elements_of(*value) : std::vector<JsonValue>();
      if (!elements) return malformed(std::string(kArrays[i]) + " must be an array");
      lists[i] = *std::move(elements);
    }
    const auto& [operations, leases, kv, timers, positions] = lists;
    for (const JsonValue& operation : operations)
      if (auto failure = read_operation(operation)) return failure;
    for (const broker::PushItem& item : attached) add_item(item);
    if (auto failure = infer_lease(leases)) return failure;
    if (auto failure = read_kv(kv)) return failure;
    if (auto failure = read_timers(timers)) return failure;
    for (const JsonValue& position : positions) read_position(position);
    if (auto failure = check_push_names(out_.push, tenant_)) return *std::move(failure);
    if (operations.empty() && attached.empty() && kv.empty() && timers.empty() && positions.empty())
      roll_back("bad_request", "a transaction needs operations, kv, timers or positions");
    if (positions.size() > kTransactionPositionsMax)
      roll_back("bad_request", fmt::format("at most {} positions per transaction", kTransactionPositionsMax));
    return std::move(rolled_back_);
  }

  // Records the first rollback reason. Parsing continues, because a malformed body takes precedence.
  void roll_back(std::string_view reason, std::string error) {
    if (!rolled_back_) rolled_back_ = RolledBack{200, std::string(reason), std::move(error)};
  }

  TransactionParseError read_operation(const JsonValue& operation) {
    const auto fields = JsonFields::of(operation);
    if (!fields) return malformed("an operation must be an object");
    const JsonValue* type = fields->find("type");
    const auto name = type != nullptr ? string_of(*type) : std::nullopt;
    if (name == "push") return read_push(*fields);
    if (name == "ack") return read_ack(*fields);
    if (name == "kv" || name == "timer" || name == "timers")
      return malformed(*name + " operations belong in their own array");
    return malformed("the type of an operation must be push or ack");
  }

  TransactionParseError read_push(const JsonFields& fields) {
    const JsonValue* items = fields.find_set("items");
    if (items == nullptr) return read_inline_item(fields);
    for (const std::string_view name : {"queue", "partition", "payload", "transactionId"})
      if (const JsonValue* value = fields.find_set(name); value != nullptr && value->text != R"("")")
        return malformed(fmt::format("{} belongs in each of the items", name));
    const auto elements = elements_of(*items);
    if (!elements) return malformed("items must be an array");
    for (const JsonValue& element : *elements) {
      const auto item = JsonFields::of(element);
      if (!item) return malformed("an item must be an object");
      if (item->find("queue") == nullptr) return malformed("an item has no queue");
      if (item->find("payload") == nullptr) return malformed("an item has no payload");
      if (auto failure = read_item(*item)) return failure;
    }
    return std::nullopt;
  }

  TransactionParseError read_inline_item(const JsonFields& fields) {
    if (fields.find_set("queue") != nullptr && fields.find("payload") != nullptr) return read_item(fields);
    roll_back("bad_request", "a push needs items, or a queue and a payload");
    return std::nullopt;
  }

  TransactionParseError read_item(const JsonFields& fields) {
    broker::PushItem item;
    const auto queue = view_of(*fields.find("queue"), out_.push.arena);
    if (!queue) return malformed("queue must be a string");
    if (queue->empty()) return malformed("queue must not be empty");
    item.queue = *queue;
    std::optional<std::string_view> partition;
    if (!optional_view(fields, "partition", partition)) return malformed("partition must be a string");
    if (!optional_view(fields, "transactionId", item.transaction_id))
      return malformed("transactionId must be a string");
    item.partition = partition.value_or(std::string_view{});
    if (item.partition.empty()) item.partition = kDefaultPartition;
    if (item.transaction_id.value_or("").size() > kTransactionIdBytesMax)
      return bad_request("transactionId is longer than 65535 bytes");
    const JsonValue* payload = fields.find("payload");
    item.null_payload = payload->is_null();
    if (!item.null_payload) item.payload = payload->text;
    std::optional<std::string_view> trace;
    const bool is_text = optional_view(fields, "traceId", trace);
    item.trace_id = Uuid::parse(trace.value_or(""));
    if (!is_text || (!item.trace_id && !trace.value_or("").empty()))
      return malformed("traceId must be a UUID");
    add_item(item);
    return std::nullopt;
  }

  void add_item(const broker::PushItem& item) {
    out_.parts.push_back({TransactionPart::Kind::push, out_.push.items.size(), 0});
    out_.push.items.push_back(item);
  }

  // Reads a string that may be absent or null. Returns false if the field has another type.
  bool optional_view(const JsonFields& fields, std::string_view name, std::optional<std::string_view>& out) {
    const JsonValue* value = fields.find_set(name);
    if (value != nullptr) out = view_of(*value, out_.push.arena);
    return value == nullptr || out.has_value();
  }

  // Builds one command per group, so that acks of the same partition and lease are planned together.
  TransactionParseError read_ack(const JsonFields& fields) {
    if (++acks_ > kAcksMax) return too_many_elements("the list of acks in body.operations", kAcksMax);
    auto item = parse_ack_item(fields);
    if (!item) return malformed(item.error().error);
    std::string group(machine::kQueueMode);
    if (const JsonValue* value = fields.find_set("consumerGroup")) {
      const auto text = string_of(*value, LoneSurrogate::replace);
      if (!text) return malformed("consumerGroup must be a string");
      if (!text->empty()) group = *text;
    }
    const auto digit = [](char c) { return c >= '0' && c <= '9'; };
    const std::string& partition = item->partition_id;
    if (partition.empty() || !std::all_of(partition.begin(), partition.end(), digit))
      roll_back("bad_request", "partitionId is not a partition id");
    if (!names_fit(tenant_, {}, {}, group)) roll_back("name_too_long", name_too_long().error);
    if (!item->lease_id.empty()) leases_.insert(item->lease_id);
    const auto [at, fresh] = groups_.try_emplace(group, out_.command.acks.size());
    if (fresh) out_.command.acks.emplace_back().group = group;
    auto& items = out_.command.acks[at->second].items;
    out_.parts.push_back({TransactionPart::Kind::ack, at->second, items.size()});
    items.push_back(*std::move(item));
    return std::nullopt;
  }

  // If the request mentions exactly one lease, acks without a lease id use it.
  TransactionParseError infer_lease(const std::vector<JsonValue>& required) {
    for (const JsonValue& element : required) {
      auto lease = string_of(element, LoneSurrogate::replace);
      if (!lease) return malformed("requiredLeases must hold strings");
      if (!lease->empty()) leases_.insert(*std::move(lease));
    }
    if (leases_.size() != 1) return std::nullopt;
    for (machine::AckCommand& ack : out_.command.acks)
      for (machine::AckItem& item : ack.items) item.lease_id = *leases_.begin();
    return std::nullopt;
  }

  TransactionParseError read_kv(const std::vector<JsonValue>& elements) {
    KvLimits limits = kKvLimits;
    limits.value_bytes_max = settings_.kv_value_bytes_max;
    auto parsed = parse_kv_ops(elements, tenant_, limits);
    if (!parsed) {
      KvError& failure = parsed.error();
      return RolledBack{failure.status, std::move(failure.reason), std::move(failure.detail)};
    }
    out_.command.kv = *std::move(parsed);
    return std::nullopt;
  }

  // An invalid timer value or name is a rollback. A malformed operation is a 400.
  TransactionParseError read_timers(const std::vector<JsonValue>& elements) {
    auto parsed = parse_timer_ops(elements, tenant_, timer_limits_);
    if (parsed) {
      out_.command.timers = *std::move(parsed);
      return std::nullopt;
    }
    const TimerError& failure = parsed.error();
    std::string error = failure.detail.empty() ? failure.reason : failure.detail;
    if (failure.kind == TimerError::Kind::overloaded)
      return broker::RequestError{failure.error, std::move(error)};
    if (failure.kind == TimerError::Kind::name) {
      roll_back(failure.error, std::move(error));
      return std::nullopt;
    }
    if (failure.kind == TimerError::Kind::value) {
      roll_back("bad_request", std::move(error));
      return std::nullopt;
    }
    if (failure.reason == "timers_server_owned_field")
      return RolledBack{400, failure.reason, std::move(error)};
    return malformed("timers: " + error);
  }

  void read_position(const JsonValue& element) {
    const auto fields = JsonFields::of(element);
    if (!fields) return roll_back("bad_request", "a position must be an object");
    machine::Position position;
    const auto text = [&](std::string_view name, std::string& to) {
      const JsonValue* value = fields->find_set(name);
      if (value == nullptr) return true;
      auto given = string_of(*value);
      if (!given) return false;
      to = *std::move(given);
      return true;
    };
    if (!text("queue", position.queue) || position.queue.empty())
      return roll_back("bad_request", "a position needs a queue");
    if (!text("consumerGroup", position.group) || position.group.empty())
      return roll_back("bad_request", "a position needs a consumerGroup");
    if (!text("partition", position.partition))
      return roll_back("bad_request", "the partition of a position must be a string");
    if (position.partition.empty()) position.partition = kDefaultPartition;
    const JsonValue* offset = fields->find("offset");
    if (offset != nullptr && !offset->is_null()) position.offset = integer_of(*offset);
    if (offset == nullptr || offset->is_null() != !position.offset || position.offset.value_or(0) < 0)
      return roll_back("bad_request", "the offset of a position must be an integer, at least 0, or null");
    if (!text("metadata", position.metadata))
      return roll_back("bad_request", "the metadata of a position must be a string");
    std::string mode_name;
    const auto mode = text("subscriptionMode", mode_name)
                          ? subscription_mode(mode_name, settings_.default_subscription)
                          : std::nullopt;
    if (!mode) return roll_back("bad_request", "the subscriptionMode of a position must be new or all");
    position.subscription.mode = *mode;
    if (position.metadata.size() > kMetadataBytesMax)
      return roll_back("too_large", fmt::format("metadata must be at most {} bytes", kMetadataBytesMax));
    if (!names_fit(tenant_, position.queue, position.partition, position.group))
      return roll_back("name_too_long", name_too_long().error);
    out_.command.positions.push_back(std::move(position));
  }

  const std::string_view tenant_;
  const ApiSettings& settings_;
  const TimerLimits& timer_limits_;
  TransactionBody out_;
  TransactionParseError rolled_back_;
  std::map<std::string, std::size_t> groups_;
  std::set<std::string> leases_;
  std::size_t acks_ = 0;
};

}  // namespace

tl::expected<TransactionBody, TransactionError> parse_transaction(std::string_view body,
                                                                  std::string_view tenant,
                                                                  const ApiSettings& settings,
                                                                  const TimerLimits& timers,
                                                                  const PushBody& attached) {
  const auto value = body_value(body);
  if (!value) return tl::unexpected(TransactionError(value.error()));
  const auto top = JsonFields::of(*value);
  if (!top) return tl::unexpected(*malformed("the body must be an object"));
  return TransactionParser(tenant, settings, timers).run(*top, attached);
}

}  // namespace queen::api
