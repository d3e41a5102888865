// The tables `bases` and `base_owners`, which say where the cleaned records of compacted topics are
// (docs/internals/compaction.md). Times are log times in µs.
#pragma once

#include "base/result.h"
#include "store/schema/key_codec.h"

namespace queen::store {

// Locates the records that Kafka compaction has kept of a partition. They are rewritten to the partition's
// log as a sequence of blocks, under a partition id of their own.
struct BlockChain {
  // The extra partition id under which compaction has written the kept records; 0 if it kept none.
  Pid pid = {};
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

// The state of a Kafka partition's compaction. The records that it has kept lie below the partition's first
// uncompacted offset (log_start), and are called the partition's *base*.
struct BaseRow {
  static constexpr std::string_view kRowName = "base";
  // The first offset that can be fetched from the compacted records. It is at most the partition's first
  // uncompacted offset, log_start.
  std::int64_t start = 0;
  // Compaction is complete up to here: no record below this offset supersedes a record that remains.
  std::int64_t cleaned_end = 0;
  std::int64_t created_at = 0;  // when the log cleaner first finished compacting the partition; 0 until then
  std::int64_t cleaned_at = 0;  // when the log cleaner last finished compacting the partition
  // Records created before this time were erased on request, and are hidden from readers.
  std::int64_t erased_before = 0;
  // If compaction has stopped in the middle of one push's messages, the size of that whole push. All of it
  // still counts as retained bytes of the partition.
  std::int64_t cut_bytes = 0;
  // Where the records that compaction has kept are in the log. Readers do not see those below the offset
  // `start` or older than `erased_before`.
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
  // The extra partition id under which compaction has written the records that it kept (BlockChain::pid).
  std::uint64_t chain = 0;
  Pid pid;
};
BOOST_DESCRIBE_STRUCT(BaseOwnerKey, (), (chain, pid))

}  // namespace queen::store
