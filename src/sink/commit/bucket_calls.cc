#include "sink/commit/bucket_calls.h"

#include <algorithm>
#include <utility>

namespace queen::sink {
namespace {

// Minimum delay between requests for the same key, even while draining.
constexpr std::int64_t kStoreWaitUs = kSecondUs;
constexpr int kKeysPerPage = 1000;
constexpr std::int64_t kListFailingUs = 15 * kSecondUs;
constexpr int kListRetriesMax = 6;  // for a bucket so slow that every HEAD seems to have been retried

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

Task<tl::expected<std::optional<s3::Listing>, RunStop>> list_page(QueueContext& context, Lease& lease,
                                                                  std::string prefix, std::string after) {
  const std::string any_key = manifest_key(context.path, 1);
  std::int64_t failing_since_us = context.now_us();
  Backoff backoff;
  while (!lease.lost()) {
    auto page = co_await context.sink.store.list(prefix, after, kKeysPerPage);
    if (page.ok()) co_return std::move(page.value);
    if (lease.lost()) break;
    const std::string message = format_error("list", *page.error);
    context.record_error("list_failed", message);
    if (context.interrupt.any()) co_return tl::unexpected(RunStop{QueueState::drained, ""});
    // An outage of the whole bucket is no reason to do without the listing. A HEAD that was retried shows
    // one.
    const std::int64_t sent_us = context.now_us();
    auto head = co_await head_object(context, lease, any_key);
    if (!head) co_return tl::unexpected(std::move(head.error()));
    if (context.now_us() - sent_us >= kStoreWaitUs) failing_since_us = context.now_us();
    if (context.now_us() - failing_since_us >= kListFailingUs || backoff.attempts() == kListRetriesMax) {
      context.log.warn("listing_skipped", {{"prefix", prefix}, {"error", message}});
      co_return std::optional<s3::Listing>();
    }
    const std::int64_t wait = backoff.next_us(context.sink.random, page.error->retry_after_us);
    co_await context.interrupt.pause(std::max(kStoreWaitUs, wait));
  }
  co_return tl::unexpected(lost_lease());
}

Task<tl::expected<std::optional<std::vector<std::string>>, RunStop>> list_keys(QueueContext& context,
                                                                               Lease& lease,
                                                                               std::string prefix) {
  using Keys = std::optional<std::vector<std::string>>;
  std::vector<std::string> keys;
  std::uint64_t key_bytes = 0;
  std::string after;
  while (true) {
    auto page = co_await list_page(context, lease, prefix, after);
    if (!page) co_return tl::unexpected(std::move(page.error()));
    if (!*page) co_return Keys();
    const s3::Listing& listing = **page;
    for (const std::string& key : listing.keys) key_bytes += key.size();
    if (key_bytes > download_bytes_max(context.sink.unit, context.sink.node))
      co_return tl::unexpected(cannot_read(prefix, "the listing exceeds a quarter of QUEEN_S3_MEMORY_MB"));
    keys.insert(keys.end(), listing.keys.begin(), listing.keys.end());
    if (!listing.truncated && !listing.stuck) co_return Keys(std::move(keys));
    if (listing.stuck || listing.keys.empty() || keys.back() <= after) break;
    after = keys.back();
  }
  context.log.warn("listing_skipped", {{"prefix", prefix}, {"error", "the listing does not advance"}});
  co_return Keys();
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

Task<tl::expected<s3::RemoveDone, RunStop>> remove_object(QueueContext& context, Lease& lease,
                                                          const std::string& key) {
  const auto request = [&context, key] { return context.sink.store.remove(key); };
  return read_with_retries<s3::RemoveDone>(context, lease, "delete " + key, request);
}

Task<std::optional<RunStop>> put_object(QueueContext& context, Lease& lease, std::string key,
                                        std::shared_ptr<const Bytes> body, std::string content_type) {
  Backoff backoff;
  while (true) {
    if (lease.lost()) co_return lost_lease();
    if (context.mirroring != nullptr && context.interrupt.any()) co_return RunStop{QueueState::drained, ""};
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
