// Finds the window manifests of a queue, including those under the prefixes that it had before.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "cli/lake/bucket.h"

namespace queen::cli {

// The consecutive windows that end with the newest one under the bucket's prefix. Every call blocks.
class LakeWindows {
 public:
  // `bucket` must outlive the result. Errors: unavailable, not_found (no windows), corrupt (bad manifest).
  static Result<LakeWindows> find(LakeBucket& bucket);

  // Greater than 1 if the manifest before it is missing.
  std::uint64_t first() const { return folders_.begin()->first; }
  std::uint64_t last() const { return last_; }
  // Maps the first window under each prefix to that prefix.
  std::map<std::uint64_t, std::string> prefixes() const;
  // Errors: unavailable, corrupt (the manifest is missing, malformed or of another window).
  Result<sink::Manifest> read(std::uint64_t k) const;
  // Returns the first window that ends after `us`, or last() + 1. Errors: as read().
  Result<std::uint64_t> first_ending_after(std::int64_t us) const;

 private:
  explicit LakeWindows(LakeBucket& bucket) : bucket_(&bucket) {}

  LakeBucket* bucket_;
  std::map<std::uint64_t, std::string> folders_;  // the first window of each folder of manifests
  std::uint64_t last_ = 0;
};

}  // namespace queen::cli
