// Damages the files of a cluster member. It reads them without the product's recovery, so that a mistake
// there cannot excuse itself.
#pragma once

#include <set>
#include <string>
#include <tuple>

#include "qlog/format/record.h"
#include "sim/runtime/damage.h"

namespace queen::sim {

struct PlacedRecord {
  std::string path;
  std::size_t position = 0, bytes = 0;
  qlog::Record record;  // without its body
};

// Returns the index of the checkpoint that would survive a power loss.
std::uint64_t checkpoint_of(const disk::RamDisk& disk);

struct Injury {
  std::string path;
  DamagePlan::Kind kind = DamagePlan::Kind::flip;
  std::size_t position = 0, bytes = 0;
  std::uint64_t bit = 0;

  void inflict(disk::RamDisk& disk) const;
};

class DiskDamage {
 public:
  // The arguments must outlive it.
  DiskDamage(Rng& rng, Trace& trace) : rng_(rng), trace_(trace) {}

  enum class Area : std::uint8_t {
    any_file,
    log_file,     // any file of the queue logs
    new_record,   // one of the last records
    newest_file,  // always removed, with its entries in the other files, so that no gap shows
    old_record,   // a checkpointed record that was not damaged on any node before; always one flipped bit
  };
  enum class Done : std::uint8_t {
    damaged,
    nothing_to_damage,
    excused,  // it would have left a valid shorter log, which no node can detect, so nothing was done
  };
  Done damage(disk::RamDisk& disk, Area area, DamagePlan::Kind kind);

 private:
  Done lose_newest_file(disk::RamDisk& disk);

  Rng& rng_;
  Trace& trace_;
  std::set<std::tuple<std::string, std::uint64_t, std::uint64_t, std::uint64_t>> old_records_;
};

// Returns a log file of `disk` that has unreadable bytes, or an empty string.
std::string unreadable_log_file(const disk::RamDisk& disk);

}  // namespace queen::sim
