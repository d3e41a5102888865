// Coroutine wrappers for BrokerPort and ObjectStore.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/async/task.h"
#include "s3/object_store.h"
#include "sink_runtime/io/broker_port.h"
#include "sink_runtime/io/timeouts.h"

namespace queen::sink {

// Makes a sink's calls to the broker as coroutines. Used only on `executor`, which must outlive the last
// callback of `port`. KV calls time out after 10 s and other calls after 30 s, with CallFailure::no_response.
// Late responses are dropped.
class BrokerCalls {
 public:
  // A callback that gets the result of every KV call: whether the call had a put, and its error, which is
  // empty on success.
  using OnKv = std::function<void(bool puts, const std::string& error)>;

  BrokerCalls(BrokerPort& port, Executor& executor, OnKv on_kv = nullptr)
      : port_(port), executor_(executor), on_kv_(std::move(on_kv)) {}
  Task<CallOutcome<ReadResponse>> read(std::string queue, ReadRequest request);
  Task<CallOutcome<FetchResponse>> fetch(std::string queue, std::vector<FetchRequest> requests);
  Task<CallOutcome<ChangedPage>> changed(std::string queue, ChangedRequest request);
  Task<CallOutcome<machine::KvOutcome>> kv(std::vector<machine::KvOp> ops);
  // Runs a single KV operation. Its flag `required` must not be set, because the result cannot show that a
  // failed precondition rolled the batch back.
  Task<CallOutcome<machine::KvOpOutcome>> kv_one(machine::KvOp op);
  Task<CallOutcome<std::vector<std::string>>> list_queues();
  TakeChanges follow_changes(const std::function<void()>& on_change) {
    return port_.follow_changes(on_change);
  }
  // Returns the interface for reading the broker's erasures of partitions. Null if the broker erases nothing;
  // erase() must then not be called.
  const query::ErasureReads* erasures() { return port_.erasures() ? &port_.erasures()->reads() : nullptr; }
  Task<CallOutcome<machine::Nothing>> erase(ErasureChange change);
  bool reads_beyond_retention(const std::string& queue) const { return port_.reads_beyond_retention(queue); }
  std::int64_t hold_us(const std::string& queue, const std::string& sink) const {
    return port_.hold_us(queue, sink);
  }
  bool encrypts(const std::string& queue) const { return port_.encrypts(queue); }
  const crypto::PayloadCipher* cipher() const { return port_.cipher(); }
  std::optional<std::string> missing_key() const { return port_.missing_key(); }
  std::uint64_t compacted_records(const std::string& queue) const { return port_.compacted_records(queue); }
  std::vector<std::string> announced_types(const std::string& queue) const {
    return port_.announced_types(queue);
  }
  std::vector<machine::CheckedTable> checked_tables(const std::string& queue) const {
    return port_.checked_tables(queue);
  }
  std::optional<machine::KvFound> applied_row(const std::string& key) const { return port_.applied_row(key); }
  bool upgrade_complete() const { return port_.upgrade_complete(); }
  Executor& executor() { return executor_; }

 private:
  BrokerPort& port_;
  Executor& executor_;
  const OnKv on_kv_;
  Timeouts timeouts_{executor_};
};

// Makes single requests to the bucket as coroutines, each of which resumes on the sink's executor.
class StoreCalls {
 public:
  StoreCalls(s3::ObjectStore& store, Executor& executor) : store_(store), executor_(executor) {}
  Task<s3::Outcome<s3::PutDone>> put(std::string key, std::shared_ptr<const Bytes> body,
                                     s3::PutOptions options);
  Task<s3::Outcome<std::optional<Bytes>>> get(std::string key, std::uint64_t bytes_max);
  Task<s3::Outcome<std::optional<Bytes>>> get_range(std::string key, s3::ByteRange range);
  Task<s3::Outcome<std::optional<std::uint64_t>>> head(std::string key);
  Task<s3::Outcome<s3::Listing>> list(std::string prefix, std::string start_after, int max_keys);
  Task<s3::Outcome<s3::RemoveDone>> remove(std::string key);
  // Returns whether the bucket responds to a GET of a key that is never written. Unlike HEAD, GET fails if
  // the bucket is missing.
  Task<bool> responds(std::string prefix);
  s3::ObjectStore& store() { return store_; }

 private:
  s3::ObjectStore& store_;
  Executor& executor_;
};

// Formats an error for the sink's status and logs. `what` names the operation that failed, and becomes the
// prefix of the text.
std::string format_error(std::string_view what, const CallError& error);
std::string format_error(std::string_view what, const s3::S3Error& error);

// These functions build operations on the sink's namespace of the broker's KV store.
machine::KvOp kv_get(std::string key);
machine::KvOp kv_list(std::string prefix);
machine::KvOp kv_put(std::string key, std::string value, std::optional<std::int64_t> ttl_seconds);
machine::KvOp kv_delete(std::string key, std::optional<std::uint64_t> expect);
machine::KvOp kv_increment(std::string key, std::int64_t delta);
// A conditional put that rolls back the whole batch unless the row's version is `expect`.
machine::KvOp kv_put_required(std::string key, std::string value, std::optional<std::int64_t> ttl_seconds,
                              std::uint64_t expect);

}  // namespace queen::sink
