// Validates the contents of a message record beyond its checksum.
#include <fmt/format.h>

#include "base/hash.h"
#include "qlog/verify/verify.h"

namespace queen::qlog {

Status check_content(const Record& record) {
  BytesView payload = record.payload();
  Result<Bytes> raw;
  if (record.compressed) {
    raw = decompress_payload(payload);
    if (!raw) return raw.error();
    payload = *raw;
  }
  const auto frames = decode_frames(payload, record.count);
  if (!frames) return frames.error();
  for (std::size_t i = 0; i < frames->size(); ++i) {
    const MessageFrame& frame = (*frames)[i];
    if (xxh3_128(frame.transaction_id).view() != record.hashes().substr(i * 16, 16))
      return Error{Errc::corrupt,
                   fmt::format("hash {} of {} does not match its transaction id", i, record.count)};
    // Payloads are compressed before encryption, so an encrypted one cannot be checked without the key.
    if (!frame.payload_zstd || frame.encrypted) continue;
    if (const auto text = decompress_payload(frame.payload); !text)
      return Error{Errc::corrupt, fmt::format("payload {} of {}: {}", i, record.count, text.error().what)};
  }
  return {};
}

}  // namespace queen::qlog
