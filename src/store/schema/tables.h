// The key and row type of each table, and the checks that follow from them.
#pragma once

#include <bitset>

#include "store/schema/erasure_rows.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/schema/topic_rows.h"

namespace queen::store {

// The value in a table that is only an index.
struct EmptyRow {
  static Result<EmptyRow> decode(BytesView bytes);
};
BOOST_DESCRIBE_STRUCT(EmptyRow, (), ())

// Returns `visit(std::optional<Key>, Result<Row>)` for the types of the table, or `untyped()` for `meta` and
// the tables that nothing writes. There is no default case, so that a new table does not compile without
// types.
auto visit_row(Keyspace keyspace, BytesView key, BytesView value, const auto& visit, const auto& untyped) {
  switch (keyspace) {
    case Keyspace::queues:
      return visit(parse_queue_key(key), QueueRow::decode(value));
    case Keyspace::groups:
      return visit(parse_group_key(key), GroupRow::decode(value));
    case Keyspace::partitions:
      return visit(KeyParser<PidKey>()(key), PartitionRow::decode(value));
    case Keyspace::cursors:
      return visit(parse_cursor_key(key), CursorRow::decode(value));
    case Keyspace::txns:
      return visit(parse_txns_key(key), AppendRow::decode(value));
    case Keyspace::dlq:
      return visit(parse_dlq_key(key), DeadLetterRow::decode(value));
    case Keyspace::dlq_by_pos:
      return visit(parse_dlq_by_pos_key(key), decode_uuids_row(value));
    case Keyspace::redrives:
      return visit(parse_redrive_key(key), RedriveRow::decode(value));
    case Keyspace::erasures:
      return visit(parse_erasure_key(key), ErasureRow::decode(value));
    case Keyspace::redriven:
      return visit(parse_redriven_key(key), decode_bytes_row(value));
    case Keyspace::kv:
      return visit(parse_kv_key(key), KvRow::decode(value));
    case Keyspace::kv_expiry:
      return visit(parse_kv_expiry_key(key), decode_bytes_row(value));
    case Keyspace::timers:
      return visit(parse_timer_key(key), TimerRow::decode(value));
    case Keyspace::timers_due:
      return visit(parse_timer_due_key(key), EmptyRow::decode(value));
    case Keyspace::request_ids:
      return visit(KeyParser<RequestIdKey>()(key), RequestIdRow::decode(value));
    case Keyspace::request_expiry:
      return visit(parse_request_expiry_key(key), EmptyRow::decode(value));
    case Keyspace::counters:
      return visit(parse_counter_key(key), decode_i64_row(value));
    case Keyspace::streams_queries:
      return visit(parse_streams_query_key(key), StreamsQueryRow::decode(value));
    case Keyspace::streams_state:
      return visit(parse_streams_state_key(key), StreamsStateRow::decode(value));
    case Keyspace::flags:
      return visit(KeyParser<FlagKey>()(key), decode_bytes_row(value));
    case Keyspace::quotas:
      return visit(parse_quota_key(key), QuotaRow::decode(value));
    case Keyspace::eph_config:
      return visit(parse_eph_config_key(key), EphemeralRow::decode(value));
    case Keyspace::traces:
      return visit(parse_trace_key(key), TraceRow::decode(value));
    case Keyspace::trace_names:
      return visit(parse_trace_name_key(key), decode_bytes_row(value));
    case Keyspace::trace_expiry:
      return visit(parse_trace_expiry_key(key), decode_bytes_row(value));
    case Keyspace::garbage:
      return visit(KeyParser<PidKey>()(key), GarbageRow::decode(value));
    case Keyspace::topics:
      return visit(parse_queue_key(key), TopicRow::decode(value));
    case Keyspace::sequences:
      return visit(parse_sequence_key(key), SequenceRow::decode(value));
    case Keyspace::transactors:
      return visit(parse_transactor_key(key), TransactorRow::decode(value));
    case Keyspace::staged:
      return visit(parse_staged_key(key), StagedRow::decode(value));
    case Keyspace::producer_expiry:
      return visit(parse_producer_expiry_key(key), EmptyRow::decode(value));
    case Keyspace::meta:
    case Keyspace::partitions_by_key:
    case Keyspace::queue_partitions:
    case Keyspace::leases_by_worker:
    case Keyspace::pending:
    case Keyspace::dedup:
    case Keyspace::partition_files:
    case Keyspace::seg_loc:
    case Keyspace::files:
      break;
  }
  return untyped();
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
