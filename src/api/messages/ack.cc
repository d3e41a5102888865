// Parses ack requests and renders their results.
#include "api/messages/ack.h"

#include <algorithm>
#include <array>
#include <span>

#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/common/submit.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

// Reads a string that may be absent or null. Returns false if the field has another type.
bool optional_string(const JsonFields& fields, std::string_view name, std::string& out) {
  const JsonValue* value = fields.find_set(name);
  if (value == nullptr) return true;
  auto text = string_of(*value, LoneSurrogate::replace);
  if (!text) return false;
  out = *std::move(text);
  return true;
}

// The fields of the single form. The first five are those of an item.
constexpr auto kAckFields =
    std::to_array<std::string_view>({"transactionId", "partitionId", "leaseId", "status", "error",
                                     "acknowledgments", "consumerGroup", "answer"});
constexpr auto kAckItemFields = std::span(kAckFields).first<5>();

bool is_item_field(std::string_view name) {
  return std::ranges::find(kAckItemFields, name) != kAckItemFields.end();
}

bool is_empty_array(const JsonValue& value) {
  JsonScanner scanner(value.text);
  return scanner.enter_array() && !scanner.next_element();
}

std::optional<broker::RequestError> add_item(const JsonFields& fields, AckRequest& out) {
  auto item = parse_ack_item(fields);
  if (!item) return std::move(item).error();
  out.command.items.push_back(*std::move(item));
  return std::nullopt;
}

std::optional<broker::RequestError> add_items(const JsonValue& list, AckRequest& out) {
  constexpr std::size_t kUsualItemBytes = 100;
  JsonScanner scanner(list.text);
  if (!scanner.enter_array()) return bad_body("acknowledgments must be an array");
  out.command.items.reserve(std::min(list.text.size() / kUsualItemBytes, std::size_t{1024}));
  for (JsonFields fields; scanner.next_element();) {
    if (out.command.items.size() == kAcksMax) return too_many_elements("body.acknowledgments", kAcksMax);
    if (!fields.read(scanner)) return bad_body("an acknowledgment must be an object");
    if (auto error = add_item(fields, out)) return error;
    fields.each_name([&](std::string_view name) {
      if (!is_item_field(name)) out.ignored.add_unknown("body.acknowledgments", name, kAckItemFields);
    });
  }
  return std::nullopt;
}

std::string render_ack_counts(const machine::AckOutcome& outcome) {
  const auto acked = std::ranges::count_if(outcome.items, &machine::AckItemOutcome::success);
  const auto failed = std::ranges::find(outcome.items, false, &machine::AckItemOutcome::success);
  JsonObject out;
  out.add("count", outcome.items.size())
      .add("success", acked)
      .add("failed", std::ssize(outcome.items) - acked);
  return out.text_or_null("error", failed == outcome.items.end() ? "" : failed->error).str();
}

}  // namespace

broker::RequestResult<machine::AckStatus> parse_ack_status(std::string_view text) {
  const std::string word = lower_ascii(text);
  if (word.empty() || word == "completed" || word == "success" || word == "acked" || word == "ok")
    return machine::AckStatus::completed;
  if (word == "failed") return machine::AckStatus::failed;
  if (word == "retry") return machine::AckStatus::retry;
  if (word == "dlq") return machine::AckStatus::dlq;
  return tl::unexpected(bad_body(
      fmt::format("status {} is unknown; use completed, failed, retry or dlq", quoted_excerpt(text))));
}

broker::RequestResult<machine::AckItem> parse_ack_item(const JsonFields& fields) {
  const auto failure = [](std::string_view name) {
    return tl::unexpected(bad_body(std::string(name) + " must be a string"));
  };
  machine::AckItem item;
  const JsonValue* id = fields.find("transactionId");
  auto text = id != nullptr ? string_of(*id) : std::nullopt;
  if (!text) return failure("transactionId");
  item.transaction_id = *std::move(text);
  const JsonValue* partition = fields.find("partitionId");
  text = partition != nullptr ? string_of(*partition) : std::nullopt;
  if (!text) return failure("partitionId");
  item.partition_id = *std::move(text);
  if (!optional_string(fields, "leaseId", item.lease_id)) return failure("leaseId");
  std::string word;
  if (!optional_string(fields, "status", word)) return failure("status");
  const auto status = parse_ack_status(word);
  if (!status) return tl::unexpected(status.error());
  item.status = *status;
  std::string error;
  if (!optional_string(fields, "error", error)) return failure("error");
  if (fields.find_set("error") != nullptr) item.error = std::move(error);
  item.hash = xxh3_128(item.transaction_id);
  return item;
}

