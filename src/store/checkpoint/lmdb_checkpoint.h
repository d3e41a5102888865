// The LMDB implementation of CheckpointFile, with a configurable map size policy.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/result.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/schema/keyspace.h"

namespace queen::store::detail {

inline constexpr std::uint64_t kStoreFormat = 1;
// Advice appended to errors about a file written by another version of Queen.
inline constexpr std::string_view kIncompatibleVersionAdvice =
    "start the version of Queen that wrote it, or restore a backup that this one made; in a cluster, empty "
    "this node's directory and start it again";

struct MapSizePolicy {
  std::uint64_t bytes = std::uint64_t{64} << 30;
  bool grows = true;  // grow to four times the used size when more than half full
};

Result<std::unique_ptr<CheckpointFile>> open_lmdb(const std::string& directory, MapSizePolicy policy,
                                                  Logger log);

// Encoding of a row in the LMDB file: the value followed by an 8-byte checksum.
// Borrows from the file's pages.
struct StoredValue {
  BytesView value;
  std::uint64_t checksum = 0;
};

// Splits `stored` into value and checksum and verifies it. Errors: corrupt (names the keyspace and key).
Result<StoredValue> decode_stored(Keyspace keyspace, BytesView key, BytesView stored);

// Returns true for `meta` rows that describe the file and are not loaded into the store.
bool is_file_metadata(Keyspace keyspace, BytesView key);

// Checks that the keys of a table have valid lengths and strictly ascend. Errors: corrupt.
class KeyOrderChecker {
 public:
  Status next(Keyspace keyspace, BytesView key);

 private:
  Bytes previous_;
};

}  // namespace queen::store::detail
