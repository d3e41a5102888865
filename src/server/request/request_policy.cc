#include "request/request_policy.h"

#include "base/strings.h"
#include "base/text.h"
#include "json/reader.h"
#include "machine/model/system_namespaces.h"

namespace queen::request {

void RequestSummary::add_message(std::size_t payload_bytes) {
  grows = true;
  ++messages;
  payload_bytes_max = std::max(payload_bytes_max, static_cast<std::int64_t>(payload_bytes));
}

void RequestSummary::add_message(Destination destination, std::size_t payload_bytes) {
  add_message(payload_bytes);
  produces = true;
  stored_bytes += static_cast<std::int64_t>(payload_bytes);
  if (destinations.empty() || destinations.back() != destination) destinations.push_back(destination);
}

void RequestSummary::add_row(std::size_t bytes) {
  ++rows;
  payload_bytes_max = std::max(payload_bytes_max, static_cast<std::int64_t>(bytes));
  stored_bytes += static_cast<std::int64_t>(bytes);
}

void RequestSummary::add(std::span<const broker::PushItem> items) {
  for (const broker::PushItem& item : items) add_message({item.queue, item.partition}, item.payload.size());
}

void RequestSummary::add(const machine::KvCommand& kv) {
  uses_kv = !kv.ops.empty();
  grows = grows || kv.grows();
  for (const machine::KvOp& op : kv.ops) {
    if (!op.value.empty()) stored_bytes += std::ssize(op.key) + std::ssize(op.value);
    uses_sink_state = uses_sink_state || !machine::access_to(op.ns).through_proxy;
  }
}

void RequestSummary::add(const machine::TimersCommand& timers) {
  uses_timers = !timers.ops.empty();
  for (const machine::TimerOp& op : timers.ops)
    if (op.kind == machine::TimerOp::Kind::schedule) add_message({op.queue, op.partition}, op.payload.size());
}

void RequestSummary::add(const machine::TransactionCommand& transaction) {
  consumes = !transaction.acks.empty() || !transaction.positions.empty();
  for (const machine::Position& position : transaction.positions) {
    if (!position.offset) continue;
    destinations.push_back({position.queue, position.partition});
    add_row(position.metadata.size());
    stored_bytes += std::ssize(position.group);
  }
  add(transaction.kv);
  add(transaction.timers);
}

void RequestSummary::add(const machine::StreamsCycleCommand& cycle) {
  consumes = cycle.ack.has_value();
  for (const machine::StreamsStateOp& op : cycle.state) {
    if (!op.value) continue;
    grows = true;
    add_row(op.value->size());
    stored_bytes += std::ssize(op.key);
  }
}

void RequestSummary::add(const machine::ConfigureCommand& configure) {
  destinations.push_back({configure.queue, {}});
  group = Group{configure.queue, machine::kQueueMode};  // it exists with the queue
  for (const auto& [option, text] : configure.texts)
    if (text) add_row(text->size());
  for (const char* option : {"retentionSeconds", "completedRetentionSeconds"})
    if (const auto given = configure.integers.find(option); given != configure.integers.end())
      retention_seconds = std::max(retention_seconds, given->second.value_or(0));
}

RequestError error_of_rejection(const http::Response& rejection) {
  JsonScanner scanner(rejection.body);
  JsonFields fields;
  if (!fields.read(scanner)) return {};
  const auto text = [&](std::string_view name) {
    const JsonValue* value = fields.find(name);
    return (value != nullptr ? string_of(*value) : std::nullopt).value_or("unknown");
  };
  return {error_code_named(text("code")), text("error")};
}

std::string producer_of(const http::Principal* principal) {
  constexpr std::size_t kBytesMax = 255;
  if (principal == nullptr) return {};
  std::string subject = to_valid_utf8(principal->subject);
  subject.resize(truncate_utf8(subject, kBytesMax).size());
  return subject;
}

void truncate_errors(machine::AckCommand& ack) {
  constexpr std::size_t kErrorBytesMax = 4096;
  for (machine::AckItem& item : ack.items) {
    if (!item.error || item.error->size() <= kErrorBytesMax) continue;
    item.error = std::string(truncate_utf8(*item.error, kErrorBytesMax));
  }
}

std::size_t stored_messages(const machine::PushOutcome& outcome) {
  std::size_t count = 0;
  for (const auto& batch : outcome.batches)
    for (const machine::PushItemOutcome& item : batch.items)
      if (item.status == machine::PushItemOutcome::Status::queued && !item.first_in_batch) ++count;
  return count;
}

}  // namespace queen::request
