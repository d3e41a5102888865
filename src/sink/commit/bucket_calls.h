// Requests to the bucket on behalf of a queue's owner. They retry transient errors, and return a RunStop if
// the error is permanent or the lease is lost. Reads also stop retrying when the task is interrupted.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "sink/runtime/sink_context.h"

namespace queen::sink {

// Ends the messages about a tenant's object that is too large to read.
inline constexpr std::string_view kSizeLimitRemedy =
    "; a tenant's recovery may use a quarter of QUEEN_S3_MEMORY_MB, so the operator must raise that setting";

inline RunStop lost_lease() {
  return {QueueState::fenced, "the lease was lost"};
}
RunStop cannot_read(std::string_view key, std::string_view why);

// Reports a failed read and backs off, or returns why it must not be retried.
Task<std::optional<RunStop>> wait_to_retry(QueueContext& context, Lease& lease, Backoff& backoff,
                                           std::string what, s3::S3Error error);

// Shipping must not depend on LIST. These two log a warning and return nullopt if it has failed for 15 s
// while the bucket answers other requests.

// One page of the keys that start with `prefix` and follow `after`.
Task<tl::expected<std::optional<s3::Listing>, RunStop>> list_page(QueueContext& context, Lease& lease,
                                                                  std::string prefix, std::string after);
// All keys that start with `prefix`. Also nullopt if the listing does not advance.
Task<tl::expected<std::optional<std::vector<std::string>>, RunStop>> list_keys(QueueContext& context,
                                                                               Lease& lease,
                                                                               std::string prefix);

// The object, or its size in bytes; nullopt if the key is absent.
Task<tl::expected<std::optional<Bytes>, RunStop>> get_object(QueueContext& context, Lease& lease,
                                                             const std::string& key, std::uint64_t bytes_max);
Task<tl::expected<std::optional<std::uint64_t>, RunStop>> head_object(QueueContext& context, Lease& lease,
                                                                      const std::string& key);
Task<tl::expected<s3::RemoveDone, RunStop>> remove_object(QueueContext& context, Lease& lease,
                                                          const std::string& key);

// Sends requests only while the lease is valid. An interrupt ends only the uploads of maintenance.
Task<std::optional<RunStop>> put_object(QueueContext& context, Lease& lease, std::string key,
                                        std::shared_ptr<const Bytes> body, std::string content_type);

}  // namespace queen::sink
