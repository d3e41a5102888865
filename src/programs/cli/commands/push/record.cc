#include "cli/commands/push/record.h"

#include <fmt/compile.h>

#include <array>

#include "base/ids.h"
#include "base/text.h"
#include "cli/framework/user_json.h"
#include "request/names.h"
#include "wire/client_forms.h"
#include "wire/content.h"

namespace queen::cli {
namespace {

// The fields of a wrapped line that are used, and then those that tail and pop print and that are not.
constexpr auto kWrappedFields = std::to_array<std::string_view>(
    {"data", "payload", "payloadBase64", "partition", "transactionId", "traceId", "key", "keyBase64",
     "headers", "headerList", "timestamp", "queue", "offset", "createdAt", "partitionId", "leaseId",
     "consumerGroup"});

Error not_json(std::string_view text, bool is_line) {
  const JsonFault fault = fault_of_json(text);
  std::string what = "not one JSON value: " + fault.what;
  if (is_line && fault.is_incomplete)
    what += trim(text).starts_with('[')
                ? ". Each line must be a whole payload; `jq -c '.[]'` writes the elements of an array so"
                : ". Each line must be a whole payload; `jq -c .` writes indented JSON so";
  return Error{Errc::invalid, what};
}

}  // namespace

Result<std::string> checked_content_fields(std::string_view object, std::string_view payload) {
  wire::ContentInput input;
  for (const auto& [name, value] : JsonView(object).fields())
    if (JsonValue* member = input.find(name); member != nullptr && !JsonScanner(value.json()).value(*member))
      return Error{Errc::invalid, name + " is nested too deeply"};
  std::string fields;
  if (input.empty()) return fields;
  const auto encoded = input.encode(payload);
  if (!encoded) return Error{Errc::invalid, encoded.error().error};
  wire::append_content_fields(fields, MessageContent::of(*encoded));
  return fields;
}

Result<PushMessage> RecordParser::parse(std::string_view text, std::uint64_t line) {
  transaction_id_ = options_.transaction_id;
  if (options_.numbered) fmt::format_to(std::back_inserter(transaction_id_), FMT_COMPILE("-{}"), line);
  PushMessage message{options_.partition,     transaction_id_, text, options_.trace_id, line,
                      options_.content_fields};
  if (const Status filled = fill(text, message); !filled)
    return Error{Errc::invalid, fmt::format("line {}: {}", line, filled.error().what)};
  return message;
}

Status RecordParser::fill(std::string_view text, PushMessage& message) {
  if (!is_utf8(text)) return Error{Errc::invalid, "not UTF-8"};
  if (options_.wrapped)
    if (Status unwrapped = unwrap(text, message); !unwrapped) return unwrapped;
  const auto payload = JsonView::of_payload(message.payload);
  if (!payload) return not_json(message.payload, options_.numbered);
  if (!options_.partition_key.empty()) {
    const JsonView key = (*payload)[options_.partition_key];
    if (key.kind() != JsonKind::string && key.kind() != JsonKind::number)
      return Error{Errc::invalid,
                   fmt::format("the field {} is not a string or a number", options_.partition_key)};
    message.partition = partition_ = key.text();
  }
  constexpr std::size_t kNamesBytesMax = request::kNameBudgetBytes - kDefaultTenant.size();
  if (options_.queue.size() + message.partition.size() > kNamesBytesMax)
    return Error{
        Errc::invalid,
        fmt::format("the names of the queue and the partition exceed {} bytes together", kNamesBytesMax)};
  if (message.transaction_id.size() > UINT16_MAX)
    return Error{Errc::invalid, "the transaction id exceeds 65535 bytes"};
  if (!message.trace_id.empty() && !wire::parse_trace_id(message.trace_id))
    return Error{Errc::invalid, "the trace id is not a UUID or 32 hex digits"};
  return {};
}

Status RecordParser::unwrap(std::string_view text, PushMessage& message) {
  message.payload = {};
  const JsonView line(text);
  if (line.is_null() && !is_json(text)) return not_json(text, options_.numbered);

  if (Status spelled = check_spellings(line, kWrappedFields); !spelled) return spelled;

  bool has_payload = false;
  for (const auto& [name, value] : line.fields()) {
    if (name == "data" || name == "payload") {
      if (std::exchange(has_payload, true)) return Error{Errc::invalid, "give data or payload only once"};
      message.payload = value.json();
    }
    if (name == "payloadBase64" && !value.is_null() && message.payload.empty()) message.payload = "null";
    if (value.is_null() || value.json() == R"("")") continue;
    if (name == "partition") message.partition = partition_ = value.text();
    if (name == "transactionId") message.transaction_id = transaction_id_ = value.text();
    if (name == "traceId") message.trace_id = trace_id_ = value.text();
  }
  if (message.payload.empty())
    return Error{Errc::invalid, "--wrapped needs a JSON object with data or payload"};
  auto fields = checked_content_fields(text, message.payload);
  if (!fields) return fields.error();
  message.content_fields = content_fields_ = *std::move(fields);
  return {};
}

}  // namespace queen::cli
