#include "lake_verify/log_comparison.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "base/text.h"

namespace queen::lake_tools {
namespace {

constexpr std::uint64_t kLoadBytes = 1ULL << 20, kLoadBytesMin = 4 << 10;
constexpr std::uint64_t kBatchesBytesMax = 128ULL << 20;
constexpr std::uint64_t kOneRecord = 1;  // a byte limit; a fetch always returns at least one record
constexpr std::uint64_t kNoLimit = std::numeric_limits<std::uint64_t>::max();

// Treats line breaks as spaces, as JSONL does. Raw line breaks cannot occur inside JSON strings.
// The payload of a timer may have whitespace around it, which is lost when a fetch's response is parsed.
bool same_json(std::string_view one, std::string_view other) {
  const auto plain = [](char c) { return c == '\n' || c == '\r' ? ' ' : c; };
  return one == other || std::ranges::equal(trim(one), trim(other), {}, plain, plain);
}

// Returns the part of the content in which the lake differs from the log, or null.
const char* content_difference(const MessageContent& mirrored, BytesView payload) {
  const MessageContent logged = MessageContent::of(payload);
  if (mirrored.binary != logged.binary ||
      (logged.binary ? mirrored.value != logged.value : !same_json(mirrored.json(), logged.json())))
    return "payload";
  if (!mirrored.is_extended() && !lake::needs_message_columns(payload)) return nullptr;
  if (mirrored.key != logged.key) return "key";
  if (mirrored.timestamp_ms != logged.timestamp_ms) return "producer's timestamp";
  return mirrored.headers != logged.headers ? "list of headers" : nullptr;
}

const LogRecord* record_at(const LogBatch& batch, std::uint64_t offset) {
  const auto found = std::ranges::lower_bound(batch.records, offset, {}, &LogRecord::offset);
  return found != batch.records.end() && found->offset == offset ? &*found : nullptr;
}

std::uint64_t memory_bytes_of(const LogBatch& batch) {
  std::uint64_t bytes = 0;
  for (const LogRecord& record : batch.records)
    bytes += sizeof record + record.transaction_id.size() + record.payload.size();
  return bytes;
}

}  // namespace

Status LakeComparator::add_record(std::uint64_t k, const lake::ReadRecord& record) {
  const auto bounds = bounds_.find(record.partition);
  if (bounds == bounds_.end() || record.offset < bounds->second.log_start) return {};
  if (sink::is_abandoned(abandoned_, record.ts)) return {};
  const auto batch = batch_with(record.partition, record.offset);
  if (!batch) return batch.error();
  const LogRecord* stored = record_at(**batch, record.offset);
  if (stored == nullptr && record.offset < (*batch)->log_start) return {};
  if (stored != nullptr && record.ts >= stored->ts) {
    compare(k, record, *stored);
    return add_mirrored(record);
  }
  Unmatched& other = unmatched_[record.partition];
  if (other.count++ == 0) other = {k, record.offset, 1};
  return {};
}

Status LakeComparator::check_lost_range(std::uint64_t k, const lake::ReadRecord& record, std::uint64_t from,
                                        std::uint64_t to) {
  const auto bounds = bounds_.find(record.partition);
  if (bounds == bounds_.end() || to < bounds->second.log_start) return {};
  auto batch = log_.fetch(record.partition, std::max(from, bounds->second.log_start), kOneRecord);
  if (!batch) return std::move(batch).error();
  if (batch->records.empty()) return {};
  const LogRecord& stored = batch->records.front();
  if (stored.offset <= to && stored.ts <= record.ts)
    findings_.add({"missing", k, "", record.partition, stored.offset,
                   fmt::format("a manifest declares offsets {} to {} lost, but the log still has them",
                               stored.offset, to)});
  return {};
}

Result<bool> LakeComparator::reached_before(const std::string& partition, std::uint64_t offset,
                                            std::int64_t ts) {
  const auto bounds = bounds_.find(partition);
  if (bounds == bounds_.end() || offset < bounds->second.log_start) return false;
  const auto batch = log_.fetch(partition, offset, kOneRecord);
  if (!batch) return batch.error();
  return !batch->records.empty() && batch->records.front().ts < ts;
}

Status LakeComparator::finish(std::int64_t begin, std::int64_t end) {
  for (const auto& [partition, bounds] : bounds_) {
    if (const auto other = unmatched_.find(partition); other != unmatched_.end()) {
      const auto earlier = recreated_after(partition, bounds.log_start, end);
      if (!earlier) return earlier.error();
      if (*earlier) continue;
      const Unmatched& records = other->second;
      findings_.add({"foreign", records.k, "", partition, records.first,
                     fmt::format("{} records from this offset on are not in the log", records.count)});
    }
    if (auto done = finish_partition(partition, bounds, begin, end); !done) return done;
  }
  return {};
}

// LakePositions reports the gaps between rows, except those that abandoned rows fill.
Status LakeComparator::add_mirrored(const lake::ReadRecord& record) {
  const Mirrored only{.first = record.offset, .end = record.offset, .last_ts = record.ts};
  Mirrored& all = mirrored_.try_emplace(record.partition, only).first->second;
  const Mirrored before = all;
  all = {.first = std::min(all.first, record.offset),
         .end = std::max(all.end, record.offset + 1),
         .last_ts = record.ts};

  const auto lies_between = [&](const sink::AbandonedSpan& span) {
    return before.last_ts < span.to && span.to <= record.ts;
  };
  if (record.offset <= before.end || std::ranges::none_of(abandoned_, lies_between)) return {};
  return missing(record.partition, before.end, record.offset, record.ts + 1);
}

// The batch lacks the offset only if the log does. Each partition gets a share of the memory, so that a
// record is fetched about once however many windows there are.
Result<const LogBatch*> LakeComparator::batch_with(const std::string& partition, std::uint64_t offset) {
  if (const auto kept = batches_.find(partition); kept != batches_.end()) {
    if (record_at(kept->second, offset) != nullptr) return &kept->second;
    batch_bytes_ -= memory_bytes_of(batches_.extract(kept).mapped());
  }
  if (batch_bytes_ > kBatchesBytesMax) {
    batches_.clear();
    batch_bytes_ = 0;
  }

  const std::uint64_t share = std::clamp(kBatchesBytesMax / 4 / bounds_.size(), kLoadBytesMin, kLoadBytes);
  auto batch = log_.fetch(partition, offset, share);
  if (!batch) return std::move(batch).error();
  bounds_[partition].log_start = batch->log_start;
  batch_bytes_ += memory_bytes_of(*batch);
  return &(batches_[partition] = *std::move(batch));
}

void LakeComparator::compare(std::uint64_t k, const lake::ReadRecord& record, const LogRecord& stored) {
  ++compared_;
  const auto add_finding = [&](const char* reason, std::string what) {
    findings_.add({reason, k, "", record.partition, record.offset, std::move(what)});
  };
  if (record.ts != stored.ts)
    add_finding(
        "ts", fmt::format("timestamp {}, but the log has {}", iso_micros(record.ts), iso_micros(stored.ts)));
  if (record.transaction_id != stored.transaction_id)
    add_finding("transactionId",
                fmt::format("transactionId {}, but the log has {}", json_string(record.transaction_id),
                            json_string(stored.transaction_id)));
  else if (const char* part = content_difference(record.content(), stored.payload))
    add_finding("payload", fmt::format("the {} differs from the log", part));
}

Status LakeComparator::finish_partition(const std::string& partition, LogBounds bounds, std::int64_t begin,
                                        std::int64_t end) {
  const auto in_log = static_cast<std::uint64_t>(bounds.last_offset + 1);
  if (in_log <= bounds.log_start) return {};
  const auto found = mirrored_.find(partition);
  const Mirrored mirrored =
      found != mirrored_.end() ? found->second : Mirrored{.first = in_log, .end = in_log};

  if (mirrored.first > bounds.log_start) {
    const auto first_due = offset_for_timestamp(partition, bounds, begin);
    if (!first_due) return first_due.error();
    older_ += std::min(*first_due, mirrored.first) - bounds.log_start;
    if (auto done = missing(partition, *first_due, mirrored.first, end); !done) return done;
  }

  const std::uint64_t from = std::max(bounds.log_start, mirrored.end);
  return from < in_log ? missing(partition, from, kNoLimit, end) : Status{};
}

// Reports log records with offsets in [from, to) and timestamps before `end` as missing.
Status LakeComparator::missing(const std::string& partition, std::uint64_t from, std::uint64_t to,
                               std::int64_t end) {
  std::uint64_t next = from, last = from;
  std::uint64_t count = 0, first = 0;
  for (bool more = true; more && next < to;) {
    auto batch = log_.fetch(partition, next, count == 0 ? kOneRecord : kLoadBytes);
    if (!batch) return std::move(batch).error();
    more = !batch->records.empty();
    for (const LogRecord& record : batch->records) {
      more = record.offset < to && record.ts < end;
      if (!more) break;
      if (count++ == 0) first = record.offset;
      last = record.offset;
      next = record.offset + 1;
    }
  }
  if (count > 0)
    findings_.add({"missing", 0, "", partition, first,
                   fmt::format("offsets {} to {} are in the log but not in the lake", first, last)});
  return {};
}

Result<std::uint64_t> LakeComparator::offset_for_timestamp(const std::string& partition, LogBounds bounds,
                                                           std::int64_t ts) {
  std::uint64_t low = bounds.log_start, high = static_cast<std::uint64_t>(bounds.last_offset + 1);
  while (low < high) {
    const std::uint64_t middle = low + (high - low) / 2;
    auto batch = log_.fetch(partition, middle, kOneRecord);
    if (!batch) return std::move(batch).error();
    if (batch->records.empty() || batch->records.front().ts >= ts)
      high = middle;
    else
      low = middle + 1;
  }
  return low;
}

Result<bool> LakeComparator::recreated_after(const std::string& partition, std::uint64_t log_start,
                                             std::int64_t end) {
  // If the log has nothing older than the last window's end, assume that the partition was recreated since.
  auto batch = log_.fetch(partition, log_start, kOneRecord);
  if (!batch) return std::move(batch).error();
  return batch->records.empty() || batch->records.front().ts >= end;
}

}  // namespace queen::lake_tools
