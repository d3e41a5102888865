// Parses streams requests.
#include <algorithm>
#include <array>
#include <utility>

#include "api/common/names.h"
#include "api/messages/ack.h"
#include "api/streams/streams.h"
#include "base/time_units.h"
#include "json/reader.h"
#include "store/schema/keys.h"

namespace queen::api {
namespace {

using broker::RequestError;

constexpr std::int64_t kStreamsPartitionsMax = 1000;  // per claim or page

// Reads typed fields and records the first error. Values read after an error must be discarded.
class BodyReader {
 public:
  BodyReader(const JsonFields& fields, std::optional<RequestError>& error) : fields_(fields), error_(error) {}

  std::optional<std::string> text(std::string_view name) {
    const JsonValue* value = fields_.find_set(name);
    if (value == nullptr) return std::nullopt;
    auto text = string_of(*value);
    if (!text) reject(fmt::format("{} must be a string", name));
    return text;
  }
  std::string required(std::string_view name) {
    auto value = text(name).value_or(std::string());
    if (value.empty()) reject(fmt::format("{} is required", name));
    return value;
  }
  Uuid uuid(std::string_view name) {
    const std::string value = required(name);
    const auto id = Uuid::parse(value);
    if (!id) reject(fmt::format("{} must be a UUID", name));
    return id.value_or(Uuid{});
  }
  bool flag(std::string_view name, bool fallback) {
    const JsonValue* value = fields_.find_set(name);
    if (value == nullptr) return fallback;
    if (value->kind != JsonKind::boolean) reject(fmt::format("{} must be a boolean", name));
    return value->is_true();
  }
  std::optional<std::int64_t> integer(std::string_view name) {
    const JsonValue* value = fields_.find_set(name);
    if (value == nullptr) return std::nullopt;
    const auto number = integral_of(*value);
    if (!number) reject(fmt::format("{} must be an integer", name));
    return number;
  }
  std::optional<std::int64_t> integer_within(std::string_view name, std::int64_t min, std::int64_t max) {
    const auto number = integer(name);
    if (!number || (*number >= min && *number <= max)) return number;
    reject(fmt::format("{} must be between {} and {}", name, min, max));
    return std::nullopt;
  }
  Pid partition_number(const JsonValue& value, std::string_view name) {
    const auto pid = parse_pid(string_of(value).value_or(""));
    if (!pid) reject(fmt::format("{}: a partition id must be a string of decimal digits", name));
    return pid.value_or(Pid{});
  }
  std::vector<JsonValue> list(std::string_view name) {
    const JsonValue* value = fields_.find_set(name);
    if (value == nullptr) return {};
    auto elements = elements_of(*value);
    if (!elements) reject(fmt::format("{} must be an array", name));
    return std::move(elements).value_or(std::vector<JsonValue>{});
  }
  const JsonValue* find(std::string_view name) const { return fields_.find(name); }
  void reject(std::string what) {
    if (!error_) error_ = bad_request(std::move(what));
  }

 private:
  const JsonFields& fields_;
  std::optional<RequestError>& error_;
};

class CycleParser {
 public:
  CycleParser(std::string_view tenant, StreamsCycleBody& out) : tenant_(tenant), out_(out) {}

  std::optional<RequestError> run(const JsonFields& fields) {
    BodyReader reader(fields, error_);
    out_.command.query_id = reader.uuid("query_id");
    out_.partition = reader.required("partition_id");
    const std::string group = reader.text("consumer_group").value_or(std::string());
    if (!group.empty()) out_.command.group = group;
    out_.command.release_lease = reader.flag("release_lease", true);
    for (const JsonValue& op : reader.list("state_ops")) each(op, "state_ops", &CycleParser::state_op);
    for (const JsonValue& item : reader.list("push_items")) each(item, "push_items", &CycleParser::push_item);
    if (const JsonValue* ack = fields.find_set("ack")) each(*ack, "ack", &CycleParser::ack);
    if (!error_ && !names_fit(tenant_, {}, {}, out_.command.group)) error_ = name_too_long();
    return std::move(error_);
  }

 private:
  void each(const JsonValue& value, std::string_view name, void (CycleParser::*read)(BodyReader&)) {
    if (error_) return;
    const auto fields = JsonFields::of(value);
    if (!fields) {
      error_ = bad_request(fmt::format("{} must hold objects", name));
      return;
    }
    BodyReader reader(*fields, error_);
    (this->*read)(reader);
  }

  void state_op(BodyReader& op) {
    const std::string type = op.text("type").value_or("upsert");
    if (type != "upsert" && type != "delete") return op.reject("type must be upsert or delete");
    auto key = op.text("key");
    if (!key) return op.reject("each of state_ops needs a key");
    if (store::streams_state_key(Uuid{}, Pid{}, *key).size() > store::kKeyBytesMax) {
      error_ = name_too_long();
      return;
    }
    machine::StreamsStateOp& out = out_.command.state.emplace_back();
    out.key = *std::move(key);
    if (type == "delete") return;
    const JsonValue* value = op.find("value");
    out.value = value == nullptr ? "null" : std::string(value->text);
  }

