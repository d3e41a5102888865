// Reads by partition id. fetch.cc has the reads by name, and locate.cc the searches for messages.
#include "query/read/reader.h"

#include <algorithm>

#include "query/dead_letter_payload.h"
#include "query/store_scan.h"
#include "store/typed/lookups.h"

namespace queen::query {
namespace {

// A log record is decoded whole, so a few messages of a large push would keep the whole push in memory. If
// the messages use less than half of the batch's buffers, they are copied into a buffer of their own.
void shrink_buffers(qlog::ReadBatch& batch) {
  constexpr std::uint64_t kUnusedBytesMin = 64 << 10;
  std::uint64_t held = 0, needed = 0;
  for (const auto& buffer : batch.buffers) held += buffer->size();
  if (held < kUnusedBytesMin) return;
  for (const auto& [offset, created_at, frame, records] : batch.messages)
    needed += frame.transaction_id.size() + frame.producer_sub.value_or("").size() + frame.payload.size();
  if (held < 2 * needed + kUnusedBytesMin) return;

  auto own = std::make_shared<Bytes>();
  own->reserve(needed);  // so that appending never invalidates the views into the buffer
  const auto copy = [&own](std::string_view& view) {
    own->append(view);
    view = std::string_view(*own).substr(own->size() - view.size());
  };
  for (auto& [offset, created_at, frame, records] : batch.messages) {
    copy(frame.transaction_id);
    if (frame.producer_sub) copy(*frame.producer_sub);
    copy(frame.payload);
  }
  batch.buffers = {std::move(own)};
}

Message stored_message(const qlog::ReadMessage& read) {
  const qlog::MessageFrame& frame = read.frame;
  return {.offset = read.offset,
          .ts_us = read.created_at,
          .id = frame.message_id,
          .transaction_id = frame.transaction_id,
          .trace_id = frame.trace_id,
          .producer_sub = frame.producer_sub,
          .null_payload = frame.null_payload,
          .encrypted = frame.encrypted,
          .payload = frame.payload,
          .batch_records = read.batch_records};
}

}  // namespace

void append_message(Messages& to, const qlog::ReadMessage& read) {
  to.messages.push_back(stored_message(read));
  if (!read.frame.payload_zstd) return;
  if (auto raw = qlog::decompress_payload(read.frame.payload))
    to.messages.back().payload = *to.buffers.emplace_back(std::make_shared<const Bytes>(std::move(*raw)));
}

void append_messages(Messages& to, qlog::ReadBatch batch) {
  shrink_buffers(batch);
  to.messages.reserve(to.messages.size() + batch.messages.size());
  for (const auto& read : batch.messages) append_message(to, read);
  to.buffers.insert(to.buffers.end(), batch.buffers.begin(), batch.buffers.end());
}

std::optional<Reader::Offsets> Reader::offsets_in(const store::View& view, std::optional<Pid> pid) {
  const auto row = pid ? view.partition(*pid) : std::nullopt;
  if (!row) return std::nullopt;
  return Offsets{.pid = *pid,
                 .id = row->uuid,
                 .queue_id = view.queue(row->queue)->hash,
                 .first_readable = static_cast<std::uint64_t>(store::first_readable(view, *row)),
                 .log_start = static_cast<std::uint64_t>(row->log_start),
                 .end = static_cast<std::uint64_t>(row->last_offset + 1)};
}

std::optional<Reader::Offsets> Reader::offsets_of(Pid pid) const {
  return offsets_in(store_.read(), pid);
}

bool Reader::retains(Pid pid, std::int64_t offset) const {
  const auto at = offsets_of(pid);
  return at && std::cmp_less_equal(at->log_start, offset);
}

// Reads a partition's log from the offset `from`. Returns nullopt if that offset is below the partition's
// start. `at` is the caller's copy of the partition's offsets: if the start has moved during the read, it
// gets the new start and keeps its end, and if the partition has been deleted, it is emptied.
Result<std::optional<qlog::ReadBatch>> Reader::read_log(std::optional<Offsets>& at, std::uint64_t from,
                                                        const qlog::ReadLimits& limits) const {
  if (!at || from < at->log_start) return std::optional<qlog::ReadBatch>();
  auto batch = logs_.read(log_of(at->pid, at->queue_id), at->pid, from, limits);

  // A failed read or a gap in the offsets may be damage, or retention may have removed the records since the
  // read began. To tell which, compare with the partition's current start offset.
  const bool consecutive =
      batch && !batch->messages.empty() && batch->messages.back().offset - from + 1 == batch->messages.size();
  if (!consecutive) {
    const auto now =
        at->for_sink ? offsets_for_sink(store_.read(), *at->for_sink, at->pid) : offsets_of(at->pid);
    if (!now) {
      at.reset();
      return std::optional<qlog::ReadBatch>();
    }
    at->first_readable = std::min(now->first_readable, at->end);
    at->log_start = std::min(now->log_start, at->end);
    if (from < at->log_start) return std::optional<qlog::ReadBatch>();
  }

  if (!batch) return batch.error();
  return std::optional(*std::move(batch));
}

Task<RequestResult<Reader::Position>> Reader::first_at_or_after(Pid pid, std::uint64_t from,
                                                                std::int64_t time_us,
                                                                const Resume& resume) const {
  const auto at = offsets_of(pid);
  Position out{.offset = at ? std::max(from, at->log_start) : from};
  if (at && out.offset < at->end) {
    const auto end = static_cast<std::int64_t>(at->end);
    const auto offset = first_in_log(pid, at->queue_id, static_cast<std::int64_t>(out.offset), end, time_us);
    if (!offset) co_return log_error(offset.error());
    out.offset = static_cast<std::uint64_t>(*offset);
    if (*offset < end) {
      const auto time = timestamp(pid, at->queue_id, *offset);
      if (!time) co_return log_error(time.error());
      out.ts_us = *time;
    }
  }

  // Search the lake for the timestamp too. Its messages are older than those in the log, so a match there
  // replaces the one from the log.
  const auto history = history_of(pid);
  if (!history || from >= history->range.end || !history->may_have(time_us)) co_return out;
  const auto older = co_await from_lake(history_->find(*history, time_us), resume);
  if (!older) co_return older.error();
  if (older->offset < from) co_return Position{.offset = from};
  if (older->offset < history->range.end) out = {.offset = older->offset, .ts_us = older->ts_us};
  co_return out;
}

Task<RequestResult<Reader::Scanned>> Reader::scan(Pid pid, ScanRange range, const Resume& resume,
                                                  Visit visit) const {
  std::optional<Offsets> at;
  std::string tenant;
  {
    const auto view = store_.read();
    at = offsets_in(view, pid);
    if (at) tenant = queue_of_partition(view, pid)->tenant;
  }

  const qlog::ReadLimits limits{.end_offset = range.end,
                                .messages_max = bounds_.read_messages,
                                .payload_bytes_max = range.bytes_max,
                                .whole_appends = true};
  const auto batch = read_log(at, range.from, limits);
  if (!batch && batch.error().code != Errc::corrupt) co_return log_error(batch.error());
  if (batch && *batch && !(*batch)->messages.empty())
    co_return visit_batch(tenant, range.from, **batch, visit);

  // The log returned no message. If retention has removed the offset (`left_log`), the lake is tried below.
  // Otherwise its record is damaged or missing: count its offsets as unreadable, and let the next scan start
  // after them.
  const bool left_log = batch && !*batch;
  if (!left_log) {
    const auto damaged = logs_.locate(log_of(pid, at->queue_id), pid, range.from, 1);
    const std::uint64_t next =
        damaged && !damaged->empty() ? std::min(range.end, damaged->front().end) : range.end;
    co_return Scanned{.next = next, .unreadable = next - range.from};
  }

  auto history = history_of(pid);
  if (!history || !history->may_have(0))
    co_return Scanned{.next = at ? std::min(range.end, at->log_start) : range.end};

  // Read at least this much from the lake at a time, because every read must first look up its files.
  constexpr std::uint64_t kLakeBytesMin = 1 << 20;
  history->range.bytes_max = std::max(range.bytes_max, kLakeBytesMin);
  const auto found = co_await from_lake(history_->read(history->only(range.from, range.end - 1)), resume);
  if (!found) co_return found.error();

  Scanned out{.next = found->start};
  for (const Message& message : found->read.messages) {
    ++out.next;
    const auto payload = [&message]() -> RequestResult<BytesView> { return message.payload; };
    if (!visit(message, payload)) break;
  }
  co_return out;
}

// Visits the messages of `batch`, and counts the offsets missing from it as unreadable. Payloads that were
// compressed individually are decompressed one at a time, because together they may have any size.
Reader::Scanned Reader::visit_batch(const std::string& tenant, std::uint64_t from,
                                    const qlog::ReadBatch& batch, Visit visit) const {
  Scanned out{.next = from};
  for (const qlog::ReadMessage& stored : batch.messages) {
    out.unreadable += stored.offset - std::exchange(out.next, stored.offset + 1);

    Bytes buffer;
    const auto payload = [&, &frame = stored.frame]() -> RequestResult<BytesView> {
      BytesView text = frame.payload;
      if (frame.payload_zstd)
        if (auto raw = qlog::decompress_payload(text)) text = buffer = *std::move(raw);
      if (!frame.encrypted || frame.null_payload) return text;
      auto plaintext = decryptor_.decrypt(tenant, text);
      if (!plaintext) return plaintext.error();
      return BytesView(buffer = *std::move(plaintext));
    };
    if (!visit(stored_message(stored), payload)) break;
  }
  return out;
}

Messages Reader::range(Pid pid, std::uint64_t queue_id, std::uint64_t first, std::uint64_t last,
                       std::uint64_t bytes_max) const {
  Messages out;
  const LogId log = log_of(pid, queue_id);
  std::uint64_t next = first;
  for (std::uint64_t bytes = 0; next <= last && bytes < bytes_max; bytes = out.bytes()) {
    const auto left =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(last - next + 1, bounds_.read_messages));
    auto batch =
        logs_.read(log, pid, next,
                   {.end_offset = last + 1, .messages_max = left, .payload_bytes_max = bytes_max - bytes});
    if (!batch || batch->messages.empty() || batch->messages.front().offset != next) break;
    if (next != first && batch->messages.front().frame.payload.size() > bytes_max - bytes) break;

    // Keep only the messages before the first missing offset.
    auto gap = batch->messages.begin();
    for (; gap != batch->messages.end() && gap->offset == next; ++gap) ++next;
    batch->messages.erase(gap, batch->messages.end());
    append_messages(out, std::move(*batch));
  }
  return out;
}

