// The keys of the store's tables (docs/formats/store.md). Each is a described struct, from which key_codec.h
// derives its functions: `group_key(tenant, queue, group)`, `groups_prefix(tenant)`,
// `parse_group_key(bytes)`. Times are microseconds since the epoch.
#pragma once

#include "base/hash.h"
#include "store/schema/key_codec.h"
#include "store/schema/keyspace.h"

namespace queen::store {

// The keys of `meta` are plain text.
inline constexpr std::string_view kMetaAppliedIndex = "applied_index";
inline constexpr std::string_view kMetaAppliedTerm = "applied_term";
inline constexpr std::string_view kMetaNextPid = "next_pid";
inline constexpr std::string_view kMetaKvVersionNext = "kv_version_next";
inline constexpr std::string_view kMetaLastNowUs = "last_now_us";
inline constexpr std::string_view kMetaMaxCreatedAtUs = "max_created_at_us";
inline constexpr std::string_view kMetaClusterVersion = "cluster_version";
inline constexpr std::string_view kMetaMembership = "membership";
inline constexpr std::string_view kMetaTermStarts = "term_starts";
inline constexpr std::string_view kMetaDigestChain = "digest_chain";
inline constexpr std::string_view kMetaApplySkippedPrefix = "apply_skipped/";
inline constexpr std::string_view kMetaDurableIndex = "durable_index";
inline constexpr std::string_view kMetaQlogDurableIndex = "qlog_durable_index";
inline constexpr std::string_view kMetaQlogTailPrefix = "qlog_tail/";
inline constexpr std::string_view kMetaQlogFilesPrefix = "qlog_files/";
inline constexpr std::string_view kMetaQlogLayout = "qlog_layout";
inline constexpr std::string_view kMetaJournal = "journal";           // in the LMDB file only
inline constexpr std::string_view kMetaRowsPrefix = "rows/";          // in the LMDB file only
inline constexpr std::string_view kMetaStoreFormat = "store_format";  // in the LMDB file only

Bytes meta_apply_skipped(EntryIndex index);
Bytes meta_qlog_tail(LogId log);
Bytes meta_qlog_files(LogId log);
Bytes meta_rows(Keyspace keyspace);
// Parses the log id after `prefix` in a `qlog_tail/` or `qlog_files/` key.
std::optional<LogId> meta_log_id(std::string_view prefix, BytesView key);
// True for rows that differ between nodes at one applied index: durable_index, qlog_durable_index,
// qlog_tail/, qlog_files/, qlog_layout, journal, rows/, store_format.
bool meta_is_node_local(BytesView key);

struct QueueKey {
  std::string tenant, queue;
};
BOOST_DESCRIBE_STRUCT(QueueKey, (), (tenant, queue))
inline constexpr KeyBuilder<QueueKey> queue_key, eph_config_key;
inline constexpr PrefixBuilder<QueueKey> queues_prefix, eph_config_prefix;
inline constexpr KeyParser<QueueKey> parse_queue_key, parse_eph_config_key;

struct GroupKey {
  std::string tenant, queue, group;
};
BOOST_DESCRIBE_STRUCT(GroupKey, (), (tenant, queue, group))
inline constexpr KeyBuilder<GroupKey> group_key;
inline constexpr PrefixBuilder<GroupKey> groups_prefix;
inline constexpr KeyParser<GroupKey> parse_group_key;

struct PidKey {
  Pid pid;
};
BOOST_DESCRIBE_STRUCT(PidKey, (), (pid))
inline constexpr KeyBuilder<PidKey> partition_key, garbage_key;
inline constexpr LastPartParser<PidKey> parse_partition_key, parse_garbage_key;

struct CursorKey {
  Pid pid;
  std::string group;
};
BOOST_DESCRIBE_STRUCT(CursorKey, (), (pid, group))
inline constexpr KeyBuilder<CursorKey> cursor_key;
inline constexpr KeyParser<CursorKey> parse_cursor_key;

struct TxnsKey {
  Pid pid;
  std::int64_t base_offset = 0;
};
BOOST_DESCRIBE_STRUCT(TxnsKey, (), (pid, base_offset))
template <>
inline constexpr KeyEncoding kKeyEncoding<&TxnsKey::base_offset> = KeyEncoding::count;
inline constexpr KeyBuilder<TxnsKey> txns_key;
inline constexpr KeyParser<TxnsKey> parse_txns_key;

struct DlqKey {
  std::string tenant, queue;
  Uuid dlq_id;
};
BOOST_DESCRIBE_STRUCT(DlqKey, (), (tenant, queue, dlq_id))
inline constexpr KeyBuilder<DlqKey> dlq_key;
inline constexpr PrefixBuilder<DlqKey> dlq_prefix;
inline constexpr KeyParser<DlqKey> parse_dlq_key;

// `offset` is -1 for a dead-lettered timer.
struct DlqByPosKey {
  Pid pid;
  std::string group;
  std::int64_t offset = 0;
};
BOOST_DESCRIBE_STRUCT(DlqByPosKey, (), (pid, group, offset))
inline constexpr KeyBuilder<DlqByPosKey> dlq_by_pos_key, redriven_key;
inline constexpr PrefixBuilder<DlqByPosKey> dlq_by_pos_prefix, redriven_prefix;
inline constexpr KeyParser<DlqByPosKey> parse_dlq_by_pos_key, parse_redriven_key;

BOOST_DEFINE_FIXED_ENUM_CLASS(RedriveState, std::uint8_t, running, completed, cancelled)
inline constexpr std::array kRedriveStates = {RedriveState::running, RedriveState::completed,
                                              RedriveState::cancelled};

// The state comes first, so that the leader finds the running redrives without reading the others.
struct RedriveKey {
  RedriveState state = RedriveState::running;
  std::string tenant, queue;
  Uuid id;
};
BOOST_DESCRIBE_STRUCT(RedriveKey, (), (state, tenant, queue, id))
inline constexpr KeyBuilder<RedriveKey> redrive_key;
inline constexpr PrefixBuilder<RedriveKey> redrives_prefix;
inline constexpr KeyParser<RedriveKey> parse_redrive_key;

struct KvKey {
  std::string tenant, ns;
  Bytes key;
};
BOOST_DESCRIBE_STRUCT(KvKey, (), (tenant, ns, key))
template <>
inline constexpr KeyEncoding kKeyEncoding<&KvKey::key> = KeyEncoding::raw;
inline constexpr KeyBuilder<KvKey> kv_key;
inline constexpr PrefixBuilder<KvKey> kv_prefix;
inline constexpr KeyParser<KvKey> parse_kv_key;

struct KvExpiryKey {
  std::int64_t expires_at = 0;
  std::uint64_t version = 0;
};
BOOST_DESCRIBE_STRUCT(KvExpiryKey, (), (expires_at, version))
inline constexpr KeyBuilder<KvExpiryKey> kv_expiry_key;
inline constexpr KeyParser<KvExpiryKey> parse_kv_expiry_key;

struct TimerKey {
  std::string tenant, queue, timer;
};
BOOST_DESCRIBE_STRUCT(TimerKey, (), (tenant, queue, timer))
inline constexpr KeyBuilder<TimerKey> timer_key;
inline constexpr PrefixBuilder<TimerKey> timers_prefix;
inline constexpr KeyParser<TimerKey> parse_timer_key;

struct TimerDueKey {
  std::int64_t due = 0;
  std::string tenant, queue, timer;
};
BOOST_DESCRIBE_STRUCT(TimerDueKey, (), (due, tenant, queue, timer))
inline constexpr KeyBuilder<TimerDueKey> timer_due_key;
inline constexpr KeyParser<TimerDueKey> parse_timer_due_key;

struct RequestIdKey {
  Uuid request_id;
};
BOOST_DESCRIBE_STRUCT(RequestIdKey, (), (request_id))
inline constexpr KeyBuilder<RequestIdKey> request_id_key;
inline constexpr LastPartParser<RequestIdKey> parse_request_id_key;

struct RequestExpiryKey {
  std::int64_t now = 0;
  Uuid request_id;
};
BOOST_DESCRIBE_STRUCT(RequestExpiryKey, (), (now, request_id))
inline constexpr KeyBuilder<RequestExpiryKey> request_expiry_key;
inline constexpr KeyParser<RequestExpiryKey> parse_request_expiry_key;

// The values of the enumerators in this file are stored, so add new ones at the end.
BOOST_DEFINE_FIXED_ENUM_CLASS(CounterScope, std::uint8_t, partition, queue, tenant, group)
BOOST_DEFINE_FIXED_ENUM_CLASS(Counter, std::uint16_t, pushed, pending, completed, failed, dlq_count,
                              retained_bytes, last_push_us, last_pop_us, consumed)

// `id` is the counter_id() of a pid, or of a tenant and as many of queue and group as the scope has.
struct CounterKey {
  CounterScope scope = CounterScope::partition;
  Bytes id;
  Counter counter = Counter::pushed;
};
BOOST_DESCRIBE_STRUCT(CounterKey, (), (scope, id, counter))
template <>
inline constexpr KeyEncoding kKeyEncoding<&CounterKey::id> = KeyEncoding::raw;
inline constexpr KeyBuilder<CounterKey> counter_key;
std::optional<CounterKey> parse_counter_key(BytesView key);
inline Bytes counter_id(Pid pid) {
  return partition_key(pid);
}
Bytes counter_id(std::string_view tenant, const auto&... names) {
  return groups_prefix(tenant, names...);
}

struct StreamsQueryKey {
  std::string tenant;
  Uuid query_id;
};
BOOST_DESCRIBE_STRUCT(StreamsQueryKey, (), (tenant, query_id))
inline constexpr KeyBuilder<StreamsQueryKey> streams_query_key;
inline constexpr PrefixBuilder<StreamsQueryKey> streams_queries_prefix;
inline constexpr KeyParser<StreamsQueryKey> parse_streams_query_key;

struct StreamsStateKey {
  Uuid query_id;
  Pid pid;
  std::string key;
};
BOOST_DESCRIBE_STRUCT(StreamsStateKey, (), (query_id, pid, key))
inline constexpr KeyBuilder<StreamsStateKey> streams_state_key;
inline constexpr PrefixBuilder<StreamsStateKey> streams_state_prefix;
inline constexpr KeyParser<StreamsStateKey> parse_streams_state_key;

struct FlagKey {
  std::string name;
};
BOOST_DESCRIBE_STRUCT(FlagKey, (), (name))
inline constexpr KeyBuilder<FlagKey> flag_key;
inline constexpr LastPartParser<FlagKey> parse_flag_key;

BOOST_DEFINE_FIXED_ENUM_CLASS(QuotaKind, std::uint8_t, kv, ephemeral, streams)

struct QuotaKey {
  QuotaKind kind = QuotaKind::kv;
  std::string tenant;
};
BOOST_DESCRIBE_STRUCT(QuotaKey, (), (kind, tenant))
inline constexpr KeyBuilder<QuotaKey> quota_key;
inline constexpr PrefixBuilder<QuotaKey> quotas_prefix;
inline constexpr KeyParser<QuotaKey> parse_quota_key;

// An absent pid sorts before every pid.
struct TraceKey {
  std::string tenant;
  std::optional<Pid> pid;
  std::string transaction_id;
  std::uint64_t sequence = 0;
};
BOOST_DESCRIBE_STRUCT(TraceKey, (), (tenant, pid, transaction_id, sequence))
inline constexpr KeyBuilder<TraceKey> trace_key;
inline constexpr PrefixBuilder<TraceKey> traces_prefix;
inline constexpr KeyParser<TraceKey> parse_trace_key;

struct TraceNameKey {
  std::string tenant, name;
  std::int64_t created_at = 0;
  Uuid id;
};
BOOST_DESCRIBE_STRUCT(TraceNameKey, (), (tenant, name, created_at, id))
inline constexpr KeyBuilder<TraceNameKey> trace_name_key;
inline constexpr PrefixBuilder<TraceNameKey> trace_names_prefix;
inline constexpr KeyParser<TraceNameKey> parse_trace_name_key;

struct TraceExpiryKey {
  std::int64_t created_at = 0;
  Uuid id;
};
BOOST_DESCRIBE_STRUCT(TraceExpiryKey, (), (created_at, id))
inline constexpr KeyBuilder<TraceExpiryKey> trace_expiry_key;
inline constexpr KeyParser<TraceExpiryKey> parse_trace_expiry_key;

}  // namespace queen::store
