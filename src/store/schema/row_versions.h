// Detects rows written by an incompatible version of Queen before they are used.
#pragma once

#include <string>

#include "base/result.h"
#include "store/store.h"

namespace queen::store {

// Decodes one row per table and version byte. `path` is used in error messages. The store must not change
// during the call. Errors: corrupt (names the table, key, version and remedy).
Status check_row_versions(const Store& store, const std::string& path);

}  // namespace queen::store
