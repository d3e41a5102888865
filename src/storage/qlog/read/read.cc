// Reads messages and entries from the logs.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "qlog/format/stored_batch.h"
#include "qlog/log/record_read.h"
#include "qlog/log_set/queue_logs_impl.h"

namespace queen::qlog::detail {
namespace {

// A read that takes this long is assumed to have missed the page cache, and turns on read-ahead.
constexpr std::int64_t kSlowReadUs = 100;
constexpr std::uint64_t kReadAheadBytesMax = 4ULL << 20;

// A smaller record is read whole, which takes fewer system calls.
constexpr std::uint32_t kPartialReadBytesMin = 32 << 10;

// Collects messages until a limit is reached.
class BatchBuilder {
 public:
  BatchBuilder(SharedState& shared, std::uint64_t from_offset, const ReadLimits& limits)
      : shared_(shared), from_(from_offset), limits_(limits) {}

  bool full() const { return full_ || messages_.messages.size() >= limits_.messages_max; }
  bool empty() const { return messages_.messages.empty(); }
  ReadBatch take() { return std::move(messages_); }

  // Reads the record at `at` and adds its messages to the result, as far as the limits allow. Adds nothing on
  // failure. Errors: corrupt, unavailable.
  Status add(const FileKey& file, const IndexRecord& at) {
    const bool keeps_batch = at.base_offset >= limits_.batches_from && at.end <= limits_.end_offset;
    // Stop before a record that is past the requested range, or that may be a Kafka batch and would exceed
    // the byte limit: a batch cannot be returned in part. The first record is exempt from the byte limit, so
    // that a read always makes progress.
    if (at.base_offset >= limits_.end_offset ||
        (keeps_batch && !empty() && bytes_ + at.length > limits_.payload_bytes_max)) {
      full_ = true;
      return {};
    }

    const MessageRange wanted = wanted_of(at);
    const bool is_small_part = at.length >= kPartialReadBytesMin && wanted.end - wanted.first <= at.count / 2;
    if (auto part = is_small_part ? read_sections(shared_, file, at, wanted) : std::nullopt) {
      add_decoded(at, wanted, *std::move(part));
    } else {
      auto read = read_record(shared_, file, at);
      if (!read) return std::move(read).error();
      const Status added = keeps_batch && read->record.batch ? add_batch(*read) : add_messages(at, *read);
      if (!added) return damaged(file, at.position, added.error().what);
    }

    if (!empty() && bytes_ >= limits_.payload_bytes_max) full_ = true;
    return {};
  }

 private:
  std::uint64_t bytes_left() const {
    return limits_.whole_appends ? UINT64_MAX
                                 : limits_.payload_bytes_max - std::min(bytes_, limits_.payload_bytes_max);
  }
  bool exceeds_limit(std::uint64_t bytes) const { return !empty() && bytes > bytes_left(); }

  Status add_batch(ReadRecord& read) {
    const Record& record = read.record;
    const auto stored = read_stored_batch(record.payload());
    if (!stored) return stored.error();
    messages_.messages.push_back({.offset = record.base_offset,
                                  .created_at = record.created_at,
                                  .frame = {},
                                  .batch_records = record.count});
    messages_.messages.back().frame.payload = stored->batch;
    messages_.buffers.push_back(std::move(read.buffer));
    bytes_ += stored->batch.size();
    return {};
  }

  MessageRange wanted_of(const IndexRecord& at) const {
    const std::uint64_t first = from_ - std::min(from_, at.base_offset);
    const std::uint64_t end = std::min({first + limits_.messages_max - messages_.messages.size(),
                                        limits_.end_offset - at.base_offset, std::uint64_t{at.count}});
    return {.first = first, .end = end, .payload_bytes_max = bytes_left()};
  }

  Status add_messages(const IndexRecord& at, ReadRecord& read) {
    const MessageRange wanted = wanted_of(at);
    auto decoded = decode_messages(read.record, wanted);
    if (!decoded) return decoded.error();
    if (!decoded->buffer) decoded->buffer = std::move(read.buffer);
    add_decoded(at, wanted, *std::move(decoded));
    return {};
  }

  void add_decoded(const IndexRecord& at, const MessageRange& wanted, DecodedMessages decoded) {
    messages_.buffers.push_back(std::move(decoded.buffer));
    std::uint64_t offset = at.base_offset + wanted.first;
    for (const MessageFrame& frame : decoded.frames) {
      const std::uint64_t cost = std::max<std::uint64_t>(frame.payload.size(), 1);
      if (exceeds_limit(cost)) break;
      bytes_ += cost;
      messages_.messages.push_back({.offset = offset++, .created_at = at.created_at, .frame = frame});
    }
    if (offset < at.base_offset + at.count) full_ = true;
  }

