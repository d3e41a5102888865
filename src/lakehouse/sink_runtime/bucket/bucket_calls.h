// Requests to the bucket on behalf of a queue's owner. They retry transient errors, and return a RunStop if
// the error is permanent or the lease is lost. Reads also stop retrying when the task is interrupted.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

// Appended to the error message about a tenant's object that is too large to read.
inline constexpr std::string_view kSizeLimitRemedy =
    "; a tenant's recovery may use a quarter of QUEEN_S3_MEMORY_MB, so the operator must raise that setting";

inline RunStop lost_lease() {
  return {QueueState::fenced, "the lease was lost"};
}
RunStop cannot_read(std::string_view key, std::string_view why);

// Returns whether the queue's lease is lost, or its task was asked to stop or hand the queue off. Use it in
// work that has written nothing yet, and so can end at once.
bool interrupted(const QueueContext& context, const Lease& lease);
// Returns why work ends for which interrupted() is true.
RunStop interruption(const Lease& lease);

// Records a failed read of the bucket in the queue's status. Fails unless the read should be retried.
JobResult<TryAgain> retry_of_read(QueueContext& context, Lease& lease, std::string_view what,
                                  const s3::S3Error& error);
// Records a failed call to the broker in the queue's status, and logs it as `event`. Fails unless the call
// should be retried.
JobResult<TryAgain> retry_of_call(QueueContext& context, const char* event, std::string_view what,
                                  const CallError& error);

// One page of a listing of the bucket's keys; nullopt if the bucket could not be listed.
using ListedPage = JobResult<std::optional<s3::Listing>>;
// How a listing of the bucket ended. `done` means that the visitor has seen every key, or has asked for no
// more. `unavailable` says nothing about the keys that it has not seen: any of them may exist.
enum class Listed : std::uint8_t { done, unavailable };
// Handles one page of a listing of the bucket, and returns whether to list another. The next page begins
// after the key `after`, which is the last of `keys` unless the visitor changes it.
using KeysVisitor = std::function<Task<bool>(const std::vector<std::string>& keys, std::string& after)>;
// Calls `visit` with each page from `fetch` that has keys, beginning after the key `after`.
Task<JobResult<Listed>> each_page(std::function<Task<ListedPage>(std::string after)> fetch, std::string after,
                                  KeysVisitor visit);

// Copying a queue to the bucket must go on even if the bucket does not allow listing. So each_page() and
// list_keys() below log a warning and give up if LIST has failed for 15 s while the bucket answers other
// requests.

// Lists the bucket's keys that start with `prefix` and sort after `after`, and calls `visit` with each page.
Task<JobResult<Listed>> each_page(QueueContext& context, Lease& lease, std::string prefix, std::string after,
                                  KeysVisitor visit);
// Returns all keys in the bucket that start with `prefix`, or nullopt if the listing did not finish.
Task<JobResult<std::optional<std::vector<std::string>>>> list_keys(QueueContext& context, Lease& lease,
                                                                   std::string prefix);

// Whether a read of the bucket is skipped if its task has already been asked to stop. With `no`, the first
// attempt is still sent.
enum class Interruptible : bool { no, yes };
// get_object() returns the content of an object in the bucket, and head_object() its size in bytes. Both
// return nullopt if the key is absent.
Task<JobResult<std::optional<Bytes>>> get_object(QueueContext& context, Lease& lease, const std::string& key,
                                                 std::uint64_t bytes_max);
Task<JobResult<std::optional<std::uint64_t>>> head_object(QueueContext& context, Lease& lease,
                                                          const std::string& key,
                                                          Interruptible at_once = Interruptible::no);
Task<JobResult<std::optional<Bytes>>> get_object_range(QueueContext& context, Lease& lease,
                                                       const std::string& key, s3::ByteRange range);
Task<JobResult<s3::RemoveDone>> remove_object(QueueContext& context, Lease& lease, const std::string& key);

// What a PUT does if its key exists. `overwrite_as_owner` and `end_run` send a conditional PUT. If the store
// supports that, a request that was stalled during a takeover cannot replace what the next owner has
// committed.
enum class IfExists : std::uint8_t {
  overwrite,  // an unconditional PUT, for keys to which every node writes the same content
  // Refreshes the queue's lease, to prove that no later owner wrote the existing object, and then overwrites
  // it.
  overwrite_as_owner,
  // If the key exists, stops work on the queue. Recovery then finds the object that an earlier attempt wrote.
  end_run,
};
// Uploads an object, sending requests only while this node's lease on the queue is valid. A request to stop
// the task ends an upload of table maintenance, but not one of new records.
Task<JobResult<void>> put_object(QueueContext& context, Lease& lease, std::string key,
                                 std::shared_ptr<const Bytes> body, std::string content_type,
                                 IfExists if_exists = IfExists::overwrite);

}  // namespace queen::sink
