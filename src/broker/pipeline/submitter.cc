#include "broker/pipeline/submitter.h"

#include "broker/history/cold_lake.h"
#include "broker/read/cold_log.h"

namespace queen::broker {
namespace {

// While the log is read, more rows may be evicted and other pops may claim, which requires another read.
constexpr int kEvictedRoundsMax = 16;
// A pop may pass many partitions whose history has expired or is lost.
constexpr int kLakeRoundsMax = 4096;

// The failed lake reads of a pop, which returns the first only if it claims nothing else.
struct LakeFailures {
  static constexpr int kOutagesMax = 3;  // each takes long
  std::vector<RequestError> all;
  int outages = 0;
  bool exhausted = false;

  // An error names its partition, so one that repeats shows that the pop has been round the queue.
  void add(const RequestError& error) {
    if (error.code != ErrorCode::lake_range_lost) ++outages;
    exhausted = outages == kOutagesMax || std::ranges::count(all, error.error, &RequestError::error) > 0;
    all.push_back(error);
  }
};

struct EvictedRows {
  std::vector<machine::ColdRead> lookups;
  machine::ColdData* into;
};

// Returns the rows that `outcome` asks for, and where they go in `command`.
std::vector<EvictedRows> evicted_rows_of(machine::Command& command, const machine::Outcome& outcome) {
  std::vector<EvictedRows> rows;
  const auto add = [&rows](const auto& asking, auto& asked) {
    if (!asking.cold_reads.empty()) rows.push_back({asking.cold_reads, &asked.cold});
  };
  const auto add_own = [&]<class Body>(Body& body) {
    if constexpr (machine::ColdCommand<Body>) {
      const auto* asking = std::get_if<typename Body::Outcome>(&outcome.body);
      if (asking == nullptr) return;
      if constexpr (requires { body.repeat(*asking); }) body.repeat(*asking);
      add(*asking, body);
    }
  };
  std::visit(add_own, command.body);
  if (const auto* transaction = std::get_if<machine::TransactionOutcome>(&outcome.body))
    for (std::size_t i = 0; i < transaction->acks.size(); ++i) add(transaction->acks[i], acks_of(command)[i]);
  return rows;
}

bool needs_lake(const ColdLake* lake, const EvictedRows& rows) {
  return lake != nullptr && std::ranges::any_of(rows.lookups, [lake](const auto& one) {
           return lake->history_for(one).has_value();
         });
}

Task<RequestResult<void>> read_lake(ColdLake& lake, machine::Command& command,
                                    const machine::Outcome& outcome, EvictedRows& rows) {
  if (auto* pop = std::get_if<machine::PopCommand>(&command.body))
    return lake.serve(*pop, std::get<machine::PopOutcome>(outcome.body), rows.lookups);
  for (machine::AckCommand& ack : acks_of(command))
    if (&ack.cold == rows.into) return lake.serve(ack, rows.lookups);
  return lake.serve(*rows.into, rows.lookups);
}

}  // namespace

OutcomeTask Submitter::run(machine::Command& command, std::function<bool()> give_up) const {
  LakeFailures failures;
  for (int round = 0, rounds_max = kEvictedRoundsMax;; ++round) {
    auto result = co_await completion<RequestResult<machine::Outcome>>(
        // NOLINTNEXTLINE(bugprone-use-after-move): the pipeline moves `command` back for another round
        [&](auto done) { send_({std::move(command), std::move(done), &command}); });
    if (!result || !result->ok()) co_return result;
    std::vector<EvictedRows> evicted = evicted_rows_of(command, *result);
    const auto* pop = std::get_if<machine::PopOutcome>(&result->body);
    const bool ends = evicted.empty() || (give_up && give_up()) || failures.exhausted;
    if ((ends || round == rounds_max) && !failures.all.empty() && pop->claims.empty())
      co_return failures.all.front();
    if (ends) co_return result;
    if (round == rounds_max) {
      const std::string what = acks_of(command).empty() ? "partitions" : "partition";
      co_return refusal_of(command, {ErrorCode::retry, what + " changed during the read; retry"});
    }
    co_await resume_on(*node_.threads.readers);
    for (EvictedRows& rows : evicted) {
      if (needs_lake(node_.lake, rows)) {
        const auto served = co_await read_lake(*node_.lake, command, *result, rows);
        if (!served && pop == nullptr) co_return refusal_of(command, served.error());
        if (!served && give_up && give_up()) co_return served.error();
        if (!served) failures.add(served.error());
        if (pop != nullptr) rounds_max = kLakeRoundsMax;
        co_await resume_on(*node_.threads.readers);
      }
      const Status read = ColdLog(node_.logs, node_.settings.bounds).read(rows.lookups, *rows.into);
      if (read) continue;
      const bool too_many_acks = read.error().code == Errc::full && !acks_of(command).empty();
      const ErrorCode code = too_many_acks ? ErrorCode::bad_request : ErrorCode::internal;
      co_return refusal_of(command, {code, read.error().what});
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

}  // namespace queen::broker
