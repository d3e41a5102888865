// Reads windows back from the bucket, for when the log no longer has all their records.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>

#include "lake/record_reader.h"
#include "sink/bucket/bucket_calls.h"
#include "sink/context/sink_context.h"
#include "sink/format/inventory.h"

namespace queen::sink {

inline constexpr std::uint64_t kManifestBytesMax = 1ULL << 30;

// The memory for decoding one object or document. It is limited only if a tenant controls the bucket.
std::uint64_t decoding_bytes_max(const SinkContext& sink);
// The memory that `ranges` take.
std::uint64_t memory_bytes_of(const OffsetRanges& ranges);

// A data object in the bucket.
struct StoredObject {
  ManifestObject entry;
  OffsetRanges offsets;
  std::optional<std::int64_t> min_ts, max_ts;  // µs; unset if there are no records
  std::uint64_t undecoded = 0;                 // binary values without JSON
  bool message_columns = false;                // a record has a value in a message column
};

// Returns whether a row counts towards the offsets, records and times of a StoredObject. It is called once
// for each row, on a builder thread.
using RowFilter = std::function<bool(const lake::ReadRecord&)>;

// Downloads and decodes one object, manifest or part of an inventory. Retries transient errors. Fails if it
// is absent or damaged.
Task<tl::expected<StoredObject, RunStop>> read_object(QueueContext& context, Lease& lease, std::string key,
                                                      Layout layout, RowFilter counts = nullptr);

Task<tl::expected<Inventory, RunStop>> read_inventory(QueueContext& context, Lease& lease, std::string key);
Task<tl::expected<FilePage, RunStop>> read_file_page(QueueContext& context, Lease& lease, std::string key);
Task<tl::expected<Manifest, RunStop>> read_manifest(QueueContext& context, Lease& lease, std::string key);
// Returns nullopt if the key is absent. Fails if parsing the text would exceed decoding_bytes_max().
Task<tl::expected<std::optional<Bytes>, RunStop>> get_manifest_text(QueueContext& context, Lease& lease,
                                                                    std::string key);

// Returns the key of the first of `objects` that is absent or has another size, or an empty one. Sends a HEAD
// for each.
Task<tl::expected<std::string, RunStop>> find_missing_object(QueueContext& context, Lease& lease,
                                                             std::span<const ManifestObject> objects,
                                                             Interruptible at_once = Interruptible::no);

}  // namespace queen::sink
