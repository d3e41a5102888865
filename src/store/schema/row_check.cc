#include "store/schema/row_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "store/schema/keys.h"
#include "store/schema/rows.h"

namespace queen::store {
namespace {

Error invalid_row(std::string_view what) {
  return {Errc::corrupt, std::string(what)};
}

template <class Parsed>
Status check_key(const std::optional<Parsed>& key) {
  if (key) return {};
  return invalid_row("the key is malformed");
}
template <class Row>
Status check_value(const Result<Row>& row) {
  if (row) return {};
  return row.error();
}
template <class Parsed, class Row>
Status check_key_value(const std::optional<Parsed>& key, const Result<Row>& row) {
  if (Status status = check_key(key); !status) return status;
  return check_value(row);
}
Status empty_row(BytesView value) {
  if (value.empty()) return {};
  return invalid_row("the row must be empty");
}

constexpr std::array kMetaNumbers = {kMetaAppliedIndex,  kMetaAppliedTerm,      kMetaNextPid,
                                     kMetaKvVersionNext, kMetaLastNowUs,        kMetaMaxCreatedAtUs,
                                     kMetaDurableIndex,  kMetaQlogDurableIndex, kMetaStoreFormat};

// The list holds pairs of a first index and a term.
Status check_term_starts(BytesView value) {
  const auto numbers = decode_meta_u64_list(value);
  if (!numbers) return numbers.error();
  if (numbers->size() % 2 != 0) return invalid_row("an index has no term");
  for (std::size_t i = 0; i < numbers->size(); ++i)
    if ((*numbers)[i] <= (i < 2 ? 0 : (*numbers)[i - 2]))
      return invalid_row("the indexes and terms are not positive and in ascending order");
  return {};
}

Status check_meta(BytesView key, BytesView value) {
  if (std::ranges::find(kMetaNumbers, key) != kMetaNumbers.end() || key.starts_with(kMetaRowsPrefix))
    return check_value(decode_meta_u64(value));
  if (key.starts_with(kMetaQlogTailPrefix))
    return check_key_value(meta_log_id(kMetaQlogTailPrefix, key), decode_meta_u64(value));
  if (key.starts_with(kMetaApplySkippedPrefix))
    return check_key_value(meta_log_id(kMetaApplySkippedPrefix, key), decode_meta_u64(value));
  if (key == kMetaTermStarts) return check_term_starts(value);
  if (key == kMetaMembership && value.empty()) return invalid_row("the membership is empty");
  if (key == kMetaQlogLayout) return check_value(decode_meta_u32_list(value));
  if (!key.starts_with(kMetaQlogFilesPrefix)) return {};
  const auto files = decode_meta_u32_list(value);
  if (Status status = check_key_value(meta_log_id(kMetaQlogFilesPrefix, key), files); !status) return status;
  if (std::ranges::adjacent_find(*files, std::greater_equal{}) == files->end()) return {};
  return invalid_row("the file ids are not in ascending order");
}

Status check_messages(Keyspace keyspace, BytesView key, BytesView value) {
  switch (keyspace) {
    case Keyspace::queues:
      return check_key_value(parse_queue_key(key), QueueRow::decode(value));
    case Keyspace::groups:
      return check_key_value(parse_group_key(key), GroupRow::decode(value));
    case Keyspace::partitions:
      return check_key_value(parse_partition_key(key), PartitionRow::decode(value));
    case Keyspace::partitions_by_key:
      return check_key_value(parse_partition_by_key(key), decode_pid_row(value));
    case Keyspace::queue_partitions:
      if (Status status = check_key(parse_queue_partition_key(key)); !status) return status;
      return empty_row(value);
    case Keyspace::cursors:
      return check_key_value(parse_cursor_key(key), CursorRow::decode(value));
    case Keyspace::leases_by_worker:
      return check_key_value(parse_lease_by_worker_key(key), decode_i64_row(value));
    case Keyspace::pending:
      return check_key_value(parse_pending_key(key), decode_i64_row(value));
    case Keyspace::txns:
      return check_key_value(parse_txns_key(key), AppendRowView::decode(value));
    case Keyspace::dlq:
      return check_key_value(parse_dlq_key(key), DeadLetterRow::decode(value));
    case Keyspace::dlq_by_pos:
      return check_key_value(parse_dlq_by_pos_key(key), decode_uuids_row(value));
    case Keyspace::counters:
      return check_key_value(parse_counter_key(key), decode_i64_row(value));
    default:
      return check_key_value(parse_garbage_key(key), GarbageRow::decode(value));
  }
}

Status check_state(Keyspace keyspace, BytesView key, BytesView value) {
  switch (keyspace) {
    case Keyspace::kv:
      return check_key_value(parse_kv_key(key), KvRow::decode(value));
    case Keyspace::kv_expiry:
      return check_key_value(parse_kv_expiry_key(key), decode_bytes_row(value));
    case Keyspace::timers:
      return check_key_value(parse_timer_key(key), TimerRow::decode(value));
    case Keyspace::timers_due:
      if (Status status = check_key(parse_timer_due_key(key)); !status) return status;
      return empty_row(value);
    case Keyspace::request_ids:
      return check_key_value(parse_request_id_key(key), RequestIdRow::decode(value));
    case Keyspace::request_expiry:
      if (Status status = check_key(parse_request_expiry_key(key)); !status) return status;
      return empty_row(value);
    case Keyspace::streams_queries:
      return check_key_value(parse_streams_query_key(key), StreamsQueryRow::decode(value));
    case Keyspace::streams_state:
      return check_key_value(parse_streams_state_key(key), StreamsStateRow::decode(value));
    case Keyspace::flags:
      return check_key_value(parse_flag_key(key), decode_bytes_row(value));
    case Keyspace::quotas:
      return check_value(QuotaRow::decode(value));
    case Keyspace::eph_config:
      return check_key_value(parse_eph_config_key(key), EphemeralRow::decode(value));
    case Keyspace::traces:
      return check_key_value(parse_trace_key(key), TraceRow::decode(value));
    case Keyspace::trace_names:
      return check_key_value(parse_trace_name_key(key), decode_bytes_row(value));
    case Keyspace::trace_expiry:
      return check_key_value(parse_trace_expiry_key(key), decode_bytes_row(value));
    default:
      return {};
  }
}

}  // namespace

Status check_row(Keyspace keyspace, BytesView key, BytesView value) {
  switch (keyspace) {
    case Keyspace::meta:
      return check_meta(key, value);
    case Keyspace::queues:
    case Keyspace::groups:
    case Keyspace::partitions:
    case Keyspace::partitions_by_key:
    case Keyspace::queue_partitions:
    case Keyspace::cursors:
    case Keyspace::leases_by_worker:
    case Keyspace::pending:
    case Keyspace::txns:
    case Keyspace::dlq:
    case Keyspace::dlq_by_pos:
    case Keyspace::counters:
    case Keyspace::garbage:
      return check_messages(keyspace, key, value);
    case Keyspace::partition_files:
    case Keyspace::seg_loc:
    case Keyspace::files:
      return invalid_row("the table must be empty");
    default:
      return check_state(keyspace, key, value);
  }
}

}  // namespace queen::store
