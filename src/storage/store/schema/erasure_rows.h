// The table `erasures`, which has the last erasure of each partition name (docs/internals/erasure.md). Times
// are log times in µs.
#pragma once

#include "base/result.h"
#include "store/schema/key_codec.h"
#include "wire/fields.h"

namespace queen::store {

// The progress of a request to erase a partition's data. It is `kept` if it is complete in the broker, but
// the lake (the copy in S3) keeps the records until lake maintenance is turned on.
BOOST_DEFINE_FIXED_ENUM_CLASS(ErasureStage, std::uint8_t, running, kept, completed)
inline constexpr std::array kErasureStages{ErasureStage::running, ErasureStage::kept,
                                           ErasureStage::completed};

// The key of a request to erase a partition's data. The stage comes first, so that running erasures are found
// without reading the completed ones.
struct ErasureKey {
  ErasureStage stage = ErasureStage::running;
  std::string tenant, queue;
  Uuid partition_hash;  // XXH3-128 of the erased partition's name, which may be too long for a key
};
BOOST_DESCRIBE_STRUCT(ErasureKey, (), (stage, tenant, queue, partition_hash))

struct ErasedCounts {
  std::uint64_t messages = 0, dead_letters = 0, timers = 0, traces = 0, stream_state = 0;
  bool operator==(const ErasedCounts&) const = default;
};
BOOST_DESCRIBE_STRUCT(ErasedCounts, (), (messages, dead_letters, timers, traces, stream_state))

// How far a partition's records have been erased from the lake (the Iceberg table in S3). The state only
// advances in this order, except that `deleting` may become `kept`.
enum class LakeErasureState : std::uint8_t {
  none,       // no sink copies the queue to S3, so there is nothing to erase there
  pending,    // the erasure request is not yet recorded in the S3 bucket
  rewriting,  // the Iceberg table still has the records to be erased
  kept,       // the records to be erased stay in S3, because table maintenance is off
  deleting,   // the erased records remain only in files that have left the Iceberg table
  erased,     // no object in S3 has the erased records
  // The erasure has ended, but its data may remain in S3, such as in objects that table maintenance does not
  // manage.
  incomplete,
};
BOOST_DESCRIBE_ENUM(LakeErasureState, none, pending, rewriting, kept, deleting, erased, incomplete)

struct LakeErasure {
  LakeErasureState state = LakeErasureState::none;
  // How many rows the erasure has removed from the Iceberg table, and how many files it has rewritten or
  // removed.
  std::uint64_t rows = 0, files = 0;

  bool running() const {
    using enum LakeErasureState;
    return state == pending || state == rewriting || state == deleting;
  }
};
BOOST_DESCRIBE_STRUCT(LakeErasure, (), (state, rows, files))

struct ErasureRow {
  static constexpr std::string_view kRowName = "erasure";
  // The number of fields in version 1 of this row's encoding.
  static constexpr std::size_t kOriginalFields = 9;

  std::string partition;
  std::int64_t before = 0;  // the erasure covers all messages of this partition name older than this time
  // The creation time and the first unerased offset of the partition that had this name when the erasure was
  // requested. If there was no such partition, they are the cutoff time `before` and 0.
  std::int64_t partition_created_at = 0;
  std::uint64_t end_offset = 0;
  std::uint64_t index = 0;  // index of the log entry that removed the last erased data from the store
  ErasedCounts removed = {};
  // Whether every replica has removed the erased data from its files on disk too. That covers the log entries
  // up to `index`.
  bool files_purged = false;
  LakeErasure lake = {};
  std::int64_t completed_at = 0;  // when the erasure completed; 0 while it is running
  // How many records the erasure has removed from open Kafka transactions; nullopt if those were not
  // examined. Added in row version 2.
  std::optional<std::uint64_t> staged = {};
  // If this erasure repeats an earlier one after a restore from backup, that one's cutoff time (`before`);
  // otherwise 0.
  std::int64_t repeats = 0;
  // Set if this erasure was repeated after a restore from backup, and had to keep messages that may have been
  // made from the erased data, such as by fired timers.
  bool derived_kept = false;

  // Returns when the erasure was first requested. That is its cutoff time `before`, unless the erasure was
  // repeated after a restore from backup, which can move the cutoff forward.
  std::int64_t requested_at() const { return repeats != 0 ? repeats : before; }
  ErasureStage stage() const {
    if (!files_purged || lake.running()) return ErasureStage::running;
    return lake.state == LakeErasureState::kept ? ErasureStage::kept : ErasureStage::completed;
  }
  std::uint8_t version() const { return staged ? 2 : 1; }
};
BOOST_DESCRIBE_STRUCT(ErasureRow, (),
                      (partition, before, partition_created_at, end_offset, index, removed, files_purged,
                       lake, completed_at, staged, repeats, derived_kept))

}  // namespace queen::store
