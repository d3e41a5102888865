// The read positions of a queue with many partitions. A partition without pending records needs only its
// position, which shows whether offsets that later leave the log had been mirrored.
//
// Checkpoints store the positions as a log of changes, in parts that later checkpoints refer to. The log is
// rewritten once it is twice as long as needed, so the cost of a checkpoint follows the changes.
#pragma once

#include <array>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "sink/format/checkpoint.h"

namespace queen::sink::detail {

// Keys come from position_key(). Not thread-safe.
class PositionLog {
 public:
  // The most memory that a position takes.
  static constexpr std::uint64_t kEntryBytes = 58;

  enum class Use : std::uint8_t {
    restored,  // discovery has not reported the partition in this run, and windows may have passed the offset
    idle,      // the offset is exact
    tracked,   // the PartitionTable has a row for the partition
  };
  struct Entry {
    std::uint64_t offset : 61 = 0;
    Use use : 2 = Use::restored;
    bool changed : 1 = false;  // since the last part
  };

  // Every part must have its changes.
  void restore(const Checkpoint& checkpoint);
  void put(const Uuid& key, std::uint64_t offset, Use use);
  // Both return the entry as it was.
  std::optional<Entry> track(const Uuid& key);
  std::optional<Entry> erase(const Uuid& key);
  void erase_restored();
  std::size_t count(Use use) const { return counts_[static_cast<std::size_t>(use)]; }

  // Sets the parts and the changes of `checkpoint`. More than `inline_max` changes become new parts. A part
  // carries its changes until on_stored().
  void add_to(Checkpoint& checkpoint, std::size_t inline_max);
  void on_stored();

 private:
  struct Hash {
    std::size_t operator()(const Uuid& key) const;
  };
  std::size_t& count_of(Use use) { return counts_[static_cast<std::size_t>(use)]; }
  void apply(const PositionChanges& changes);
  PositionChanges changes_of(std::span<const Uuid> keys) const;
  void clear_changed();

  boost::unordered_flat_map<Uuid, Entry, Hash> entries_;
  std::array<std::size_t, 3> counts_{};
  std::vector<Uuid> changed_;  // also the erased keys; may have repeats
  std::vector<CheckpointPart> parts_;
};

}  // namespace queen::sink::detail
