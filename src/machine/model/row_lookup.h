// Typed row lookups shared by planning and apply.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/invariant.h"
#include "base/result.h"
#include "base/time_units.h"
#include "machine/model/subscription.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/view.h"

namespace queen::machine::detail {

using store::Keyspace;
using store::View;

// Returns the decoded row, or nullopt if the key does not exist. Errors: corrupt.
template <class Row>
Result<std::optional<Row>> read_row(const View& view, Keyspace keyspace, BytesView key) {
  const auto bytes = view.find(keyspace, key);
  if (!bytes) return std::optional<Row>();
  auto row = Row::decode(*bytes);
  if (!row) return row.error();
  return std::optional<Row>(std::move(*row));
}

// Unwraps `result` or aborts. The store is verified on load, so a later decode failure means corrupt memory.
template <class T>
T must(Result<T> result) {
  INVARIANT(result.has_value(), "{}", result.error().what);
  return std::move(*result);
}

Result<std::optional<store::QueueRow>> queue_row(const View& view, std::string_view tenant,
                                                 std::string_view queue);
Result<std::optional<store::GroupRow>> group_row(const View& view, std::string_view tenant,
                                                 std::string_view queue, std::string_view group);
Result<std::optional<store::PartitionRow>> partition_row(const View& view, Pid pid);
Result<std::optional<store::CursorRow>> cursor_row(const View& view, Pid pid, std::string_view group);
Result<std::optional<Pid>> pid_of(const View& view, std::string_view tenant, std::string_view queue,
                                  std::string_view partition);
// Reads a `counters`, `pending` or `leases_by_worker` row.
Result<std::optional<std::int64_t>> number_row(const View& view, Keyspace keyspace, BytesView key);

// append_at() returns the append row that contains `offset`, or nullopt if it is not in the store.
struct FoundAppend {
  std::int64_t base = 0;
  Bytes bytes;
  store::AppendRowView row;  // borrows from `bytes`
};
std::optional<FoundAppend> append_at(const View& view, Pid pid, std::int64_t offset);

// Returns the first offset >= `oldest` whose timestamp is >= `since`, or last_offset + 1 if there is none.
// Requires oldest >= rows_start. Uses binary search, since timestamps increase with offsets.
std::int64_t first_offset_since(const View& view, Pid pid, const store::PartitionRow& partition,
                                std::int64_t oldest, std::int64_t since);

// Like first_offset_since(), but `oldest` may be below rows_start. If `cold` is set, the offset lies in
// [oldest, rows_start] and must be looked up in the log.
struct TimestampSearch {
  std::int64_t offset = 0;
  bool cold = false;
};
TimestampSearch search_timestamp(const View& view, Pid pid, const store::PartitionRow& partition,
                                 std::int64_t oldest, std::int64_t since);

// Returns xxh3_64(tenant 0x1F queue), with 0 mapped to 1.
std::uint64_t queue_id(std::string_view tenant, std::string_view queue);

// The id allocators and timestamps that carry over from one entry to the next.
struct LogState {
  std::uint64_t next_pid = 1;
  std::uint64_t kv_version_next = 1;
  std::int64_t last_now_us = 0;
  std::int64_t max_created_at_us = 0;

  static Result<LogState> load(const View& view);
  void save(View& view) const;
};
Result<std::uint64_t> meta_number(const View& view, std::string_view name, std::uint64_t otherwise);
// Returns the highest data version that a new entry may use.
std::uint64_t data_version(const View& view);
// Returns the number of rows with `prefix`, counting no further than `count_max`.
std::size_t count_rows(const View& view, Keyspace keyspace, BytesView prefix,
                       std::size_t count_max = SIZE_MAX);

// Returns up to `limit` of the partition's keys, in key order. Costs one or two seeks per query.
std::vector<Bytes> streams_state_of(const store::View& view, Pid pid, std::size_t limit);

}  // namespace queen::machine::detail