Messages Reader::redriven_copies(Pid pid, std::string_view group, std::uint64_t first, std::uint64_t last,
                                 std::uint64_t bytes_max) const {
  Messages out;
  for (std::uint64_t offset = first, bytes = 0; offset <= last && bytes < bytes_max; ++offset) {
    auto found = store::kRedriven.get(store_.read(), {pid, group, static_cast<std::int64_t>(offset)});
    if (!found || !found->has_copy) break;

    const auto row = std::make_shared<const store::RedrivenRow>(*std::move(found));
    const auto [stored, encrypted] = DeadLetterPayload::decode(row->payload);
    out.messages.push_back({.offset = offset,
                            .ts_us = row->failed_at,
                            .id = row->message_id.value_or(Uuid{}),
                            .transaction_id = row->transaction_id,
                            .trace_id = std::nullopt,
                            .producer_sub = std::nullopt,
                            .null_payload = false,
                            .encrypted = encrypted,
                            .payload = stored});
    out.buffers.emplace_back(row, &row->payload);
    bytes += row->payload.size() + row->transaction_id.size();
  }
  return out;
}

Result<std::optional<Uuid>> Reader::id_of(Pid pid, std::uint64_t queue_id, std::uint64_t offset) const {
  const qlog::ReadLimits one{.end_offset = offset + 1, .messages_max = 1, .payload_bytes_max = UINT64_MAX};
  const auto batch = logs_.read(log_of(pid, queue_id), pid, offset, one);
  if (batch && !batch->messages.empty()) return std::optional(batch->messages.front().frame.message_id);
  // Report a read error only if the offset is still retained. Otherwise the file of the expired record may
  // just have been deleted, and the message counts as removed.
  if (!batch && retains(pid, static_cast<std::int64_t>(offset))) return batch.error();
  return std::optional<Uuid>();
}

