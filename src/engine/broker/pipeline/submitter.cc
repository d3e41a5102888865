#include "broker/pipeline/submitter.h"

#include "broker/cold/ack_reads.h"
#include "broker/cold/cold_lake.h"
#include "query/read/cold_log.h"

namespace queen::broker {
namespace {

// The most times that a command is submitted again because planning it needed message metadata that had left
// memory and had to be read from the log. Once may not be enough: during the read, more metadata may be
// evicted, or other pops may lease the messages.
constexpr int kEvictedRoundsMax = 16;
// The most times that a pop is submitted again if it reads the lake or has had a failed read. The limit is
// high, because the pop may pass over many partitions whose messages have expired or are lost.
constexpr int kLakeRoundsMax = 4096;

// The failed reads of one pop. The pop goes on to other partitions, and reports the first failure only if it
// claims nothing.
struct ReadFailures {
  // A pop gives up after it has found the lake unavailable this many times. The number is low, because such a
  // read takes long to fail.
  static constexpr int kOutagesMax = 3;
  // After this many unreadable partitions, a pop of several queues (by namespace or task) turns to its other
  // queues.
  static constexpr std::size_t kLostPartitionsMax = 3;
  UnreadableQueues& queues;
  std::vector<RequestError> all = {};
  int outages = 0;
  bool exhausted = false;

  // Records a failed read of the lake, and sets `exhausted` if the pop should give up. An error's text names
  // its partition, so a repeated text means that the pop has tried every partition and come back to that one.
  void add_lake_failure(machine::PopCommand& pop, const RequestError& error) {
    const bool lost = error.code == ErrorCode::lake_range_lost;
    const bool repeated = std::ranges::count(all, error.error, &RequestError::error) > 0;
    all.push_back(error);

    const Pid pid = pop.cold.last_unreadable();
    queues.record(pop, pid, error);
    if ((!lost || repeated || all.size() >= kLostPartitionsMax) && queues.serve_last(pop, pid)) return;
    if (!lost) ++outages;
    exhausted = outages == kOutagesMax || repeated;
  }

  // Records a failed read of the log. Returns whether the pop has other queues to try.
  bool add_log_failure(machine::PopCommand& pop, Pid pid, const RequestError& error) {
    all.push_back(error);
    queues.record(pop, pid, error);
    return queues.serve_last(pop, pid);
  }

