#include "machine/plan/backlog_limit.h"

#include <fmt/format.h>

namespace queen::machine::detail {

BacklogLimit::BacklogLimit(const store::View& view, const Command& command) : view_(view) {
  const auto* replay = std::get_if<DeadLetterReplayCommand>(&command.body);
  const PushCommand* push = replay != nullptr ? &replay->copy : client_push_of(command);
  if (push == nullptr) return;

  std::optional<std::string_view> name;
  for (const PushBatch& batch : push->batches) {
    if (std::exchange(name, batch.queue.view()) == batch.queue.view()) continue;
    const store::Queue* queue = view.find_queue(command.tenant, *name);
    if (queue == nullptr || view.backlog_counters(queue->id) == nullptr ||
        std::ranges::find(queues_, queue->id, &Before::queue) != queues_.end())
      continue;
    const store::BoundedBacklog backlog = store::bounded_backlog(view, queue->id).value();
    queues_.push_back({queue->id, backlog.messages, view.counters(queue->id).pushed, backlog.counting});
  }
}

// If one queue gives too_large and another queue_full, too_large is returned, because a retry cannot help.
std::optional<RequestError> BacklogLimit::check() const {
  std::optional<RequestError> full;
  for (const Before& before : queues_) {
    const std::int64_t added = view_.counters(before.queue).pushed - before.pushed;
    store::BoundedBacklog after = store::bounded_backlog(view_, before.queue).value();
    // Pushes are refused while the queue's backlog is being recounted, and registering a consumer group
    // starts a recount. A transaction that both registers and pushes could thus never succeed. So if this
    // command started the recount, ignore it, and take the backlog to be the earlier one plus the pushed
    // messages.
    if (after.counting) after.messages = std::max(after.messages, before.backlog + added);
    after.counting = before.counting;
    if (added == 0 || (!after.counting && after.messages <= std::max(after.max_size, before.backlog)))
      continue;

    const std::string& name = view_.queue(before.queue)->name;
    if (added > after.max_size)
      return RequestError{
          ErrorCode::too_large,
          fmt::format("the request pushes {} messages to queue {}, whose maxSize is {}; split "
                      "it into smaller requests, or raise maxSize",
                      added, name, after.max_size)};
    if (!full) full = RequestError{ErrorCode::queue_full, queue_full_error(name, after)};
  }
  return full;
}

std::string queue_full_error(std::string_view queue, const store::BoundedBacklog& backlog) {
  if (backlog.counting)
    return fmt::format(
        "queue {} may be full: maxSize is {}, and the backlog is being counted after a change of that option "
        "or of a group; retry shortly",
        queue, backlog.max_size);

  const bool named = backlog.slowest != nullptr && backlog.slowest->name.view() != kQueueMode;
  const bool unregistered = backlog.slowest == nullptr && backlog.messages > backlog.staged;
  return fmt::format(
      "queue {} is full: the backlog{} would be {} messages{}, and maxSize is {}; retry when some have been "
      "consumed, or raise maxSize{}",
      queue, named ? " of group " + backlog.slowest->name.str() : "", backlog.messages,
      backlog.staged > 0 ? fmt::format(", {} of them in open Kafka transactions", backlog.staged) : "",
      backlog.max_size,
      unregistered ? "; it has no group, or the slowest is one that pops partitions by name" : "");
}

}  // namespace queen::machine::detail
