// Every table of the store, declared once (docs/formats/store.md). The check and the dump of rows, memory
// accounting, and what the deletion of a tenant, a queue or a partition removes all follow from kTables. The
// one table that is not here is `meta`, whose rows each have a type of their own. CONTRIBUTING.md shows how
// to add a table.
#pragma once

#include <algorithm>
#include <bitset>

#include "store/schema/base_rows.h"
#include "store/schema/erasure_rows.h"
#include "store/schema/keys.h"
#include "store/schema/table.h"
#include "store/schema/topic_rows.h"

namespace queen::store {

inline constexpr Table<QueueKey, QueueRow> kQueues{Keyspace::queues, Owner::tenant, OnErase::unaffected};
inline constexpr Table<GroupKey, GroupRow> kGroups{Keyspace::groups, Owner::queue, OnErase::unaffected};
inline constexpr Table<PidKey, PartitionRow> kPartitions{Keyspace::partitions, Owner::queue,
                                                         OnErase::reported};
inline constexpr Table<CursorKey, CursorRow> kCursors{Keyspace::cursors, Owner::partition, OnErase::removed};
inline constexpr Table<AppendKey, AppendRow> kAppends{Keyspace::txns, Owner::partition, OnErase::removed};
inline constexpr Table<DlqKey, DeadLetterRow> kDlq{Keyspace::dlq, Owner::queue, OnErase::removed};
inline constexpr Table<DlqByPosKey, std::vector<Uuid>> kDlqByPos{Keyspace::dlq_by_pos, Owner::partition,
                                                                 OnErase::follows};
inline constexpr Table<KvKey, KvRow> kKv{Keyspace::kv, Owner::tenant, OnErase::reported};
inline constexpr Table<KvExpiryKey, Bytes> kKvExpiry{Keyspace::kv_expiry, Owner::row, OnErase::follows};
inline constexpr Table<TimerKey, TimerRow> kTimers{Keyspace::timers, Owner::tenant, OnErase::removed};
inline constexpr Table<TimerDueKey, EmptyRow> kTimersDue{Keyspace::timers_due, Owner::row, OnErase::follows};
inline constexpr Table<CounterKey, std::int64_t> kCounters{Keyspace::counters, Owner::queue,
                                                           OnErase::unaffected};
inline constexpr Table<StreamsQueryKey, StreamsQueryRow> kStreamsQueries{Keyspace::streams_queries,
                                                                         Owner::tenant, OnErase::unaffected};
inline constexpr Table<StreamsStateKey, StreamsStateRow> kStreamsState{Keyspace::streams_state,
                                                                       Owner::partition, OnErase::removed};
inline constexpr Table<FlagKey, Bytes> kFlags{Keyspace::flags, Owner::node, OnErase::unaffected};
inline constexpr Table<QuotaKey, QuotaRow> kQuotas{Keyspace::quotas, Owner::tenant, OnErase::unaffected};
inline constexpr Table<QueueKey, EphemeralRow> kEphConfig{Keyspace::eph_config, Owner::tenant,
                                                          OnErase::unaffected};
inline constexpr Table<TraceKey, TraceRow> kTraces{Keyspace::traces, Owner::tenant, OnErase::removed};
inline constexpr Table<TraceNameKey, Bytes> kTraceNames{Keyspace::trace_names, Owner::row, OnErase::follows};
inline constexpr Table<TraceExpiryKey, Bytes> kTraceExpiry{Keyspace::trace_expiry, Owner::row,
                                                           OnErase::follows};
inline constexpr Table<PidKey, GarbageRow> kGarbage{Keyspace::garbage, Owner::partition, OnErase::unaffected};
inline constexpr Table<RedriveKey, RedriveRow> kRedrives{Keyspace::redrives, Owner::queue, OnErase::reported};
inline constexpr Table<DlqByPosKey, RedrivenRow> kRedriven{Keyspace::redriven, Owner::partition,
                                                           OnErase::removed};
inline constexpr Table<QueueKey, TopicRow> kTopics{Keyspace::topics, Owner::queue, OnErase::unaffected};
inline constexpr Table<SequenceKey, SequenceRow> kSequences{Keyspace::sequences, Owner::tenant,
                                                            OnErase::unaffected};
inline constexpr Table<TransactorKey, TransactorRow> kTransactors{Keyspace::transactors, Owner::tenant,
                                                                  OnErase::unaffected};
inline constexpr Table<StagedKey, StagedRow> kStaged{Keyspace::staged, Owner::row, OnErase::removed};
inline constexpr Table<ProducerExpiryKey, EmptyRow> kProducerExpiry{Keyspace::producer_expiry, Owner::row,
                                                                    OnErase::follows};
inline constexpr Table<ErasureKey, ErasureRow> kErasures{Keyspace::erasures, Owner::tenant,
                                                         OnErase::reported};
inline constexpr Table<PidKey, BaseRow> kBases{Keyspace::bases, Owner::partition, OnErase::removed};
inline constexpr Table<BaseOwnerKey, EmptyRow> kBaseOwners{Keyspace::base_owners, Owner::row,
                                                           OnErase::follows};
inline constexpr Table<TimeRangeKey, TimeRange> kTimeIndex{Keyspace::time_index, Owner::partition,
                                                           OnErase::removed};
// RateBucket::empty_at under rateLimit. The group need not be registered.
inline constexpr Table<GroupKey, std::int64_t> kGroupRates{Keyspace::group_rates, Owner::queue,
                                                           OnErase::unaffected};

// In the order of their numbers, which is also the order in which apply deletes their rows.
inline constexpr TableList<kQueues, kGroups, kPartitions, kCursors, kAppends, kDlq, kDlqByPos, kKv, kKvExpiry,
                           kTimers, kTimersDue, kCounters, kStreamsQueries, kStreamsState, kFlags, kQuotas,
                           kEphConfig, kTraces, kTraceNames, kTraceExpiry, kGarbage, kRedrives, kRedriven,
                           kTopics, kSequences, kTransactors, kStaged, kProducerExpiry, kErasures, kBases,
                           kBaseOwners, kTimeIndex, kGroupRates>
    kTables{};

// Visits the partition's ranges that begin below the offset `end`, newest first, until `visit` returns false.
void each_time_range(const View& view, Pid pid, std::int64_t end, const auto& visit) {
  while (end > 0) {
    const auto row =
        view.last_at_or_below(kTimeIndex.keyspace, kTimeIndex.prefix(pid), kTimeIndex.key(pid, end - 1));
    if (!row) return;
    const TimeRange range = kTimeIndex.row_of(row->value);
    end = visit(range) ? range.first : 0;
  }
}

// Returns whether `handled`, a list of anything with a member `keyspace`, has each table for
// which `needs` is true. For a static_assert beside code that treats those tables one by one.
constexpr bool handles_all(const auto& handled, bool (*needs)(const AnyTable&)) {
  return std::ranges::all_of(kTables, [&](const AnyTable& table) {
    const auto is_it = [&](const auto& one) { return one.keyspace == table.keyspace; };
    return !needs(table) || std::ranges::any_of(handled, is_it);
  });
}

// Calls `visit(std::optional<Key>, Result<Row>)` with the types of the table. Does nothing for `meta`.
void visit_row(Keyspace keyspace, BytesView key, BytesView value, const auto& visit) {
  kTables.any([&](const auto& table) {
    if (table.keyspace == keyspace) visit(table.parse(key), table.decode(value));
    return table.keyspace == keyspace;
  });
}

// Fails with Errc::corrupt if the key does not parse or the value does not decode.
Status check_row(Keyspace keyspace, BytesView key, BytesView value);

// Detects rows of an incompatible build before they are used, by decoding one per table and version byte.
class RowVersionCheck {
 public:
  // `path` is used in error messages.
  explicit RowVersionCheck(std::string path) : path_(std::move(path)) {}
  // Is a CheckpointFile::RowVisitor. Errors: corrupt (names the table, key, version and remedy).
  Status operator()(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum);

 private:
  std::string path_;
  std::array<std::bitset<256>, kKeyspaceCount> seen_;
};

}  // namespace queen::store
