// Compresses payload sections with zstd. See "Compression" in docs/formats/qlog.md.
#include <fmt/format.h>
#include <zstd.h>

#include <algorithm>
#include <memory>

#include "base/invariant.h"
#include "qlog/format/sections.h"
#include "qlog/format/stored_batch.h"

namespace queen::qlog {
namespace {

// Each thread keeps a context, because creating one costs more than decompressing a payload.
ZSTD_DCtx* decompressor() {
  using Context = std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)>;
  static thread_local const Context context(ZSTD_createDCtx(), &ZSTD_freeDCtx);
  INVARIANT(context != nullptr, "no memory for a zstd context");
  return context.get();
}

}  // namespace

PayloadCompressor::PayloadCompressor() : context_(ZSTD_createCCtx()) {
  INVARIANT(context_ != nullptr, "no memory for a zstd context");
}

PayloadCompressor::~PayloadCompressor() {
  ZSTD_freeCCtx(context_);
}

std::optional<std::size_t> PayloadCompressor::compress_into(std::span<char> out, BytesView raw, int level) {
  if (!attempts(raw, level)) return std::nullopt;
  // zstd gets 90% of the input's size, so it fails if compression would save less than 10%.
  const std::size_t room = std::min(out.size(), stored_bytes_max(raw.size()));
  const std::size_t size = ZSTD_compressCCtx(context_, out.data(), room, raw.data(), raw.size(), level);
  if (ZSTD_isError(size) != 0) return std::nullopt;
  return size;
}

std::optional<Bytes> PayloadCompressor::compress(BytesView raw, int level) {
  if (!attempts(raw, level)) return std::nullopt;
  const auto out = std::make_unique_for_overwrite<char[]>(raw.size());
  const auto size = compress_into({out.get(), raw.size()}, raw, level);
  if (!size) return std::nullopt;
  return Bytes(out.get(), *size);
}

Result<std::uint64_t> decompressed_size(BytesView stored) {
  if (const auto head = section_head(stored)) return std::uint64_t{head->raw_bytes};
  const auto size = ZSTD_getFrameContentSize(stored.data(), stored.size());
  if (size == ZSTD_CONTENTSIZE_ERROR) return Error{Errc::corrupt, "payload is not a zstd frame"};
  if (size == ZSTD_CONTENTSIZE_UNKNOWN) return Error{Errc::corrupt, "zstd frame without a content size"};
  if (size > kRecordBytesMax)
    return Error{Errc::corrupt, fmt::format("zstd content size {} is above {}", size, kRecordBytesMax)};
  return std::uint64_t{size};
}

Result<std::uint64_t> raw_payload_bytes(const Record& record) {
  if (record.batch) {
    const auto stored = read_stored_batch(record.payload());
    if (!stored) return stored.error();
    return std::uint64_t{stored->raw_bytes};
  }
  if (!record.compressed) return std::uint64_t{record.payload().size()};
  return decompressed_size(record.payload());
}

Result<Bytes> decompress_payload(BytesView stored) {
  const auto size = decompressed_size(stored);
  if (!size) return size.error();
  Bytes raw(*size, '\0');
  if (Status status = decompress_payload(stored, raw); !status) return status.error();
  return raw;
}

Status decompress_payload(BytesView stored, std::span<char> raw) {
  if (ZSTD_findFrameCompressedSize(stored.data(), stored.size()) != stored.size())
    return Error{Errc::corrupt, "payload is not exactly one zstd frame"};
  const std::size_t got =
      ZSTD_decompressDCtx(decompressor(), raw.data(), raw.size(), stored.data(), stored.size());
  if (ZSTD_isError(got) != 0 || got != raw.size()) return Error{Errc::corrupt, "zstd frame is damaged"};
  return {};
}

}  // namespace queen::qlog
