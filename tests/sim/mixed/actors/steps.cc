#include "sim/mixed/actors/steps.h"

namespace queen::sim {
namespace actor {

void require_admitted(const Turn& turn, std::string_view work, ErrorCode code) {
  const bool for_space = code == ErrorCode::storage_full && !turn.stage.plan.disks_fill;
  const bool for_memory = code == ErrorCode::memory_pressure || code == ErrorCode::memory_quota_exceeded;
  if (for_space || for_memory)
    turn.client.trace().violate("work that frees a resource is not refused for lack of it", "{} got {}", work,
                                name_of(code));
  if (turn.stage.shortages > 0 && code == ErrorCode::none) turn.count(MixedEvent::freed_in_shortage);
}

Task<void> await_state(Turn turn, std::function<bool()> done) {
  for (int polls = 0; polls < 30 && !done(); ++polls) co_await turn.client.sleep(kPollUs);
}

// Sizes differ by three orders of magnitude, within an append and between appends.
Ids new_records(const Turn& turn, RecordKind kind, std::int64_t count) {
  const std::uint64_t large_pct = turn.rng().pick<std::uint64_t>({0, 0, 0, 10, count < 4 ? 100U : 10U});
  Ids ids;
  while (std::ssize(ids) < count) {
    const std::size_t padding_max = turn.rng().chance(large_pct) ? turn.rng().pick({2'000U, 40'000U}) : 20;
    ids.push_back(turn.model().sending(turn.where, kind, turn.rng().below(padding_max)));
  }
  turn.model().change_shape(turn.rng());
  return ids;
}

std::int64_t draw_count(Rng& rng) {
  return rng.pick({1, 2, 3, 6, 16});
}

const crypto::PayloadCipher* cipher_for(const Turn& turn) {
  const bool may_inherit = turn.queue().kind == QueueKind::absent;
  return may_inherit || turn.queue().options.encryption_enabled ? turn.stage.harness.cipher : nullptr;
}

void record_push(const Turn& turn, const Ids& ids, const machine::PushOutcome* outcome) {
  for (std::size_t i = 0; i < ids.size(); ++i) {
    if (outcome != nullptr)
      turn.model().stored(ids[i], static_cast<std::int64_t>(outcome->batches.at(0).items.at(i).offset));
    else
      turn.model().refused(ids[i]);
  }
}

// A node is ahead of the model while its log is damaged.
void skip_offsets(const Turn& turn, std::int64_t from, std::int64_t end, std::int64_t began_us) {
  if (from >= end) return;
  for (SimNode* node : turn.stage.harness.clients.nodes())
    if (*node->alive() && node->up() && applied_index_of(*node) > turn.model().state().index) return;
  turn.model().skipped(turn.where, from, end, began_us);
}

}  // namespace actor

std::span<const Actor> actors() {
  static const std::vector<Actor> all = [] {
    using namespace actor;
    std::vector<Actor> joined;
    for (const auto table : {producers(), consumers(), kafka_clients(), operators(), configurers(),
                             service_clients(), outages()})
      joined.insert(joined.end(), table.begin(), table.end());
    return joined;
  }();
  return all;
}

}  // namespace queen::sim
