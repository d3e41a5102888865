// Rewrites a sealed file, keeping only its live records.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "qlog/log.h"

namespace queen::qlog::detail {

// A compacted copy that has not yet replaced the original file.
struct Rewrite {
  LogId log;
  SealedFile old, fresh;
  std::shared_ptr<disk::File> file;  // later shared with the cache and readers
  Bytes index;                       // the encoded index of the copy
};

// Verifies the records in `live` (non-empty, in file order), copies them to a `.compact` file and syncs it.
// Removes the copy on failure. Errors: corrupt, full, unavailable (also when cancelled).
Result<Rewrite> copy_live(SharedState& shared, LogId log, const SealedFile& file,
                          const std::vector<IndexRecord>& live, const std::function<bool()>& should_continue);

// Redirects new reads to the copy. The copy is pinned until rename_copy(), because its final path still
// refers to the old file; readers that have the old file open keep using it. Returns false, having done
// nothing, if the log lock is busy.
bool publish_copy(SharedState& shared, Log& log, const Rewrite& rewrite);

// Durably renames the index and then the copy over the originals. Call after publish_copy(). Errors: full,
// unavailable; readers keep using the copy and the caller should retry.
Status rename_copy(SharedState& shared, const Rewrite& rewrite);

}  // namespace queen::qlog::detail
