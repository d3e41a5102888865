#include "broker/pipeline/command_queue.h"

#include <algorithm>

#include "broker/pipeline/growth.h"

namespace queen::broker {
namespace {

bool is_late(const Pending& pending, std::int64_t now_mono_us) {
  return pending.command.deadline_mono_us != 0 && pending.command.deadline_mono_us < now_mono_us;
}

}  // namespace

void reject(Pending pending, RequestError error) {
  if (pending.keep && error.code == kNotLeader) *pending.keep = std::move(pending.command);
  pending.done(tl::unexpected(std::move(error)));
}

void CommandQueue::requeue(std::vector<Pending> commands) {
  queue_.insert(queue_.begin(), std::make_move_iterator(commands.begin()),
                std::make_move_iterator(commands.end()));
}

CommandQueue::Batch CommandQueue::take_batch(std::size_t commands_max, std::uint64_t bytes_max,
                                             std::int64_t now_mono_us) {
  Batch batch;
  std::uint64_t bytes = 0;
  for (; !queue_.empty() && batch.commands.size() < commands_max; queue_.pop_front()) {
    if (is_late(queue_.front(), now_mono_us)) {
      batch.late.push_back(std::move(queue_.front()));
      continue;
    }
    bytes += machine::estimated_bytes(queue_.front().command);
    if (!batch.commands.empty() && bytes > bytes_max) break;
    batch.commands.push_back(std::move(queue_.front()));
  }
  return batch;
}

template <class Predicate>
std::vector<Pending> CommandQueue::take_if(const Predicate& predicate) {
  const auto from = std::stable_partition(queue_.begin(), queue_.end(), std::not_fn(predicate));
  std::vector<Pending> taken(std::make_move_iterator(from), std::make_move_iterator(queue_.end()));
  queue_.erase(from, queue_.end());
  return taken;
}

std::vector<Pending> CommandQueue::take_late(std::int64_t now_mono_us) {
  return take_if([now_mono_us](const Pending& pending) { return is_late(pending, now_mono_us); });
}

std::vector<Pending> CommandQueue::take_growing() {
  return take_if([](const Pending& pending) { return grows(pending.command); });
}

std::vector<Pending> CommandQueue::take_all() {
  return take_if([](const Pending&) { return true; });
}

}  // namespace queen::broker
