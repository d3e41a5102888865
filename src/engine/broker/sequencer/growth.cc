#include "broker/sequencer/growth.h"

namespace queen::broker {

bool grows_memory(const machine::Command& command) {
  // Firing a timer or replaying a dead letter does not count as growing the memory: it adds a message, but
  // removes the timer or dead letter from the store.
  if (std::holds_alternative<machine::TimerFireCommand>(command.body) ||
      std::holds_alternative<machine::DeadLetterReplayCommand>(command.body))
    return false;
  if (const auto* kv = std::get_if<machine::KvCommand>(&command.body)) return kv->grows_memory();
  return command.grows();
}

}  // namespace queen::broker
