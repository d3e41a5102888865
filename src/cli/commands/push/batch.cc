#include "cli/commands/push/batch.h"

#include "base/bytes.h"
#include "cli/framework/json_view.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// The magic, the flags for a response of totals and for transaction ids, and a group count of 0.
constexpr std::string_view kBinaryPushHead("QPB1\x06\0\0\0\0", 9);
constexpr std::size_t kGroupsAt = 5;

template <class Length>
void append_with_length(std::string& body, std::string_view text) {
  append_le(body, static_cast<Length>(text.size()));
  body += text;
}

void increment_count(std::string& body, std::size_t at) {
  store_le(&body[at], load_le<std::uint32_t>(&body[at]) + 1);
}

PushCounts counts_of(JsonView response) {
  PushCounts counts{static_cast<std::uint64_t>(response["queued"].integer()),
                    static_cast<std::uint64_t>(response["duplicate"].integer())};
  for (const JsonView item : response.elements()) {
    const std::string_view status = item["status"].json();
    counts.queued += status == R"("queued")" ? 1 : 0;
    counts.duplicate += status == R"("duplicate")" ? 1 : 0;
  }
  return counts;
}

}  // namespace

void PushBatch::add(const PushMessage& message) {
  encoding_ == PushEncoding::binary ? add_binary(message) : add_json(message);
  if (count_++ == 0) first_line_ = message.line;
  last_line_ = message.line;
}

void PushBatch::add_binary(const PushMessage& message) {
  if (count_ == 0) body_ = kBinaryPushHead;
  if (count_ == 0 || message.partition != partition_) {
    partition_ = message.partition;
    increment_count(body_, kGroupsAt);
    append_with_length<std::uint16_t>(body_, queue_);
    append_with_length<std::uint16_t>(body_, partition_);
    group_count_at_ = body_.size();
    append_le<std::uint32_t>(body_, 0);
  }
  increment_count(body_, group_count_at_);
  append_with_length<std::uint16_t>(body_, message.transaction_id);
  append_with_length<std::uint32_t>(body_, message.payload);
}

void PushBatch::add_json(const PushMessage& message) {
  body_ += count_ == 0 ? R"({"items":[)" : ",";
  JsonWriter out(body_);
  out.open('{').name("queue").text(queue_).name("transactionId").text(message.transaction_id);
  if (!message.partition.empty()) out.name("partition").text(message.partition);
  if (!message.trace_id.empty()) out.name("traceId").text(message.trace_id);
  out.name("payload").raw(message.payload).close('}');
}

Expected<PushCounts> PushBatch::send(HttpClient& client) {
  const bool binary = encoding_ == PushEncoding::binary;
  if (!binary) body_ += "]}";
  const auto body = client.call({.method = "POST",
                                 .path = "/api/v1/push",
                                 .body = std::move(body_),
                                 .retry = Retry::idempotent,
                                 .content_type = binary ? "application/x-queen-push" : "application/json"});
  const PushCounts counts = body ? counts_of(JsonView(*body)) : PushCounts();
  if (counts.queued + counts.duplicate == count_) return counts;
  Outcome failure = body ? Outcome(Exit::server, "the server did not store every message") : body.error();
  if (!failure.message.empty())
    failure.message = fmt::format("lines {} to {}: {}", first_line_, last_line_, failure.message);
  return failure;
}

}  // namespace queen::cli
