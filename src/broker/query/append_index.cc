#include "broker/query/append_index.h"

#include "store/typed/lookups.h"

namespace queen::broker {

std::vector<AppendSpan> AppendIndex::rows_down(Pid pid, std::int64_t offset, std::int64_t log_start,
                                               std::size_t max_count) {
  std::vector<AppendSpan> out;
  const auto view = store_.read();
  while (offset >= log_start && out.size() < max_count) {
    const auto row = store::append_at(view, pid, offset);
    if (!row) break;
    out.push_back({row->base, row->end, row->created_at});
    offset = row->base - 1;
  }
  return out;
}

Result<std::optional<AppendSpan>> AppendIndex::in_log(Pid pid, std::uint64_t queue_id, std::int64_t offset) {
  const LogId log = logs_.layout().of_partition(LogId{queue_id}, pid);
  const auto locations = logs_.locate(log, pid, static_cast<std::uint64_t>(offset), 1);
  if (!locations) return locations.error();
  if (locations->empty()) return std::optional<AppendSpan>();
  const qlog::AppendInfo& location = locations->front();
  if (static_cast<std::int64_t>(location.base_offset) > offset) return std::optional<AppendSpan>();
  return std::optional(AppendSpan{static_cast<std::int64_t>(location.base_offset),
                                  static_cast<std::int64_t>(location.end) - 1, location.created_at});
}

Result<std::vector<AppendSpan>> AppendIndex::down_from(Pid pid, std::uint64_t queue_id, std::int64_t offset,
                                                       std::int64_t log_start, std::size_t max_count) {
  auto out = rows_down(pid, offset, log_start, max_count);
  if (!out.empty()) return out;
  for (; offset >= log_start && out.size() < max_count; --offset) {
    const auto found = in_log(pid, queue_id, offset);
    if (!found) return found.error();
    if (!*found) continue;
    out.push_back(**found);
    offset = (*found)->base;
  }
  return out;
}

Result<std::optional<std::int64_t>> AppendIndex::timestamp(Pid pid, std::uint64_t queue_id,
                                                           std::int64_t offset) {
  if (const auto view = store_.read(); const auto append = store::append_at(view, pid, offset))
    return std::optional(append->created_at);
  const auto found = in_log(pid, queue_id, offset);
  if (!found) return found.error();
  return *found ? std::optional((*found)->created_at) : std::nullopt;
}

Result<std::int64_t> AppendIndex::first_at_or_after(Pid pid, std::uint64_t queue_id, std::int64_t from,
                                                    std::int64_t end, std::int64_t since_us) {
  const LogId log = logs_.layout().of_partition(LogId{queue_id}, pid);
  const auto found = logs_.offset_for_timestamp(log, pid, static_cast<std::uint64_t>(from),
                                                static_cast<std::uint64_t>(end), since_us);
  if (!found) return found.error();
  return static_cast<std::int64_t>(*found);
}

}  // namespace queen::broker
