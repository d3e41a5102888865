// Chooses the files that a merge rewrites (docs/formats/lake.md, "Rewritten objects"). No I/O.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "sink/format/inventory.h"
#include "sink/model/bounds.h"

namespace queen::sink {

// A merge takes no more files once it has this many times the target size.
inline constexpr std::uint64_t kMergeTargetsMax = 4;

struct MergePolicy {
  std::uint64_t target_bytes = 0;  // a file below it is small
  bool settled = false;            // no more files are expected soon
  std::function<bool(const LiveFile&)> has_old_columns;
  std::size_t files_max = kDefaultBounds.merged_files;  // in a merge
};

using FileRun = std::span<const LiveFile>;

// Returns disjoint runs of `group`, which is consecutive files of one Iceberg partition. Rewriting each run
// into files of the target size and at most one smaller file, and asking again, eventually returns nothing. A
// settled group then has at most two small files, and none with old columns.
std::vector<FileRun> choose_runs(FileRun group, const MergePolicy& policy);

// Returns whether rewriting `part` of a run from choose_runs() still makes progress.
bool needs_rewrite(FileRun part, const MergePolicy& policy);

}  // namespace queen::sink
