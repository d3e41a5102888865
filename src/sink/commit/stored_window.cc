#include "sink/commit/stored_window.h"

#include <algorithm>
#include <utility>

#include "lake/record_reader.h"
#include "s3/digests.h"
#include "sink/format/object_builder.h"

namespace queen::sink {
namespace {

constexpr std::uint64_t kStoredObjectBytesMax = 16ULL << 30;
constexpr int kKeysPerPage = 1000;

RunStop fenced_stop() {
  return {QueueState::fenced, "the lease was lost"};
}

tl::unexpected<RunStop> cannot_read(std::string_view key, std::string_view why) {
  return tl::unexpected(RunStop{QueueState::failed, fmt::format("cannot read {}: {}", key, why)});
}

Result<StoredObject> decode_object(const std::string& key, const Bytes& body, Layout layout) {
  auto reader = lake::open_object(key, body);
  if (!reader) return std::move(reader).error();
  StoredObject out;
  while (true) {
    auto next = (*reader)->next();
    if (!next) return std::move(next).error();
    if (!*next) break;
    const lake::ReadRecord& record = **next;
    append_offset(out.offsets, record.partition, record.offset, record.ts);
    out.min_ts = std::min(out.min_ts.value_or(record.ts), record.ts);
    out.max_ts = std::max(out.max_ts.value_or(record.ts), record.ts);
  }
  out.entry = {key, body.size(), count_of(out.offsets), s3::sha256_hex(body), std::nullopt};
  if (layout == Layout::merged) return out;
  if (out.offsets.empty()) return Error{Errc::corrupt, "the object has no records"};
  out.entry.run =
      PartitionRun{out.offsets.front().partition, out.offsets.front().from, out.offsets.back().to};
  return out;
}

Task<tl::expected<Bytes, RunStop>> download(QueueContext& context, Lease& lease, std::string key,
                                            std::uint64_t bytes_max) {
  Backoff backoff;
  while (!lease.lost()) {
    auto object = co_await context.sink.store.get(key, bytes_max);
    if (object.ok() && !*object.value) co_return cannot_read(key, "no such key");
    if (object.ok()) co_return std::move(**object.value);
    auto stop = co_await wait_to_retry(context, lease, backoff, "get " + key, *object.error);
    if (stop) co_return tl::unexpected(std::move(*stop));
  }
  co_return tl::unexpected(fenced_stop());
}

}  // namespace

Task<std::optional<RunStop>> wait_to_retry(QueueContext& context, Lease& lease, Backoff& backoff,
                                           std::string what, s3::S3Error error) {
  if (lease.lost()) co_return fenced_stop();
  const std::string message = format_error(what, error);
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
      co_return cannot_read(prefix, "the listing exceeds a quarter of QUEEN_S3_MEMORY_MB");
    keys.insert(keys.end(), listing.keys.begin(), listing.keys.end());
    if (!listing.truncated && !listing.stuck) co_return keys;
    if (listing.stuck || listing.keys.empty() || keys.back() <= after)
      co_return cannot_read(prefix, "the listing does not advance");
    after = keys.back();
  }
  co_return tl::unexpected(fenced_stop());
}

Task<tl::expected<StoredObject, RunStop>> read_object(QueueContext& context, Lease& lease, std::string key,
                                                      Layout layout) {
  auto body = co_await download(context, lease, key, kStoredObjectBytesMax);
  if (!body) co_return tl::unexpected(std::move(body.error()));
  using Value = Result<StoredObject>;
  auto start = [&](UniqueFunction<void(Value)> done) {
    context.sink.builder().post([key, layout, bytes = std::move(*body), done = std::move(done)]() mutable {
      done(catch_exceptions([&] { return decode_object(key, bytes, layout); }));
    });
  };
  auto awaiter = callback_result<Value>(context.sink.executor, start);
  Value object = co_await awaiter;
  if (!object) co_return cannot_read(key, object.error().what);
  co_return std::move(*object);
}

Task<tl::expected<Manifest, RunStop>> read_manifest(QueueContext& context, Lease& lease, std::string key) {
  auto text = co_await download(context, lease, key, kManifestBytesMax);
  if (!text) co_return tl::unexpected(std::move(text.error()));
  auto manifest = parse_manifest(*text);
  if (!manifest) co_return cannot_read(key, manifest.error().what);
  co_return std::move(*manifest);
}

}  // namespace queen::sink
