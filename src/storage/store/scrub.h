// Incrementally verifies all rows, first in the checkpoint file and then in memory. This detects on-disk
// corruption before a restart depends on the file.
#pragma once

#include <cstdint>

#include "store/checkpoint/checkpoint_file.h"
#include "store/store.h"

namespace queen::store {

// Must run on the thread that uses the checkpoint file. The caller controls the rate.
class Scrub {
 public:
  // Both must outlive the scrub.
  Scrub(const SharedStore& store, CheckpointFile& file) : store_(store), file_(file) {}

  struct Step {
    std::size_t rows = 0;
    bool pass_done = false;  // the next step begins another pass
  };
  // Verifies up to `rows_max` rows (must be positive) under one read transaction or read lock. Errc::corrupt
  // names the keyspace, key and cause; other errors mean that the file could not be read.
  Result<Step> step(std::size_t rows_max);

 private:
  enum class Part : std::uint8_t { file, memory };

  const SharedStore& store_;
  CheckpointFile& file_;
  Part part_ = Part::file;
  ScanPosition position_;
};

}  // namespace queen::store
