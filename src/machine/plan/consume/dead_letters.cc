// Plans the deletion and replay of dead letters.
#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

bool dead_letter_exists(const Cycle& cycle, const Command& command, std::string_view queue,
                        const Uuid& dlq_id) {
  return cycle.view.get(Keyspace::dlq, store::dlq_key(command.tenant, queue, dlq_id)).has_value();
}

}  // namespace

DeadLetterDeleteOutcome plan_dead_letter_delete(Cycle& cycle, const Command& command,
                                                const DeadLetterDeleteCommand& body) {
  INVARIANT(body.ids.size() <= kDeleteChunkRowsMax, "too many dead letters in one command: {}",
            body.ids.size());
  DeadLetterDeleteOutcome out;
  for (const Uuid& id : body.ids) {
    if (!dead_letter_exists(cycle, command, body.queue, id)) continue;
    cycle.emit(DlqDelete{command.tenant, body.queue, id});
    ++out.removed;
  }
  return out;
}

// The caller prepared the copy earlier. Dead letters are immutable, so only their existence is rechecked.
Outcome plan_dead_letter_replay(Cycle& cycle, const Command& command, const DeadLetterReplayCommand& body) {
  using Verdict = DeadLetterReplayOutcome::Verdict;
  using Status = PushItemOutcome::Status;
  if (!dead_letter_exists(cycle, command, body.queue, body.dlq_id))
    return {{}, {}, DeadLetterReplayOutcome{Verdict::gone, 0}};
  Outcome pushed = plan_push(cycle, command, body.copy);
  if (!pushed.code.empty()) return pushed;
  const PushItemOutcome item = std::get<PushOutcome>(pushed.body).batches.at(0).items.at(0);
  if (item.status == Status::too_large)
    return {"too_large",
            entry_limit_error("the message", body.copy.batches.at(0).weight(), body.copy.batch_bytes_max),
            {}};
  if (item.status == Status::duplicate)
    return {{}, {}, DeadLetterReplayOutcome{Verdict::duplicate, item.offset}};
  cycle.emit(DlqDelete{command.tenant, body.queue, body.dlq_id});
  return {{}, {}, DeadLetterReplayOutcome{Verdict::moved, item.offset}};
}

}  // namespace queen::machine::detail
