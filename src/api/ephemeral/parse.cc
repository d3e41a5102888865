// Request parsing for ephemeral queues.
#include <algorithm>
#include <array>

#include "api/common/names.h"
#include "api/ephemeral/ephemeral.h"
#include "api/messages/ack.h"
#include "base/text.h"
#include "json/reader.h"

namespace queen::api {
namespace {

constexpr std::size_t kEphemeralNameBytesMax = 512;
constexpr std::size_t kItemsMax = 10'000;
constexpr std::int64_t kBatchMax = 10'000;
constexpr std::int64_t kTimeoutMsMax = 300'000;

tl::unexpected<std::string> parse_failure(std::string what) {
  return tl::unexpected<std::string>(std::move(what));
}

EphemeralParse<JsonFields> object_of(std::string_view body) {
  const auto value = body_value(body);
  auto fields = value ? JsonFields::of(*value) : std::nullopt;
  if (!fields) return parse_failure("the body must be a JSON object");
  return *std::move(fields);
}

// Parses a required name.
EphemeralParse<std::string> name_of(std::string_view what, const JsonValue* value) {
  const auto text = value != nullptr ? string_of(*value) : std::nullopt;
  if (!text) return parse_failure(std::string(what) + " must be a string");
  if (auto error = ephemeral_name_error(what, *text); !error.empty()) return parse_failure(std::move(error));
  return *text;
}

// Parses an optional name.
EphemeralParse<std::string> name_or(std::string_view what, const JsonValue* value,
                                    std::string_view otherwise) {
  if (value == nullptr) return std::string(otherwise);
  return name_of(what, value);
}

// Treats an empty group as absent.
EphemeralParse<std::string> group_of(const JsonValue* value) {
  if (value != nullptr && value->text == R"("")") value = nullptr;
  return name_or("group", value, ephemeral::kSharedGroup);
}

EphemeralParse<std::vector<JsonValue>> items_of(std::string_view what, const JsonValue* value) {
  auto items = value != nullptr ? elements_of(*value) : std::nullopt;
  if (!items) return parse_failure(std::string(what) + " must be an array");
  if (items->size() > kItemsMax) return parse_failure(fmt::format("at most {} {} per call", kItemsMax, what));
  return *std::move(items);
}

EphemeralParse<ephemeral::Status> ephemeral_status_of(const JsonValue* value) {
  if (value == nullptr) return ephemeral::Status::done;
  const auto text = string_of(*value);
  if (!text || text->empty()) return parse_failure("status must be completed, failed or retry");
  const auto status = parse_ack_status(*text);
  if (!status) return parse_failure(status.error().error);
  if (*status == machine::AckStatus::completed) return ephemeral::Status::done;
  return *status == machine::AckStatus::retry ? ephemeral::Status::retry : ephemeral::Status::failed;
}

struct OptionName {
  std::string_view name;
  std::int64_t ephemeral::Declaration::* member;
};
constexpr std::array kOptions = {OptionName{"maxBytes", &ephemeral::Declaration::max_bytes},
                                 OptionName{"maxLength", &ephemeral::Declaration::max_length},
                                 OptionName{"ttlSeconds", &ephemeral::Declaration::ttl_seconds},
                                 OptionName{"leaseSeconds", &ephemeral::Declaration::lease_seconds},
                                 OptionName{"retryLimit", &ephemeral::Declaration::retry_limit}};
constexpr std::array kWindow = {OptionName{"ms", &ephemeral::Declaration::window_ms},
                                OptionName{"count", &ephemeral::Declaration::window_count}};
// Larger than any real limit, but small enough that time arithmetic cannot overflow.
constexpr std::int64_t kOptionMax = 1LL << 40;

// Reads one integer option. Returns false if `name` is not in `known`. Sets `error` if the value is invalid.
bool read_option(std::span<const OptionName> known, std::string_view name, const JsonValue& value,
                 ephemeral::Declaration& out, std::string& error) {
  for (const OptionName& option : known) {
    if (option.name != name) continue;
    const auto number = integer_of(value);
    if (!number || *number < 0)
      error = std::string(name) + " must be an integer, at least 0";
    else
      out.*option.member = std::min(*number, kOptionMax);
    return true;
  }
  return false;
}

// Calls `read(name, value)` for each field. Returns the first error, or an empty string.
template <class Read>
std::string each_field(const JsonValue& object, const Read& read) {
  JsonScanner scanner(object.text);
  scanner.enter_object();
  for (JsonValue key; scanner.next_field(key);) {
    JsonValue value;
    scanner.value(value);
    const auto name = string_of(key);
    if (!name) return "a field name is not valid Unicode";
    if (std::string error = read(*name, value); !error.empty()) return error;
  }
  return "";
}

std::string read_window(const JsonValue& value, ephemeral::Declaration& out) {
  if (value.kind != JsonKind::object) return "windowBuffer must be an object";
  return each_field(value, [&](std::string_view name, const JsonValue& one) {
    std::string error;
    if (!read_option(kWindow, name, one, out, error))
      error = "unknown option windowBuffer." + std::string(name);
    return error;
  });
}

std::string read_options(const JsonValue& value, ephemeral::Declaration& out) {
  if (value.kind != JsonKind::object) return "options must be an object";
  return each_field(value, [&](std::string_view name, const JsonValue& one) {
    std::string error;
    if (read_option(kOptions, name, one, out, error)) return error;
    if (name == "windowBuffer") return read_window(one, out);
    if (name != "policy") return "unknown option " + std::string(name);
    const auto policy = string_of(one);
    if (policy != "reject" && policy != "dropOldest")
      return std::string("policy must be reject or dropOldest");
    out.policy = policy == "reject" ? ephemeral::Policy::reject : ephemeral::Policy::drop_oldest;
    return std::string();
  });
}

}  // namespace

std::string ephemeral_name_error(std::string_view what, std::string_view name) {
  if (name.empty()) return std::string(what) + " must not be empty";
  if (name.size() > kEphemeralNameBytesMax)
    return fmt::format("{} must be at most {} bytes", what, kEphemeralNameBytesMax);
  const auto control = [](char c) { return static_cast<unsigned char>(c) < 0x20 || c == 0x7F; };
  if (std::any_of(name.begin(), name.end(), control))
    return std::string(what) + " must have no control characters";
  if (!is_utf8(name)) return std::string(what) + " must be UTF-8";
  return "";
}

EphemeralParse<EphemeralPush> parse_ephemeral_push(std::string_view body) {
  const auto fields = object_of(body);
  if (!fields) return parse_failure(fields.error());
  auto queue = name_of("queue", fields->find("queue"));
  if (!queue) return parse_failure(std::move(queue).error());
  auto partition = name_or("partition", fields->find_set("partition"), ephemeral::kDefaultPartition);
  if (!partition) return parse_failure(std::move(partition).error());
  const auto items = items_of("messages", fields->find("messages"));
  if (!items) return parse_failure(items.error());
  EphemeralPush out{*std::move(queue), *std::move(partition), {}};
  out.payloads.reserve(items->size());
  for (const JsonValue& item : *items) {
    const auto message = JsonFields::of(item);
    const JsonValue* payload = message ? message->find("payload") : nullptr;
    if (payload == nullptr) return parse_failure("a message must be an object with a payload");
    out.payloads.emplace_back(payload->text);
  }
  return out;
}

EphemeralParse<EphemeralPop> parse_ephemeral_pop(Query query, const ApiSettings& settings) {
  EphemeralPop out;
  ephemeral::PopRequest& request = out.request;
  request.name.queue = query.text("queue").value_or("");
  request.partition = query.text("partition");
  request.group = query.non_empty("group").value_or(std::string(ephemeral::kSharedGroup));
  request.batch =
      static_cast<std::uint32_t>(std::clamp<std::int64_t>(query.integer("batch").value_or(1), 1, kBatchMax));
  out.wait = query.boolean("wait").value_or(false);
  out.timeout_ms = std::clamp<std::int64_t>(query.integer("timeout").value_or(settings.default_timeout_ms), 0,
                                            kTimeoutMsMax);
  const bool commit = query.boolean("commitOnDelivery").value_or(false);
  request.commit = query.boolean("autoAck").value_or(false) || commit;
  if (!query.error().empty()) return parse_failure(query.error());
  const std::string_view partition = request.partition ? std::string_view(*request.partition) : "none";
  for (const auto& [what, name] : {std::pair<std::string_view, std::string_view>{"queue", request.name.queue},
                                   {"partition", partition},
                                   {"group", request.group}})
    if (auto error = ephemeral_name_error(what, name); !error.empty()) return parse_failure(std::move(error));
  return out;
}

EphemeralParse<EphemeralAcks> parse_ephemeral_acks(std::string_view body) {
  const auto fields = object_of(body);
  if (!fields) return parse_failure(fields.error());
  auto queue = name_of("queue", fields->find("queue"));
  if (!queue) return parse_failure(std::move(queue).error());
  auto group = group_of(fields->find_set("group"));
  if (!group) return parse_failure(std::move(group).error());
  const auto items = items_of("acks", fields->find("acks"));
  if (!items) return parse_failure(items.error());
  EphemeralAcks out{*std::move(queue), *std::move(group), {}};
  out.acks.reserve(items->size());
  for (const JsonValue& item : *items) {
    const auto ack = JsonFields::of(item);
    const JsonValue* id = ack ? ack->find("id") : nullptr;
    auto text = id != nullptr ? string_of(*id) : std::nullopt;
    if (!text) return parse_failure("an ack must be an object with an id");
    const auto status = ephemeral_status_of(ack->find_set("status"));
    if (!status) return parse_failure(status.error());
    out.acks.push_back({*std::move(text), *status});
  }
  return out;
}

EphemeralParse<EphemeralOptions> parse_ephemeral_configure(std::string_view body) {
  const auto fields = object_of(body);
  if (!fields) return parse_failure(fields.error());
  auto queue = name_of("queue", fields->find("queue"));
  if (!queue) return parse_failure(std::move(queue).error());
  EphemeralOptions out{*std::move(queue), {}};
  std::string error =
      each_field(*body_value(body), [&](std::string_view name, const JsonValue& value) -> std::string {
        if (name == "queue" || (name == "options" && value.is_null())) return "";
        if (name == "options") return read_options(value, out.declaration);
        return "unknown field " + std::string(name);
      });
  if (!error.empty()) return parse_failure(std::move(error));
  return out;
}

EphemeralParse<std::string> parse_ephemeral_reset(std::string_view body) {
  const auto fields = object_of(body);
  if (!fields) return parse_failure(fields.error());
  return name_of("queue", fields->find("queue"));
}

}  // namespace queen::api
