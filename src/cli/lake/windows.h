// Finds the window manifests of a queue, including those under the prefixes that it had before.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "cli/lake/bucket.h"

namespace queen::cli {

// The windows up to the newest one under the bucket's prefix. Some may be missing or corrupt. Every call
// blocks.
class LakeWindows {
 public:
  // `bucket` must outlive the result. Errors: unavailable, not_found (no windows).
  static Result<LakeWindows> find(LakeBucket& bucket);

  std::uint64_t last() const { return last_; }
  // No manifest is missing from this window on.
  std::uint64_t complete_from() const { return complete_from_; }
  // Declares that window `k` was committed, even if no manifest shows it.
  void expect(std::uint64_t k) { last_ = std::max(last_, k); }
  // Maps the first window under each prefix to that prefix.
  std::map<std::uint64_t, std::string> prefixes() const;
  // Errors: unavailable, corrupt (the manifest is missing, malformed or of another window).
  Result<sink::Manifest> read(std::uint64_t k) const;
  // Returns the first readable window from `k` on, if any. Errors: unavailable.
  Result<std::optional<sink::Manifest>> next_readable(std::uint64_t k) const;
  // Returns the window after the last readable one that ends by `us`. Errors: unavailable.
  Result<std::uint64_t> first_ending_after(std::int64_t us) const;

 private:
  explicit LakeWindows(LakeBucket& bucket) : bucket_(&bucket) {}
  std::uint64_t first() const { return folders_.begin()->first; }

  LakeBucket* bucket_;
  std::map<std::uint64_t, std::string> folders_;  // by the first window of each run of manifests
  std::uint64_t last_ = 0, complete_from_ = 0;
};

}  // namespace queen::cli
