// The payload of a large append, compressed in sections, so that a few of its messages can be read without
// the rest. See "Sections" in docs/formats/qlog.md. Does no I/O.
//
//   0        4           8       12
//   | "QSEC" | raw bytes | count | an entry for each section | u64 check | section | section | ...
//
//   entry: | u32 messages | u32 raw bytes | u32 stored bytes | u64 check |
//
// The table and each section have a checksum of their own, because a partial read cannot verify the record's.
#pragma once

#include <span>
#include <vector>

#include "qlog/format/compressor_pool.h"
#include "qlog/format/record.h"

namespace queen::qlog {

// A section ends with the message that brings it to this size.
inline constexpr std::size_t kSectionBytes = 64 << 10;
inline constexpr std::size_t kSectionHeadBytes = 12;

// Consecutive messages of a record.
struct Section {
  std::uint32_t first = 0, messages = 0;
  std::uint32_t position = 0;  // of its stored bytes in the payload
  std::uint32_t stored_bytes = 0, raw_bytes = 0;
  std::uint64_t check = 0;

  bool compressed() const { return stored_bytes != raw_bytes; }
  std::uint32_t end_position() const { return position + stored_bytes; }
};

// Returns whether the messages that end at `frame_ends` are enough to be worth a table.
bool needs_sections(std::span<const std::uint32_t> frame_ends);
// Like PayloadCompressor::compress_into(). Requires needs_sections().
std::optional<std::size_t> compress_sections(std::span<char> out, BytesView frames,
                                             std::span<const std::uint32_t> frame_ends,
                                             CompressorPool& compressors, int level);

struct SectionHead {
  std::uint32_t raw_bytes = 0;
  std::uint64_t table_bytes = 0;  // from the start of the payload
};
// Decodes the start of a compressed payload, without verifying it. Returns nullopt if it has no sections.
std::optional<SectionHead> section_head(BytesView payload);

// Decodes the table at the start of `payload`, which may lack the sections. The record has `messages`, and
// its whole payload `payload_bytes`. Errors: corrupt.
Result<std::vector<Section>> decode_section_table(BytesView payload, std::uint32_t messages,
                                                  std::size_t payload_bytes);
// Returns the sections that have any of the messages `wanted`.
std::span<const Section> sections_with(std::span<const Section> table, const MessageRange& wanted);
// Replaces `out` with the messages `wanted` of consecutive `sections`, whose bytes are `stored`. Errors:
// corrupt.
Status decode_sections(std::span<const Section> sections, BytesView stored, const MessageRange& wanted,
                       DecodedMessages& out);

}  // namespace queen::qlog