  // Returns whether a pop must fail with its first read error: it must if a read has failed and it has leased
  // nothing, with nothing left to scan. `outcome` may be null if the command is not a pop, because no read
  // errors are recorded then.
  bool must_report(const machine::PopOutcome* outcome) const {
    return !all.empty() && outcome->claims.empty() && outcome->scans.empty();
  }
};

struct EvictedRows {
  std::vector<machine::ColdRead> lookups;
  machine::ColdData* into;
};

// Returns the evicted rows that the planner asks for in `outcome`, and where in `command` they go once they
// are read from disk.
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

// Reads, from the log or the lake (S3), the message metadata that a pop needs and that is not in memory.
// Starts and ends on the reader threads. A failure of the lake only makes the pop skip a partition.
Task<RequestResult<void>> read_for_pop(const ReplicaContext& context, machine::PopCommand& pop,
                                       const machine::PopOutcome& asked, EvictedRows& rows,
                                       ReadFailures& failures) {
  if (needs_lake(context.lake, rows)) {
    const auto served = co_await context.lake->serve(pop, asked, rows.lookups);
    co_await resume_on(*context.threads.readers);
    if (!served) failures.add_lake_failure(pop, served.error());
  }

  for (const machine::ColdRead& lookup : rows.lookups) {
    const Status read =
        query::ColdLog(context.logs, context.settings.bounds.reads).read({&lookup, 1}, pop.cold);
    if (read) continue;
    const RequestError error{ErrorCode::internal, read.error().what};
    if (!failures.add_log_failure(pop, lookup.pid, error)) co_return error;
    break;
  }
  co_return RequestResult<void>();
}

// Reads, from the log or the lake (S3), the message metadata that a command other than a pop needs and that
// is not in memory. Runs on the reader threads. `ack` is null unless the metadata is for an ack.
Task<RequestResult<void>> read_evicted_rows(const ReplicaContext& context, machine::AckCommand* ack,
                                            EvictedRows& rows) {
  if (ack != nullptr)
    if (auto pinned = read_pinned(context, *ack, rows.lookups); !pinned) co_return pinned;

  if (needs_lake(context.lake, rows)) {
    auto reading = ack != nullptr ? context.lake->serve(*ack, rows.lookups)
                                  : context.lake->serve(*rows.into, rows.lookups);
    const auto served = co_await std::move(reading);
    if (!served) co_return served;
    co_await resume_on(*context.threads.readers);
  }

  const Status read =
      query::ColdLog(context.logs, context.settings.bounds.reads).read(rows.lookups, *rows.into);
  if (read) co_return RequestResult<void>();
  const bool too_many_acks = read.error().code == Errc::full && ack != nullptr;
  co_return RequestError{too_many_acks ? ErrorCode::bad_request : ErrorCode::internal, read.error().what};
}

machine::AckCommand* ack_of(machine::Command& command, const EvictedRows& rows) {
  for (machine::AckCommand& ack : acks_of(command))
    if (&ack.cold == rows.into) return &ack;
  return nullptr;
}

// Returns the error that tells the client to retry, for a command that still needs more message metadata from
// disk after the maximum number of reads.
RequestResult<machine::Outcome> refusal_after_last_round(machine::Command& command) {
  const std::string what = acks_of(command).empty() ? "partitions" : "partition";
  return refusal_of(command, {ErrorCode::retry, what + " changed during the read; retry"});
}

bool caller_gives_up(const std::function<bool()>& give_up) {
  return give_up && give_up();
}

}  // namespace

OutcomeTask Submitter::run(machine::Command& command, std::function<bool()> give_up) const {
  ReadFailures failures{.queues = unreadable_queues_};
  for (int round = 0, rounds_max = kEvictedRoundsMax;; ++round) {
    auto result = co_await completion<RequestResult<machine::Outcome>>(
        // NOLINTNEXTLINE(bugprone-use-after-move): the pipeline moves `command` back for another round
        [&](auto done) { send_({std::move(command), std::move(done), &command}); });
    if (!result || !result->ok()) co_return result;

    std::vector<EvictedRows> evicted = evicted_rows_of(command, *result);
    const auto* pop = std::get_if<machine::PopOutcome>(&result->body);
    const bool ends = evicted.empty() || caller_gives_up(give_up) || failures.exhausted;
    if (ends || round == rounds_max) {
      if (failures.must_report(pop)) co_return failures.all.front();
      if (ends) co_return result;
      co_return refusal_after_last_round(command);
    }

    co_await resume_on(*context_.threads.readers);
    if (pop == nullptr) {
      for (EvictedRows& rows : evicted) {
        const auto read = co_await read_evicted_rows(context_, ack_of(command, rows), rows);
        if (!read) co_return refusal_of(command, read.error());
      }
      continue;
    }

    if (needs_lake(context_.lake, evicted.front()) || !failures.all.empty()) rounds_max = kLakeRoundsMax;
    const std::size_t failed_before = failures.all.size();
    auto& body = std::get<machine::PopCommand>(command.body);
    const auto read = co_await read_for_pop(context_, body, *pop, evicted.front(), failures);
    if (!read) co_return read.error();
    if (failures.all.size() > failed_before && caller_gives_up(give_up)) co_return failures.all.back();
  }
}

OutcomeTask Submitter::run_step(machine::Command step) const {
  step.request_id = new_request_id();
  co_return co_await run(step);
}

Task<RequestResult<void>> Submitter::barrier(std::int64_t deadline_mono_us) const {
  machine::Command command = internal_command(machine::BarrierCommand{}, context_.clock, context_.random);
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