void assign_dead_letter_ids(machine::AckCommand& command, std::int64_t wall_us, Random& random) {
  for (machine::AckItem& item : command.items)
    if (item.status != machine::AckStatus::completed) item.dlq_id = make_uuid_v7(wall_us, random);
}

broker::RequestResult<AckRequest> parse_ack(std::string_view body) {
  const auto top = body_fields(body);
  if (!top) return tl::unexpected(top.error());
  AckRequest out;
  std::string group;
  if (!optional_string(*top, "consumerGroup", group))
    return tl::unexpected(bad_body("consumerGroup must be a string"));
  if (!group.empty()) out.command.group = std::move(group);
  std::string response_mode;
  if (!optional_string(*top, "answer", response_mode) ||
      !(response_mode.empty() || response_mode == "counts"))
    return tl::unexpected(bad_body("answer must be counts, or absent for one result per acknowledgment"));
  out.counts_only = response_mode == "counts";
  const JsonValue* list = top->find_set("acknowledgments");
  const bool single = list == nullptr || is_empty_array(*list);
  top->each_name([&](std::string_view name) {
    if (std::ranges::count(kAckFields, name) == 0)
      out.ignored.add_unknown("body", name, kAckFields);
    else if (!single && is_item_field(name))
      out.ignored.add("body", name);
  });
  // Without these, the items would be completed, or acknowledged without their lease.
  for (const std::string_view name : {"transactionId", "leaseId", "status"})
    if (const JsonValue* value = top->find_set(name); !single && value != nullptr && value->text != R"("")")
      return tl::unexpected(bad_body(fmt::format("{} belongs in each item of acknowledgments", name)));
  if (auto error = single ? add_item(*top, out) : add_items(*list, out))
    return tl::unexpected(*std::move(error));
  if (out.ignored.error()) return tl::unexpected(*out.ignored.error());
  return out;
}

std::string render_ack(const std::vector<std::string>& transaction_ids, const machine::AckOutcome& outcome) {
  std::string text;
  text.reserve(2 + 192 * outcome.items.size());
  text += '[';
  // Runs once per message, so it appends a few large fragments instead of one field at a time.
  for (std::size_t i = 0; i < outcome.items.size(); ++i) {
    using namespace std::string_view_literals;
    const machine::AckItemOutcome& item = outcome.items[i];
    text += i == 0 ? R"({"index":)"sv : R"(,{"index":)"sv;
    JsonWriter(text).number(i);
    text += R"(,"transactionId":)"sv;
    append_json_string(text, transaction_ids[i]);
    text += item.success ? R"(,"success":true,"error":)"sv : R"(,"success":false,"error":)"sv;
    text += item.error.empty() ? "null" : json_string(item.error);
    text += item.lease_released ? R"(,"leaseReleased":true)"sv : R"(,"leaseReleased":false)"sv;
    text += item.dlq ? R"(,"dlq":true)"sv : R"(,"dlq":false)"sv;
    text += item.noop ? R"(,"noop":true})"sv : R"(,"noop":false})"sv;
  }
  text += ']';
  return text;
}

void handle_ack(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_ack(inbound.request.body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  report_ignored(*context, inbound.request, inbound.reply, parsed->ignored);
  if (!names_fit(inbound.tenant, {}, {}, parsed->command.group))
    return inbound.reply->send(request_error_response(name_too_long()));
  if (policy_of(inbound.request) != nullptr) truncate_errors(parsed->command);
  const std::int64_t now = context->clock.wall_us();
  assign_dead_letter_ids(parsed->command, now, context->random);
  std::vector<std::string> ids;
  ids.reserve(parsed->command.items.size());
  for (const machine::AckItem& item : parsed->command.items) ids.push_back(item.transaction_id);
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(now, context->random),
                           std::move(parsed->command)};
  submit_command<machine::AckOutcome>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      [&broker = context->broker](machine::Command ack, auto done) {
        broker.writes().ack(std::move(ack), std::move(done));
      },
      [ids = std::move(ids), counts_only = parsed->counts_only](const machine::AckOutcome& outcome) {
        return json_response(200, counts_only ? render_ack_counts(outcome) : render_ack(ids, outcome));
      },
      request_error_response);
}

}  // namespace queen::api
