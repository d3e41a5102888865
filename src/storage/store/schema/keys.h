// The keys of the store's tables (docs/formats/store.md). Each is a described struct, from which key_codec.h
// derives its encoding. Times are microseconds since the epoch.
#pragma once

#include "base/hash.h"
#include "store/schema/key_codec.h"
#include "store/schema/keyspace.h"

namespace queen::store {

// The keys of the table `meta`, which holds single values such as the last applied index. They are plain
// text.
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
// Key of the list of journal blocks. This and the next two keys exist only in the checkpoint file, not in
// memory.
inline constexpr std::string_view kMetaJournal = "journal";
// Prefix of the keys under which the checkpoint file records each table's row count.
inline constexpr std::string_view kMetaRowsPrefix = "rows/";
// Key of the checkpoint file's format version.
inline constexpr std::string_view kMetaStoreFormat = "store_format";

Bytes meta_apply_skipped(EntryIndex index);
Bytes meta_qlog_tail(LogId log);
Bytes meta_qlog_files(LogId log);
Bytes meta_rows(Keyspace keyspace);
// Parses the log id after `prefix` in a `qlog_tail/` or `qlog_files/` key.
std::optional<LogId> meta_log_id(std::string_view prefix, BytesView key);

struct QueueKey {
  std::string tenant, queue;
};
BOOST_DESCRIBE_STRUCT(QueueKey, (), (tenant, queue))

struct GroupKey {
  std::string tenant, queue, group;
};
BOOST_DESCRIBE_STRUCT(GroupKey, (), (tenant, queue, group))

struct PidKey {
  Pid pid;
};
BOOST_DESCRIBE_STRUCT(PidKey, (), (pid))

struct CursorKey {
  Pid pid;
  std::string group;
};
BOOST_DESCRIBE_STRUCT(CursorKey, (), (pid, group))

struct AppendKey {
  Pid pid;
  std::int64_t base_offset = 0;
};
BOOST_DESCRIBE_STRUCT(AppendKey, (), (pid, base_offset))
template <>
inline constexpr KeyEncoding kKeyEncoding<&AppendKey::base_offset> = KeyEncoding::count;

struct DlqKey {
  std::string tenant, queue;
  Uuid dlq_id;
};
BOOST_DESCRIBE_STRUCT(DlqKey, (), (tenant, queue, dlq_id))

// The key of a dead letter by its message's position: partition, group and offset. `offset` is -1 if the dead
// letter is a timer that failed to fire.
struct DlqByPosKey {
  Pid pid;
  std::string group;
  std::int64_t offset = 0;
};
BOOST_DESCRIBE_STRUCT(DlqByPosKey, (), (pid, group, offset))

BOOST_DEFINE_FIXED_ENUM_CLASS(RedriveState, std::uint8_t, running, completed, cancelled)
inline constexpr std::array kRedriveStates = {RedriveState::running, RedriveState::completed,
                                              RedriveState::cancelled};

// The key of a redrive, a job that delivers dead letters again. The state comes first, so that the leader
// finds the running jobs without reading the others.
struct RedriveKey {
  RedriveState state = RedriveState::running;
  std::string tenant, queue;
  Uuid id;
};
BOOST_DESCRIBE_STRUCT(RedriveKey, (), (state, tenant, queue, id))

struct KvKey {
  std::string tenant, ns;
  Bytes key;
};
BOOST_DESCRIBE_STRUCT(KvKey, (), (tenant, ns, key))
template <>
inline constexpr KeyEncoding kKeyEncoding<&KvKey::key> = KeyEncoding::raw;

struct KvExpiryKey {
  std::int64_t expires_at = 0;
  std::uint64_t version = 0;
};
BOOST_DESCRIBE_STRUCT(KvExpiryKey, (), (expires_at, version))

struct TimerKey {
  std::string tenant, queue, timer;
};
BOOST_DESCRIBE_STRUCT(TimerKey, (), (tenant, queue, timer))

struct TimerDueKey {
  std::int64_t due = 0;
  std::string tenant, queue, timer;
};
BOOST_DESCRIBE_STRUCT(TimerDueKey, (), (due, tenant, queue, timer))

// The values of the enumerators in this file are stored, so add new ones at the end.
BOOST_DEFINE_FIXED_ENUM_CLASS(CounterScope, std::uint8_t, partition, queue, tenant, group)
BOOST_DEFINE_FIXED_ENUM_CLASS(Counter, std::uint16_t, pushed, pending, completed, failed, dlq_count,
                              retained_bytes, last_push_us, last_pop_us, consumed, dropped, last_drop_us,
                              removed_dead_letters)

// The key of a stored counter. `id`, made by counter_id(), names the counter's owner: a partition id, or a
// tenant followed by a queue and a group as far as the scope has them.
struct CounterKey {
  CounterScope scope = CounterScope::partition;
  Bytes id;
  Counter counter = Counter::pushed;
};
BOOST_DESCRIBE_STRUCT(CounterKey, (), (scope, id, counter))
template <>
inline constexpr KeyEncoding kKeyEncoding<&CounterKey::id> = KeyEncoding::raw;
template <>
std::optional<CounterKey> parse_key<CounterKey>(BytesView bytes);
inline Bytes counter_id(Pid pid) {
  return KeyCodec<PidKey>::key(pid);
}
Bytes counter_id(std::string_view tenant, const auto&... names) {
  return KeyCodec<GroupKey>::prefix(tenant, names...);
}

struct StreamsQueryKey {
  std::string tenant;
  Uuid query_id;
};
BOOST_DESCRIBE_STRUCT(StreamsQueryKey, (), (tenant, query_id))

struct StreamsStateKey {
  Uuid query_id;
  Pid pid;
  std::string key;
};
BOOST_DESCRIBE_STRUCT(StreamsStateKey, (), (query_id, pid, key))

struct FlagKey {
  std::string name;
};
BOOST_DESCRIBE_STRUCT(FlagKey, (), (name))

BOOST_DEFINE_FIXED_ENUM_CLASS(QuotaKind, std::uint8_t, kv, ephemeral, streams)

struct QuotaKey {
  QuotaKind kind = QuotaKind::kv;
  std::string tenant;
};
BOOST_DESCRIBE_STRUCT(QuotaKey, (), (kind, tenant))

// The key of a message's trace event. Events without a partition id sort before all others of their tenant.
struct TraceKey {
  std::string tenant;
  std::optional<Pid> pid;
  std::string transaction_id;
  std::uint64_t sequence = 0;
};
BOOST_DESCRIBE_STRUCT(TraceKey, (), (tenant, pid, transaction_id, sequence))

struct TraceNameKey {
  std::string tenant, name;
  std::int64_t created_at = 0;
  Uuid id;
};
BOOST_DESCRIBE_STRUCT(TraceNameKey, (), (tenant, name, created_at, id))

struct TraceExpiryKey {
  std::int64_t created_at = 0;
  Uuid id;
};
BOOST_DESCRIBE_STRUCT(TraceExpiryKey, (), (created_at, id))

}  // namespace queen::store
