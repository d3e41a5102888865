#include "machine/commands/dead_letters.h"

#include "machine/plan/cycle.h"

namespace queen::machine {
namespace detail {

DeadLetterDeleteOutcome plan(Cycle& cycle, const Command& command, const DeadLetterDeleteCommand& body) {
  INVARIANT(body.ids.size() <= kDeleteChunkRowsMax, "too many dead letters in one command: {}",
            body.ids.size());
  DeadLetterDeleteOutcome out;
  for (const Uuid& id : body.ids) {
    if (!store::kDlq.contains(cycle.view, {command.tenant, body.queue, id})) continue;
    cycle.emit(DlqDelete{command.tenant, body.queue, id});
    ++out.removed;
  }
  return out;
}

// The caller prepared the copy earlier. Dead letters are immutable, so only their existence is rechecked.
RequestResult<DeadLetterReplayOutcome> plan(Cycle& cycle, const Command& command,
                                            const DeadLetterReplayCommand& body) {
  using Verdict = DeadLetterReplayOutcome::Verdict;
  using Status = PushItemOutcome::Status;
  const auto dead_letter = store::kDlq.get(cycle.view, {command.tenant, body.queue, body.dlq_id});
  if (!dead_letter) return DeadLetterReplayOutcome{Verdict::gone, 0};
  const PushBatch& copy = body.copy.batches.at(0);
  const std::int64_t after = last_message_time(cycle.view, command.tenant, copy.queue, copy.partition);
  auto pushed = plan(cycle, command, body.copy);
  if (!pushed) return pushed.error();
  const PushItemOutcome item = pushed->batches.at(0).items.at(0);
  if (item.status == Status::too_large)
    return RequestError{ErrorCode::too_large,
                        entry_limit_error("the message", copy.weight(), body.copy.batch_bytes_max)};
  if (item.status == Status::duplicate) return DeadLetterReplayOutcome{Verdict::duplicate, item.offset};
  if (store::pid_of(cycle.view, command.tenant, copy.queue, copy.partition) == dead_letter->pid)
    note_replayed(cycle, command.tenant, body.queue, *dead_letter, after);
  cycle.emit(DlqDelete{command.tenant, body.queue, body.dlq_id});
  return DeadLetterReplayOutcome{Verdict::moved, item.offset};
}

}  // namespace detail

void DeadLetterReplayCommand::check(CommandRules& rules) const {
  rules.require(copy.batches.size() == 1 && copy.batches.front().items() == 1,
                "a replay needs exactly one message");
  copy.check(rules);
}

}  // namespace queen::machine
