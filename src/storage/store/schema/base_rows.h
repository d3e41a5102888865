// The tables `bases` and `base_owners`, which say where the cleaned records of compacted topics are
// (docs/internals/compaction.md). Times are log times in µs.
#pragma once

#include "base/result.h"
#include "store/schema/key_codec.h"

namespace queen::store {

// Locates the records of a compacted partition that the log cleaner has kept. They are in a sequence of
// blocks in the partition's log, under a separate partition id.
struct BlockChain {
  Pid pid = {};  // the separate partition id under which the kept records are logged; 0 = there are none
  // Offsets of the first and the last record that the log cleaner has kept.
  std::int64_t first_offset = -1, last_offset = -1;
  // The number of records that the log cleaner has kept, and the uncompressed size of their blocks.
  std::int64_t records = 0, bytes = 0;
  std::int64_t oldest_at = 0, newest_at = 0;
  std::int64_t first_bytes = 0;  // the share of `bytes` that the first kept record takes
  // When the log cleaner first kept the oldest remaining tombstone; 0 = there is no tombstone.
  std::int64_t tombstones_at = 0;

  bool operator==(const BlockChain&) const = default;
};
BOOST_DESCRIBE_STRUCT(BlockChain, (),
                      (pid, first_offset, last_offset, records, bytes, oldest_at, newest_at, first_bytes,
                       tombstones_at))

// The *base* of a compacted partition: the records that the log cleaner has kept below its log_start.
struct BaseRow {
  static constexpr std::string_view kRowName = "base";
  std::int64_t start = 0;  // first offset of the compacted partition that can be fetched; at most log_start
  // Compaction is complete up to here: no record below this offset supersedes a record that remains.
  std::int64_t cleaned_end = 0;
  std::int64_t created_at = 0;  // when the log cleaner first finished compacting the partition; 0 until then
  std::int64_t cleaned_at = 0;  // when the log cleaner last finished compacting the partition
  // Records created before this time were erased on request, and are hidden from readers.
  std::int64_t erased_before = 0;
  // If compaction has stopped in the middle of one push's messages, the size of that whole push, which still
  // counts in the partition's retained bytes.
  std::int64_t cut_bytes = 0;
  // The records that compaction has kept. It may include some that `start` or `erased_before` hide from
  // readers.
  BlockChain blocks = {};
  BlockChain pass = {};  // the records that a compaction still in progress has written so far

  bool names(Pid chain) const { return chain == blocks.pid || chain == pass.pid; }
  bool hides(std::int64_t offset, std::int64_t created) const {
    return offset < start || created < erased_before;
  }
  bool operator==(const BaseRow&) const = default;
};
BOOST_DESCRIBE_STRUCT(BaseRow, (),
                      (start, cleaned_end, created_at, cleaned_at, erased_before, cut_bytes, blocks, pass))

// The key of the table `base_owners`, which maps the id under which a partition's compacted records are
// logged to that partition.
struct BaseOwnerKey {
  std::uint64_t chain = 0;  // the id under which the compacted records are logged (BlockChain::pid)
  Pid pid;
};
BOOST_DESCRIBE_STRUCT(BaseOwnerKey, (), (chain, pid))

}  // namespace queen::store
