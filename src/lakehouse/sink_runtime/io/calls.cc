#include "sink_runtime/io/calls.h"

#include <fmt/format.h>

#include <algorithm>

#include "machine/model/system_namespaces.h"
#include "sink_format/layout.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kReadTimeoutUs = 30'000'000;
constexpr std::int64_t kKvTimeoutUs = 10'000'000;

// Starts a call to the broker with begin(callback), and continues on `executor` with the response or a
// timeout error, whichever arrives first.
template <class T, class Begin>
Task<CallOutcome<T>> call_with_timeout(Executor& executor, Timeouts& timeouts, std::int64_t timeout_us,
                                       const char* what, Begin begin) {
  Timeouts::Handle timeout;
  auto result = co_await completion<CallOutcome<T>>([&](auto done) {
    const auto first = std::make_shared<Completer<CallOutcome<T>>>(std::move(done));
    timeout = timeouts.add(timeout_us, [first, timeout_us, what] {
      if (!*first) return;
      auto text = fmt::format("{} timed out after {} s", what, timeout_us / 1'000'000);
      (*first)(std::unexpected(CallError{CallFailure::no_response, std::move(text)}));
    });
    begin([&executor, first](CallOutcome<T> outcome) {
      executor.post([first, outcome = std::move(outcome)]() mutable {
        if (*first) (*first)(std::move(outcome));
      });
    });
  });
  timeout.cancel();
  co_return result;
}

machine::KvOp sink_op(machine::KvKind kind, std::string key) {
  machine::KvOp op;
  op.kind = kind;
  op.ns = machine::kSinkNamespace;
  op.key = std::move(key);
  return op;
}

}  // namespace

Task<CallOutcome<ReadResponse>> BrokerCalls::read(std::string queue, ReadRequest request) {
  co_return co_await call_with_timeout<ReadResponse>(
      executor_, timeouts_, kReadTimeoutUs, "read",
      [&](auto done) { port_.read(std::move(queue), std::move(request), std::move(done)); });
}

Task<CallOutcome<FetchResponse>> BrokerCalls::fetch(std::string queue, std::vector<FetchRequest> requests) {
  const std::size_t requested = requests.size();
  CallOutcome<FetchResponse> out = co_await call_with_timeout<FetchResponse>(
      executor_, timeouts_, kReadTimeoutUs, "fetch",
      [&](auto done) { port_.fetch(std::move(queue), std::move(requests), std::move(done)); });
  if (out && out->entries.size() != requested) {
    auto text = fmt::format("received {} entries for {} requests", out->entries.size(), requested);
    out = std::unexpected(CallError{CallFailure::bad_response, std::move(text)});
  }
  co_return out;
}

Task<CallOutcome<ChangedPage>> BrokerCalls::changed(std::string queue, ChangedRequest request) {
  co_return co_await call_with_timeout<ChangedPage>(
      executor_, timeouts_, kReadTimeoutUs, "partitions/changed",
      [&](auto done) { port_.changed(std::move(queue), std::move(request), std::move(done)); });
}

Task<CallOutcome<machine::Nothing>> BrokerCalls::erase(ErasureChange change) {
  co_return co_await call_with_timeout<machine::Nothing>(
      executor_, timeouts_, kKvTimeoutUs, "erasure",
      [&](auto done) { port_.erasures()->submit(std::move(change), std::move(done)); });
}

Task<CallOutcome<machine::KvOutcome>> BrokerCalls::kv(std::vector<machine::KvOp> ops) {
  const std::size_t requested = ops.size();
  const bool puts = std::ranges::any_of(ops, &machine::KvOp::grows);
  CallOutcome<machine::KvOutcome> out = co_await call_with_timeout<machine::KvOutcome>(
      executor_, timeouts_, kKvTimeoutUs, "kv",
      [&](auto done) { port_.kv(std::move(ops), std::move(done)); });
  const bool readable = !out || out->failed_index || out->ops.size() == requested;
  if (!readable) {
    auto text = fmt::format("received {} results for {} operations", out->ops.size(), requested);
    out = std::unexpected(CallError{CallFailure::bad_response, std::move(text)});
  }

  if (on_kv_) on_kv_(puts, out ? std::string() : format_error("kv", out.error()));
  co_return out;
}

Task<CallOutcome<machine::KvOpOutcome>> BrokerCalls::kv_one(machine::KvOp op) {
  std::vector<machine::KvOp> ops{std::move(op)};
  auto out = co_await kv(std::move(ops));
  if (!out) co_return std::unexpected(std::move(out.error()));
  if (out->ops.empty()) co_return std::unexpected(CallError{CallFailure::bad_response, "no result"});
  co_return std::move(out->ops[0]);
}

