// Validates an LMDB file before it is mapped. LMDB trusts its pages: truncation causes SIGBUS, a corrupt page
// causes out-of-bounds reads, and a corrupt freelist overwrites live data. This checks the structure of every
// reachable page; row checksums cover the contents.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::store::detail {

struct LmdbFileInfo {
  std::uint64_t page_bytes = 0;
  std::uint64_t last_page = 0;
  std::uint64_t transaction = 0;  // 0 if nothing was ever committed
};

// Receives the rows and errors found by walk_lmdb_file().
class LmdbVisitor {
 public:
  virtual ~LmdbVisitor() = default;
  // Called for each row in stored order: of `meta`, the journal, the tables in the order of Keyspace, and
  // then unknown ones. The arguments are valid only during the call.
  virtual void row(BytesView table, BytesView key, BytesView stored) = 0;
  // Called for corruption at byte `position`. Return an error to stop, or success to continue.
  virtual Status on_corruption(Error error, std::uint64_t position) = 0;
};

// Reads each reachable page once without modifying the file. Errors: corrupt (names the path and cause).
Result<LmdbFileInfo> check_lmdb_file(const std::string& path);
// Like check_lmdb_file(), but reports to `visitor` and skips the subtrees of corrupt pages. Returns the
// visitor's error, or corrupt if the meta pages are unusable.
Result<LmdbFileInfo> walk_lmdb_file(const std::string& path, LmdbVisitor& visitor);

}  // namespace queen::store::detail
