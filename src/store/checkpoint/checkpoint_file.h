// The LMDB file that holds periodic checkpoints of the store. See docs/formats/store.md.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "base/log.h"
#include "base/result.h"
#include "store/store.h"

namespace queen::store {

// Not thread-safe, except for usage().
class CheckpointFile {
 public:
  virtual ~CheckpointFile() = default;
  // Loads all rows into `store`, verifying checksums, key order and the row counts in meta `rows/<table>`.
  // Never modifies the file. After Errc::corrupt, `store` is partially loaded and must be discarded.
  virtual Status load(Store& store) = 0;
  // The views are valid only during the call. An error ends the scan.
  using RowVisitor = std::function<Status(Keyspace, BytesView key, BytesView value, std::uint64_t checksum)>;
  // Like load(), but passes each row to `visit`, table by table in key order. Errors: those of `visit` too.
  virtual Status scan(const RowVisitor& visit) = 0;
  // Verifies the checksums of `delta` and writes it in one transaction, which is durable on return. On error
  // the file is unchanged. Errors: corrupt (memory corruption; abort the process), full (map or volume), busy
  // (no descriptors to reopen the file), unavailable.
  virtual Status write(const Delta& delta) = 0;
  // Verifies up to `rows_max` stored rows after `from` in one read transaction. The default does nothing.
  // Errors: corrupt (names the keyspace, key and cause), unavailable.
  virtual Result<VerifyProgress> verify(const ScanPosition& from, std::size_t rows_max) {
    static_cast<void>(from);
    static_cast<void>(rows_max);
    return VerifyProgress{};
  }
  // Returns true if no checkpoint has ever been written to the file.
  virtual bool fresh() const = 0;

  struct Usage {
    std::uint64_t used_bytes = 0;
    std::uint64_t map_bytes = 0;  // current capacity; 0 = unlimited
    // Returns true above 80%, which a growable map reaches only if growing it failed.
    bool nearly_full() const { return map_bytes != 0 && used_bytes > map_bytes / 5 * 4; }
  };
  // Returns the usage as of the last open or write. Thread-safe.
  virtual Usage usage() const = 0;
};

// Lets the simulator replace LMDB with a checkpoint on its simulated disk.
class CheckpointFactory {
 public:
  virtual ~CheckpointFactory() = default;
  // Same contracts as checkpoint_exists() and open_lmdb_checkpoint().
  virtual Result<bool> exists(const std::string& directory) = 0;
  virtual Result<std::unique_ptr<CheckpointFile>> open(const std::string& directory) = 0;
};

// Returns true if `directory`/data.mdb exists and is not empty. Call before opening, which creates the file.
// Errors: unavailable.
Result<bool> checkpoint_exists(const std::string& directory);

// Opens or creates `directory`/data.mdb with synchronous commits. The parent directory must exist.
// `map_bytes` is the initial map size (0 = 64 GiB); it grows when half full. An existing file is validated
// before LMDB maps it. Errors: corrupt (names the path and cause), unavailable (cannot create or sync the
// directory).
Result<std::unique_ptr<CheckpointFile>> open_lmdb_checkpoint(const std::string& directory,
                                                             std::uint64_t map_bytes, Logger log);

}  // namespace queen::store
