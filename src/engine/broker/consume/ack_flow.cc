#include "broker/consume/ack_flow.h"

#include <fmt/format.h>

#include <span>

#include "broker/cold/cold_lake.h"
#include "query/read/cold_log.h"

namespace queen::broker {
namespace {

using machine::AckCommand;

// Returns the size of `acks` that is checked against the size limit of a log entry. An ack of a single
// message counts only its error text, not the copy of the message for a dead letter. The message may have
// been pushed under a higher limit, and would block its partition if it could not become a dead letter.
std::uint64_t limited_bytes(std::span<const AckCommand> acks) {
  if (acks.size() == 1 && acks.front().items.size() == 1) {
    const auto& error = acks.front().items.front().error;
    return error ? error->size() : 0;
  }
  std::uint64_t bytes = 0;
  for (const AckCommand& ack : acks) bytes += ack.estimated_bytes();
  return bytes;
}

}  // namespace

OutcomeTask run_ack(const Submitter& submitter, machine::Command& command) {
  const ReplicaContext& context = submitter.context();
  // Only the acks are measured here, because the other parts of a transaction have limits of their own.
  if (const std::uint64_t bytes = limited_bytes(acks_of(command)); bytes > context.settings.entry_bytes_max)
    co_return refusal_of(
        command, {ErrorCode::bad_request,
                  fmt::format("the acknowledgments and their dead letters ({} bytes) exceed "
                              "QUEEN_RAFT_ENTRY_MAX_BYTES ({}); send fewer at a time, or a shorter error",
                              bytes, context.settings.entry_bytes_max)});

  auto result = co_await submitter.run(command);

  auto* acked = result && result->ok() ? std::get_if<machine::AckOutcome>(&result->body) : nullptr;
  if (acked != nullptr && !acked->look_back.empty()) {
    co_await resume_on(*context.threads.readers);
    if (context.lake != nullptr) co_await context.lake->look_back(acks_of(command).front(), *acked);
    ignore(query::ColdLog(context.logs, context.settings.bounds.reads)
               .look_back(acks_of(command).front(), *acked),
           "the items keep the planner's results");
  }
  co_return result;
}

}  // namespace queen::broker
