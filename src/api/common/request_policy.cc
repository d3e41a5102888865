#include "api/common/request_policy.h"

#include "broker/pipeline/growth.h"

namespace queen::api {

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

void RequestSummary::add(std::span<const broker::PushItem> items) {
  for (const broker::PushItem& item : items) add_message({item.queue, item.partition}, item.payload.size());
}

void RequestSummary::add(const machine::KvCommand& kv) {
  uses_kv = !kv.ops.empty();
  grows = grows || broker::grows(kv);
  for (const machine::KvOp& op : kv.ops) stored_bytes += std::ssize(op.value);
}

void RequestSummary::add(const machine::TimersCommand& timers) {
  uses_timers = !timers.ops.empty();
  for (const machine::TimerOp& op : timers.ops)
    if (op.kind == machine::TimerOp::Kind::schedule) add_message({op.queue, op.partition}, op.payload.size());
}

void RequestSummary::add(const machine::TransactionCommand& transaction) {
  consumes = !transaction.acks.empty() || !transaction.positions.empty();
  for (const machine::Position& position : transaction.positions)
    if (position.offset) destinations.push_back({position.queue, position.partition});
  add(transaction.kv);
  add(transaction.timers);
}

void RequestSummary::add(const machine::StreamsCycleCommand& cycle) {
  consumes = cycle.ack.has_value();
}

void RequestSummary::add(const machine::ConfigureCommand& configure) {
  destinations.push_back({configure.queue, {}});
  for (const char* option : {"retentionSeconds", "completedRetentionSeconds"})
    if (const auto given = configure.integers.find(option); given != configure.integers.end())
      retention_seconds = std::max(retention_seconds, given->second.value_or(0));
}

std::size_t stored_messages(const machine::PushOutcome& outcome) {
  std::size_t count = 0;
  for (const auto& batch : outcome.batches)
    for (const machine::PushItemOutcome& item : batch.items) count += item.first_in_batch ? 0U : 1U;
  return count;
}

bool passes_policy(Inbound& inbound, const RequestSummary& summary) {
  const RequestPolicy* policy = policy_of(inbound.request);
  auto rejection = policy != nullptr ? policy->check(summary) : std::nullopt;
  if (rejection) inbound.reply->send(*std::move(rejection));
  return !rejection;
}

}  // namespace queen::api