Task<CallOutcome<std::vector<std::string>>> BrokerCalls::list_queues() {
  using Names = std::vector<std::string>;
  co_return co_await call_with_timeout<Names>(executor_, timeouts_, kReadTimeoutUs, "the list of queues",
                                              [&](auto done) { port_.list_queues(std::move(done)); });
}

Task<s3::Outcome<s3::PutDone>> StoreCalls::put(std::string key, std::shared_ptr<const Bytes> body,
                                               s3::PutOptions options) {
  co_return co_await callback_result<s3::Outcome<s3::PutDone>>(executor_, [&](auto done) {
    store_.put(std::move(key), std::move(body), std::move(options), std::move(done));
  });
}

Task<s3::Outcome<std::optional<Bytes>>> StoreCalls::get(std::string key, std::uint64_t bytes_max) {
  co_return co_await callback_result<s3::Outcome<std::optional<Bytes>>>(
      executor_, [&](auto done) { store_.get(std::move(key), bytes_max, std::move(done)); });
}

Task<s3::Outcome<std::optional<Bytes>>> StoreCalls::get_range(std::string key, s3::ByteRange range) {
  co_return co_await callback_result<s3::Outcome<std::optional<Bytes>>>(
      executor_, [&](auto done) { store_.get_range(std::move(key), range, std::move(done)); });
}

Task<s3::Outcome<std::optional<std::uint64_t>>> StoreCalls::head(std::string key) {
  co_return co_await callback_result<s3::Outcome<std::optional<std::uint64_t>>>(
      executor_, [&](auto done) { store_.head(std::move(key), std::move(done)); });
}

Task<s3::Outcome<s3::Listing>> StoreCalls::list(std::string prefix, std::string start_after, int max_keys) {
  co_return co_await callback_result<s3::Outcome<s3::Listing>>(executor_, [&](auto done) {
    store_.list(std::move(prefix), std::move(start_after), max_keys, std::move(done));
  });
}

Task<s3::Outcome<s3::RemoveDone>> StoreCalls::remove(std::string key) {
  co_return co_await callback_result<s3::Outcome<s3::RemoveDone>>(
      executor_, [&](auto done) { store_.remove(std::move(key), std::move(done)); });
}

Task<bool> StoreCalls::responds(std::string prefix) {
  constexpr std::uint64_t kProbeBytesMax = 1024;
  const auto read = co_await get(probe_key(prefix), kProbeBytesMax);
  co_return !read.error;
}

std::string format_error(std::string_view what, const CallError& error) {
  return fmt::format("{}: {}: {}", what, name_of(error.failure), error.text);
}

std::string format_error(std::string_view what, const s3::S3Error& error) {
  // `what` is "<operation> <key>". The S3 client's message usually names both already, and then is not
  // prefixed with `what`.
  const std::string_view key = what.substr(std::min(what.find(' '), what.size()));
  if (!key.empty() && error.message.find(fmt::format(" of{} in bucket ", key)) != std::string::npos)
    return error.message;
  return fmt::format("{}: {}", what, error.message);
}

machine::KvOp kv_get(std::string key) {
  return sink_op(machine::KvKind::get, std::move(key));
}

machine::KvOp kv_list(std::string prefix) {
  machine::KvOp op = sink_op(machine::KvKind::get_prefix, "");
  op.prefix = std::move(prefix);
  return op;
}

machine::KvOp kv_put(std::string key, std::string value, std::optional<std::int64_t> ttl_seconds) {
  machine::KvOp op = sink_op(machine::KvKind::put, std::move(key));
  op.value = std::move(value);
  op.ttl_seconds = ttl_seconds;
  return op;
}

machine::KvOp kv_delete(std::string key, std::optional<std::uint64_t> expect) {
  machine::KvOp op = sink_op(machine::KvKind::del, std::move(key));
  op.expect = expect;
  return op;
}

machine::KvOp kv_increment(std::string key, std::int64_t delta) {
  machine::KvOp op = sink_op(machine::KvKind::incr, std::move(key));
  op.delta = std::to_string(delta);
  return op;
}

machine::KvOp kv_put_required(std::string key, std::string value, std::optional<std::int64_t> ttl_seconds,
                              std::uint64_t expect) {
  machine::KvOp op = kv_put(std::move(key), std::move(value), ttl_seconds);
  op.expect = expect;
  op.required = true;
  return op;
}

}  // namespace queen::sink