Result<std::optional<qlog::AppendInfo>> Reader::locate_append(Pid pid, std::uint64_t queue_id,
                                                              std::uint64_t offset) const {
  const auto found = logs_.locate(log_of(pid, queue_id), pid, offset, 1);
  if (!found) return found.error();
  if (found->empty() || found->front().base_offset > offset) return std::optional<qlog::AppendInfo>();
  return std::optional(found->front());
}

Messages Reader::whole_append(Pid pid, std::uint64_t queue_id, std::uint64_t offset) const {
  Messages out;
  const auto append = locate_append(pid, queue_id, offset).value_or(std::nullopt);
  if (!append) return out;

  const qlog::ReadLimits whole{
      .end_offset = append->end, .messages_max = append->count, .payload_bytes_max = UINT64_MAX};
  auto batch = logs_.read(log_of(pid, queue_id), pid, append->base_offset, whole);
  if (batch) append_messages(out, std::move(*batch));
  return out;
}

// Returns the first offset and the time of the append that contains `offset`. They come from the store in
// memory or, once evicted from there, from the log's index.
Result<std::optional<Reader::AppendStart>> Reader::append_at(Pid pid, std::uint64_t queue_id,
                                                             std::int64_t offset) const {
  if (const auto view = store_.read(); const auto row = store::append_at(view, pid, offset))
    return std::optional(AppendStart{row->base, row->created_at});
  const auto found = locate_append(pid, queue_id, static_cast<std::uint64_t>(offset));
  if (!found) return found.error();
  if (!*found) return std::optional<AppendStart>();
  return std::optional(AppendStart{static_cast<std::int64_t>((*found)->base_offset), (*found)->created_at});
}

Result<std::optional<std::int64_t>> Reader::timestamp(Pid pid, std::uint64_t queue_id,
                                                      std::int64_t offset) const {
  const auto append = append_at(pid, queue_id, offset);
  if (!append) return append.error();
  return *append ? std::optional((*append)->created_at) : std::nullopt;
}

Result<std::int64_t> Reader::first_in_log(Pid pid, std::uint64_t queue_id, std::int64_t from,
                                          std::int64_t end, std::int64_t since_us) const {
  const auto found = logs_.offset_for_timestamp(log_of(pid, queue_id), pid, static_cast<std::uint64_t>(from),
                                                static_cast<std::uint64_t>(end), since_us);
  if (!found) return found.error();
  return static_cast<std::int64_t>(*found);
}

}  // namespace queen::query
