#include "sink_runtime/bucket/bucket_calls.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"

namespace queen::sink {
namespace {

// Minimum delay before a failed request to the bucket is repeated, even while the sink is stopping.
constexpr std::int64_t kStoreWaitUs = kSecondUs;
constexpr std::int64_t kListFailingUs = 15 * kSecondUs;
// The most retries of a failing LIST. The time limit alone might never end them, because it starts again
// whenever the bucket is so slow that it seems to be down.
constexpr int kListRetriesMax = 6;

template <class T, class Request>
Task<JobResult<T>> read_with_retries(QueueContext& context, Lease& lease, std::string what, Request request,
                                     Interruptible at_once = Interruptible::no) {
  using Read = JobResult<T>;
  const auto attempt = [&]() -> Attempt<Read> {
    if (lease.lost() || (at_once == Interruptible::yes && interrupted(context, lease)))
      co_return interruption(lease);
    s3::Outcome<T> outcome = co_await request();
    if (outcome.ok()) co_return Read(std::move(*outcome.value));
    const auto again = retry_of_read(context, lease, what, *outcome.error);
    if (!again) co_return again.error();
    co_return *again;
  };
  co_return co_await context.interrupt.retry<Read>(context.sink.random, attempt, kStoreWaitUs);
}

Task<ListedPage> list_page(QueueContext& context, Lease& lease, std::string prefix, std::string after) {
  const std::string any_key = manifest_key(context.path, 1);
  std::int64_t failing_since_us = context.now_us();
  int retries = 0;
  const auto attempt = [&]() -> Attempt<ListedPage> {
    if (lease.lost()) co_return std::unexpected(lost_lease());
    auto page = co_await context.sink.store.list(prefix, after, context.sink.node.bounds.listed_keys);
    if (page.ok()) co_return ListedPage(std::move(page.value));

    if (lease.lost()) co_return std::unexpected(lost_lease());
    const std::string message = format_error("list", *page.error);
    context.record_error("list_failed", message);
    if (interrupted(context, lease)) co_return interruption(lease);

    // A failing LIST is given up after a time limit, but an outage of the whole bucket must not count towards
    // it. So a HEAD is sent, and retried until the bucket responds. If that takes long, the bucket was down,
    // and the time limit starts again.
    const std::int64_t sent_us = context.now_us();
    auto head = co_await head_object(context, lease, any_key);
    if (!head) co_return std::unexpected(std::move(head.error()));
    if (context.now_us() - sent_us >= kStoreWaitUs) failing_since_us = context.now_us();
    if (context.now_us() - failing_since_us < kListFailingUs && retries++ < kListRetriesMax)
      co_return TryAgain{page.error->retry_after_us};

    context.log.warn("listing_skipped", {{"prefix", prefix}, {"error", message}});
    co_return ListedPage();
  };
  co_return co_await context.interrupt.retry<ListedPage>(context.sink.random, attempt, kStoreWaitUs);
}

// Cancels an upload once this node's lease on the queue may have expired. A node that is cut off from its
// cluster does not learn that it has lost the lease, but its requests must still end before the queue's next
// owner stops waiting for them. `uploading` holds the object's key, and expires when the upload ends.
Timeouts::Handle cancel_when_overdue(SinkContext& sink, const Lease& lease,
                                     std::weak_ptr<const std::string> uploading) {
  const std::int64_t period_us = lease.refresh_every_us() / 10 * 9;  // a timeout may be a tenth late
  return sink.timeouts.add(period_us, [&sink, &lease, uploading = std::move(uploading)] {
    const auto key = uploading.lock();
    if (!key) return;
    if (lease.overdue()) return sink.store.store().cancel_keys({*key});
    cancel_when_overdue(sink, lease, uploading);
  });
}

}  // namespace

RunStop cannot_read(std::string_view key, std::string_view why) {
  return {QueueState::failed, fmt::format("cannot read {}: {}", key, why)};
}

bool interrupted(const QueueContext& context, const Lease& lease) {
  return lease.lost() || context.interrupt.any();
}

RunStop interruption(const Lease& lease) {
  return lease.lost() ? lost_lease() : RunStop{QueueState::drained, ""};
}

JobResult<TryAgain> retry_of_read(QueueContext& context, Lease& lease, std::string_view what,
                                  const s3::S3Error& error) {
  if (lease.lost()) return lost_lease();
  std::string message = format_error(what, error);
  const bool too_large = error.failure == s3::Failure::body && !error.retriable;
  if (too_large && context.sink.unit.untrusted_endpoint) message += kSizeLimitRemedy;
  context.record_error("get_failed", message);
  if (interrupted(context, lease)) return interruption(lease);
  if (error.retriable || error.failure == s3::Failure::cancelled) return TryAgain{error.retry_after_us};
  return RunStop{QueueState::failed, message};
}

JobResult<TryAgain> retry_of_call(QueueContext& context, const char* event, std::string_view what,
                                  const CallError& error) {
  const std::string message = format_error(what, error);
  context.record_error(event, message);
  if (error.retriable()) return TryAgain{};
  return RunStop{QueueState::failed, message};
}

Task<JobResult<Listed>> each_page(std::function<Task<ListedPage>(std::string after)> fetch, std::string after,
                                  KeysVisitor visit) {
  while (true) {
    const ListedPage page = co_await fetch(after);
    if (!page) co_return std::unexpected(page.error());
    if (!*page) co_return Listed::unavailable;
    const std::vector<std::string>& keys = (*page)->keys;
    if (keys.empty()) co_return Listed::done;

    INVARIANT(keys.back() > after, "a listing after {} has returned to {}", after, keys.back());
    after = keys.back();
    const bool more = co_await visit(keys, after);
    if (!more || !(*page)->truncated) co_return Listed::done;
  }
}

Task<JobResult<Listed>> each_page(QueueContext& context, Lease& lease, std::string prefix, std::string after,
                                  KeysVisitor visit) {
  const auto fetch = [&context, &lease, prefix = std::move(prefix)](std::string from) {
    return list_page(context, lease, prefix, std::move(from));
  };
  return each_page(fetch, std::move(after), std::move(visit));
}

Task<JobResult<std::optional<std::vector<std::string>>>> list_keys(QueueContext& context, Lease& lease,
                                                                   std::string prefix) {
  using Keys = std::optional<std::vector<std::string>>;
  const std::uint64_t bytes_max = download_bytes_max(context.sink.unit, context.sink.node);
  std::vector<std::string> all;
  std::uint64_t bytes = 0;
  const KeysVisitor add = [&](const auto& keys, std::string&) -> Task<bool> {
    for (const std::string& key : keys) bytes += all.emplace_back(key).size();
    co_return bytes <= bytes_max;
  };
  const auto listed = co_await each_page(context, lease, prefix, "", add);

  if (!listed) co_return std::unexpected(listed.error());
  if (bytes > bytes_max)
    co_return std::unexpected(cannot_read(prefix, "the listing exceeds a quarter of QUEEN_S3_MEMORY_MB"));
  co_return *listed == Listed::done ? Keys(std::move(all)) : Keys();
}

Task<JobResult<std::optional<Bytes>>> get_object(QueueContext& context, Lease& lease, const std::string& key,
                                                 std::uint64_t bytes_max) {
  const auto request = [&context, key, bytes_max] { return context.sink.store.get(key, bytes_max); };
  return read_with_retries<std::optional<Bytes>>(context, lease, "get " + key, request);
}

Task<JobResult<std::optional<std::uint64_t>>> head_object(QueueContext& context, Lease& lease,
                                                          const std::string& key, Interruptible at_once) {
  const auto request = [&context, key] { return context.sink.store.head(key); };
  return read_with_retries<std::optional<std::uint64_t>>(context, lease, "head " + key, request, at_once);
}

Task<JobResult<std::optional<Bytes>>> get_object_range(QueueContext& context, Lease& lease,
                                                       const std::string& key, s3::ByteRange range) {
  const auto request = [&context, key, range] { return context.sink.store.get_range(key, range); };
  return read_with_retries<std::optional<Bytes>>(context, lease, "get " + key, request);
}

Task<JobResult<s3::RemoveDone>> remove_object(QueueContext& context, Lease& lease, const std::string& key) {
  const auto request = [&context, key] { return context.sink.store.remove(key); };
  return read_with_retries<s3::RemoveDone>(context, lease, "delete " + key, request);
}

Task<JobResult<void>> put_object(QueueContext& context, Lease& lease, std::string key,
                                 std::shared_ptr<const Bytes> body, std::string content_type,
                                 IfExists if_exists) {
  const auto attempt = [&]() -> Attempt<JobResult<void>> {
    while (true) {
      if (lease.lost()) co_return lost_lease();
      if (context.mirroring != nullptr && context.interrupt.any()) co_return RunStop{QueueState::drained, ""};
      // The next node to own the queue waits only for PUTs that began while this node's lease was valid. So a
      // lease that may have expired is refreshed before the PUT is sent.
      if (!lease.overdue()) break;
      const auto refreshed = co_await lease.refresh();
      if (!refreshed) co_await context.interrupt.pause(kStoreWaitUs, kStoreWaitUs);
    }

    s3::PutOptions options;
    options.content_type = content_type;
    options.if_absent = if_exists != IfExists::overwrite;
    if (context.sink.node.crash_at == CrashPoint::mid_upload)
      options.between_parts = [crash = context.sink.crash] { crash(CrashPoint::mid_upload); };
    const auto uploading = std::make_shared<const std::string>(key);
    const Timeouts::Handle watch = cancel_when_overdue(context.sink, lease, uploading);
    auto put = co_await context.sink.store.put(key, body, std::move(options));
    watch.cancel();
    if (put.ok()) co_return JobResult<void>();
    if (lease.lost()) co_return lost_lease();

    const s3::S3Error error = *put.error;
    if (error.key_exists() && if_exists == IfExists::end_run)
      co_return RunStop{QueueState::fenced, fmt::format("an earlier attempt has written {}", key)};
    if (error.key_exists() && if_exists == IfExists::overwrite_as_owner) {
      const auto refreshed = co_await lease.refresh();
      if (!refreshed) co_return TryAgain{};
      co_return co_await put_object(context, lease, key, body, content_type);
    }

    const std::string message = format_error("put " + key, error);
    context.record_error("put_failed", message);
    if (!error.retriable && error.failure != s3::Failure::cancelled)
      co_return RunStop{QueueState::failed, message};
    co_return TryAgain{error.retry_after_us};
  };
  co_return co_await context.interrupt.retry<JobResult<void>>(context.sink.random, attempt, kStoreWaitUs,
                                                              kStoreWaitUs);
}

}  // namespace queen::sink
