#include "store/checkpoint/stored_value.h"

#include "store/checkpoint/checkpoint_file.h"
#include "store/schema/keys.h"
#include "store/store.h"

namespace queen::store::detail {

namespace {
constexpr std::size_t kChecksumBytes = 8;
}

Result<StoredValue> decode_stored(Keyspace keyspace, BytesView key, BytesView stored) {
  if (stored.size() < kChecksumBytes)
    return row_corruption(keyspace, key, "value is shorter than its checksum");
  const BytesView value = stored.substr(0, stored.size() - kChecksumBytes);
  const auto checksum = load_le<std::uint64_t>(stored.data() + value.size());
  if (row_checksum(keyspace, key, value) != checksum)
    return row_corruption(keyspace, key, "checksum does not match");
  return StoredValue{value, checksum};
}

bool is_file_metadata(Keyspace keyspace, BytesView key) {
  return keyspace == Keyspace::meta && (key == kMetaStoreFormat || key.starts_with(kMetaRowsPrefix));
}

Status KeyOrderChecker::next(Keyspace keyspace, BytesView key) {
  if (key.empty() || key.size() > kKeyBytesMax) return row_corruption(keyspace, key, "key length is invalid");
  if (key <= previous_) return row_corruption(keyspace, key, "keys are out of order");
  previous_.assign(key);
  return {};
}

}  // namespace queen::store::detail
