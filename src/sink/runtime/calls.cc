#include "sink/runtime/calls.h"

#include <fmt/format.h>

#include <coroutine>

#include "sink/format/layout.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kReadTimeoutUs = 30'000'000;
constexpr std::int64_t kKvTimeoutUs = 10'000'000;

// Holds the response or the timeout, whichever arrives first. Both are delivered on the executor.
template <class T>
struct PendingCall {
  std::optional<CallOutcome<T>> value;
  std::coroutine_handle<> waiter;
  bool finished = false;

  void finish(CallOutcome<T> outcome) {
    if (finished) return;
    finished = true;
    value.emplace(std::move(outcome));
    if (waiter) waiter.resume();
  }
};

template <class T>
class PendingCallAwaiter {
 public:
  explicit PendingCallAwaiter(std::shared_ptr<PendingCall<T>> call) : call_(std::move(call)) {}
  bool await_ready() const noexcept { return call_->finished; }
  void await_suspend(std::coroutine_handle<> caller) { call_->waiter = caller; }
  CallOutcome<T> await_resume() {
    CallOutcome<T> out = std::move(*call_->value);
    call_->value.reset();
    return out;
  }

 private:
  std::shared_ptr<PendingCall<T>> call_;
};

template <class T>
std::shared_ptr<PendingCall<T>> start_with_timeout(Executor& executor, std::int64_t timeout_us,
                                                   const char* what) {
  auto call = std::make_shared<PendingCall<T>>();
  executor.post_after(timeout_us, [call, timeout_us, what] {
    if (call->finished) return;
    auto text = fmt::format("{} timed out after {} s", what, timeout_us / 1'000'000);
    call->finish(tl::unexpected(make_call_error(CallClass::transport, 0, std::move(text))));
  });
  return call;
}

template <class T>
CallDone<T> completion_for(Executor& executor, const std::shared_ptr<PendingCall<T>>& call) {
  return [&executor, call](CallOutcome<T> outcome) {
    auto held = std::make_shared<CallOutcome<T>>(std::move(outcome));
    executor.post([call, held] { call->finish(std::move(*held)); });
  };
}

}  // namespace

Task<CallOutcome<FetchResponse>> BrokerCalls::fetch(std::string queue, std::vector<FetchRequest> requests) {
  const std::size_t requested = requests.size();
  auto call = start_with_timeout<FetchResponse>(executor_, kReadTimeoutUs, "fetch");
  port_.fetch(std::move(queue), std::move(requests), completion_for(executor_, call));
  PendingCallAwaiter<FetchResponse> awaiter(call);
  CallOutcome<FetchResponse> out = co_await awaiter;
  if (out && out->entries.size() != requested) {
    auto text = fmt::format("received {} entries for {} requests", out->entries.size(), requested);
    out = tl::unexpected(make_call_error(CallClass::body, 0, std::move(text)));
  }
  co_return out;
}

Task<CallOutcome<ChangedPage>> BrokerCalls::changed(std::string queue, ChangedRequest request) {
  auto call = start_with_timeout<ChangedPage>(executor_, kReadTimeoutUs, "partitions/changed");
  port_.changed(std::move(queue), std::move(request), completion_for(executor_, call));
  PendingCallAwaiter<ChangedPage> awaiter(call);
  co_return co_await awaiter;
}

Task<CallOutcome<machine::KvOutcome>> BrokerCalls::kv(std::vector<machine::KvOp> ops) {
  const std::size_t requested = ops.size();
  auto call = start_with_timeout<machine::KvOutcome>(executor_, kKvTimeoutUs, "kv");
  port_.kv(std::move(ops), completion_for(executor_, call));
  PendingCallAwaiter<machine::KvOutcome> awaiter(call);
  CallOutcome<machine::KvOutcome> out = co_await awaiter;
  const bool readable = !out || out->failed_index || out->ops.size() == requested;
  if (!readable) {
    auto text = fmt::format("received {} results for {} operations", out->ops.size(), requested);
    out = tl::unexpected(make_call_error(CallClass::body, 0, std::move(text)));
  }
  co_return out;
}

