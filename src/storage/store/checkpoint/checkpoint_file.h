// The LMDB file that holds periodic checkpoints of the store. See docs/formats/store.md.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "base/async/pool.h"
#include "base/log.h"
#include "base/result.h"
#include "store/store.h"

namespace queen::store {

// The file to which the store's changed rows are written, and from which a boot loads them. Not thread-safe,
// except for usage().
class CheckpointFile {
 public:
  virtual ~CheckpointFile() = default;
  // Receives one row of a scan. `key` and `value` are valid only during the call. An error ends the scan.
  using RowVisitor = std::function<Status(Keyspace, BytesView key, BytesView value, std::uint64_t checksum)>;
  // Passes each row of the last checkpoint to `visit`, in the order of Keyspace and of the keys. Verifies
  // checksums, key order and counts, and never modifies the file. Errors: corrupt, those of `visit`.
  virtual Status scan(const RowVisitor& visit) = 0;
  // Loads the checkpoint into the empty `store` and calls its end_load(). `check`, if set, sees each row
  // first. After an error, `store` is partially loaded and must be discarded. The threads of `pool`, if set,
  // do most of the work, with the same result; the caller blocks on them.
  Status load(Store& store, const RowVisitor& check = {}, Pool* pool = nullptr);

  // Verifies the checksums of `delta`, the rows changed since the last checkpoint, and writes them in one
  // transaction, which is durable on return. On error the file keeps its state. Errors: corrupt (memory
  // corruption; abort the process), full (LMDB's map or the volume), busy (no file descriptor to reopen the
  // file), unavailable.
  virtual Status write(const Delta& delta) = 0;
  // write() may append its rows to a journal in the file instead of updating the tables. fold() moves a few
  // megabytes of that journal into the tables, in one synced transaction that does not change what scan()
  // returns. It returns false if there was nothing to do. After a write(), call it until it returns false;
  // other calls may come in between. Errors: as for write().
  enum class Fold : bool { if_due, now };
  virtual Result<bool> fold(Fold) { return false; }

  // Copies all current rows to the empty file `to`, verifying every checksum. Superseded rows in the journal
  // and free pages are not copied. `check`, if set, sees each row first. Errors: as for scan() and write().
  Status copy_to(CheckpointFile& to, const RowVisitor& check = {});
  // Replaces the file by a copy made with copy_to(), so that no bytes of deleted rows remain in it. Durable
  // on return. Errors: as for copy_to(); the file then has the same rows as before and stays usable.
  virtual Status rewrite() { return {}; }

  // Verifies up to `rows_max` stored rows or journal blocks after `from` in one read transaction. The default
  // does nothing. Errors: corrupt (names the keyspace, key and cause), unavailable.
  virtual Result<VerifyProgress> verify(const ScanPosition& /*from*/, std::size_t /*rows_max*/) {
    return VerifyProgress{};
  }
  // Returns true if no checkpoint has ever been written to the file.
  virtual bool fresh() const = 0;

  struct Usage {
    std::uint64_t used_bytes = 0;
    std::uint64_t map_bytes = 0;  // current capacity; 0 = unlimited
    // Returns whether more than 80% of LMDB's memory map is used. A map that may grow gets that full only if
    // growing it failed.
    bool nearly_full() const { return map_bytes != 0 && used_bytes > map_bytes / 5 * 4; }
  };
  // Returns the file's used bytes and capacity as of the last open or write. Thread-safe.
  virtual Usage usage() const = 0;
};

// Lets the simulator replace LMDB with a checkpoint on its simulated disk.
class CheckpointFactory {
 public:
  virtual ~CheckpointFactory() = default;
  // exists() tells whether `directory` has a checkpoint file, and open() opens or creates one. See
  // checkpoint_exists() and open_lmdb_checkpoint().
  virtual Result<bool> exists(const std::string& directory) = 0;
  virtual Result<std::unique_ptr<CheckpointFile>> open(const std::string& directory) = 0;
};

// Returns true if `directory`/data.mdb exists and is not empty. Call before opening, which creates the file.
// Errors: unavailable.
Result<bool> checkpoint_exists(const std::string& directory);

// Opens or creates `directory`/data.mdb with synchronous commits. The parent directory must exist.
// `map_bytes` is the initial map size (0 = 2 GiB); it grows when half full. An existing file is validated
// before LMDB maps it. Errors: corrupt (names the path and cause), unavailable (cannot create or sync the
// directory).
Result<std::unique_ptr<CheckpointFile>> open_lmdb_checkpoint(const std::string& directory,
                                                             std::uint64_t map_bytes, Logger log);

}  // namespace queen::store