  SharedState& shared_;
  const std::uint64_t from_;
  const ReadLimits& limits_;
  ReadBatch messages_;
  std::uint64_t bytes_ = 0;
  bool full_ = false;
};

// Reads consecutive records of one partition into a batch.
class PartitionReader {
 public:
  PartitionReader(SharedState& shared, Log& log, Pid pid, std::uint64_t from_offset, const ReadLimits& limits)
      : shared_(shared),
        log_(log),
        pid_(pid),
        next_(from_offset),
        limits_(limits),
        batch_(shared, from_offset, limits) {}

  Result<ReadBatch> run() {
    while (!batch_.full() && next_ < limits_.end_offset) {
      // If a file was replaced or truncated since the last index lookup, the saved result (`run_`) may be
      // stale, so search from scratch.
      const std::uint64_t swaps = log_.swaps();
      if (std::exchange(swaps_, swaps) != swaps) run_ = {};
      auto run =
          log_.find_next(run_, {.pid = pid_.value, .offset = next_},
                         std::min<std::size_t>(limits_.messages_max, shared_.options.bounds.read_records));
      if (!run && log_.swaps() != swaps_) continue;
      if (!run && batch_.empty()) return std::move(run).error();
      if (!run || run->records.empty()) break;

      run_ = std::move(*run);
      if (slow_) read_ahead(0);
      auto done = read_run();
      // If the read failed while a file of the log was replaced or truncated, the record positions may just
      // be stale. Look them up again instead of reporting damage.
      if (!done && log_.swaps() != swaps_) {
        run_ = {};
        continue;
      }
      if (done) continue;

      Error error = report_if_corrupt(shared_, run_.file, run_.records[failed_], std::move(done).error());
      if (batch_.empty()) return error;
      break;
    }
    return batch_.take();
  }

 private:
  Status read_run() {
    for (std::size_t i = 0; i < run_.records.size() && !batch_.full(); ++i) {
      const IndexRecord& at = run_.records[i];
      if (at.base_offset > next_ && at.base_offset < limits_.end_offset)
        shared_.damage.gap(log_.id(), pid_, next_, at.base_offset);

      const std::int64_t before = now_us();
      failed_ = i;
      if (auto added = batch_.add(run_.file, at); !added) return added;
      next_ = at.end;

      if (slow_ || now_us() - before < kSlowReadUs) continue;
      slow_ = true;
      read_ahead(i + 1);
    }
    return {};
  }

  std::int64_t now_us() const {
    return shared_.options.clock == nullptr ? 0 : shared_.options.clock->mono_us();
  }

  // Issues read-ahead hints for the records that the last index lookup found, starting with number `from`, so
  // that the disk reads overlap.
  void read_ahead(std::size_t from) {
    const auto file = shared_.open_file(run_.file);
    if (!file) return;
    std::uint64_t left = std::min<std::uint64_t>(kReadAheadBytesMax, limits_.payload_bytes_max);
    for (std::size_t i = from; i < run_.records.size() && left > 0; ++i) {
      const IndexRecord& at = run_.records[i];
      if (at.base_offset >= limits_.end_offset) return;
      (*file)->read_ahead(at.position, at.length);
      left -= std::min<std::uint64_t>(left, at.length);
    }
  }

