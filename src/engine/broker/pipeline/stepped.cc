#include "broker/pipeline/stepped.h"

#include "broker/cold/cold_lake.h"
#include "query/stats/group_reads.h"

namespace queen::broker {
namespace {

struct Progress {
  bool more = false;
  machine::StopsAt stops_at = machine::StopsAt::deadline;
};

// Prepares a command that takes several log entries for its next step, and adds the totals of the earlier
// steps to `last`, the outcome of the step that has just run.
Progress advance_steps(machine::Command& command, machine::Outcome& last, const machine::Outcome& earlier) {
  const auto advance = [&]<class Body>(Body& body) {
    Progress progress;
    if constexpr (machine::SteppedCommand<Body>) {
      auto& total = std::get<typename Body::Outcome>(last.body);
      progress = {body.advance(total), Body::kStopsAt};
      if constexpr (requires { total.add(total); }) {
        if (const auto* before = std::get_if<typename Body::Outcome>(&earlier.body)) total.add(*before);
      }
    }
    return progress;
  };
  return std::visit(advance, command.body);
}

}  // namespace

bool has_steps(const machine::Command& command) {
  return std::visit([]<class Body>(const Body&) { return machine::SteppedCommand<Body>; }, command.body);
}

OutcomeTask run_steps(const Submitter& submitter, machine::Command command) {
  Clock& clock = submitter.context().clock;
  const std::int64_t slice_end_mono_us = clock.mono_us() + machine::kStepSliceUs;
  for (machine::Outcome earlier;;) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;

    const Progress progress = advance_steps(command, *result, earlier);
    if (!progress.more) co_return result;
    if (progress.stops_at == machine::StopsAt::slice && clock.mono_us() >= slice_end_mono_us)
      co_return result;
    if (progress.stops_at == machine::StopsAt::end) command.deadline_mono_us = 0;
    earlier = *std::move(result);
  }
}

OutcomeTask delete_dead_letters(const Submitter& submitter, machine::Command command) {
  auto& step = std::get<machine::DeadLetterDeleteCommand>(command.body);
  const std::vector<Uuid> ids = std::move(step.ids);
  command.deadline_mono_us = 0;

  machine::DeadLetterDeleteOutcome total;
  std::span<const Uuid> left = ids;
  do {
    const auto chunk = left.first(std::min<std::size_t>(left.size(), machine::kDeleteChunkRowsMax));
    step.ids.assign(chunk.begin(), chunk.end());
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    total.removed += std::get<machine::DeadLetterDeleteOutcome>(result->body).removed;
    left = left.subspan(chunk.size());
  } while (!left.empty());

  co_return machine::Outcome{{}, {}, total};
}

OutcomeTask unblock(const Submitter& submitter, machine::Command command) {
  auto& step = std::get<machine::UnblockCommand>(command.body);
  while (true) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;

    const auto& head = std::get<machine::UnblockOutcome>(result->body);
    if (!head.needs_message) co_return result;
    if (step.message)
      co_return RequestError{ErrorCode::conflict, "the partition was deleted during the request"};

    // The message that blocks the partition must be read, so that the command can make a dead letter of it.
    // First wait for this node to catch up, because it may not have applied the push of that message yet.
    if (const auto passed = co_await submitter.barrier(command.deadline_mono_us); !passed)
      co_return passed.error();
    co_await resume_on(*submitter.context().threads.readers);
    step.offset = head.offset;
    const std::uint64_t queue_id = store::queue_hash(command.tenant, step.queue);
    auto message = co_await submitter.context().lake->dead_letter(head.pid, queue_id, head.offset);
    if (!message) co_return message.error();
    step.message = *std::move(message);
  }
}

Task<RequestResult<GroupDeleted>> delete_group(const Submitter& submitter, std::string tenant,
                                               GroupDeletion deletion) {
  std::vector<std::string> queues;
  if (deletion.queue) {
    queues.push_back(*deletion.queue);
  } else {
    // Wait until this node has applied all earlier writes, so that the search for the consumer group's queues
    // misses none of its cursors.
    machine::Command barrier{tenant, {}, machine::BarrierCommand{}};
    if (auto failure = failure_of(co_await submitter.run_step(std::move(barrier))))
      co_return *std::move(failure);
    const ReplicaContext& context = submitter.context();
    co_await resume_on(*context.threads.admin_readers);
    queues = query::GroupReads(context.store, context.logs, context.clock).queues_of(tenant, deletion.group);
  }

  GroupDeleted deleted;
  for (const std::string& queue : queues) {
    machine::Command command{
        tenant, {}, machine::GroupDeleteCommand{queue, deletion.group, deletion.keep_registration, 0}};
    const auto result = co_await run_steps(submitter, std::move(command));
    if (auto failure = failure_of(result)) co_return *std::move(failure);
    const auto& total = std::get<machine::GroupDeleteOutcome>(result->body);
    deleted.cursors += total.cursors;
    if (total.cursors > 0 || total.registration_deleted) deleted.queues.push_back(queue);
  }
  co_return deleted;
}

}  // namespace queen::broker
