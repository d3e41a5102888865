// Lookups by offset and by time, and reads of an append's hashes.
#include <algorithm>

#include "qlog/queue_logs_impl.h"
#include "qlog/read/record_read.h"

namespace queen::qlog::detail {
namespace {

// Limits the index records copied per acquisition of Log::mutex_.
constexpr std::size_t kLookupRecordsMax = 256;

AppendInfo append_info_of(const IndexRecord& at) {
  const std::size_t overhead = kRecordFixedBytes + std::size_t{16} * at.count;
  return {.base_offset = at.base_offset,
          .end = at.end,
          .created_at = at.created_at,
          .count = at.count,
          .stored_bytes = at.length > overhead ? static_cast<std::uint32_t>(at.length - overhead) : 0};
}

// Sets `location` to the record that was read, so that the caller can report damage after ruling out a
// concurrent file swap.
Result<std::optional<AppendHashes>> hashes_in(SharedState& shared, Log& log, Pid pid, std::uint64_t offset,
                                              RecordRun& location) {
  std::optional<AppendHashes> none;
  auto run = log.find({.pid = pid.value, .offset = offset}, 1);
  if (!run) return std::move(run).error();
  location = std::move(*run);
  if (location.records.empty() || location.records.front().base_offset > offset) return none;
  const IndexRecord& at = location.records.front();
  const auto read = read_record(shared, location.file, at);
  if (!read) return read.error();
  const auto raw_bytes = raw_payload_bytes(read->record);
  if (!raw_bytes) return damaged(location.file, at.position, raw_bytes.error().what);
  return std::optional(AppendHashes{.base_offset = at.base_offset,
                                    .created_at = at.created_at,
                                    .hashes = Bytes(read->record.hashes()),
                                    .raw_bytes = static_cast<std::uint32_t>(*raw_bytes)});
}

}  // namespace

Result<std::vector<AppendInfo>> QueueLogsImpl::locate(LogId log, Pid pid, std::uint64_t from_offset,
                                                      std::size_t appends_max) {
  std::vector<AppendInfo> appends;
  const auto found = find(log);
  if (found == nullptr) return appends;
  RecordRun last;
  for (std::uint64_t next = from_offset; appends.size() < appends_max;) {
    const std::size_t limit = std::min(appends_max - appends.size(), kLookupRecordsMax);
    auto run = retry_on_file_swap(
        *found, [&] { return found->find_next(last, {.pid = pid.value, .offset = next}, limit); });
    if (!run) return std::move(run).error();
    if (run->records.empty()) break;
    for (const auto& at : run->records) appends.push_back(append_info_of(at));
    next = run->records.back().end;
    last = std::move(*run);
  }
  return appends;
}

Result<std::uint64_t> QueueLogsImpl::offset_for_timestamp(LogId log, Pid pid, std::uint64_t from_offset,
                                                          std::uint64_t end_offset, std::int64_t since_us) {
  const auto found = find(log);
  if (found == nullptr) return end_offset;
  const IndexQuery query{.pid = pid.value, .offset = from_offset, .since_us = since_us};
  const auto run = retry_on_file_swap(*found, [&] { return found->find(query, 1); });
  if (!run) return run.error();
  if (run->records.empty()) return end_offset;
  return std::min(std::max(run->records.front().base_offset, from_offset), end_offset);
}

Result<std::optional<AppendHashes>> QueueLogsImpl::hashes_at(LogId log, Pid pid, std::uint64_t offset) {
  const auto found = find(log);
  if (found == nullptr) return std::optional<AppendHashes>{};
  RecordRun location;
  auto hashes =
      retry_on_file_swap(*found, [&] { return hashes_in(*shared_, *found, pid, offset, location); });
  if (hashes || location.records.empty()) return hashes;
  return report_if_corrupt(*shared_, location.file, location.records.front(), std::move(hashes).error());
}

}  // namespace queen::qlog::detail
