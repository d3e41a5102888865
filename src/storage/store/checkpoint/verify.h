// Offline verification of the checkpoint file for `queenctl data`. Reads pages directly instead of through
// LMDB, so the file is never modified and a corrupt page hides only its own subtree.
#pragma once

#include <array>
#include <functional>
#include <string>

#include "base/bytes.h"
#include "base/finding.h"
#include "base/result.h"
#include "store/schema/keyspace.h"

namespace queen::store {

struct StoredRow {
  Keyspace keyspace = Keyspace::meta;
  BytesView key, value;  // valid only during the callback that receives this row
  std::uint64_t checksum = 0;
  bool of_file = false;  // whether the row describes the checkpoint file itself instead of broker state
};
struct StoreFileInfo {
  bool exists = false;    // the checkpoint file data.mdb exists and is not empty
  bool readable = false;  // the checkpoint file's LMDB meta pages (its header) could be read
  bool written = false;   // at least one checkpoint was written
  bool complete = false;  // no corruption was found, so every row was visited
  std::uint64_t bytes = 0, transaction = 0;
  // The number of rows in each table after the checkpoint file's journal is applied. Rows that describe the
  // file itself are not counted.
  std::array<std::uint64_t, kKeyspaceCount> rows{};
};

// Checks page structure, checksums, key order, row counts, the journal, the format version and row encodings,
// and reports problems to `findings`. Passes each valid row of the state, and the file metadata, to
// `good_row`, in the order of Keyspace and of the keys. Holds the journal in memory. Errors: unavailable.
Result<StoreFileInfo> verify_store_file(const std::string& directory, Findings& findings,
                                        const std::function<void(const StoredRow&)>& good_row);

}  // namespace queen::store
