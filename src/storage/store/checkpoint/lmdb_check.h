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
  std::uint64_t transaction = 0;  // id of the last committed LMDB transaction; 0 if there is none
};

// Receives the rows and errors found by walk_lmdb_file().
class LmdbVisitor {
 public:
  virtual ~LmdbVisitor() = default;
  // Called for each row of the LMDB file: first those of the table `meta`, then the journal, the tables in
  // the order of Keyspace, and unknown tables. The arguments are valid only during the call.
  virtual void row(BytesView table, BytesView key, BytesView stored) = 0;
  // Called for corruption at byte `position` of the file. Return an error to stop the check, or success to
  // continue.
  virtual Status on_corruption(Error error, std::uint64_t position) = 0;
};

// Checks the structure of an LMDB file, reading each reachable page once and modifying nothing. Errors:
// corrupt (names the path and cause).
Result<LmdbFileInfo> check_lmdb_file(const std::string& path);
// Checks the structure of an LMDB file, passes its rows and any corruption to `visitor`, and skips the
// subtrees of corrupt pages. Returns the visitor's error, or corrupt if LMDB's meta pages are unusable.
Result<LmdbFileInfo> walk_lmdb_file(const std::string& path, LmdbVisitor& visitor);

}  // namespace queen::store::detail
