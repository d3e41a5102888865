// Synchronous reads of one queue's objects in a bucket.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "s3/object_store.h"
#include "sink/format/layout.h"
#include "sink/format/manifest.h"

namespace queen::cli {

// Larger objects are not read. The sink closes windows well below this size.
inline constexpr std::uint64_t kObjectBytesMax = 6ULL << 30;

// Every call blocks, and fails with `unavailable` if the bucket cannot be read.
class LakeBucket {
 public:
  // `store` must outlive this object and must run its callbacks on another thread. If the queue name is
  // shortened in keys, lists the bucket to see whether an earlier version wrote it in full.
  LakeBucket(s3::ObjectStore& store, sink::LakePath path);

  const sink::LakePath& path() const { return path_; }
  // Returns nullopt if the key does not exist. Errors: corrupt (larger than `bytes_max`).
  Result<std::optional<Bytes>> get(const std::string& key, std::uint64_t bytes_max);
  // Returns nullopt if the window does not exist. Errors: corrupt (malformed manifest).
  Result<std::optional<sink::Manifest>> manifest(std::uint64_t k);
  // Returns the lowest existing window number greater than `k`.
  Result<std::optional<std::uint64_t>> window_above(std::uint64_t k);
  // Returns one page of data object keys, in order.
  Result<s3::Listing> data_keys(const std::string& start_after);

 private:
  s3::ObjectStore& store_;
  sink::LakePath path_;
};

// Extracts `k` from a key of the form `…/w-<k>-…`. Returns nullopt for other keys.
std::optional<std::uint64_t> window_of_key(std::string_view key);

}  // namespace queen::cli
