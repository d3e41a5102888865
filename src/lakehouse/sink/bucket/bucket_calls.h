// Requests to the bucket on behalf of a queue's owner. They retry transient errors, and return a RunStop if
// the error is permanent or the lease is lost. Reads also stop retrying when the task is interrupted.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "sink/context/sink_context.h"

namespace queen::sink {

// Appended to the error message about a tenant's object that is too large to read.
inline constexpr std::string_view kSizeLimitRemedy =
    "; a tenant's recovery may use a quarter of QUEEN_S3_MEMORY_MB, so the operator must raise that setting";

inline RunStop lost_lease() {
  return {QueueState::fenced, "the lease was lost"};
}
RunStop cannot_read(std::string_view key, std::string_view why);

// Returns a stop if the lease is lost or the task is interrupted. For work that has written nothing yet, and
// so can end at once.
std::optional<RunStop> interrupted(const QueueContext& context, const Lease& lease);

// Records a failed read in the queue's status. Returns the stop if the read must not be retried, and
// otherwise nullopt.
std::optional<RunStop> read_failed(QueueContext& context, Lease& lease, std::string_view what,
                                   const s3::S3Error& error);
// Like read_failed(), for a call to the broker. `event` names the log line.
std::optional<RunStop> call_failed(QueueContext& context, const char* event, std::string_view what,
                                   const CallError& error);

// A page of keys; nullopt if it could not be listed.
using ListedPage = tl::expected<std::optional<s3::Listing>, RunStop>;
enum class Listed : std::uint8_t { done, unavailable, stuck };  // stuck: a page did not advance
// Handles one page of keys, and returns whether to list another. The next page follows `after`, which is the
// last of `keys` unless the visitor changes it.
using KeysVisitor = std::function<Task<bool>(const std::vector<std::string>& keys, std::string& after)>;
// Visits the pages that `fetch` returns, beginning with the keys that follow `after`.
Task<tl::expected<Listed, RunStop>> each_page(std::function<Task<ListedPage>(std::string after)> fetch,
                                              std::string after, KeysVisitor visit);

// Mirroring must go on even if the bucket does not allow listing. So the next two functions log a warning and
// give up if LIST has failed for 15 s while the bucket answers other requests.

// Visits the keys that start with `prefix` and follow `after`.
Task<tl::expected<Listed, RunStop>> each_page(QueueContext& context, Lease& lease, std::string prefix,
                                              std::string after, KeysVisitor visit);
// All keys that start with `prefix`. Nullopt if the listing is unavailable or stuck.
Task<tl::expected<std::optional<std::vector<std::string>>, RunStop>> list_keys(QueueContext& context,
                                                                               Lease& lease,
                                                                               std::string prefix);

enum class Interruptible : bool { no, yes };  // yes: after an interrupt, not even one request is sent
// The object, or its size in bytes; nullopt if the key is absent.
Task<tl::expected<std::optional<Bytes>, RunStop>> get_object(QueueContext& context, Lease& lease,
                                                             const std::string& key, std::uint64_t bytes_max);
Task<tl::expected<std::optional<std::uint64_t>, RunStop>> head_object(
    QueueContext& context, Lease& lease, const std::string& key, Interruptible at_once = Interruptible::no);
Task<tl::expected<s3::RemoveDone, RunStop>> remove_object(QueueContext& context, Lease& lease,
                                                          const std::string& key);

// What a PUT does if its key exists. `overwrite_as_owner` and `end_run` send a conditional PUT. If the store
// supports that, a request that was stalled during a takeover cannot replace what the next owner has
// committed.
enum class IfExists : std::uint8_t {
  overwrite,           // for keys whose content is the same for every owner
  overwrite_as_owner,  // once a refresh of the lease has shown that no later owner wrote the object
  end_run,             // so that the next run finds the object
};
// Sends requests only while the lease is valid. An interrupt ends only the uploads of maintenance.
Task<std::optional<RunStop>> put_object(QueueContext& context, Lease& lease, std::string key,
                                        std::shared_ptr<const Bytes> body, std::string content_type,
                                        IfExists if_exists = IfExists::overwrite);

}  // namespace queen::sink
