#include "cli/commands/ack_batch.h"

#include "json/writer.h"

namespace queen::cli {

void AckBatch::add(JsonView message) {
  if (count++ > 0) items += ',';
  JsonWriter out(items);
  out.open('{');
  for (const std::string_view name : {"transactionId", "partitionId", "leaseId"})
    if (const JsonView value = message[name]; !value.is_null()) out.name(name).raw(value.json());
  if (!status.empty()) out.name("status").text(status);
  if (!error.empty()) out.name("error").text(error);
  out.close('}');
}

Outcome AckBatch::send(HttpClient& client) {
  const std::size_t sent = std::exchange(count, 0);
  if (sent == 0) return {};
  JsonObject body;
  body.raw("acknowledgments", "[" + std::exchange(items, {}) + "]").text("answer", "counts");
  if (!group.empty()) body.text("consumerGroup", group);
  const auto response = client.call({.method = "POST", .path = "/api/v1/ack/batch", .body = body.str()});
  if (!response) return response.error();
  const JsonView counts(*response);
  if (std::cmp_equal(counts["success"].integer(), sent)) return {};
  return {Exit::user, fmt::format("{} of {} acknowledgments failed: {}", counts["failed"].integer(), sent,
                                  counts["error"].text())};
}

}  // namespace queen::cli
