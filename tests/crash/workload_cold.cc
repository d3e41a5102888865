// Workload steps that evict append rows from memory, run commands that must then read the log, and scrub. The
// results are checked against the model.
#include <fmt/format.h>

#include "crash/workload.h"
#include "query/read/cold_log.h"

namespace queen::crash {

using machine::AckCommand;
using machine::AckOutcome;
using machine::PopCommand;
using machine::PopOutcome;

namespace {

constexpr std::int64_t kWindow = 20'000'000;  // longer than the dedup window of every queue
constexpr int kRoundsMax = 8;                 // attempts per command

const std::vector<machine::ColdRead>* requested_cold_reads(const machine::Outcome& outcome) {
  if (const auto* pop = std::get_if<PopOutcome>(&outcome.body)) return &pop->cold_reads;
  if (const auto* ack = std::get_if<AckOutcome>(&outcome.body)) return &ack->cold_reads;
  // The workload's transactions acknowledge for one group only.
  const auto* transaction = std::get_if<machine::TransactionOutcome>(&outcome.body);
  return transaction != nullptr ? &transaction->acks.at(0).cold_reads : nullptr;
}

machine::ColdData& facts_of(machine::Command& command) {
  if (auto* pop = std::get_if<PopCommand>(&command.body)) return pop->cold;
  if (auto* transaction = std::get_if<machine::TransactionCommand>(&command.body))
    return transaction->acks.at(0).cold;
  return std::get<AckCommand>(command.body).cold;
}

}  // namespace

// Submits a command, retrying after each cold read that it requests. Returns no outcomes if a read or write
// failed.
std::vector<machine::Outcome> Workload::submit_with_cold_reads(Request request) {
  const query::ColdLog log(node_.logs());
  for (int round = 0; round < kRoundsMax; ++round) {
    auto outcomes = submit({{request}});
    if (outcomes.empty() || node_.stopped()) return {};
    const auto* requests = requested_cold_reads(outcomes[0]);
    if (requests == nullptr || requests->empty()) return outcomes;
    ++step_counts_["cold read"];
    if (auto status = log.read(*requests, facts_of(request.command)); !status) {
      if (reads == Reads::must_succeed) violation_ = "cold read: " + status.error().what;
      return {};
    }
  }
  violation_ = "too many cold read retries";
  return {};
}

// Every claim must start at the group's first unacknowledged offset, even if its append row was evicted.
void Workload::check_claims(const PopCommand& pop, const PopOutcome& popped) {
  const Model& model = model_at(acknowledged_);
  const auto firsts = unfinished(model, pop.queue, pop.group);
  for (const auto& claim : popped.claims) {
    const auto want = firsts.find(claim.pid.value);
    if (want == firsts.end() || claim.first != want->second || claim.last < claim.first ||
        claim.last - claim.first >= pop.batch ||
        claim.last >= model.partitions.at(claim.pid.value).numbers.size())
      violation_ =
          fmt::format("claim {}..{} of pid {} by {}", claim.first, claim.last, claim.pid.value, pop.group);
  }
  // Unless a fault was injected, no earlier step left a lease behind, so the pop must find any pending
  // message.
  const bool fault_free = rejected_ == 0 && reads == Reads::must_succeed;
  if (fault_free && popped.claims.empty() && !firsts.empty())
    violation_ = fmt::format("empty pop of queue {} for group {}", pop.queue, pop.group);
}

void Workload::check_ack(AckCommand ack, AckOutcome acked) {
  if (!acked.look_back.empty()) {
    ++step_counts_["looked back"];
    const auto status = query::ColdLog(node_.logs()).look_back(ack, acked);
    if (!status && reads == Reads::may_fail) return;
  }
  for (const auto& item : acked.items)
    if (!item.success) violation_ = "ack: " + item.error;
}

// Evicts all append rows, or the first half, of each configured partition. The messages remain.
void Workload::drop_rows() {
  clock_.advance(kWindow);
  const Model& model = model_at(acknowledged_);
  const bool all = pick(2) == 0;
  machine::RetentionCommand command;
  for (const auto& [pid, row] : model.partitions) {
    if (!model.retention_seconds.contains(row.queue) || row.appends.empty()) continue;
    const ModelAppend& last = all ? row.appends.back() : row.appends[(row.appends.size() - 1) / 2];
    if (last.end <= row.rows_start) continue;
    machine::RetentionMove move;
    move.pid = Pid{pid};
    move.log_start_from = row.log_start;
    move.rows_start = last.end;
    move.rows_timestamp = last.created_at;
    command.moves.push_back(std::move(move));
  }
  if (!command.moves.empty()) submit({{make_request(std::move(command))}});
}

// A repeated ack must succeed even after the message's append row was evicted.
void Workload::ack_again() {
  const Model& model = model_at(acknowledged_);
  AckCommand ack;
  for (const auto& [of, committed] : model.committed) {
    const ModelPartition& partition = model.partitions.at(of.first);
    if (of.second != ack.group || committed < partition.log_start) continue;
    const std::uint32_t number = partition.numbers[static_cast<std::size_t>(partition.log_start)];
    // Skip ids that were pushed again after the dedup window and so name two messages.
    if (std::count(partition.numbers.begin() + partition.log_start, partition.numbers.end(), number) != 1)
      continue;
    machine::AckItem item;
    item.partition_id = std::to_string(of.first);
    item.transaction_id = transaction_id(number);
    item.hash = xxh3_128(item.transaction_id);
    item.dlq_id = uuid();
    ack.items.push_back(std::move(item));
  }
  if (ack.items.empty()) return;
  const auto ack_outcomes = submit_with_cold_reads(make_request(ack));
  if (!ack_outcomes.empty()) check_ack(ack, std::get<AckOutcome>(ack_outcomes[0].body));
}

// The scrub must find no damage. An injected read error counts as damage until the next round clears it.
void Workload::scrub() {
  auto done = node_.scrub();
  if (!done && reads == Reads::may_fail) done = node_.scrub();
  if (!done) violation_ = "scrub: " + done.error().what;
}

}  // namespace queen::crash
