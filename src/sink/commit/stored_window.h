// Reads windows back from the bucket, for when the log no longer has all their records.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "sink/format/manifest.h"
#include "sink/runtime/sink_context.h"

namespace queen::sink {

inline constexpr std::uint64_t kManifestBytesMax = 1ULL << 30;

// A data object in the bucket.
struct StoredObject {
  ManifestObject entry;
  OffsetRanges offsets;
  std::optional<std::int64_t> min_ts, max_ts;  // µs; unset if there are no records
};

// Reports a failed bucket read and backs off. Returns a RunStop instead if the error is permanent, the lease
// is lost or the task is interrupted.
Task<std::optional<RunStop>> wait_to_retry(QueueContext& context, Lease& lease, Backoff& backoff,
                                           std::string what, s3::S3Error error);

// All keys that start with `prefix`. Retries transient errors, as do the functions below.
Task<tl::expected<std::vector<std::string>, RunStop>> list_keys(QueueContext& context, Lease& lease,
                                                                std::string prefix);

// Downloads and decodes one object or manifest. Fails if it is absent or damaged.
Task<tl::expected<StoredObject, RunStop>> read_object(QueueContext& context, Lease& lease, std::string key,
                                                      Layout layout);

Task<tl::expected<Manifest, RunStop>> read_manifest(QueueContext& context, Lease& lease, std::string key);

}  // namespace queen::sink
