// Helpers shared by the files that execute effects.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "machine/model/effects.h"
#include "machine/model/row_lookup.h"

namespace queen::machine::detail {

struct InvalidKey {
  Keyspace keyspace{};
  std::size_t bytes = 0;
};

struct EffectContext {
  View& view;
  EntryIndex index;
  std::uint32_t ordinal = 0;
  std::int64_t now_us = 0;
  // Set if the effect (a state change of a log entry) has tried to write a key that is empty or too long for
  // the checkpoint. The effect must then be undone.
  mutable std::optional<InvalidKey> invalid_key = {};

  // Returns whether a key of `bytes` bytes can be stored. If not, sets `invalid_key`.
  bool check_key(Keyspace keyspace, std::size_t bytes) const;
  void put(Keyspace keyspace, BytesView key, BytesView value) const {
    if (check_key(keyspace, key.size())) view.put(keyspace, key, value);
  }
  template <class Table>
  void put(const Table& table, const store::KeyOf<typename Table::KeyType>& key,
           const typename Table::RowType& row) const {
    put(table.keyspace, key.bytes(), table.encode(row));
  }
  // Writes `row` under `key`, or erases the key if `row` is nullopt.
  template <class Table>
  void set(const Table& table, const store::KeyOf<typename Table::KeyType>& key,
           const std::optional<typename Table::RowType>& row) const {
    if (row) return put(table, key, *row);
    table.erase(view, key);
  }
};

// Executes one state change of a log entry. A key that is empty or too long is not an error here: the caller
// must check `context.invalid_key`.
Status run_effect(const EffectContext& context, const Effect& effect);

// Returns the error for a log entry's change that contradicts the store. While the log is applied, it stops
// the node.
Error fatal(std::string what);

void add_to_counter(View& view, store::QueueId queue, std::int64_t store::QueueCounters::* counter,
                    std::int64_t amount);

// Erases up to `limit` of the partition's dead letters whose offsets are in the half-open range.
Status erase_dead_letters(const EffectContext& context, store::QueueId queue, Pid pid,
                          std::pair<std::int64_t, std::int64_t> offsets, std::size_t limit);
// Writes or erases the row that locates a partition's compacted records, and updates the index `base_owners`
// and the queue's retained bytes. The partition must exist.
void set_base(View& view, Pid pid, const std::optional<store::BaseRow>& row);
// Erases a trace event and its entries in `trace_names` and `trace_expiry`.
Status erase_trace(View& view, BytesView key);

Status run(const EffectContext& context, const QueueDelete& effect);
Status run(const EffectContext& context, const GroupDelete& effect);
Status run(const EffectContext& context, const PartitionDelete& effect);
Status run(const EffectContext& context, const CursorDelete& effect);
Status run(const EffectContext& context, const DlqDelete& effect);
Status run(const EffectContext& context, const RedriveSet& effect);
Status run(const EffectContext& context, const RedrivenInsert& effect);
Status run(const EffectContext& context, const RedrivenDelete& effect);
Status run(const EffectContext& context, const GarbageAdd& effect);
Status run(const EffectContext& context, const DeleteChunk& effect);
Status run(const EffectContext& context, const PartitionStartSet& effect);
Status run(const EffectContext& context, const TraceAppend& effect);
Status run(const EffectContext& context, const TraceExpire& effect);
Status run(const EffectContext& context, const TraceDelete& effect);
Status run(const EffectContext& context, const ErasureSet& effect);
Status run(const EffectContext& context, const RemnantSet& effect);
Status run(const EffectContext& context, const TimerUpsert& effect);
Status run(const EffectContext& context, const TimerDelete& effect);
Status run(const EffectContext& context, const TimerAdvance& effect);
Status run(const EffectContext& context, const TimerBackoff& effect);
Status run(const EffectContext& context, const StreamsQueryUpsert& effect);
Status run(const EffectContext& context, const StreamsStatePut& effect);
Status run(const EffectContext& context, const StreamsStateDelete& effect);
Status run(const EffectContext& context, const FlagSet& effect);
Status run(const EffectContext& context, const QuotaSet& effect);
Status run(const EffectContext& context, const EphemeralConfigSet& effect);
Status run(const EffectContext& context, const EphemeralConfigDelete& effect);
Status run(const EffectContext& context, const TopicSet& effect);
Status run(const EffectContext& context, const SequenceSet& effect);
Status run(const EffectContext& context, const TransactorSet& effect);
Status run(const EffectContext& context, const StagedInsert& effect);
Status run(const EffectContext& context, const BaseSet& effect);
Status run(const EffectContext& context, const BlockAppend& effect);
Status run(const EffectContext& context, const TimeRangeSet& effect);
Status run(const EffectContext& context, const MembershipSet& effect);
Status run(const EffectContext& context, const TenantPurge& effect);

}  // namespace queen::machine::detail
