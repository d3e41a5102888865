// The table `erasures`, which has the last erasure of each partition name (docs/internals/erasure.md). Times
// are log times in µs.
#pragma once

#include "base/result.h"
#include "store/schema/key_codec.h"
#include "wire/fields.h"

namespace queen::store {

// An erasure is `kept` if it is complete in the broker, but the lake keeps the records until lake maintenance
// is turned on.
BOOST_DEFINE_FIXED_ENUM_CLASS(ErasureStage, std::uint8_t, running, kept, completed)
inline constexpr std::array kErasureStages{ErasureStage::running, ErasureStage::kept,
                                           ErasureStage::completed};

// The stage comes first, so that the running erasures are found without reading the completed ones.
struct ErasureKey {
  ErasureStage stage = ErasureStage::running;
  std::string tenant, queue;
  Uuid partition_hash;  // XXH3-128 of the name, which may not fit in the key
};
BOOST_DESCRIBE_STRUCT(ErasureKey, (), (stage, tenant, queue, partition_hash))

struct ErasedCounts {
  std::uint64_t messages = 0, dead_letters = 0, timers = 0, traces = 0, stream_state = 0;
  bool operator==(const ErasedCounts&) const = default;
};
BOOST_DESCRIBE_STRUCT(ErasedCounts, (), (messages, dead_letters, timers, traces, stream_state))

// The state only advances in this order, except that `deleting` may become `kept`.
enum class LakeErasureState : std::uint8_t {
  none,        // no sink mirrors the queue
  pending,     // not yet recorded in the bucket
  rewriting,   // the table has the records
  kept,        // no maintenance removes them
  deleting,    // only files that have left the table have them
  erased,      // no object has them
  incomplete,  // only objects that maintenance does not manage may have them
};
BOOST_DESCRIBE_ENUM(LakeErasureState, none, pending, rewriting, kept, deleting, erased, incomplete)

struct LakeErasure {
  LakeErasureState state = LakeErasureState::none;
  std::uint64_t rows = 0, files = 0;  // rows removed from the table; files rewritten or removed

  bool running() const {
    using enum LakeErasureState;
    return state == pending || state == rewriting || state == deleting;
  }
};
BOOST_DESCRIBE_STRUCT(LakeErasure, (), (state, rows, files))

struct ErasureRow {
  static constexpr std::string_view kRowName = "erasure";
  static constexpr std::size_t kOriginalFields = 9;  // those of version 1

  std::string partition;
  std::int64_t before = 0;  // all older messages of this name are erased
  // The creation time of the partition that had the name at the time, and its first offset that is not
  // erased. They are `before` and 0 if there was no such partition.
  std::int64_t partition_created_at = 0;
  std::uint64_t end_offset = 0;
  std::uint64_t index = 0;  // the entry that removed the last erased data from the store
  ErasedCounts removed = {};
  bool files_purged = false;  // every member has purged its files through `index`
  LakeErasure lake = {};
  std::int64_t completed_at = 0;  // 0 while it is running
  // Version 2. The records removed from open Kafka transactions; nullopt if those were not examined.
  std::optional<std::uint64_t> staged = {};
  std::int64_t repeats = 0;   // the `before` of the erasure that it repeats after a restore, or 0
  bool derived_kept = false;  // the repetition may have left something that was made from erased data

  // Returns when the erasure was first requested. A repetition after a restore may have a later `before`, but
  // only to cover messages that were made from erased data.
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
