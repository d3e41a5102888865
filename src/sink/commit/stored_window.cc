#include "sink/commit/stored_window.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/message_content.h"
#include "lake/record_reader.h"
#include "s3/digests.h"
#include "sink/format/json_limit.h"
#include "sink/format/object_builder.h"
#include "sink/runtime/on_builder.h"

namespace queen::sink {
namespace {

constexpr std::uint64_t kStoredObjectBytesMax = 16ULL << 30;

// Objects are decoded on threads that all tenants share, so the decoded size is limited too: to four times
// QUEEN_S3_MEMORY_MB, which no window reaches.
constexpr std::uint64_t kDecodedPerMemoryByte = 16;

std::uint64_t range_bytes(std::string_view partition) {
  return sizeof(OffsetRange) + partition.size();
}

Result<StoredObject> decode_object(const std::string& key, const Bytes& body, Layout layout,
                                   std::uint64_t memory_bytes_max) {
  auto reader = lake::open_object(key, body, memory_bytes_max);
  if (!reader) return std::move(reader).error();
  StoredObject out;
  std::uint64_t held_bytes = 0, decoded_bytes = 0;
  while (true) {
    auto next = (*reader)->next();
    if (!next) return std::move(next).error();
    if (!*next) break;
    const lake::ReadRecord& record = **next;
    const std::size_t ranges = out.offsets.size();
    append_offset(out.offsets, record.partition, record.offset, record.ts);
    if (out.offsets.size() > ranges) held_bytes += range_bytes(record.partition);
    decoded_bytes += sizeof(record.offset) + sizeof(record.ts) + record.partition.size() +
                     record.transaction_id.size() + (record.payload ? record.payload->size() : 0);
    if (held_bytes > memory_bytes_max || decoded_bytes / kDecodedPerMemoryByte > memory_bytes_max)
      return Error{Errc::corrupt, fmt::format("its records exceed the size limit{}", kSizeLimitRemedy)};
    if (record.payload && is_extended_payload(*record.payload)) out.message_columns = true;
    out.min_ts = std::min(out.min_ts.value_or(record.ts), record.ts);
    out.max_ts = std::max(out.max_ts.value_or(record.ts), record.ts);
  }
  out.entry = {key, body.size(), count_of(out.offsets), s3::sha256_hex(body), std::nullopt};
  if (key.ends_with(".parquet"))
    if (auto status = add_statistics(out.entry, body); !status) return std::move(status).error();
  if (layout == Layout::merged) return out;
  if (out.offsets.empty()) return Error{Errc::corrupt, "the object has no records"};
  out.entry.run =
      PartitionRun{out.offsets.front().partition, out.offsets.front().from, out.offsets.back().to};
  return out;
}

template <class T>
Task<tl::expected<T, RunStop>> read_document(QueueContext& context, Lease& lease, std::string key,
                                             Result<T> (*parse)(std::string_view, std::string_view)) {
  auto text = co_await get_manifest_text(context, lease, key);
  if (!text) co_return tl::unexpected(std::move(text.error()));
  if (!*text) co_return tl::unexpected(cannot_read(key, "no such key"));
  auto document = parse(key, **text);
  if (!document) co_return tl::unexpected(cannot_read(key, document.error().what));
  co_return std::move(*document);
}

}  // namespace

std::uint64_t decoding_bytes_max(const SinkContext& sink) {
  constexpr std::uint64_t kBytesMin = 16 * kMiB;  // so that ordinary objects stay readable
  return std::max(kBytesMin, download_bytes_max(sink.unit, sink.node));
}

std::uint64_t memory_bytes_of(const OffsetRanges& ranges) {
  std::uint64_t bytes = 0;
  for (const OffsetRange& range : ranges) bytes += range_bytes(range.partition);
  return bytes;
}

Task<tl::expected<StoredObject, RunStop>> read_object(QueueContext& context, Lease& lease, std::string key,
                                                      Layout layout) {
  auto body = co_await get_object(context, lease, key, kStoredObjectBytesMax);
  if (!body) co_return tl::unexpected(std::move(body.error()));
  if (!*body) co_return tl::unexpected(cannot_read(key, "no such key"));
  const std::uint64_t limit = decoding_bytes_max(context.sink);
  const auto decode = [&key, &body, layout, limit] { return decode_object(key, **body, layout, limit); };
  auto object = co_await on_builder(context.sink, decode);
  if (!object) co_return tl::unexpected(cannot_read(key, object.error().what));
  co_return std::move(*object);
}

Task<tl::expected<Manifest, RunStop>> read_manifest(QueueContext& context, Lease& lease, std::string key) {
  return read_document(context, lease, std::move(key), parse_manifest_at);
}

Task<tl::expected<Inventory, RunStop>> read_inventory(QueueContext& context, Lease& lease, std::string key) {
  return read_document(context, lease, std::move(key), parse_inventory);
}

Task<tl::expected<FilePage, RunStop>> read_file_page(QueueContext& context, Lease& lease, std::string key) {
  return read_document(context, lease, std::move(key), parse_page);
}

Task<tl::expected<std::optional<Bytes>, RunStop>> get_manifest_text(QueueContext& context, Lease& lease,
                                                                    std::string key) {
  const std::uint64_t limit = decoding_bytes_max(context.sink);
  auto text = co_await get_object(context, lease, key, std::min(kManifestBytesMax, limit / kJsonCopies));
  const Status fits = text && *text ? check_json_limit(**text, limit) : Status();
  if (!fits) co_return tl::unexpected(cannot_read(key, fits.error().what + std::string(kSizeLimitRemedy)));
  co_return text;
}

}  // namespace queen::sink
