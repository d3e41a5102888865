// The broker's interface for requests that change state.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <vector>

#include "base/response_budget.h"
#include "broker/response.h"
#include "machine/commands/commands.h"
#include "query/message.h"

namespace queen::broker {

struct PopPart {
  machine::PopClaim claim;
  std::span<const query::Message> messages;  // points into PopResponse::read
  bool over_budget = false;  // `messages` is empty, because they do not fit the memory budget for responses.
  // Why the messages could not be decrypted (see Messages::key_error), or why the lake could not be read.
  std::optional<RequestError> key_error{};
};
struct PopResponse {
  std::vector<PopPart> parts;
  // Owns the messages of all `parts`. It is shared, so that a copy of the response stays valid.
  std::shared_ptr<const query::Messages> read;
  bool conflation = false, conflation_conflict = false, filtered = false;
  std::uint32_t batch = 0, partitions_max = 0;
  // Counts the response against the memory budget. Keep it until the client has received the messages.
  ResponseBudget::Charge charge;
};

// Who sent a pop. A field is empty if it is not known. The views are borrowed until the pop ends.
struct ConsumerView {
  std::string name{};                     // the name that the client gave itself
  std::string_view address{}, subject{};  // the client's IP address, and the subject of its token
};

struct PopClient {
  // A stop request ends the pop without messages, possibly inside request_stop(), and releases what it has
  // leased.
  std::stop_token cancelled;
  // Runs work on the thread that will send the response. The pop continues there once it has leased messages,
  // and leaves that thread only to wait. If this is empty, a reader thread is used.
  std::function<void(UniqueFunction<void()>)> post{};
  ConsumerView consumer{};
  // How long after the deadline the client still waits for an attempt to lease messages that has begun.
  std::int64_t grace_us = 0;
};

struct PushItemResponse {
  enum class Status : std::uint8_t { queued, duplicate, error };
  Status status = Status::queued;
  std::optional<Uuid> message_id;  // set for duplicates: the original's id, if it is still in the log
  std::uint64_t offset = 0;
};
struct PushResponse {
  using Batch = SmallVector<PushItemResponse, machine::kInlineBatchItems>;
  // The result of each pushed item, in the order of the command's batches and items.
  SmallVector<Batch, 1> batches;
};

// The response to a command in which each batch is the push of another request.
struct MergedResponse {
  // Nothing has changed, and the cause may lie with one batch. Each push must be submitted again by itself.
  bool must_separate = false;
  PushResponse response = {};
  std::map<std::size_t, RequestError> failures = {};  // by batch; these replace its part of `response`
};

// A request to delete a group's cursors on one queue, or on all queues of the tenant.
struct GroupDeletion {
  std::string group;
  std::optional<std::string> queue;
  bool keep_registration = false;
};
struct GroupDeleted {
  std::uint64_t cursors = 0;
  std::vector<std::string> queues;  // the queues on which the group had a cursor or a registration
};

// Thread-safe; no call blocks. A successful response means that the change is durable and visible to reads on
// this node. After `timeout` or `outcome_unknown` the change may have been made. After Broker::stop() every
// call fails with `retry`. A task ends on a broker thread or, if it is rejected at once, on the caller's; the
// coroutine that awaits it must not block there.
class WriteService {
 public:
  virtual ~WriteService() = default;

  // Runs any command that has no method of its own. Deletions, seeks and subscription changes take several
  // log entries: after an error the completed steps remain, and repeating the request continues it.
  virtual Task<RequestResult<machine::Outcome>> submit(machine::Command command) = 0;

  // Runs a PushCommand, which is atomic for each partition but not across partitions.
  virtual Task<RequestResult<PushResponse>> push(machine::Command command) = 0;
  // Runs the pushes of several requests as one command. No two are for the same partition. An error applies
  // to all of them.
  virtual Task<RequestResult<MergedResponse>> push_merged(machine::Command command) = 0;

  // Leases messages and reads them. With `wait`, it waits for messages until shortly before the deadline. A
  // response with empty `parts` means that there were none. If a message cannot be read or does not fit the
  // memory budget for responses, only the messages before it in its partition stay leased and are returned.
  virtual Task<RequestResult<PopResponse>> pop(machine::Command command, bool wait,
                                               std::int64_t deadline_mono_us, PopClient client) = 0;
  // Releases the leases of a response that was not delivered. The delivery attempt is not counted.
  virtual void release(const std::string& tenant, const std::string& group, Uuid lease_id,
                       const PopResponse& response) = 0;

  // Deletes a consumer group's cursors, in several log entries: after an error, repeating the request
  // continues it. Messages and dead letters remain.
  virtual Task<RequestResult<GroupDeleted>> delete_group(std::string tenant, GroupDeletion deletion) = 0;

  // The settings that callers need to prepare a command.
  struct Options {
    std::uint64_t entry_bytes_max = 0;
    int zstd_level = 0;
  };
  virtual Options options() const = 0;
};

}  // namespace queen::broker
