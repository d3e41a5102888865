// Encoding of a row in the LMDB file: the value followed by an 8-byte checksum.
#pragma once

#include "base/bytes.h"
#include "base/result.h"
#include "store/schema/keyspace.h"

namespace queen::store::detail {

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
