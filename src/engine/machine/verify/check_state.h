// Checks consistency between the store's keyspaces, and between its rows and its derived indexes. Effects
// update related rows together, so a mismatch means a lost row or a bug. Used by `queenctl data verify` and
// by replay tests.
#pragma once

#include <string>

#include "base/finding.h"
#include "store/store.h"

namespace queen::machine {

// Checks that the store's tables and indexes agree, and adds each inconsistency to `findings`, attributed to
// the file `path`. Skips deleted partitions that await garbage collection, and rows that cannot be decoded
// (store::check_row() reports those).
void check_state(const store::Store& rows, const std::string& path, Findings& findings);

}  // namespace queen::machine
