// The workload step for transactions of acks, pushes, KV writes and timers. Every second transaction fails
// its KV precondition and must have no effect.
#include <fmt/format.h>

#include "crash/workload.h"

namespace queen::crash {

using machine::TransactionOutcome;

void Workload::transact() {
  machine::TransactionCommand command;
  command.acks.push_back(pop_some());
  if (node_.stopped() || !violation_.empty()) return;
  const machine::AckCommand ack = command.acks.front();
  Request request = push({{"q0", "p1"}, {queue(), "p2"}, {"q2", "p3"}}, 1 + static_cast<int>(pick(2)));
  command.push = std::get<machine::PushCommand>(request.command.body);
  machine::KvOp marker;
  marker.kind = machine::KvKind::put_if_absent;
  marker.ns = "ns";
  marker.key = fmt::format("marker{}", transactions_++ / 2);
  marker.value = "true";
  marker.required = true;
  command.kv = std::get<machine::KvCommand>(put_kv().command.body);
  command.kv.ops.push_back(marker);
  command.timers.ops = {timer_op()};
  request.command.body = std::move(command);
  const bool loses = model_at(acknowledged_).kv.contains(marker.key);
  const auto outcomes = submit_with_cold_reads(std::move(request));
  if (outcomes.empty() || node_.stopped()) return;
  const auto& out = std::get<TransactionOutcome>(outcomes[0].body);
  ++step_counts_[loses ? "rolled back" : "committed"];
  if (out.reason != (loses ? "kv_precondition" : ""))
    violation_ = fmt::format("transaction: {} {}", out.reason, out.error);
  if (!loses || ack.items.empty()) return;
  // The rollback must leave the lease valid.
  const auto ack_outcomes = submit_with_cold_reads(make_request(ack));
  if (!ack_outcomes.empty() && !node_.stopped())
    check_ack(ack, std::get<machine::AckOutcome>(ack_outcomes[0].body));
}

}  // namespace queen::crash
