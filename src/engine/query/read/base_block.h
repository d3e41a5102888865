// The blocks in which the base of a compacted partition keeps its records. See "Blocks of a base" in
// docs/formats/qlog.md.
#pragma once

#include "qlog/queue_logs.h"
#include "store/schema/base_rows.h"

namespace queen::query {

// A record that compaction has kept.
struct Survivor {
  std::int64_t offset = 0, created_at = 0;  // as in the log
  std::int64_t tombstone_at = 0;  // when a cleaning pass first kept this tombstone; 0 for other records
  qlog::MessageFrame frame = {};
};

struct Block {
  std::int64_t previous = -1;            // the last offset of the block before it
  std::vector<Survivor> survivors = {};  // at least one, ascending; their frames borrow their bytes
  std::vector<std::shared_ptr<const Bytes>> buffers = {};
};

// Encodes the consecutive blocks of one base, and keeps their totals.
class BlockWriter {
 public:
  explicit BlockWriter(Pid chain) { chain_.pid = chain; }

  static std::size_t bytes_of(const Survivor& survivor);
  // Offsets must ascend.
  void add(const Survivor& survivor);
  std::size_t pending_bytes() const { return survivors_.size(); }
  // Ends the current block, and returns the uncompressed payload section of the log record that will hold it.
  // Returns no bytes if no survivor has been added since the last call.
  Bytes take();
  // Describes the blocks so far. It is valid only while no bytes are pending.
  const store::BlockChain& chain() const { return chain_; }

 private:
  store::BlockChain chain_;
  std::int64_t previous_ = -1;
  Bytes survivors_;
};

// Decodes the payload of a block's message, from which the result borrows. Errors: corrupt.
Result<Block> decode_block(BytesView payload);

// Reads the block that holds the first record at or after `offset`, which must be in 0..chain.last_offset.
// Waits for the disk. Errors: corrupt (the block is damaged or missing; it is also missing once the base has
// been replaced), unavailable.
Result<Block> read_block(qlog::QueueLogs& logs, LogId log, const store::BlockChain& chain,
                         std::int64_t offset);

}  // namespace queen::query