Task<CallOutcome<std::vector<std::string>>> BrokerCalls::list_queues() {
  using Names = std::vector<std::string>;
  auto call = start_with_timeout<Names>(executor_, kReadTimeoutUs, "the list of queues");
  port_.list_queues(completion_for(executor_, call));
  PendingCallAwaiter<Names> awaiter(call);
  co_return co_await awaiter;
}

Task<s3::Outcome<s3::PutDone>> StoreCalls::put(std::string key, std::shared_ptr<const Bytes> body,
                                               s3::PutOptions options) {
  using Value = s3::Outcome<s3::PutDone>;
  auto start = [&](UniqueFunction<void(Value)> done) {
    store_.put(std::move(key), std::move(body), std::move(options), std::move(done));
  };
  auto awaiter = callback_result<Value>(executor_, start);
  co_return co_await awaiter;
}

Task<s3::Outcome<std::optional<Bytes>>> StoreCalls::get(std::string key, std::uint64_t bytes_max) {
  using Value = s3::Outcome<std::optional<Bytes>>;
  auto start = [&](UniqueFunction<void(Value)> done) {
    store_.get(std::move(key), bytes_max, std::move(done));
  };
  auto awaiter = callback_result<Value>(executor_, start);
  co_return co_await awaiter;
}

Task<s3::Outcome<std::optional<std::uint64_t>>> StoreCalls::head(std::string key) {
  using Value = s3::Outcome<std::optional<std::uint64_t>>;
  auto start = [&](UniqueFunction<void(Value)> done) { store_.head(std::move(key), std::move(done)); };
  auto awaiter = callback_result<Value>(executor_, start);
  co_return co_await awaiter;
}

Task<s3::Outcome<s3::Listing>> StoreCalls::list(std::string prefix, std::string start_after, int max_keys) {
  using Value = s3::Outcome<s3::Listing>;
  auto start = [&](UniqueFunction<void(Value)> done) {
    store_.list(std::move(prefix), std::move(start_after), max_keys, std::move(done));
  };
  auto awaiter = callback_result<Value>(executor_, start);
  co_return co_await awaiter;
}

Task<std::optional<s3::S3Error>> StoreCalls::probe(std::string prefix) {
  constexpr std::uint64_t kProbeBytesMax = 1024;
  auto read = co_await get(probe_key(prefix), kProbeBytesMax);
  co_return std::move(read.error);
}

std::string format_error(std::string_view what, const CallError& error) {
  if (error.cls == CallClass::status) return fmt::format("{}: status {}: {}", what, error.status, error.text);
  return fmt::format("{}: {}: {}", what, name_of(error.cls), error.text);
}

std::string format_error(std::string_view what, const s3::S3Error& error) {
  // The message of a request already begins with "<operation> of <key>".
  const std::string_view key = what.substr(std::min(what.find(' '), what.size()));
  if (!key.empty() && error.message.find(fmt::format(" of{} in bucket ", key)) != std::string::npos)
    return error.message;
  return fmt::format("{}: {}", what, error.message);
}

machine::KvOp kv_get(std::string key) {
  machine::KvOp op;
  op.kind = machine::KvKind::get;
  op.ns = kKvNamespace;
  op.key = std::move(key);
  return op;
}

machine::KvOp kv_put(std::string key, std::string value, std::optional<std::int64_t> ttl_seconds) {
  machine::KvOp op;
  op.kind = machine::KvKind::put;
  op.ns = kKvNamespace;
  op.key = std::move(key);
  op.value = std::move(value);
  op.ttl_seconds = ttl_seconds;
  return op;
}

machine::KvOp kv_delete(std::string key, std::optional<std::uint64_t> expect) {
  machine::KvOp op;
  op.kind = machine::KvKind::del;
  op.ns = kKvNamespace;
  op.key = std::move(key);
  op.expect = expect;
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
