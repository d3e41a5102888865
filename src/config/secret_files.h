// The `_FILE` form of secret settings, which keeps a secret out of the environment.
#pragma once

#include <span>
#include <string>

#include "base/result.h"
#include "config/settings.h"

namespace queen::config {

// Returns the variable that names a file with the value of a secret setting.
inline std::string file_variable(const Row& row) {
  return std::string(row.name) + "_FILE";
}

// Reads the file of every secret row whose `_FILE` variable is set, and returns a lookup that reports its
// contents, without a final newline, as the row's value. Registers the secrets that are not Kind::custom for
// removal from core dumps. Errors: invalid (both forms are set, or the file is unreadable, empty or over 64
// KiB), naming the variable.
Result<Lookup> with_secret_files(std::span<const Row> rows, Lookup environment);

}  // namespace queen::config
