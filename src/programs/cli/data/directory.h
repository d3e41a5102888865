// Locks a data directory for read-only access.
#pragma once

#include <boost/scope/unique_fd.hpp>
#include <string>

#include "base/result.h"

namespace queen::cli {

// Takes a shared lock, which prevents a node from starting on the directory until the result is destroyed. If
// the LOCK file is missing, succeeds without creating it. Errors: not_found (not a data directory), busy (a
// node is running), unavailable.
Result<boost::scope::unique_fd> lock_directory_shared(const std::string& directory);

}  // namespace queen::cli