  void push_item(BodyReader& from) {
    const auto queue = from.text("queue");
    if (!queue || queue->empty()) return from.reject("each of push_items needs a queue");
    broker::PushItem item;
    item.queue = keep(*queue);
    const std::string partition = from.text("partition").value_or(std::string());
    item.partition = partition.empty() ? kDefaultPartition : keep(partition);
    const JsonValue* payload = from.find("payload");
    if (payload == nullptr) payload = from.find("data");
    item.payload = payload == nullptr ? std::string_view("{}") : payload->text;
    item.null_payload = payload != nullptr && payload->is_null();
    if (item.null_payload) item.payload = {};
    if (const auto id = from.text("messageId")) {
      item.message_id = Uuid::parse(*id);
      if (!item.message_id) from.reject("messageId must be a UUID");
    }
    if (const auto id = from.text("transactionId"); id && !id->empty()) {
      item.transaction_id = keep(*id);
      if (id->size() > kTransactionIdBytesMax) from.reject("transactionId is longer than 65535 bytes");
    }
    if (!error_ && !names_fit(tenant_, item.queue, item.partition)) error_ = name_too_long();
    out_.push.items.push_back(item);
  }

  void ack(BodyReader& from) {
    machine::StreamsCycleCommand::Ack ack;
    ack.lease_id = from.text("leaseId").value_or(std::string());
    const auto status = parse_ack_status(from.text("status").value_or(std::string()));
    if (!status) from.reject(status.error().error);
    ack.completed = status == machine::AckStatus::completed;
    ack.failed = status == machine::AckStatus::failed;
    if (status == machine::AckStatus::dlq)
      from.reject("status dlq needs a single message and a cycle acks a batch; use POST /api/v1/ack");
    ack.count = from.integer("count").value_or(0);
    out_.command.ack = std::move(ack);
  }

  std::string_view keep(const std::string& text) { return out_.push.arena.emplace_back(text); }

  std::string_view tenant_;
  StreamsCycleBody& out_;
  std::optional<RequestError> error_;
};

}  // namespace

broker::RequestResult<machine::StreamsRegisterCommand> parse_streams_query(std::string_view body) {
  const auto fields = body_fields(body);
  if (!fields) return tl::unexpected(fields.error());
  std::optional<RequestError> error;
  BodyReader reader(*fields, error);
  machine::StreamsRegisterCommand out;
  out.name = reader.required("name");
  out.source = reader.required("source_queue");
  out.config_hash = reader.required("config_hash");
  out.sink = reader.text("sink_queue");
  if (out.sink && out.sink->empty()) out.sink.reset();
  out.reset = reader.flag("reset", false);
  if (error) return tl::unexpected(*std::move(error));
  return out;
}

broker::RequestResult<StreamsStateRequest> parse_streams_state(std::string_view body) {
  const auto fields = body_fields(body);
  if (!fields) return tl::unexpected(fields.error());
  std::optional<RequestError> error;
  BodyReader reader(*fields, error);
  StreamsStateRequest out;
  out.query_id = reader.uuid("query_id");
  out.partition = reader.required("partition_id");
  for (const JsonValue& key : reader.list("keys")) {
    auto text = string_of(key);
    if (!text) reader.reject("keys must hold strings");
    out.filter.keys.push_back(std::move(text).value_or(std::string()));
  }
  out.filter.key_prefix = reader.text("key_prefix").value_or(std::string());
  out.ripe_at_or_before = reader.integer("ripe_at_or_before");
  if (error) return tl::unexpected(*std::move(error));
  return out;
}

broker::RequestResult<StreamsCycleBody> parse_streams_cycle(std::string_view body, std::string_view tenant) {
  const auto fields = body_fields(body);
  if (!fields) return tl::unexpected(fields.error());
  StreamsCycleBody out;
  if (auto error = CycleParser(tenant, out).run(*fields)) return tl::unexpected(*std::move(error));
  return out;
}

broker::RequestResult<machine::StreamsClaimCommand> parse_streams_claim(std::string_view body) {
  constexpr std::int64_t kClaimSecondsMax = 600;
  const auto fields = body_fields(body);
  if (!fields) return tl::unexpected(fields.error());
  std::optional<RequestError> error;
  BodyReader reader(*fields, error);
  machine::StreamsClaimCommand out;
  out.query_id = reader.uuid("query_id");
  out.group = reader.text("consumer_group").value_or(std::string());
  out.lease_seconds = reader.integer_within("lease_seconds", 1, kClaimSecondsMax).value_or(out.lease_seconds);
  const std::vector<JsonValue> ids = reader.list("partition_ids");
  if (ids.empty() || std::ssize(ids) > kStreamsPartitionsMax)
    reader.reject(fmt::format("partition_ids must hold 1 to {} ids", kStreamsPartitionsMax));
  if (!names_fit(kDefaultTenant, {}, {}, out.group)) error = name_too_long();
  for (std::size_t i = 0; i < ids.size() && !error; ++i)
    out.pids.push_back(reader.partition_number(ids[i], "partition_ids"));
  if (error) return tl::unexpected(*std::move(error));
  return out;
}

broker::RequestResult<StreamsPartitionsRequest> parse_streams_partitions(std::string_view body,
                                                                         std::int64_t now_us) {
  const auto fields = body_fields(body);
  if (!fields) return tl::unexpected(fields.error());
  std::optional<RequestError> error;
  BodyReader reader(*fields, error);
  StreamsPartitionsRequest out;
  out.query_id = reader.uuid("query_id");
  out.filter.limit = static_cast<std::size_t>(
      reader.integer_within("limit", 1, kStreamsPartitionsMax).value_or(kStreamsPartitionsMax));
  if (const auto ms = reader.integer_within("untouched_for_ms", 0, INT64_MAX / kMsUs); ms > 0)
    out.filter.untouched_since_us = now_us - *ms * kMsUs;
  if (const JsonValue* after = fields->find_set("after"))
    out.filter.after = reader.partition_number(*after, "after");
  if (error) return tl::unexpected(*std::move(error));
  return out;
}

}  // namespace queen::api
