// The blocks in which the base of a compacted partition keeps its records. See "Blocks of a base" in
// docs/formats/qlog.md.
#pragma once

#include "qlog/queue_logs.h"
#include "store/schema/base_rows.h"

namespace queen::query {

// A record that compaction has kept.
struct Survivor {
  std::int64_t offset = 0, created_at = 0;  // the offset and timestamp that the record had before compaction
  std::int64_t tombstone_at = 0;            // when compaction first kept this tombstone; 0 for other records
  qlog::MessageFrame frame = {};
};

struct Block {
  std::int64_t previous = -1;  // the last offset of the preceding block of compacted records, or -1
  // The block's records: at least one, in offset order. They refer to the bytes that they were decoded from.
  std::vector<Survivor> survivors = {};
  std::vector<std::shared_ptr<const Bytes>> buffers = {};
};

// Encodes the records that compaction keeps of one partition into consecutive blocks, and tracks their count,
// size and range.
class BlockWriter {
 public:
  explicit BlockWriter(Pid chain) { chain_.pid = chain; }

  static std::size_t bytes_of(const Survivor& survivor);
  // Adds a record that compaction keeps to the current block. Offsets must ascend from call to call.
  void add(const Survivor& survivor);
  std::size_t pending_bytes() const { return survivors_.size(); }
  // Ends the current block of compacted records, and returns it as the uncompressed payload of a log record.
  // Returns no bytes if no record has been added since the last call.
  Bytes take();
  // Returns the count, size and range of the compacted records written so far. Valid only if take() was
  // called after the last add().
  const store::BlockChain& chain() const { return chain_; }

 private:
  store::BlockChain chain_;
  std::int64_t previous_ = -1;
  Bytes survivors_;
};

// Decodes a block of compacted records. The result borrows from `payload`. Errors: corrupt.
Result<Block> decode_block(BytesView payload);

// Reads the block that holds the first compacted record at or after `offset`, which must be in
// 0..chain.last_offset. Waits for the disk. Errors: corrupt (the block is damaged or missing; it is also
// missing once a later compaction has replaced it), unavailable.
Result<Block> read_block(qlog::QueueLogs& logs, LogId log, const store::BlockChain& chain,
                         std::int64_t offset);

}  // namespace queen::query
