#include "broker/pipeline/stepped.h"

#include "base/time_units.h"
#include "broker/history/cold_lake.h"
#include "broker/query/reads.h"
#include "broker/query/stats/group_reads.h"

namespace queen::broker {

OutcomeTask seek(const Submitter& submitter, machine::Command command) {
  auto& step = std::get<machine::SeekCommand>(command.body);
  for (machine::SeekOutcome earlier;;) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    auto& total = std::get<machine::SeekOutcome>(result->body);
    total.partitions += earlier.partitions;
    total.found |= earlier.found;
    if (!total.resume_from) co_return result;
    step.from_pid = *total.resume_from;
    step.pid_end = total.pid_end;
    earlier = total;
  }
}

OutcomeTask subscribe(const Submitter& submitter, machine::Command command) {
  for (std::uint32_t earlier_rows = 0;;) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    auto& total = std::get<machine::SubscribeOutcome>(result->body);
    total.rows += earlier_rows;
    if (!total.resume_from) co_return result;
    std::get<machine::SubscribeCommand>(command.body).from_queue = *total.resume_from;
    earlier_rows = total.rows;
  }
}

OutcomeTask delete_queue(const Submitter& submitter, machine::Command command) {
  while (true) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    const auto& outcome = std::get<machine::QueueDeleteOutcome>(result->body);
    if (outcome.done) co_return result;
    std::get<machine::QueueDeleteCommand>(command.body).pid_end = outcome.pid_end;
    command.deadline_mono_us = 0;  // a deletion that has begun is completed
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

OutcomeTask purge(const Submitter& submitter, machine::Command command) {
  auto& step = std::get<machine::PurgeCommand>(command.body);
  for (machine::PurgeOutcome earlier;;) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    auto& total = std::get<machine::PurgeOutcome>(result->body);
    total.messages += earlier.messages;
    total.dead_letters += earlier.dead_letters;
    if (total.done) co_return result;
    step.from_pid = total.from_pid;
    step.pid_end = total.pid_end;
    command.deadline_mono_us = 0;  // a purge that has begun is completed
    earlier = total;
  }
}

OutcomeTask erase_entity(const Submitter& submitter, machine::Command command) {
  while (true) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    const auto& outcome = std::get<machine::EraseOutcome>(result->body);
    if (outcome.row) co_return result;
    std::get<machine::EraseCommand>(command.body).cursor = outcome.cursor;
    command.deadline_mono_us = 0;  // an erasure that has begun is completed
  }
}

OutcomeTask unblock(const Submitter& submitter, Reads& reads, machine::Command command) {
  auto& step = std::get<machine::UnblockCommand>(command.body);
  while (true) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    const auto& head = std::get<machine::UnblockOutcome>(result->body);
    if (!head.needs_message) co_return result;
    if (step.message)
      co_return RequestError{ErrorCode::conflict, "the partition was deleted during the request"};
    // This node may not have applied the push yet.
    if (const auto passed = co_await submitter.barrier(command.deadline_mono_us); !passed)
      co_return passed.error();
    co_await resume_on(*submitter.node().threads.readers);
    step.offset = head.offset;
    if (reads.history_of(head.pid)) {
      auto copy = co_await submitter.node().lake->dead_letter(head.pid, head.offset);
      if (!copy) co_return copy.error();
      step.message = *std::move(copy);
      if (step.message) continue;
      co_await resume_on(*submitter.node().threads.readers);
    }
    const auto offset = static_cast<std::uint64_t>(head.offset);
    const Messages read =
        reads.range(head.pid, store::queue_hash(command.tenant, step.queue), offset, offset, 1);
    if (read.messages.empty())
      co_return RequestError{
          ErrorCode::conflict,
          fmt::format("the message at offset {} is removed or damaged; skip it instead", offset)};
    step.message = machine::UnblockCommand::Message{head.pid, head.offset,
                                                    std::string(read.messages.front().transaction_id)};
  }
}

OutcomeTask purge_tenant(const Submitter& submitter, machine::Command command) {
  Clock& clock = submitter.node().clock;
  const std::int64_t until_mono_us = clock.mono_us() + 5 * kSecondUs;
  const bool dry_run = std::get<machine::TenantPurgeCommand>(command.body).dry_run;
  for (machine::TenantPurgeOutcome earlier{};;) {
    auto result = co_await submitter.run_step(command);
    if (failure_of(result)) co_return result;
    auto& total = std::get<machine::TenantPurgeOutcome>(result->body);
    total.partitions += earlier.partitions;
    total.found |= earlier.found;
    if (total.done || dry_run || clock.mono_us() >= until_mono_us) co_return result;
    earlier = total;
  }
}

Task<RequestResult<GroupDeleted>> delete_group(const Submitter& submitter, std::string tenant,
                                               GroupDeletion deletion) {
  std::vector<std::string> queues;
  if (deletion.queue) {
    queues.push_back(*deletion.queue);
  } else {
    // The barrier ensures that the scan sees the cursors of all earlier requests.
    machine::Command barrier{tenant, {}, machine::BarrierCommand{}};
    if (auto failure = failure_of(co_await submitter.run_step(std::move(barrier))))
      co_return *std::move(failure);
    const NodeContext& node = submitter.node();
    co_await resume_on(*node.threads.admin_readers);
    queues = GroupReads(node.store, node.logs, node.clock).queues_of(tenant, deletion.group);
  }
  GroupDeleted deleted;
  for (const std::string& queue : queues) {
    bool had_group = false;
    for (std::optional<std::uint64_t> from_pid = 0; from_pid;) {
      machine::Command step{
          tenant,
          {},
          machine::GroupDeleteCommand{queue, deletion.group, deletion.keep_registration, *from_pid}};
      const auto result = co_await submitter.run_step(std::move(step));
      if (auto failure = failure_of(result)) co_return *std::move(failure);
      const auto& outcome = std::get<machine::GroupDeleteOutcome>(result->body);
      deleted.cursors += outcome.cursors;
      had_group |= outcome.cursors > 0 || outcome.registration_deleted;
      from_pid = outcome.resume_from;
    }
    if (had_group) deleted.queues.push_back(queue);
  }
  co_return deleted;
}

}  // namespace queen::broker
