// `queenctl lake restore` pushes the records of a lake into a queue
// (docs/operations/restore-from-the-lake.md).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "cli/framework/output.h"
#include "cli/lake/bucket.h"
#include "cli/lake/restore/target.h"
#include "cli/lake/show.h"

namespace queen::cli {

struct LakeRestoreOptions {
  std::string bucket_name;
  std::string into;  // the target queue
  LakeTimeRange range;
  OnDuplicate on_duplicate = OnDuplicate::stop;
  bool restart = false;               // ignore the stored cursor
  bool dry_run = false;               // read and check the objects, but write nothing
  bool allow_duplicate_rows = false;  // restore even if the broker mirrors the target into the same lake
  bool trust_erasures = false;        // do not check their signatures
  bool allow_plaintext = false;       // do not require an encrypted target for a queue that was encrypted
};

struct LakeRestoreReport {
  static constexpr std::size_t kLostRangesMax = 100;

  std::string into;
  bool dry_run = false;
  std::uint64_t windows = 0;  // that overlap the range
  // Records. `restored` and `skipped` are of this run, `earlier` was restored by earlier runs, and `lost` is
  // what the windows declare lost.
  std::uint64_t restored = 0, skipped = 0, earlier = 0, lost = 0;
  std::uint64_t erased = 0;                       // left out by this run
  std::uint64_t older = 0;                        // that the sink skipped when it began the queue
  std::vector<sink::LostRange> lost_ranges = {};  // the first ones

  std::string as_text() const;
  std::string as_json() const;
};

// Holds one object and one batch in memory, and shows its progress on `out`. After any error, calling it
// again continues the restore.
Expected<LakeRestoreReport> restore_lake(LakeBucket& bucket, HttpClient& client,
                                         const LakeRestoreOptions& options, const Output& out);

}  // namespace queen::cli
