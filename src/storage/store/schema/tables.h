// Every table of the store, declared once (docs/formats/store.md). The check and the dump of rows, memory
// accounting, and what the deletion of a tenant, a queue or a partition removes all follow from kTables. The
// one table that is not here is `meta`, whose rows each have a type of their own. CONTRIBUTING.md shows how
// to add a table.
//
// A declaration gives the key, the row, the stored name, what a row is deleted with, and what the erasure of
// an entity does to the table. A *pid* is the number of a partition.
#pragma once

#include <algorithm>
#include <bitset>

#include "store/schema/base_rows.h"
#include "store/schema/erasure_rows.h"
#include "store/schema/keys.h"
#include "store/schema/remnant_rows.h"
#include "store/schema/table.h"
#include "store/schema/topic_rows.h"

namespace queen::store {

// One row per queue, by tenant and name: its options and pauses.
inline constexpr Table<QueueKey, QueueRow> kQueues{Keyspace::queues, Owner::tenant, OnErase::unaffected};

// One row per registered consumer group, by tenant, queue and name: its kind and where it starts to read.
inline constexpr Table<GroupKey, GroupRow> kGroups{Keyspace::groups, Owner::queue, OnErase::unaffected};

// One row per partition, by partition id: its names, and its first and last offsets.
inline constexpr Table<PidKey, PartitionRow> kPartitions{Keyspace::partitions, Owner::queue,
                                                         OnErase::reported};

// One row per partition and consumer group that has read it, by partition id and group: the position, lease
// and retry state.
inline constexpr Table<CursorKey, CursorRow> kCursors{Keyspace::cursors, Owner::partition, OnErase::removed};

// One row per append, by partition and first offset: its last offset, its time and the hashes of its
// transaction ids. An append is the messages that one push added to one partition. The stored name is `txns`.
inline constexpr Table<AppendKey, AppendRow> kAppends{Keyspace::txns, Owner::partition, OnErase::removed};

// One row per dead letter, by tenant, queue and id: which message failed, for which group, and why.
inline constexpr Table<DlqKey, DeadLetterRow> kDlq{Keyspace::dlq, Owner::queue, OnErase::removed};

// An index of the dead letters. One row per message and group, by partition id, group and offset: the ids of
// its dead letters.
inline constexpr Table<DlqByPosKey, std::vector<Uuid>> kDlqByPos{Keyspace::dlq_by_pos, Owner::partition,
                                                                 OnErase::follows};

// One row per KV key, by tenant, namespace and key: its value, version and expiry.
inline constexpr Table<KvKey, KvRow> kKv{Keyspace::kv, Owner::tenant, OnErase::reported};

// An index of kKv. One row per key that expires, by expiry time and version: the row's key in kKv.
inline constexpr Table<KvExpiryKey, Bytes> kKvExpiry{Keyspace::kv_expiry, Owner::row, OnErase::follows};

// One row per pending timer, by tenant, queue and timer key: the message to push, and when.
inline constexpr Table<TimerKey, TimerRow> kTimers{Keyspace::timers, Owner::tenant, OnErase::removed};

// An index of kTimers. One empty row per timer, by the time at which it is due and then its key.
inline constexpr Table<TimerDueKey, EmptyRow> kTimersDue{Keyspace::timers_due, Owner::row, OnErase::follows};

// One row per non-zero counter of a queue or partition, by scope, owner and counter: its value.
inline constexpr Table<CounterKey, std::int64_t> kCounters{Keyspace::counters, Owner::queue,
                                                           OnErase::unaffected};

// One row per stream-processing query, by tenant and id: its name, its source and its sink.
inline constexpr Table<StreamsQueryKey, StreamsQueryRow> kStreamsQueries{Keyspace::streams_queries,
                                                                         Owner::tenant, OnErase::unaffected};

// One row per state key of a stream-processing query, by query id, partition id and key: a JSON value.
inline constexpr Table<StreamsStateKey, StreamsStateRow> kStreamsState{Keyspace::streams_state,
                                                                       Owner::partition, OnErase::removed};

// One row per named value that belongs to the Raft group as a whole, such as `last_producer_id`, by name.
inline constexpr Table<FlagKey, Bytes> kFlags{Keyspace::flags, Owner::node, OnErase::unaffected};

// One row per tenant and kind of quota (KV, ephemeral or streams), by kind and tenant: the limits.
inline constexpr Table<QuotaKey, QuotaRow> kQuotas{Keyspace::quotas, Owner::tenant, OnErase::unaffected};

// One row per declared ephemeral queue, by tenant and name: its options. Its messages are not in the store.
inline constexpr Table<QueueKey, EphemeralRow> kEphConfig{Keyspace::eph_config, Owner::tenant,
                                                          OnErase::unaffected};

// One row per trace event of a message, by tenant, partition id, the message's transaction id and sequence
// number.
inline constexpr Table<TraceKey, TraceRow> kTraces{Keyspace::traces, Owner::tenant, OnErase::removed};

// An index of the trace events. One row for each name under which an event can be looked up, by tenant, name,
// time and id: the event's key in kTraces.
inline constexpr Table<TraceNameKey, Bytes> kTraceNames{Keyspace::trace_names, Owner::row, OnErase::follows};

// An index of kTraces. One row per event, by time and id, for removing the oldest: the event's key in
// kTraces.
inline constexpr Table<TraceExpiryKey, Bytes> kTraceExpiry{Keyspace::trace_expiry, Owner::row,
                                                           OnErase::follows};

// One row per partition that still has rows of a deleted queue, tenant or group, by partition id: what was
// deleted, and where the removal of those rows resumes.
inline constexpr Table<PidKey, GarbageRow> kGarbage{Keyspace::garbage, Owner::partition, OnErase::unaffected};

// One row per job that delivers dead letters again, by state, tenant, queue and id: which dead letters it
// selects, and its progress.
inline constexpr Table<RedriveKey, RedriveRow> kRedrives{Keyspace::redrives, Owner::queue, OnErase::reported};

// One row per former dead letter that waits for another delivery to a group, by partition id, group and
// offset.
inline constexpr Table<DlqByPosKey, RedrivenRow> kRedriven{Keyspace::redriven, Owner::partition,
                                                           OnErase::removed};

// One row per queue that is a Kafka topic, by tenant and name: its partitioning and its topic configs.
inline constexpr Table<QueueKey, TopicRow> kTopics{Keyspace::topics, Owner::queue, OnErase::unaffected};

// One row per idempotent Kafka producer and partition, by tenant, producer id, topic, partition and the
// client's credentials: the sequence numbers of its last batches, by which a retried batch is recognised.
inline constexpr Table<SequenceKey, SequenceRow> kSequences{Keyspace::sequences, Owner::tenant,
                                                            OnErase::unaffected};

// One row per Kafka transactional id, by tenant and id: its producer, and its current or last transaction.
inline constexpr Table<TransactorKey, TransactorRow> kTransactors{Keyspace::transactors, Owner::tenant,
                                                                  OnErase::unaffected};

// One row per record batch, or set of group offsets, that an open Kafka transaction will commit, by tenant,
// group, producer id and number.
inline constexpr Table<StagedKey, StagedRow> kStaged{Keyspace::staged, Owner::row, OnErase::removed};

// An index for expiring idempotent producers (kSequences) and transactional ids (kTransactors). One empty row
// for each of their rows, by table, expiry time and key.
inline constexpr Table<ProducerExpiryKey, EmptyRow> kProducerExpiry{Keyspace::producer_expiry, Owner::row,
                                                                    OnErase::follows};

// One row per partition name whose data was erased on request, by stage, tenant, queue and hash of the name:
// the progress of its last erasure, and what that removed.
inline constexpr Table<ErasureKey, ErasureRow> kErasures{Keyspace::erasures, Owner::tenant,
                                                         OnErase::reported};

// One row per partition of a compacted topic that the log cleaner has worked on, by partition id: where the
// records are that the cleaner has kept below the partition's first retained offset.
inline constexpr Table<PidKey, BaseRow> kBases{Keyspace::bases, Owner::partition, OnErase::removed};

// Maps the separate id under which a partition's compacted records are logged back to the partition. One
// empty row per such id, by that id and then the partition's.
inline constexpr Table<BaseOwnerKey, EmptyRow> kBaseOwners{Keyspace::base_owners, Owner::row,
                                                           OnErase::follows};

// One row per range of offsets of a Kafka partition, by partition id and first offset: an upper bound on the
// timestamps of its records, for searches by time.
inline constexpr Table<TimeRangeKey, TimeRange> kTimeIndex{Keyspace::time_index, Owner::partition,
                                                           OnErase::removed};

// One row per group with a rate limit, by tenant, queue and group: the time at which its token bucket was
// empty (RateBucket::empty_at). The group need not be registered.
inline constexpr Table<GroupKey, std::int64_t> kGroupRates{Keyspace::group_rates, Owner::queue,
                                                           OnErase::unaffected};

// One row per partition with messages that have left their queue and wait for a sink, by tenant, queue and
// partition id: their offsets. It outlives the partition and the queue.
inline constexpr Table<RemnantKey, RemnantRow> kRemnants{Keyspace::remnants, Owner::tenant, OnErase::removed};

// An index of kRemnants. One row per remnant, by partition id: its key in kRemnants.
inline constexpr Table<RemnantPidKey, Bytes> kRemnantPids{Keyspace::remnant_pids, Owner::row,
                                                          OnErase::follows};

// An index of kRemnants. One empty row per remnant, by tenant, queue, hash of the partition's name and id.
inline constexpr Table<RemnantNameKey, EmptyRow> kRemnantNames{Keyspace::remnant_names, Owner::row,
                                                               OnErase::follows};

// One row per queue name that has remnants, by tenant and name: their number and size.
inline constexpr Table<QueueKey, RemnantTotals> kRemnantTotals{Keyspace::remnant_totals, Owner::row,
                                                               OnErase::follows};

// All tables, in the order of their numbers, which is also the order in which the deletion of a tenant, queue
// or partition removes their rows.
inline constexpr TableList<kQueues, kGroups, kPartitions, kCursors, kAppends, kDlq, kDlqByPos, kKv, kKvExpiry,
                           kTimers, kTimersDue, kCounters, kStreamsQueries, kStreamsState, kFlags, kQuotas,
                           kEphConfig, kTraces, kTraceNames, kTraceExpiry, kGarbage, kRedrives, kRedriven,
                           kTopics, kSequences, kTransactors, kStaged, kProducerExpiry, kErasures, kBases,
                           kBaseOwners, kTimeIndex, kGroupRates, kRemnants, kRemnantPids, kRemnantNames,
                           kRemnantTotals>
    kTables{};

// Visits the partition's entries in the time index (ranges of offsets with their latest timestamp) that begin
// below the offset `end`, newest first, until `visit` returns false.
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

// Decodes a row with the key and row types of its table, and calls `visit(std::optional<Key>, Result<Row>)`.
// Does nothing for the table `meta`, whose rows have no common type.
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
  // `path` names the checkpoint file in error messages.
  explicit RowVersionCheck(std::string path) : path_(std::move(path)) {}
  // Decodes a checkpoint row if it is the first with its table and version byte. Usable as a
  // CheckpointFile::RowVisitor. Errors: corrupt (names the table, key, version and remedy).
  Status operator()(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum);

 private:
  std::string path_;
  std::array<std::bitset<256>, kKeyspaceCount> seen_;
};

}  // namespace queen::store
