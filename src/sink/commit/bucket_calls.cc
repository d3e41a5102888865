#include "sink/commit/bucket_calls.h"

#include <algorithm>
#include <utility>

namespace queen::sink {
namespace {

// Minimum delay between requests for the same key, even while draining.
constexpr std::int64_t kStoreWaitUs = kSecondUs;
constexpr int kKeysPerPage = 1000;

template <class T, class Request>
Task<tl::expected<T, RunStop>> read_with_retries(QueueContext& context, Lease& lease, std::string what,
                                                 Request request) {
  Backoff backoff;
  while (!lease.lost()) {
    s3::Outcome<T> outcome = co_await request();
    if (outcome.ok()) co_return std::move(*outcome.value);
    auto stop = co_await wait_to_retry(context, lease, backoff, what, *outcome.error);
    if (stop) co_return tl::unexpected(std::move(*stop));
  }
  co_return tl::unexpected(lost_lease());
}

}  // namespace

RunStop cannot_read(std::string_view key, std::string_view why) {
  return {QueueState::failed, fmt::format("cannot read {}: {}", key, why)};
}

Task<std::optional<RunStop>> wait_to_retry(QueueContext& context, Lease& lease, Backoff& backoff,
                                           std::string what, s3::S3Error error) {
  if (lease.lost()) co_return lost_lease();
  std::string message = format_error(what, error);
  const bool too_large = error.failure == s3::Failure::body && !error.retriable;
  if (too_large && context.sink.unit.untrusted_endpoint) message += kSizeLimitRemedy;
  context.record_error("get_failed", message);
  if (context.interrupt.any()) co_return RunStop{QueueState::drained, ""};
  if (!error.retriable && error.failure != s3::Failure::cancelled)
    co_return RunStop{QueueState::failed, message};
  const std::int64_t wait = backoff.next_us(context.sink.random, error.retry_after_us);
  co_await context.interrupt.pause(std::max(kSecondUs, wait));
  co_return std::nullopt;
}

Task<tl::expected<std::vector<std::string>, RunStop>> list_keys(QueueContext& context, Lease& lease,
                                                                std::string prefix) {
  std::vector<std::string> keys;
  std::uint64_t key_bytes = 0;
  std::string after;
  Backoff backoff;
  while (!lease.lost()) {
    auto page = co_await context.sink.store.list(prefix, after, kKeysPerPage);
    if (!page.ok()) {
      auto stop = co_await wait_to_retry(context, lease, backoff, "list " + prefix, *page.error);
      if (stop) co_return tl::unexpected(std::move(*stop));
      continue;
    }
    const s3::Listing& listing = *page.value;
    for (const std::string& key : listing.keys) key_bytes += key.size();
    if (key_bytes > download_bytes_max(context.sink.unit, context.sink.node))
      co_return tl::unexpected(cannot_read(prefix, "the listing exceeds a quarter of QUEEN_S3_MEMORY_MB"));
    keys.insert(keys.end(), listing.keys.begin(), listing.keys.end());
    if (!listing.truncated && !listing.stuck) co_return keys;
    if (listing.stuck || listing.keys.empty() || keys.back() <= after)
      co_return tl::unexpected(cannot_read(prefix, "the listing does not advance"));
    after = keys.back();
  }
  co_return tl::unexpected(lost_lease());
}

Task<tl::expected<std::optional<Bytes>, RunStop>> get_object(QueueContext& context, Lease& lease,
                                                             const std::string& key,
                                                             std::uint64_t bytes_max) {
  const auto request = [&context, key, bytes_max] { return context.sink.store.get(key, bytes_max); };
  return read_with_retries<std::optional<Bytes>>(context, lease, "get " + key, request);
}

Task<tl::expected<std::optional<std::uint64_t>, RunStop>> head_object(QueueContext& context, Lease& lease,
                                                                      const std::string& key) {
  const auto request = [&context, key] { return context.sink.store.head(key); };
  return read_with_retries<std::optional<std::uint64_t>>(context, lease, "head " + key, request);
}

Task<std::optional<RunStop>> put_object(QueueContext& context, Lease& lease, std::string key,
                                        std::shared_ptr<const Bytes> body, std::string content_type) {
  Backoff backoff;
  while (true) {
    if (lease.lost()) co_return lost_lease();
    // The next owner waits only for requests that began while the lease was valid.
    if (lease.overdue()) {
      const auto refreshed = co_await lease.refresh();
      if (!refreshed) co_await context.interrupt.pause(kStoreWaitUs, kStoreWaitUs);
      continue;
    }
    s3::PutOptions options;
    options.content_type = content_type;
    if (context.sink.node.crash_at == CrashPoint::mid_upload)
      options.between_parts = [crash = context.sink.crash] { crash(CrashPoint::mid_upload); };
    auto put = co_await context.sink.store.put(key, body, std::move(options));
    if (put.ok()) co_return std::nullopt;
    if (lease.lost()) co_return lost_lease();
    const s3::S3Error error = *put.error;
    const std::string message = format_error("put " + key, error);
    context.record_error("put_failed", message);
    if (!error.retriable && error.failure != s3::Failure::cancelled)
      co_return RunStop{QueueState::failed, message};
    const std::int64_t wait =
        std::max(kStoreWaitUs, backoff.next_us(context.sink.random, error.retry_after_us));
    co_await context.interrupt.pause(wait, kStoreWaitUs);
  }
}

}  // namespace queen::sink
