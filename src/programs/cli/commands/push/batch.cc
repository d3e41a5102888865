#include "cli/commands/push/batch.h"

#include <functional>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/text.h"
#include "base/time_units.h"
#include "cli/framework/json_view.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// The magic, and the flags for a response of totals and for transaction ids.
constexpr std::string_view kBinaryPushHead = "QPB1\x06";
constexpr std::string_view kJsonPushHead = R"({"items":[)";

template <class Member>
std::size_t sum_of(std::span<const PushBatch> batches, Member member) {
  std::size_t sum = 0;
  for (const PushBatch& batch : batches) sum += std::invoke(member, batch);
  return sum;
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

Expected<std::int64_t> dedup_window_of(const Endpoint& endpoint, std::string_view queue, Retry retry) {
  const auto body = HttpClient(endpoint).call(
      {.path = "/api/v1/resources/queues/" + percent_encode_name(queue), .retry = retry});
  if (!body) return body.error();
  return JsonView(*body)["options.dedupWindowSeconds"].integer();
}

void PushBatch::add(const PushMessage& message) {
  encoding_ == PushEncoding::binary ? add_binary(message) : add_json(message);
  if (count_++ == 0) first_line_ = message.line;
  last_line_ = message.line;
}

void PushBatch::add_binary(const PushMessage& message) {
  if (count_ == 0 || message.partition != partition_) {
    partition_ = message.partition;
    ++groups_;
    append_sized16(items_, queue_);
    append_sized16(items_, partition_);
    group_count_at_ = items_.size();
    append_le<std::uint32_t>(items_, 0);
  }
  store_le(&items_[group_count_at_], load_le<std::uint32_t>(&items_[group_count_at_]) + 1);
  append_sized16(items_, message.transaction_id);
  append_sized32(items_, message.payload);
}

void PushBatch::add_json(const PushMessage& message) {
  JsonWriter out(items_);
  out.open('{').name("queue").text(queue_).name("transactionId").text(message.transaction_id);
  if (!message.partition.empty()) out.name("partition").text(message.partition);
  if (!message.trace_id.empty()) out.name("traceId").text(message.trace_id);
  out.name("payload").raw(message.payload);
  items_.append(message.content_fields).append("},");
}

std::string PushBatch::body_of(std::span<const PushBatch> batches) {
  const bool binary = batches.front().encoding_ == PushEncoding::binary;
  std::string body(binary ? kBinaryPushHead : kJsonPushHead);
  if (binary) append_le(body, static_cast<std::uint32_t>(sum_of(batches, &PushBatch::groups_)));
  body.reserve(body.size() + sum_of(batches, &PushBatch::bytes) + 1);
  for (const PushBatch& batch : batches) body += batch.items_;
  if (!binary) body.replace(body.size() - 1, 1, "]}");
  return body;
}

Expected<PushCounts> PushBatch::send(HttpClient& client, std::span<const PushBatch> batches) {
  const bool binary = batches.front().encoding_ == PushEncoding::binary;
  SystemClock clock;
  // Repeat a request only in the first half of the deduplication window, so that the repetition still arrives
  // within the window.
  const auto may_repeat = [&, started_us = clock.mono_us()] {
    const auto window = dedup_window_of(client.endpoint(), batches.front().queue_, Retry::idempotent);
    // A queue that does not exist yet will deduplicate by default, so repeating is safe. If the token may not
    // read the window, that is unknown.
    if (!window) return window.error().exit != Exit::auth;
    return clock.mono_us() - started_us < *window * kSecondUs / 2;
  };
  const auto body = client.call({.method = "POST",
                                 .path = "/api/v1/push",
                                 .body = body_of(batches),
                                 .retry = Retry::idempotent,
                                 .content_type = binary ? "application/x-queen-push" : "application/json",
                                 .may_repeat = may_repeat});
  const PushCounts counts = body ? counts_of(JsonView(*body)) : PushCounts();
  if (counts.queued + counts.duplicate == sum_of(batches, &PushBatch::count)) return counts;
  Outcome failure = body ? Outcome(Exit::server, "the server did not store every message") : body.error();
  if (!failure.message.empty())
    failure.message = fmt::format("lines {} to {}: {}", batches.front().first_line_,
                                  batches.back().last_line_, failure.message);
  return failure;
}

}  // namespace queen::cli
