#include "replica/raft/snapshot/snapshot_format.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/hash.h"
#include "base/text.h"

namespace queen::replica {
namespace {

constexpr std::uint8_t kSnapshotMessageVersion = 1;
constexpr BytesView kStagedSnapshotMagic{"QNSNAP1\0", 8};

enum class SnapshotMessageKind : std::uint8_t { request = 1, chunk = 2, failure = 3 };

Bytes with_trailing_checksum(Bytes bytes) {
  append_le(bytes, xxh3_64(bytes));
  return bytes;
}

// Returns nullopt if the checksum does not match.
std::optional<BytesView> without_trailing_checksum(BytesView bytes) {
  if (bytes.size() < sizeof(std::uint64_t)) return std::nullopt;
  const BytesView covered = bytes.substr(0, bytes.size() - sizeof(std::uint64_t));
  if (xxh3_64(covered) != load_le<std::uint64_t>(bytes.data() + covered.size())) return std::nullopt;
  return covered;
}

Error invalid_snapshot_message(std::string_view cause) {
  return {Errc::invalid, fmt::format("invalid snapshot message: {}", cause)};
}

bool is_snapshot_file_name(std::string_view name) {
  const auto allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' ||
           c == '_' || c == '-';
  };
  return !name.empty() && name.front() != '.' && std::ranges::all_of(name, allowed);
}

void append_message_body(Bytes& to, const ChunkRequest& /*request*/) {
  append_le(to, static_cast<std::uint8_t>(SnapshotMessageKind::request));
}

void append_message_body(Bytes& to, const Chunk& chunk) {
  append_le(to, static_cast<std::uint8_t>(SnapshotMessageKind::chunk));
  append_le(to, static_cast<std::uint8_t>(chunk.last));
  append_le(to, static_cast<std::uint16_t>(chunk.pieces.size()));
  for (const FilePiece& piece : chunk.pieces) {
    append_sized16(to, piece.path);
    append_le(to, piece.offset);
    append_sized32(to, piece.bytes);
  }
}

void append_message_body(Bytes& to, const ChunkFailure& failure) {
  append_le(to, static_cast<std::uint8_t>(SnapshotMessageKind::failure));
  append_le(to, static_cast<std::uint8_t>(failure.released));
  append_sized16(to, BytesView(failure.text).substr(0, kFailureTextBytesMax));
}

Status decode_chunk_body(ByteReader& reader, Chunk& chunk) {
  chunk.last = reader.boolean();
  const std::size_t count = reader.le<std::uint16_t>();
  if (count == 0 || count > kChunkPiecesMax)
    return invalid_snapshot_message(fmt::format("{} pieces, expected 1 to {}", count, kChunkPiecesMax));
  std::size_t total_bytes = 0;
  while (chunk.pieces.size() < count) {
    const BytesView path = reader.sized16();
    const auto offset = reader.le<std::uint64_t>();
    const BytesView bytes = reader.sized32();
    if (!reader.ok()) return invalid_snapshot_message("malformed piece");
    if (!is_snapshot_path(path))
      return invalid_snapshot_message(fmt::format("\"{}\" is not a path under store/ or qlog/",
                                                  to_valid_utf8(path.substr(0, kSnapshotPathBytesMax))));
    total_bytes += bytes.size();
    if (total_bytes > kChunkBytesMax)
      return invalid_snapshot_message(fmt::format("a chunk exceeds {} bytes", kChunkBytesMax));
    chunk.pieces.push_back({std::string(path), offset, Bytes(bytes)});
  }
  return {};
}

Status decode_failure_body(ByteReader& reader, ChunkFailure& failure) {
  failure.released = reader.boolean();
  failure.text = reader.sized16();
  if (failure.text.size() <= kFailureTextBytesMax) return {};
  return invalid_snapshot_message(fmt::format("a failure text exceeds {} bytes", kFailureTextBytesMax));
}

Status decode_message_body(ByteReader& reader, SnapshotMessage& message) {
  const auto kind = reader.le<std::uint8_t>();
  switch (static_cast<SnapshotMessageKind>(kind)) {
    case SnapshotMessageKind::request:
      return {};
    case SnapshotMessageKind::chunk:
      return decode_chunk_body(reader, message.body.emplace<Chunk>());
    case SnapshotMessageKind::failure:
      return decode_failure_body(reader, message.body.emplace<ChunkFailure>());
  }
  return invalid_snapshot_message(fmt::format("unknown kind {}", kind));
}

}  // namespace

