// Plans an atomic transaction of acks, pushes, positions, KV operations and timers. Each part runs its usual
// planning code in a TentativeCycle, which is discarded on the first failure.
#include "machine/plan/cycle.h"
#include "machine/plan/tentative_cycle.h"

namespace queen::machine::detail {
namespace {

struct Rollback {
  std::string reason, error;
};
using StepResult = std::optional<Rollback>;

struct Transaction {
  Cycle& cycle;  // tentative
  const Command& command;
  const TransactionCommand& body;
  TransactionOutcome& out;

  // The steps run in this order, which determines the error that is reported.
  StepResult acks();
  StepResult pushes();
  StepResult positions();
  StepResult kv();
  StepResult timers();
};

// Resolves possible duplicate acks from the command's cold data, and requests any range that is missing.
void look_back(const AckCommand& ack, AckOutcome& out) {
  for (AckOutcome::LookBack& one : out.look_back) {
    if (ack.cold.covers(one.range.pid, one.range.from, one.range.to))
      resolve_duplicate_acks(ack, one.range, ack.cold, one.items, out);
    else
      out.cold_reads.push_back(one.range);
  }
  out.look_back.clear();
}

StepResult Transaction::acks() {
  for (const AckCommand& ack : body.acks) {
    AckOutcome& acked = out.acks.emplace_back(plan_ack(cycle, command, ack, AckRetries::rejected));
    look_back(ack, acked);
    out.undecided = out.undecided || !acked.cold_reads.empty();
  }
  if (out.undecided) return std::nullopt;
  for (const AckOutcome& acked : out.acks)
    for (const AckItemOutcome& item : acked.items)
      if (!item.success) return Rollback{"rejected_ack", item.error};
  return std::nullopt;
}

StepResult Transaction::pushes() {
  using Status = PushItemOutcome::Status;
  Outcome pushed = plan_push(cycle, command, body.push);
  if (!pushed.code.empty()) return Rollback{std::move(pushed.code), std::move(pushed.error)};
  out.push = std::get<PushOutcome>(std::move(pushed.body));
  for (std::size_t i = 0; i < out.push.batches.size(); ++i) {
    const std::string where = body.push.batches[i].partition + " of queue " + body.push.batches[i].queue;
    for (const PushItemOutcome& item : out.push.batches[i].items) {
      if (item.status == Status::too_large)
        return Rollback{"too_large",
                        entry_limit_error("the push to partition " + where, body.push.batches[i].weight(),
                                          body.push.batch_bytes_max)};
      if (item.status == Status::duplicate && !item.first_in_batch)
        return Rollback{"duplicate", "partition " + where + " already contains a pushed transactionId"};
    }
  }
  return std::nullopt;
}

StepResult Transaction::positions() {
  std::uint64_t bytes = 0;
  for (const Position& position : body.positions) bytes += position_bytes(position);
  if (bytes > body.positions_bytes_max)
    return Rollback{"too_large", entry_limit_error("the list of positions", bytes, body.positions_bytes_max)};
  for (std::size_t i = 0; i < body.positions.size(); ++i)
    if (!plan_position(cycle, command, body.positions[i], i))
      return Rollback{"queue_not_found", "queue " + body.positions[i].queue + " does not exist"};
  return std::nullopt;
}

StepResult Transaction::kv() {
  out.kv = plan_kv(cycle, command, body.kv);
  if (!out.kv.failed_index) return std::nullopt;
  return Rollback{"kv_precondition", "a required KV operation failed: " + out.kv.failed_reason};
}

StepResult Transaction::timers() {
  Outcome planned = plan_timers(cycle, command, body.timers);
  if (!planned.code.empty()) return Rollback{std::move(planned.code), std::move(planned.error)};
  out.timers = std::get<TimersOutcome>(std::move(planned.body));
  return std::nullopt;
}

}  // namespace

TransactionOutcome plan_transaction(Cycle& cycle, const Command& command, const TransactionCommand& body) {
  TransactionOutcome out;
  TentativeCycle tentative(cycle);
  Transaction transaction{tentative.cycle(), command, body, out};
  using Step = StepResult (Transaction::*)();
  for (const Step step : {&Transaction::acks, &Transaction::pushes, &Transaction::positions, &Transaction::kv,
                          &Transaction::timers}) {
    StepResult rollback = (transaction.*step)();
    if (out.undecided) return out;
    if (!rollback) continue;
    out.reason = std::move(rollback->reason);
    out.error = std::move(rollback->error);
    return out;
  }
  tentative.commit();
  return out;
}

}  // namespace queen::machine::detail
