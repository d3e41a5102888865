#include "broker/pipeline/placement.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::broker {
namespace {

using machine::Append;
using machine::CursorSet;

// Maps each effect to its log.
struct LogOf {
  const qlog::Layout& layout;
  const store::View& view;
  const LogExists& exists;

  LogId of_pid(Pid pid, std::uint64_t hint) const {
    const std::uint64_t queue = queue_id_of(pid, hint, view);
    return queue == 0 ? kSystemLog : layout.of_partition(LogId{queue}, pid);
  }
  // A deletion must not recreate a log that has been removed.
  LogId existing_or_system(LogId log) const { return log == kSystemLog || exists(log) ? log : kSystemLog; }

  LogId operator()(const machine::QueueDelete& effect) const {
    return existing_or_system(layout.of_queue(effect.tenant, effect.queue));
  }
  LogId operator()(const machine::GroupDelete& effect) const {
    return existing_or_system(layout.of_queue(effect.tenant, effect.queue));
  }
  LogId operator()(const machine::DlqDelete& effect) const {
    return existing_or_system(layout.of_queue(effect.tenant, effect.queue));
  }
  LogId operator()(const machine::PartitionDelete& effect) const {
    return existing_or_system(of_pid(effect.pid, effect.queue_id));
  }
  LogId operator()(const machine::CursorDelete& effect) const {
    return existing_or_system(of_pid(effect.pid, effect.queue_id));
  }
  LogId operator()(const machine::Watermark& effect) const {
    return existing_or_system(of_pid(effect.pid, effect.queue_id));
  }
  LogId operator()(const machine::RedriveSet& effect) const {
    return existing_or_system(layout.of_queue(effect.key.tenant, effect.key.queue));
  }
  LogId operator()(const machine::RedrivenInsert& effect) const {
    return of_pid(effect.pid, effect.queue_id);
  }
  LogId operator()(const machine::RedrivenDelete& effect) const {
    return of_pid(effect.pid, effect.queue_id);
  }
  LogId operator()(const machine::GarbageAdd&) const { return kSystemLog; }
  LogId operator()(const machine::DeleteChunk&) const { return kSystemLog; }
  LogId operator()(const machine::QueueUpsert& effect) const {
    return layout.of_queue(effect.tenant, effect.queue);
  }
  LogId operator()(const machine::GroupUpsert& effect) const {
    return layout.of_queue(effect.tenant, effect.queue);
  }
  LogId operator()(const machine::DlqInsert& effect) const {
    return layout.of_queue(effect.tenant, effect.queue);
  }
  LogId operator()(const machine::PartitionCreate& effect) const {
    return layout.of_partition(qlog::Layout::queue_id(effect.tenant, effect.queue), effect.pid);
  }
  LogId operator()(const Append& effect) const { return of_pid(effect.pid, effect.queue_id); }
  LogId operator()(const CursorSet& effect) const { return of_pid(effect.pid, effect.queue_id); }
  LogId operator()(const machine::Noop&) const { return kSystemLog; }
  LogId operator()(const machine::KvPut&) const { return kSystemLog; }
  LogId operator()(const machine::KvDelete&) const { return kSystemLog; }
  LogId operator()(const machine::TraceAppend&) const { return kSystemLog; }
  LogId operator()(const machine::TraceExpire&) const { return kSystemLog; }
  LogId operator()(const machine::TraceDelete&) const { return kSystemLog; }
  LogId operator()(const machine::ErasureSet&) const { return kSystemLog; }
  LogId operator()(const machine::TimerUpsert&) const { return kSystemLog; }
  LogId operator()(const machine::TimerDelete&) const { return kSystemLog; }
  LogId operator()(const machine::TimerBackoff&) const { return kSystemLog; }
  LogId operator()(const machine::StreamsQueryUpsert&) const { return kSystemLog; }
  LogId operator()(const machine::StreamsStatePut&) const { return kSystemLog; }
  LogId operator()(const machine::StreamsStateDelete&) const { return kSystemLog; }
  LogId operator()(const machine::FlagSet&) const { return kSystemLog; }
  LogId operator()(const machine::QuotaSet&) const { return kSystemLog; }
  LogId operator()(const machine::EphemeralConfigSet&) const { return kSystemLog; }
  LogId operator()(const machine::EphemeralConfigDelete&) const { return kSystemLog; }
  LogId operator()(const machine::TopicSet& effect) const {
    return layout.of_queue(effect.tenant, effect.queue);
  }
  LogId operator()(const machine::SequenceSet&) const { return kSystemLog; }
  LogId operator()(const machine::TransactorSet&) const { return kSystemLog; }
  LogId operator()(const machine::StagedInsert&) const { return kSystemLog; }
  LogId operator()(const machine::MembershipSet&) const { return kSystemLog; }
  LogId operator()(const machine::TenantPurge&) const { return kSystemLog; }
};

}  // namespace

std::uint64_t queue_id_of(Pid pid, std::uint64_t hint, const store::View& view) {
  if (hint != 0) return hint;
  const auto partition = view.partition(pid);
  return partition ? view.queue(partition->queue)->hash : 0;
}

std::vector<LogId> touched_logs(const machine::Entry& entry, const qlog::Layout& layout,
                                const store::View& view, const LogExists& exists) {
  std::vector<LogId> logs;
  const LogOf log_of{layout, view, exists};
  for (const auto& effect : entry.effects) {
    // These accompany appends, and must not cost them the sync of a second log.
    if (std::holds_alternative<machine::SequenceSet>(effect) ||
        std::holds_alternative<machine::TransactorSet>(effect))
      continue;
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
                                                 const PlacementContext& context) {
  auto proposal = std::make_shared<replica::LogEntry>();
  proposal->now_us = entry->now_us;
  proposal->entry = machine::encode_entry(*entry);
  proposal->bytes = proposal->entry.size();
  const LogOf log_of{context.layout, context.view, context.exists};
  proposal->messages.reserve(static_cast<std::size_t>(std::ranges::count_if(
      entry->effects, [](const auto& effect) { return std::holds_alternative<Append>(effect); })));
  for (const machine::Effect& effect : entry->effects) {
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
