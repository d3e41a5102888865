// Moves partitions out of and into the engine.
#include "ephemeral/detail/state.h"

namespace queen::ephemeral {
namespace {

using detail::Ring;

PartitionData::Group group_data(const std::string& name, const detail::Cursor& cursor, std::uint64_t head) {
  PartitionData::Group out{name, cursor.next - head, {}, cursor.skipped};
  for (const auto& [seq, delivery] : cursor.in_flight)
    out.unsettled.push_back({seq - head, delivery.deliveries, delivery.failures});
  return out;
}

PartitionData take_ring(Engine::State& state, detail::Queue& queue, Ring& ring) {
  PartitionData out{queue.name, ring.name(), {}, {}};
  for (const auto& [group, cursor] : ring.cursors())
    out.groups.push_back(group_data(group, cursor, ring.head()));
  const std::int64_t now_us = state.now();
  while (!ring.empty()) {
    out.messages.push_back({ring.front().payload, now_us - ring.front().at_us});
    state.drop(queue, ring, false);
  }
  state.erase_empty_ring(queue, ring);
  return out;
}

// The ring is new, so positions are sequence numbers.
Ring& install_ring(Engine::State& state, detail::Queue& queue, const PartitionData& data) {
  Ring& ring = state.ring_of(queue, data.partition);
  const std::int64_t now_us = state.now();
  for (const auto& message : data.messages)
    state.append(queue, ring, message.payload, now_us - message.age_us);
  for (const PartitionData::Group& group : data.groups) {
    if (queue.groups.size() < Engine::State::kGroupsMax) queue.groups.emplace(group.name, false);
    detail::Cursor& cursor = state.cursor_of(queue, ring, group.name);
    cursor = {group.next, {}, {}, group.skipped};
    for (const auto& one : group.unsettled) {
      cursor.in_flight[one.position] = {one.deliveries, one.failures, 0, false};
      cursor.to_redeliver.insert(one.position);
    }
  }
  return ring;
}

}  // namespace

std::vector<PartitionData> Engine::extract(const PartitionFilter& selected, std::int64_t bytes) {
  std::vector<PartitionData> out;
  const detail::EngineLock guard(*state_);
  const std::int64_t stop_at_bytes = state_->memory_bytes - bytes;
  for (auto& [key, queue] : state_->queues) {
    for (auto at = queue->rings.begin(); at != queue->rings.end() && state_->memory_bytes > stop_at_bytes;) {
      Ring& ring = *(at++)->second;
      if (selected(queue->name, ring.name())) out.push_back(take_ring(*state_, *queue, ring));
    }
    state_->reschedule(*queue);
    if (state_->memory_bytes <= stop_at_bytes) break;
  }
  return out;
}

void Engine::adopt(PartitionData data) {
  detail::EngineLock guard(*state_);
  State& state = *state_;
  const auto found = state.find_or_create(guard.lock(), data.name, {});
  if (!found || state.memory_bytes >= state.settings.node_bytes_max) {
    if (found) (*found)->drops.bounds += data.messages.size();
    state.drops.bounds += data.messages.size();
    return;
  }
  State::Queue& queue = **found;
  if (const auto at = queue.rings.find(data.partition); at != queue.rings.end())
    concatenate(data, take_ring(state, queue, *at->second));
  Ring& ring = install_ring(state, queue, data);
  queue.used_at = state.now();
  state.expire_overdue(queue, queue.used_at);
  state.serve(queue, &ring, queue.used_at);
  state.reschedule(queue);
}

}  // namespace queen::ephemeral
