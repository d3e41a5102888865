#include "query/read/cold_log.h"

#include <algorithm>
#include <vector>

namespace queen::query {
namespace {

using machine::ColdAppend;
using machine::ColdData;
using machine::ColdRead;

bool wants_hashes(const ColdRead& lookup) {
  return lookup.bytes_max == 0;
}

// Returns whether a lookup of appends has read enough after `bytes`. A lookup that wants transaction id
// hashes has no limit in bytes.
bool reaches_bytes_max(const ColdRead& lookup, std::uint64_t bytes) {
  return !wants_hashes(lookup) && bytes >= lookup.bytes_max;
}

}  // namespace

Status ColdLog::read(std::span<const ColdRead> lookups, ColdData& facts) const {
  std::int64_t messages_left = kMessagesMax;
  for (const ColdRead& lookup : lookups) {
    const bool appends = lookup.kind == ColdRead::Kind::appends;
    Status status = appends ? read_appends(lookup, messages_left, facts) : read_start(lookup, facts);
    if (!status) return status;
  }
  return {};
}

Result<bool> ColdLog::has_all(const ColdRead& lookup) const {
  const LogId log = logs_.layout().of_partition(LogId{lookup.queue_id}, lookup.pid);
  const auto last = static_cast<std::uint64_t>(lookup.to);
  for (auto next = static_cast<std::uint64_t>(lookup.from); next <= last;) {
    const auto locations = logs_.locate(log, lookup.pid, next, bounds_.located_appends);
    if (!locations) return locations.error();
    if (locations->empty()) return false;
    for (const qlog::AppendInfo& location : *locations) {
      if (next > last) break;
      if (location.base_offset > next) return false;
      next = location.end;
    }
  }
  return true;
}

Status ColdLog::read_start(const ColdRead& lookup, ColdData& facts) const {
  const LogId log = logs_.layout().of_partition(LogId{lookup.queue_id}, lookup.pid);
  const auto end = static_cast<std::uint64_t>(lookup.to + 1);
  const auto found = logs_.offset_for_timestamp(log, lookup.pid, static_cast<std::uint64_t>(lookup.from), end,
                                                lookup.since_us);
  if (!found) return found.error();

  machine::ColdStart start{.cold_read = lookup, .offset = static_cast<std::int64_t>(*found), .timestamp = 0};
  if (*found < end) {
    const auto location = logs_.locate(log, lookup.pid, *found, 1);
    if (!location) return location.error();
    if (!location->empty()) start.timestamp = location->front().created_at;
  }
  facts.starts.push_back(start);
  return {};
}

// Returns the size of one append and, if the lookup wants them, the hashes of its transaction ids. If the
// record is damaged or missing, the result has the size from the index and no hashes.
Result<ColdAppend> ColdLog::read_append(const ColdRead& lookup, LogId log,
                                        const qlog::AppendInfo& location) const {
  ColdAppend append{.end = static_cast<std::int64_t>(location.end) - 1,
                    .created_at = location.created_at,
                    .raw_bytes = location.stored_bytes,
                    .hashes = {}};
  if (!wants_hashes(lookup)) {
    const auto size = logs_.raw_bytes_of(log, lookup.pid, location);
    if (!size) return size.error();
    append.raw_bytes = *size;
    return append;
  }

  auto record = logs_.hashes_at(log, lookup.pid, location.base_offset);
  if (!record && record.error().code != Errc::corrupt) return record.error();
  if (record && *record) {
    append.raw_bytes = (*record)->raw_bytes;
    append.hashes = std::move((*record)->hashes);
  }
  return append;
}

Status ColdLog::read_appends(const ColdRead& lookup, std::int64_t& messages_left, ColdData& facts) const {
  const LogId log = logs_.layout().of_partition(LogId{lookup.queue_id}, lookup.pid);
  std::uint64_t bytes = 0;
  std::int64_t next = lookup.from;

  while (next <= lookup.to && !reaches_bytes_max(lookup, bytes)) {
    const auto locations =
        logs_.locate(log, lookup.pid, static_cast<std::uint64_t>(next), bounds_.located_appends);
    if (!locations) return locations.error();
    if (locations->empty()) break;

    for (const qlog::AppendInfo& location : *locations) {
      const auto base = static_cast<std::int64_t>(location.base_offset);
      if (base > lookup.to || reaches_bytes_max(lookup, bytes)) break;
      if (wants_hashes(lookup)) messages_left -= location.count;
      if (messages_left < 0)
        return Error{Errc::full, "the request needs a log search of more than " +
                                     std::to_string(kMessagesMax) +
                                     " messages; split it into smaller requests"};

      auto append = read_append(lookup, log, location);
      if (!append) return append.error();
      bytes += append->raw_bytes;
      facts.appends.insert_or_assign({lookup.pid, base}, *std::move(append));
      next = static_cast<std::int64_t>(location.end);
    }

    const bool index_ended = locations->size() < bounds_.located_appends;
    if (index_ended || static_cast<std::int64_t>(locations->back().base_offset) > lookup.to) break;
  }

  // Record the whole range as looked up, even offsets that the log lacks. The command that needs the lookup
  // is retried until its range is recorded, and would otherwise ask for the missing offsets forever.
  const std::int64_t covered_to =
      reaches_bytes_max(lookup, bytes) ? std::min(lookup.to, next - 1) : lookup.to;
  facts.covered.push_back({.pid = lookup.pid, .from = lookup.from, .to = covered_to});
  return {};
}

Status ColdLog::look_back(const machine::AckCommand& ack, machine::AckOutcome& outcome) const {
  for (const auto& look_back : outcome.look_back) {
    std::vector<std::size_t> items = look_back.items;
    const ColdRead& range = look_back.range;
    std::int64_t to = range.to;

    // Search the log backwards for the acked ids in growing steps, because a repeated ack is nearly always of
    // a recent message.
    const std::int64_t nearest = bounds_.look_back_messages;
    for (const std::int64_t step : {nearest, 16 * nearest, range.to - range.from + 1}) {
      if (items.empty() || to < range.from) break;
      ColdRead part = range;
      part.from = std::max(range.from, range.to - step + 1);
      part.to = to;

      ColdData facts;
      if (Status status = read({&part, 1}, facts); !status) return status;
      machine::resolve_duplicate_acks(ack, part, facts, items, outcome);
      to = part.from - 1;
    }
  }
  return {};
}

}  // namespace queen::query