  SharedState& shared_;
  Log& log_;
  const Pid pid_;
  std::uint64_t next_;
  const ReadLimits& limits_;
  BatchBuilder batch_;
  RecordRun run_;
  // Position in `run_.records` of the record being read, to name it if the read fails.
  std::size_t failed_ = 0;
  // The value of Log::swaps(), which counts replaced and truncated files, before the last index lookup. If it
  // has changed since, the record positions that were found may be stale.
  std::uint64_t swaps_ = 0;
  bool slow_ = false;
};

}  // namespace

Result<ReadBatch> QueueLogsImpl::read(LogId log, Pid pid, std::uint64_t from_offset,
                                      const ReadLimits& limits) {
  const auto found = find(log);
  if (found == nullptr) return ReadBatch{};
  return retry_on_file_swap(
      *found, [&] { return PartitionReader(*shared_, *found, pid, from_offset, limits).run(); });
}

Result<RecoveredEntry> read_entry_record(SharedState& shared, const ReplayEntry& at) {
  const auto bytes = read_bytes(shared, {at.log, at.file_id}, at.position, at.bytes);
  if (!bytes) return bytes.error();
  const ScanResult found = scan_record(**bytes);
  const Record& record = found.record;
  if (found.outcome != Scan::record || record.kind != RecordKind::entry || record.seq != at.index)
    return damaged({at.log, at.file_id}, at.position,
                   fmt::format("the record of entry {} is damaged", at.index));
  return RecoveredEntry{
      .index = {record.seq}, .term = record.term(), .now_us = record.created_at, .entry = Bytes(record.body)};
}

Status QueueLogsImpl::replay(const std::function<Status(const RecoveredEntry&)>& apply) {
  const SharedLock no_truncation(truncation_mutex_);
  for (const auto& at : replay_) {
    const auto entry = read_entry_record(*shared_, at);
    if (!entry) return entry.error();
    if (auto done = apply(*entry); !done) return done;
  }
  return {};
}

// The rest of this file has the lookups by offset and by time, and the reads of an append's hashes and size.

namespace {

AppendInfo append_info_of(const IndexRecord& at) {
  const std::size_t overhead = kRecordFixedBytes + std::size_t{16} * at.count;
  return {.base_offset = at.base_offset,
          .end = at.end,
          .created_at = at.created_at,
          .count = at.count,
          .stored_bytes = at.length > overhead ? static_cast<std::uint32_t>(at.length - overhead) : 0};
}

// Reads the transaction id hashes of the record that contains `offset`. Sets `location` to that record, so
// that the caller can report damage once it knows that the file was not replaced during the read.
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

// Returns the uncompressed size of an append's messages, which is in the first bytes of a stored Kafka batch,
// a section table or a zstd frame (RFC 8878, 3.1.1.1). Reading only those bytes bypasses the record's
// checksum, so if they claim an implausible compression ratio, the whole record is read and verified.
Result<std::uint32_t> raw_bytes_in(SharedState& shared, Log& log, Pid pid, const AppendInfo& append) {
  constexpr std::uint32_t kZstdHeaderBytesMax = 18;
  constexpr std::uint64_t kUnverifiedRatioMax = 16;

  const auto run = log.find({.pid = pid.value, .offset = append.base_offset}, 1);
  if (!run) return run.error();
  if (run->records.empty() || run->records.front().base_offset != append.base_offset)
    return append.stored_bytes;

  const IndexRecord& at = run->records.front();
  const auto head = read_bytes(shared, run->file, at.position, kRecordFixedBytes);
  if (!head) return head.error();
  const Record record = peek_record(**head);
  if (record.pid != at.pid || record.base_offset != at.base_offset)
    return damaged(run->file, at.position, "the record differs from its index");
  if (kRecordFixedBytes + record.hash_bytes() + (record.batch ? 4 : 0) + stamp_bytes(**head) > at.length)
    return damaged(run->file, at.position, "the record is too short");

  const auto stored = static_cast<std::uint32_t>(at.length - kRecordFixedBytes - record.hash_bytes());
  if (!record.compressed && !record.batch) return stored - static_cast<std::uint32_t>(stamp_bytes(**head));

  const auto frame =
      read_bytes(shared, run->file, at.position + at.length - stored, std::min(stored, kZstdHeaderBytesMax));
  if (!frame) return frame.error();
  const auto size = record.batch ? Result<std::uint64_t>(load_le<std::uint32_t>((*frame)->data()))
                                 : decompressed_size(**frame);
  if (!size) return size.error();

  if (*size > kUnverifiedRatioMax * stored)
    if (const auto verified = read_record(shared, run->file, at); !verified) return verified.error();
  return static_cast<std::uint32_t>(*size);
}

}  // namespace

Result<std::vector<AppendInfo>> QueueLogsImpl::locate(LogId log, Pid pid, std::uint64_t from_offset,
                                                      std::size_t appends_max) {
  std::vector<AppendInfo> appends;
  const auto found = find(log);
  if (found == nullptr) return appends;

  RecordRun last;
  for (std::uint64_t next = from_offset; appends.size() < appends_max;) {
    const std::size_t limit =
        std::min(appends_max - appends.size(), shared_->options.bounds.lookup_records.get());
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

Result<std::uint32_t> QueueLogsImpl::raw_bytes_of(LogId log, Pid pid, const AppendInfo& append) {
  const auto found = find(log);
  if (found == nullptr) return append.stored_bytes;
  auto bytes = retry_on_file_swap(*found, [&] { return raw_bytes_in(*shared_, *found, pid, append); });
  // For a damaged record, return its stored size instead of an error. An error would stop retention, which is
  // what eventually removes the record. The background scrub reports the damage.
  if (!bytes && bytes.error().code == Errc::corrupt) return append.stored_bytes;
  return bytes;
}

}  // namespace queen::qlog::detail
