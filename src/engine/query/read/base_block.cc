#include "query/read/base_block.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "machine/model/effects.h"

namespace queen::query {
namespace {

constexpr std::uint8_t kBlockVersion = 1;

}  // namespace

std::size_t BlockWriter::bytes_of(const Survivor& survivor) {
  return 3 * sizeof(std::int64_t) + qlog::encoded_bytes(survivor.frame);
}

void BlockWriter::add(const Survivor& survivor) {
  for (const std::int64_t number : {survivor.offset, survivor.created_at, survivor.tombstone_at})
    append_le(survivors_, number);
  qlog::append_frame(survivors_, survivor.frame);

  if (chain_.records++ == 0) {
    chain_.first_offset = survivor.offset;
    chain_.oldest_at = survivor.created_at;
    chain_.first_bytes = static_cast<std::int64_t>(bytes_of(survivor));
  }
  chain_.last_offset = survivor.offset;
  chain_.newest_at = survivor.created_at;
  if (survivor.tombstone_at != 0 &&
      (chain_.tombstones_at == 0 || survivor.tombstone_at < chain_.tombstones_at))
    chain_.tombstones_at = survivor.tombstone_at;
}

Bytes BlockWriter::take() {
  Bytes payload, out;
  if (survivors_.empty()) return out;

  const std::int64_t records_bytes = std::ssize(survivors_);
  append_le(payload, kBlockVersion);
  append_le(payload, std::exchange(previous_, chain_.last_offset));
  payload += std::exchange(survivors_, {});

  qlog::MessageFrame frame;
  frame.transaction_id = machine::BlockAppend::kTransactionId;
  frame.payload = payload;
  qlog::append_frame(out, frame);

  // Count the first block's header as part of the first compacted record. The log cleaner does the same when
  // it enforces the queue's size limit, retentionBytes, and the two sizes must agree.
  if (chain_.bytes == 0) chain_.first_bytes += std::ssize(out) - records_bytes;
  chain_.bytes += std::ssize(out);
  return out;
}

Result<Block> decode_block(BytesView payload) {
  ByteReader in(payload);
  const auto version = in.le<std::uint8_t>();
  Block block{.previous = in.le<std::int64_t>()};
  bool valid = version == kBlockVersion && block.previous >= -1 && in.left() > 0;

  for (std::int64_t last = block.previous; valid && !in.done();) {
    Survivor one{.offset = in.le<std::int64_t>(),
                 .created_at = in.le<std::int64_t>(),
                 .tombstone_at = in.le<std::int64_t>()};
    valid = qlog::read_frame(in, one.frame) && one.offset > std::exchange(last, one.offset);
    block.survivors.push_back(one);
  }
  if (!valid) return Error{Errc::corrupt, "a block of compacted records is malformed"};
  return block;
}

Result<Block> read_block(qlog::QueueLogs& logs, LogId log, const store::BlockChain& chain,
                         std::int64_t offset) {
  const auto missing = [&] {
    return Error{Errc::corrupt,
                 fmt::format("the block of compacted records at offset {} of pid {} is missing", offset,
                             chain.pid.value)};
  };

  // In the log, a block of compacted records is stored as one message, under the offset of the block's last
  // record.
  const auto found = logs.locate(log, chain.pid, static_cast<std::uint64_t>(offset), 1);
  if (!found) return found.error();
  if (found->empty()) return missing();
  const std::uint64_t last = found->front().base_offset;
  auto batch = logs.read(log, chain.pid, last,
                         {.end_offset = last + 1, .messages_max = 1, .payload_bytes_max = UINT64_MAX});
  if (!batch) return batch.error();
  if (batch->messages.empty()) return missing();

  auto block = decode_block(batch->messages.front().frame.payload);
  if (!block) return block;
  // Detect a lost block, which would otherwise look like a gap left by compaction. Each block stores the last
  // offset of the block before it. If that is at or above `offset`, the earlier block was the one wanted, and
  // it is missing from the log.
  if (block->previous >= offset || std::cmp_not_equal(block->survivors.back().offset, last)) return missing();
  block->buffers = std::move(batch->buffers);
  return block;
}

}  // namespace queen::query
