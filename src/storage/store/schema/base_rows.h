// The tables `bases` and `base_owners`, which say where the cleaned records of compacted topics are
// (docs/internals/compaction.md). Times are log times in µs.
#pragma once

#include "base/result.h"
#include "store/schema/key_codec.h"

namespace queen::store {

// A chain of blocks that hold the records that the log cleaner has kept. The blocks are stored in the
// partition's log, under a pid of their own.
struct BlockChain {
  Pid pid = {};                                      // 0 = none
  std::int64_t first_offset = -1, last_offset = -1;  // both inclusive
  std::int64_t records = 0, bytes = 0;               // the bytes are those of the blocks, uncompressed
  std::int64_t oldest_at = 0, newest_at = 0;
  std::int64_t first_bytes = 0;    // size of the first record in its block
  std::int64_t tombstones_at = 0;  // when a pass first kept the oldest tombstone; 0 = there is none

  bool operator==(const BlockChain&) const = default;
};
BOOST_DESCRIBE_STRUCT(BlockChain, (),
                      (pid, first_offset, last_offset, records, bytes, oldest_at, newest_at, first_bytes,
                       tombstones_at))

// The *base* of a compacted partition: the records that the log cleaner has kept below its log_start.
struct BaseRow {
  static constexpr std::string_view kRowName = "base";
  std::int64_t start = 0;          // the first offset that can be fetched; at most log_start
  std::int64_t cleaned_end = 0;    // no record below this offset supersedes a record that remains
  std::int64_t created_at = 0;     // when the cleaner's first pass ended; 0 until then
  std::int64_t cleaned_at = 0;     // when its last pass ended
  std::int64_t erased_before = 0;  // older records are erased
  // If log_start lies inside an append, the size of that append, which still counts in full as retained.
  std::int64_t cut_bytes = 0;
  BlockChain blocks = {};  // may also have records that `start` or `erased_before` hide
  BlockChain pass = {};    // what a pass in progress has written

  bool names(Pid chain) const { return chain == blocks.pid || chain == pass.pid; }
  bool hides(std::int64_t offset, std::int64_t created) const {
    return offset < start || created < erased_before;
  }
  bool operator==(const BaseRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(BaseRow, (),
                      (start, cleaned_end, created_at, cleaned_at, erased_before, cut_bytes, blocks, pass))

// The key of `base_owners`, which leads from a BlockChain to its partition.
struct BaseOwnerKey {
  std::uint64_t chain = 0;  // BlockChain::pid
  Pid pid;
};
BOOST_DESCRIBE_STRUCT(BaseOwnerKey, (), (chain, pid))

}  // namespace queen::store
