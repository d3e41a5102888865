#include "store/schema/typed_rows.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "base/table_hash.h"

namespace queen::store {
namespace {

auto stored_fields(auto& partition) {
  return std::tie(partition.uuid, partition.last_offset, partition.log_start, partition.txns_start,
                  partition.rows_start, partition.last_write_at, partition.oldest_live_at,
                  partition.created_at, partition.last_created_at);
}

}  // namespace

std::uint64_t queue_hash(std::string_view tenant, std::string_view queue) {
  fmt::memory_buffer name;
  for (const std::string_view part : {tenant, std::string_view("\x1F"), queue}) name.append(part);
  return std::max<std::uint64_t>(xxh3_64({name.data(), name.size()}), 1);
}

std::uint64_t name_hash(QueueId queue, std::string_view name) {
  return table_hash(name) + queue.value;
}

Pid BacklogCounters::counted_end() const {
  Pid end = unregistered.end;
  for (const auto& [id, count] : groups) end = std::min(end, count.end);
  return end;
}

void assign_row(PartitionRow& row, const Queue& queue, std::string_view name, const Partition& partition) {
  row.tenant = queue.tenant;
  row.queue = queue.name;
  row.partition = name;
  stored_fields(row) = stored_fields(partition);
}

Partition partition_from(const PartitionRow& row, QueueId queue) {
  Partition partition;
  partition.queue = queue;
  stored_fields(partition) = stored_fields(row);
  return partition;
}

bool is_idle(const CursorRow& cursor) {
  static_assert(wire::detail::kFieldCount<CursorRow> == 22, "a new field belongs here or in CursorSlot");
  return !cursor.worker && !cursor.batch_start && !cursor.batch_end && !cursor.lease_expires &&
         !cursor.lease_acquired && !cursor.lease_conflated && cursor.delivered.empty() &&
         cursor.batch_retry_count == 0 && !cursor.attempt_offset && cursor.attempt_count == 0 &&
         !cursor.retry_at && !cursor.expiries && cursor.metadata.empty() && !cursor.set_to_start &&
         !cursor.failure && !cursor.redrive && !cursor.matches;
}

// The constants below approximate the sizes of the structs in typed_state.h. They are not sizeof(), because
// memory quotas depend on them and every build must reach the same decision.
std::int64_t charged_bytes(const Queue& queue) {
  const std::size_t options = queue.row ? encode_row(*queue.row).size() : 0;
  return 512 + static_cast<std::int64_t>(queue.name.size() + options);
}

std::int64_t charged_bytes(const Group& group) {
  return 448 + std::ssize(group.name) + (group.row ? std::ssize(group.row->filter) : 0);
}

std::int64_t charged_bytes(const CursorRow& cursor) {
  if (is_idle(cursor)) return 96;
  return 520 + std::ssize(cursor.metadata) + 16 * std::ssize(cursor.delivered) +
         (cursor.failure ? std::ssize(cursor.failure->error) : 0) +
         (cursor.matches ? std::ssize(cursor.matches->bits) : 0);
}

std::int64_t charged_bytes(const AppendView& append) {
  return 32 + std::ssize(append.hashes);
}

std::int64_t charged_partition_bytes(std::string_view name) {
  return 224 + std::ssize(name);
}

std::int64_t charged_bytes(const QueueCounters& counters) {
  return counters.partitions * counters.groups * kReadyEntryBytes;
}

}  // namespace queen::store
