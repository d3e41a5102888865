#include "replica/raft/snapshot/snapshot_format.h"

#include <fmt/format.h>

#include <optional>

#include "base/hash.h"
#include "base/strings.h"
#include "base/text.h"
#include "wire/binary.h"

namespace queen::replica {
namespace {

constexpr std::uint8_t kSnapshotMessageVersion = 1;
constexpr BytesView kStagedSnapshotMagic{"QNSNAP1\0", 8};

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
  return !name.empty() && name.front() != '.' && is_alphanumeric_or(name, "._-");
}

struct SnapshotFormat {
  static void layout(auto& io, wire::Is<FilePiece> auto& piece) {
    io.template sized<std::uint16_t>(piece.path);
    io(piece.offset, piece.bytes);
  }
  static void layout(auto& io, wire::Is<Chunk> auto& chunk) {
    io(chunk.last);
    io.template sized<std::uint16_t>(chunk.pieces);
  }
  static void write(auto& out, const ChunkFailure& failure) {
    out(failure.released);
    out.template sized<std::uint16_t>(failure.text.substr(0, kFailureTextBytesMax));
  }
  static void read(auto& in, ChunkFailure& failure) {
    in(failure.released);
    in.template sized<std::uint16_t>(failure.text);
    in.require(failure.text.size() <= kFailureTextBytesMax);
  }
  // On the wire, the type of the message's body is encoded as its index in the variant plus 1.
  template <wire::Is<SnapshotMessage> Message>
  static void layout(auto& io, Message& message) {
    auto kind = static_cast<std::uint8_t>(message.body.index() + 1);
    io.constant(kSnapshotMessageVersion);
    io(message.snapshot_id, message.chunk_number, kind);
    if constexpr (!std::is_const_v<Message>) {
      if (kind == 2) message.body = Chunk{};
      if (kind == 3) message.body = ChunkFailure{};
    }
    io.require(kind == message.body.index() + 1);
    std::visit(io, message.body);
  }
};

Status check_chunk(const Chunk& chunk) {
  if (const std::size_t count = chunk.pieces.size(); count == 0 || count > kChunkPiecesMax)
    return invalid_snapshot_message(fmt::format("{} pieces, expected 1 to {}", count, kChunkPiecesMax));
  std::size_t total_bytes = 0;
  for (const FilePiece& piece : chunk.pieces) {
    if (!is_snapshot_path(piece.path))
      return invalid_snapshot_message(
          fmt::format("\"{}\" is not a path under store/ or qlog/",
                      to_valid_utf8(piece.path.substr(0, kSnapshotPathBytesMax))));
    total_bytes += piece.bytes.size();
  }
  if (total_bytes <= kChunkBytesMax) return {};
  return invalid_snapshot_message(fmt::format("a chunk exceeds {} bytes", kChunkBytesMax));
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
  return with_trailing_checksum(wire::to_binary<SnapshotFormat>(message));
}

Result<SnapshotMessage> decode_snapshot_message(BytesView bytes) {
  const auto covered = without_trailing_checksum(bytes);
  if (!covered) return invalid_snapshot_message("checksum does not match");
  SnapshotMessage message;
  if (!wire::read_binary<SnapshotFormat>(*covered, message))
    return invalid_snapshot_message("it is malformed or needs a newer build");
  if (const auto* chunk = std::get_if<Chunk>(&message.body))
    if (Status valid = check_chunk(*chunk); !valid) return std::move(valid).error();
  return message;
}

Bytes encode_staged_snapshot(const StagedSnapshot& staged) {
  return with_trailing_checksum(Bytes(kStagedSnapshotMagic) + wire::to_binary(staged));
}

Result<StagedSnapshot> decode_staged_snapshot(BytesView bytes) {
  const auto covered = without_trailing_checksum(bytes);
  if (!covered) return Error{Errc::corrupt, "checksum does not match"};
  if (!covered->starts_with(kStagedSnapshotMagic)) return Error{Errc::corrupt, "unknown format version"};
  StagedSnapshot staged;
  if (!wire::read_binary(covered->substr(kStagedSnapshotMagic.size()), staged))
    return Error{Errc::corrupt, "wrong length"};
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
