#include "broker/pipeline/submitter.h"

#include "broker/query/cold_log.h"

namespace queen::broker {
namespace {

// While the log is read, more rows may be evicted and other pops may claim, which requires another read.
constexpr int kEvictedRoundsMax = 16;

struct EvictedRows {
  std::span<const machine::ColdRead> lookups;
  machine::ColdData* into;
};

// Returns the rows that `outcome` asks for, and where they go in `command`.
std::vector<EvictedRows> evicted_rows_of(machine::Command& command, const machine::Outcome& outcome) {
  std::vector<EvictedRows> rows;
  const auto add = [&rows](const auto& asking, auto& asked) {
    if (!asking.cold_reads.empty()) rows.push_back({asking.cold_reads, &asked.cold});
  };
  if (const auto* pop = std::get_if<machine::PopOutcome>(&outcome.body)) {
    add(*pop, std::get<machine::PopCommand>(command.body));
  } else if (const auto* ack = std::get_if<machine::AckOutcome>(&outcome.body)) {
    add(*ack, std::get<machine::AckCommand>(command.body));
  } else if (const auto* transaction = std::get_if<machine::TransactionOutcome>(&outcome.body)) {
    for (std::size_t i = 0; i < transaction->acks.size(); ++i) add(transaction->acks[i], acks_of(command)[i]);
  } else if (const auto* head = std::get_if<machine::UnblockOutcome>(&outcome.body)) {
    add(*head, std::get<machine::UnblockCommand>(command.body));
  } else if (const auto* seek = std::get_if<machine::SeekOutcome>(&outcome.body)) {
    auto& step = std::get<machine::SeekCommand>(command.body);
    step.pid_end = seek->pid_end;  // so that the next round covers the same partitions
    add(*seek, step);
  }
  return rows;
}

}  // namespace

OutcomeTask Submitter::run(machine::Command& command, std::function<bool()> give_up) const {
  for (int round = 0;; ++round) {
    auto result = co_await completion<RequestResult<machine::Outcome>>(
        [&](auto done) { send_({std::move(command), std::move(done), &command}); });
    if (!result || !result->ok()) co_return result;
    const std::vector<EvictedRows> evicted = evicted_rows_of(command, *result);
    if (evicted.empty() || (give_up && give_up())) co_return result;
    if (round == kEvictedRoundsMax) {
      const std::string what = acks_of(command).empty() ? "partitions" : "partition";
      co_return refusal_of(command, {ErrorCode::retry, what + " changed during the read; retry"});
    }
    co_await resume_on(*node_.threads.readers);
    for (const EvictedRows& rows : evicted) {
      const Status read = ColdLog(node_.logs).read(rows.lookups, *rows.into);
      if (!read) co_return read_failure_of(command, read.error());
    }
  }
}

OutcomeTask Submitter::run_step(machine::Command step) const {
  step.request_id = new_request_id();
  co_return co_await run(step);
}

Task<RequestResult<void>> Submitter::barrier(std::int64_t deadline_mono_us) const {
  machine::Command command = internal_command(machine::BarrierCommand{}, node_.clock, node_.random);
  command.deadline_mono_us = deadline_mono_us;
  const auto passed = co_await run_once(std::move(command));
  if (!passed) co_return passed.error();
  co_return {};
}

std::span<machine::AckCommand> acks_of(machine::Command& command) {
  if (auto* transaction = std::get_if<machine::TransactionCommand>(&command.body)) return transaction->acks;
  if (auto* ack = std::get_if<machine::AckCommand>(&command.body)) return {ack, 1};
  return {};
}

RequestResult<machine::Outcome> refusal_of(const machine::Command& command, RequestError error) {
  if (!std::holds_alternative<machine::TransactionCommand>(command.body)) return error;
  machine::TransactionOutcome rolled_back;
  rolled_back.reason = error.code == ErrorCode::bad_request ? "too_large" : "unavailable";
  rolled_back.error = std::move(error.error);
  return machine::Outcome{{}, {}, std::move(rolled_back)};
}

RequestResult<machine::Outcome> read_failure_of(machine::Command& command, const Error& error) {
  const bool too_many_acks = error.code == Errc::full && !acks_of(command).empty();
  return refusal_of(command, {too_many_acks ? ErrorCode::bad_request : ErrorCode::internal, error.what});
}

}  // namespace queen::broker
