#include "query/read/cold_log.h"

#include <algorithm>
#include <vector>

namespace queen::query {
namespace {

using machine::ColdAppend;
using machine::ColdData;
using machine::ColdRead;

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
  machine::ColdStart start{lookup, static_cast<std::int64_t>(*found), 0};
  if (*found < end) {
    const auto location = logs_.locate(log, lookup.pid, *found, 1);
    if (!location) return location.error();
    if (!location->empty()) start.timestamp = location->front().created_at;
  }
  facts.starts.push_back(start);
  return {};
}

Status ColdLog::read_appends(const ColdRead& lookup, std::int64_t& messages_left, ColdData& facts) const {
  const LogId log = logs_.layout().of_partition(LogId{lookup.queue_id}, lookup.pid);
  std::uint64_t bytes = 0;
  std::int64_t next = lookup.from;
  while (next <= lookup.to && (lookup.bytes_max == 0 || bytes < lookup.bytes_max)) {
    const auto locations =
        logs_.locate(log, lookup.pid, static_cast<std::uint64_t>(next), bounds_.located_appends);
    if (!locations) return locations.error();
    if (locations->empty()) break;
    for (const qlog::AppendInfo& location : *locations) {
      const auto base = static_cast<std::int64_t>(location.base_offset);
      if (base > lookup.to || (lookup.bytes_max > 0 && bytes >= lookup.bytes_max)) break;
      if (lookup.bytes_max == 0) messages_left -= location.count;
      if (messages_left < 0)
        return Error{Errc::full, "the request needs a log search of more than " +
                                     std::to_string(kMessagesMax) +
                                     " messages; split it into smaller requests"};
      ColdAppend append{
          static_cast<std::int64_t>(location.end) - 1, location.created_at, location.stored_bytes, {}};
      if (lookup.bytes_max > 0) {
        const auto size = logs_.raw_bytes_of(log, lookup.pid, location);
        if (!size) return size.error();
        append.raw_bytes = *size;
      } else if (auto read = logs_.hashes_at(log, lookup.pid, location.base_offset); read && *read) {
        append.raw_bytes = (*read)->raw_bytes;
        append.hashes = std::move((*read)->hashes);
      } else if (!read && read.error().code != Errc::corrupt) {
        return read.error();
      }
      bytes += append.raw_bytes;
      facts.appends.insert_or_assign({lookup.pid, base}, std::move(append));
      next = static_cast<std::int64_t>(location.end);
    }
    if (locations->size() < bounds_.located_appends ||
        static_cast<std::int64_t>(locations->back().base_offset) > lookup.to)
      break;
  }
  const bool whole = lookup.bytes_max == 0 || bytes < lookup.bytes_max;
  facts.covered.push_back({lookup.pid, lookup.from, whole ? lookup.to : std::min(lookup.to, next - 1)});
  return {};
}

Status ColdLog::look_back(const machine::AckCommand& ack, machine::AckOutcome& outcome) const {
  for (const auto& look_back : outcome.look_back) {
    std::vector<std::size_t> items = look_back.items;
    const ColdRead& range = look_back.range;
    std::int64_t to = range.to;
    // Search backwards in growing steps, because a repeated ack is nearly always a recent one.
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
