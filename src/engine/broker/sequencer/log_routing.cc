#include "broker/sequencer/log_routing.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::broker {
namespace {

using machine::Append;

template <class Effect, class... Kinds>
concept AnyEffectOf = (std::same_as<Effect, Kinds> || ...);

// Maps each effect (a change in an entry) to the log that the entry must be written to. A new kind of effect
// does not compile until it is listed here.
struct LogOf : RoutingContext {
  // Returns the log of a partition. If `queue_id` is 0, the queue is looked up through the partition.
  LogId of_pid(Pid pid, std::uint64_t queue_id) const {
    if (queue_id == 0)
      if (const auto partition = view.partition(pid)) queue_id = view.queue(partition->queue)->hash;
    return queue_id == 0 ? kSystemLog : layout.of_partition(LogId{queue_id}, pid);
  }
  // Returns `log` if it exists, and otherwise the system log, because a deletion must not recreate a log that
  // has been removed.
  LogId existing_or_system(LogId log) const { return log == kSystemLog || exists(log) ? log : kSystemLog; }

  template <class E>
  LogId operator()(const E& effect) const {
    using namespace machine;
    if constexpr (AnyEffectOf<E, Append, BlockAppend, CursorSet, RedrivenInsert, RedrivenDelete>) {
      return of_pid(effect.pid, effect.queue_id);
    } else if constexpr (AnyEffectOf<E, PartitionDelete, CursorDelete, PartitionStartSet>) {
      return existing_or_system(of_pid(effect.pid, effect.queue_id));
    } else if constexpr (AnyEffectOf<E, BaseSet>) {
      return existing_or_system(of_pid(effect.pid, 0));
    } else if constexpr (AnyEffectOf<E, PartitionCreate>) {
      return layout.of_partition(qlog::Layout::queue_id(effect.tenant, effect.queue), effect.pid);
    } else if constexpr (AnyEffectOf<E, QueueUpsert, GroupUpsert, DlqInsert, TopicSet>) {
      return layout.of_queue(effect.tenant, effect.queue);
    } else if constexpr (AnyEffectOf<E, QueueDelete, GroupDelete, DlqDelete, CountsAdd>) {
      return existing_or_system(layout.of_queue(effect.tenant, effect.queue));
    } else if constexpr (AnyEffectOf<E, RedriveSet, GroupRateSet>) {
      return existing_or_system(layout.of_queue(effect.key.tenant, effect.key.queue));
    } else if constexpr (AnyEffectOf<E, RemnantSet>) {
      return existing_or_system(
          layout.of_partition(qlog::Layout::queue_id(effect.key.tenant, effect.key.queue), effect.key.pid));
    } else {
      static_assert(AnyEffectOf<E, Noop, GarbageAdd, DeleteChunk, KvPut, KvDelete, TraceAppend, TraceExpire,
                                TraceDelete, ErasureSet, TimerUpsert, TimerDelete, TimerAdvance, TimerBackoff,
                                StreamsQueryUpsert, StreamsStatePut, StreamsStateDelete, FlagSet, QuotaSet,
                                EphemeralConfigSet, EphemeralConfigDelete, SequenceSet, TransactorSet,
                                StagedInsert, TimeRangeSet, MembershipSet, TenantPurge>);
      return kSystemLog;
    }
  }
};

}  // namespace

std::vector<LogId> touched_logs(const machine::Entry& entry, const qlog::Layout& layout,
                                const store::View& view, const LogExists& exists) {
  std::vector<LogId> logs;
  const LogOf log_of{{layout, view, exists}};
  for (const auto& effect : entry.effects) {
    // An entry is written to the log of each of its changes, but these changes to Kafka state add no log.
    // They accompany appends, each of which would otherwise have to sync the system log as well as its
    // queue's log.
    if (std::holds_alternative<machine::SequenceSet>(effect) ||
        std::holds_alternative<machine::TransactorSet>(effect) ||
        std::holds_alternative<machine::TimeRangeSet>(effect))
      continue;
    // An update of a group's rate limit adds no log to those that the entry is written to. It accompanies new
    // leases, which would otherwise have to wait for the sync of a second log.
    if (std::holds_alternative<machine::GroupRateSet>(effect)) continue;

    const LogId log = std::visit(log_of, effect);
    if (logs.empty() || logs.back() != log) logs.push_back(log);
  }

  std::sort(logs.begin(), logs.end());
  logs.erase(std::unique(logs.begin(), logs.end()), logs.end());
  if (logs.empty()) logs.push_back(kSystemLog);
  return logs;
}

void settle_payloads(machine::Entry& entry, qlog::CompressorPool& compressors, int zstd_level) {
  for (machine::Effect& effect : entry.effects) {
    auto* append = std::get_if<Append>(&effect);
    if (append == nullptr || !append->payload || std::exchange(append->payload->settled, true)) continue;
    if (auto smaller = compressors.compress(append->payload->bytes, zstd_level)) {
      append->payload->bytes = *std::move(smaller);
      append->payload->compressed = true;
    }
  }
}

std::shared_ptr<replica::LogEntry> make_proposal(std::shared_ptr<const machine::Entry> entry,
                                                 const RoutingContext& context) {
  auto proposal = std::make_shared<replica::LogEntry>();
  proposal->now_us = entry->now_us;
  proposal->entry = machine::encode_entry(*entry);
  proposal->bytes = proposal->entry.size();

  const LogOf log_of{context};
  proposal->messages.reserve(static_cast<std::size_t>(std::ranges::count_if(
      entry->effects, [](const auto& effect) { return std::holds_alternative<Append>(effect); })));
  for (const machine::Effect& effect : entry->effects) {
    if (const auto* block = std::get_if<machine::BlockAppend>(&effect)) {
      static const Hash128 kHash = xxh3_128(machine::BlockAppend::kTransactionId);
      proposal->messages.push_back({log_of(*block), block->chain, block->offset, 1, entry->now_us,
                                    kHash.view(), block->payload, block->compressed});
      proposal->bytes += kHash.view().size() + block->payload.size();
    }

    const auto* append = std::get_if<Append>(&effect);
    if (append == nullptr) continue;
    INVARIANT(append->payload.has_value(), "append to {} without its payload", append->pid.value);
    const LogId log = log_of(*append);
    INVARIANT(log != kSystemLog, "append to unknown partition {}", append->pid.value);
    const BytesView payload = append->payload->bytes;
    proposal->messages.push_back({log, append->pid, append->base_offset, append->count, append->created_at,
                                  append->hashes, payload, append->payload->compressed});
    proposal->bytes += append->hashes.size() + payload.size();
  }

  proposal->touched = touched_logs(*entry, context.layout, context.view, context.exists);
  proposal->decoded = std::move(entry);
  return proposal;
}

qlog::AppendsOf appends_of_entry() {
  return [](BytesView bytes) -> Result<std::vector<qlog::AppendKey>> {
    auto refs = machine::appends_of(bytes);
    if (!refs) return std::move(refs).error();
    std::vector<qlog::AppendKey> keys;
    keys.reserve(refs->size());
    for (const auto& ref : *refs) keys.push_back({ref.pid, ref.base_offset});
    return keys;
  };
}

}  // namespace queen::broker
