#include "qlog/format/sections.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/invariant.h"

namespace queen::qlog {
namespace {

constexpr BytesView kSectionsMagic = "QSEC";
constexpr std::size_t kSectionEntryBytes = 20, kTableCheckBytes = 8;

std::uint64_t table_bytes_for(std::uint64_t sections) {
  return kSectionHeadBytes + sections * kSectionEntryBytes + kTableCheckBytes;
}

std::vector<Section> cut_into_sections(std::span<const std::uint32_t> frame_ends) {
  std::vector<Section> sections;
  for (std::uint32_t first = 0, begin = 0; first < frame_ends.size();) {
    const auto rest = frame_ends.subspan(first);
    const auto last = std::ranges::lower_bound(rest.begin(), rest.end() - 1, begin + kSectionBytes);
    const auto messages = static_cast<std::uint32_t>(last - rest.begin() + 1);

    sections.push_back({.first = first, .messages = messages, .raw_bytes = *last - begin});
    first += messages;
    begin = *last;
  }
  return sections;
}

Bytes encode_section_table(std::span<const Section> sections, std::size_t raw_bytes) {
  Bytes table(kSectionsMagic);
  append_le(table, static_cast<std::uint32_t>(raw_bytes));
  append_le(table, static_cast<std::uint32_t>(sections.size()));
  for (const Section& section : sections) {
    append_le(table, section.messages);
    append_le(table, section.raw_bytes);
    append_le(table, section.stored_bytes);
    append_le(table, section.check);
  }
  append_le(table, xxh3_64(table));
  return table;
}

}  // namespace

bool needs_sections(std::span<const std::uint32_t> frame_ends) {
  return frame_ends.size() > 1 && frame_ends.back() >= 2 * kSectionBytes;
}

std::optional<std::size_t> compress_sections(std::span<char> out, BytesView frames,
                                             std::span<const std::uint32_t> frame_ends,
                                             CompressorPool& compressors, int level) {
  if (!PayloadCompressor::attempts(frames, level)) return std::nullopt;
  INVARIANT(needs_sections(frame_ends) && frame_ends.back() == frames.size() && out.size() >= frames.size(),
            "{} messages of {} bytes, with room for {}", frame_ends.size(), frames.size(), out.size());

  std::vector<Section> sections = cut_into_sections(frame_ends);
  out = out.first(PayloadCompressor::stored_bytes_max(frames.size()));
  std::size_t size = table_bytes_for(sections.size());

  ByteReader input(frames);
  for (Section& section : sections) {
    const BytesView raw = input.take(section.raw_bytes);
    const std::span<char> room = out.subspan(size);
    auto stored = compressors.compress_into(room, raw, level);
    if (!stored && raw.size() > room.size()) return std::nullopt;
    if (!stored) stored = raw.copy(room.data(), raw.size());

    section.stored_bytes = static_cast<std::uint32_t>(*stored);
    section.check = xxh3_64(BytesView(room.data(), *stored));
    size += *stored;
  }

  std::ranges::copy(encode_section_table(sections, frames.size()), out.begin());
  return size;
}

std::optional<SectionHead> section_head(BytesView payload) {
  ByteReader in(payload);
  if (in.take(kSectionsMagic.size()) != kSectionsMagic) return std::nullopt;
  const auto raw_bytes = in.le<std::uint32_t>(), sections = in.le<std::uint32_t>();
  if (!in.ok() || raw_bytes > kRecordBytesMax) return std::nullopt;
  return SectionHead{.raw_bytes = raw_bytes, .table_bytes = table_bytes_for(sections)};
}

Result<std::vector<Section>> decode_section_table(BytesView payload, std::uint32_t messages,
                                                  std::size_t payload_bytes) {
  const auto head = section_head(payload);
  if (!head || head->table_bytes > payload.size()) return Error{Errc::corrupt, "the section table is cut"};
  const BytesView table = payload.substr(0, head->table_bytes - kTableCheckBytes);
  if (xxh3_64(table) != load_le<std::uint64_t>(payload.data() + table.size()))
    return Error{Errc::corrupt, "the section table fails its checksum"};

  std::vector<Section> sections;
  sections.reserve(table.size() / kSectionEntryBytes);
  std::uint64_t first = 0, position = head->table_bytes, raw_bytes = 0;
  for (ByteReader in(table.substr(kSectionHeadBytes)); !in.done();) {
    Section& section = sections.emplace_back();
    section.messages = in.le<std::uint32_t>();
    section.raw_bytes = in.le<std::uint32_t>();
    section.stored_bytes = in.le<std::uint32_t>();
    section.check = in.le<std::uint64_t>();

    section.first = static_cast<std::uint32_t>(std::exchange(first, first + section.messages));
    section.position = static_cast<std::uint32_t>(std::exchange(position, position + section.stored_bytes));
    raw_bytes += section.raw_bytes;
  }

  if (first != messages || position != payload_bytes || raw_bytes != head->raw_bytes)
    return Error{Errc::corrupt, "the section table differs from its record"};
  return sections;
}

std::span<const Section> sections_with(std::span<const Section> table, const MessageRange& wanted) {
  const auto begin = std::ranges::partition_point(
      table, [&](const Section& section) { return section.first + section.messages <= wanted.first; });
  const auto end = std::ranges::partition_point(
      begin, table.end(), [&](const Section& section) { return section.first < wanted.end; });
  return {begin, end};
}

Status decode_sections(std::span<const Section> sections, BytesView stored, const MessageRange& wanted,
                       DecodedMessages& out) {
  out.frames.clear();
  const auto frames = std::make_shared<Bytes>();
  out.buffer = frames;
  if (sections.empty()) return {};

  std::size_t raw_bytes = 0;
  for (const Section& section : sections) raw_bytes += section.raw_bytes;
  frames->resize(raw_bytes);

  ByteReader input(stored);
  std::span<char> room(*frames);
  for (const Section& section : sections) {
    const BytesView bytes = input.take(section.stored_bytes);
    if (!input.ok() || xxh3_64(bytes) != section.check)
      return Error{Errc::corrupt, "a section fails its checksum"};

    const std::span<char> raw = room.first(section.raw_bytes);
    room = room.subspan(raw.size());
    if (!section.compressed())
      bytes.copy(raw.data(), raw.size());
    else if (Status decompressed = decompress_payload(bytes, raw); !decompressed)
      return decompressed;
  }

  const std::uint32_t first = sections.front().first;
  const std::uint32_t count = sections.back().first + sections.back().messages - first;
  const MessageRange within{.first = wanted.first - std::min<std::uint64_t>(wanted.first, first),
                            .end = wanted.end - first};
  return decode_frames(*frames, count, within, out.frames);
}

}  // namespace queen::qlog
