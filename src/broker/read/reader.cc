#include "broker/read/reader.h"

#include <algorithm>

namespace queen::broker {
namespace {

// A record is decoded whole, so a few messages of a large push would keep all of it in memory. If they need
// less than half of their buffers, they are copied into one of their own.
void shrink_buffers(qlog::ReadBatch& batch) {
  constexpr std::uint64_t kUnusedBytesMin = 64 << 10;
  std::uint64_t held = 0, needed = 0;
  for (const auto& buffer : batch.buffers) held += buffer->size();
  if (held < kUnusedBytesMin) return;
  for (const auto& [offset, created_at, frame] : batch.messages)
    needed += frame.transaction_id.size() + frame.producer_sub.value_or("").size() + frame.payload.size();
  if (held < 2 * needed + kUnusedBytesMin) return;
  auto own = std::make_shared<Bytes>();
  own->reserve(needed);  // so that appending does not move it
  const auto copy = [&own](std::string_view& view) {
    own->append(view);
    view = std::string_view(*own).substr(own->size() - view.size());
  };
  for (auto& [offset, created_at, frame] : batch.messages) {
    copy(frame.transaction_id);
    if (frame.producer_sub) copy(*frame.producer_sub);
    copy(frame.payload);
  }
  batch.buffers = {std::move(own)};
}

}  // namespace

void append_message(Messages& to, const qlog::ReadMessage& read) {
  const qlog::MessageFrame& frame = read.frame;
  to.messages.push_back({read.offset, read.created_at, frame.message_id, frame.transaction_id, frame.trace_id,
                         frame.producer_sub, frame.null_payload, frame.encrypted, frame.payload});
  if (!frame.payload_zstd) return;
  if (auto raw = qlog::decompress_payload(frame.payload))
    to.messages.back().payload = *to.buffers.emplace_back(std::make_shared<const Bytes>(std::move(*raw)));
}

void append_messages(Messages& to, qlog::ReadBatch batch) {
  shrink_buffers(batch);
  to.messages.reserve(to.messages.size() + batch.messages.size());
  for (const auto& read : batch.messages) append_message(to, read);
  to.buffers.insert(to.buffers.end(), batch.buffers.begin(), batch.buffers.end());
}

Messages Reads::range(Pid pid, std::uint64_t queue_id, std::uint64_t first, std::uint64_t last,
                      std::uint64_t bytes_max) {
  Messages out;
  const LogId log = logs_.layout().of_partition(LogId{queue_id}, pid);
  std::uint64_t next = first;
  for (std::uint64_t bytes = 0; next <= last && bytes < bytes_max; bytes = out.bytes()) {
    const auto left = static_cast<std::uint32_t>(std::min<std::uint64_t>(last - next + 1, kFetchRecordsMax));
    auto batch = logs_.read(log, pid, next, {last + 1, left, bytes_max - bytes});
    if (!batch || batch->messages.empty() || batch->messages.front().offset != next) break;
    if (next != first && batch->messages.front().frame.payload.size() > bytes_max - bytes) break;
    auto gap = batch->messages.begin();
    for (; gap != batch->messages.end() && gap->offset == next; ++gap) ++next;
    batch->messages.erase(gap, batch->messages.end());
    append_messages(out, std::move(*batch));
  }
  return out;
}

Result<std::optional<Uuid>> Reads::id_of(Pid pid, std::uint64_t queue_id, std::uint64_t offset) {
  const LogId log = logs_.layout().of_partition(LogId{queue_id}, pid);
  const auto batch = logs_.read(log, pid, offset, {offset + 1, 1, UINT64_MAX});
  if (batch && !batch->messages.empty()) return std::optional(batch->messages.front().frame.message_id);
  if (batch) return std::optional<Uuid>();
  // A read error below log_start is harmless: the message has expired and may be being reclaimed.
  const auto view = store_.read();
  const auto partition = view->partition(pid);
  if (partition && partition->log_start <= static_cast<std::int64_t>(offset)) return batch.error();
  return std::optional<Uuid>();
}

Messages Reads::read_batch(Pid pid, std::uint64_t queue_id, std::uint64_t first, std::uint64_t last) {
  constexpr std::uint32_t kMessagesMax = 512;
  constexpr std::uint64_t kBytesMax = 8ULL << 20;
  Messages out;
  const LogId log = logs_.layout().of_partition(LogId{queue_id}, pid);
  auto batch = logs_.read(log, pid, first, {last + 1, kMessagesMax, kBytesMax});
  if (batch) append_messages(out, std::move(*batch));
  return out;
}

std::optional<qlog::AppendInfo> Reads::locate_append(Pid pid, std::uint64_t queue_id, std::uint64_t offset) {
  const auto found = logs_.locate(logs_.layout().of_partition(LogId{queue_id}, pid), pid, offset, 1);
  if (!found || found->empty() || found->front().base_offset > offset) return std::nullopt;
  return found->front();
}

Messages Reads::whole_append(Pid pid, std::uint64_t queue_id, std::uint64_t offset) {
  Messages out;
  const auto append = locate_append(pid, queue_id, offset);
  if (!append) return out;
  const LogId log = logs_.layout().of_partition(LogId{queue_id}, pid);
  auto batch = logs_.read(log, pid, append->base_offset, {append->end, append->count, UINT64_MAX});
  if (batch) append_messages(out, std::move(*batch));
  return out;
}

}  // namespace queen::broker