bool is_snapshot_path(std::string_view path) {
  if (path.size() > kSnapshotPathBytesMax) return false;
  if (!path.starts_with("store/") && !path.starts_with("qlog/")) return false;
  path.remove_prefix(path.find('/') + 1);
  const std::size_t slash = path.find('/');
  if (slash == std::string_view::npos) return is_snapshot_file_name(path);
  return is_snapshot_file_name(path.substr(0, slash)) && is_snapshot_file_name(path.substr(slash + 1));
}

Bytes encode_snapshot_message(const SnapshotMessage& message) {
  Bytes bytes;
  append_le(bytes, kSnapshotMessageVersion);
  append_le(bytes, message.snapshot_id);
  append_le(bytes, message.chunk_number);
  std::visit([&bytes](const auto& body) { append_message_body(bytes, body); }, message.body);
  return with_trailing_checksum(std::move(bytes));
}

Result<SnapshotMessage> decode_snapshot_message(BytesView bytes) {
  const auto covered = without_trailing_checksum(bytes);
  if (!covered) return invalid_snapshot_message("checksum does not match");
  ByteReader reader(*covered);
  if (const auto version = reader.le<std::uint8_t>(); version != kSnapshotMessageVersion)
    return invalid_snapshot_message(fmt::format("version {}, expected {}", version, kSnapshotMessageVersion));
  SnapshotMessage message;
  message.snapshot_id = reader.le<std::uint64_t>();
  message.chunk_number = reader.le<std::uint64_t>();
  if (auto decoded = decode_message_body(reader, message); !decoded) return std::move(decoded).error();
  if (!reader.done()) return invalid_snapshot_message("malformed, or followed by extra bytes");
  return message;
}

Bytes encode_staged_snapshot(const StagedSnapshot& staged) {
  Bytes bytes(kStagedSnapshotMagic);
  for (const std::uint64_t field :
       {staged.staging_id, staged.index.value, staged.term, staged.files, staged.bytes})
    append_le(bytes, field);
  return with_trailing_checksum(std::move(bytes));
}

Result<StagedSnapshot> decode_staged_snapshot(BytesView bytes) {
  const auto covered = without_trailing_checksum(bytes);
  if (!covered) return Error{Errc::corrupt, "checksum does not match"};
  ByteReader reader(*covered);
  if (reader.take(kStagedSnapshotMagic.size()) != kStagedSnapshotMagic)
    return Error{Errc::corrupt, "unknown format version"};
  StagedSnapshot staged;
  for (std::uint64_t* field :
       {&staged.staging_id, &staged.index.value, &staged.term, &staged.files, &staged.bytes})
    *field = reader.le<std::uint64_t>();
  if (!reader.done()) return Error{Errc::corrupt, "wrong length"};
  return staged;
}

std::string pending_snapshot_path(const std::string& directory) {
  return directory + "/snapshot.pending";
}

std::string snapshots_directory(const std::string& directory) {
  return directory + "/snapshots";
}

std::string outgoing_directory(const std::string& directory, std::uint64_t snapshot_id) {
  return fmt::format("{}/send-{:016x}", snapshots_directory(directory), snapshot_id);
}

std::string staging_directory(const std::string& directory, std::uint64_t staging_id) {
  return fmt::format("{}/recv-{:016x}", snapshots_directory(directory), staging_id);
}

}  // namespace queen::replica
