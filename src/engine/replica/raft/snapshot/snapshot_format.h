// The messages of a snapshot transfer, and the file snapshot.pending. Bytes: docs/formats/raft.md.
#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "wire/fields.h"

namespace queen::replica {

// The most bytes of file contents in one chunk of a snapshot.
inline constexpr std::size_t kChunkBytesMax = 1 << 20;
inline constexpr std::size_t kChunkPiecesMax = 64;
inline constexpr std::size_t kSnapshotPathBytesMax = 255;
inline constexpr std::size_t kFailureTextBytesMax = 1024;

// Consecutive bytes of one file of a snapshot. An empty file is sent as one piece without bytes.
struct FilePiece {
  std::string path;  // relative to the snapshot's directory; must pass is_snapshot_path()
  std::uint64_t offset = 0;
  Bytes bytes;
  bool operator==(const FilePiece&) const = default;
};

struct ChunkRequest {
  bool operator==(const ChunkRequest&) const = default;
};
BOOST_DESCRIBE_STRUCT(ChunkRequest, (), ())
struct Chunk {
  bool last = false;
  std::vector<FilePiece> pieces;  // the chunk's byte ranges of files; at least 1, at most kChunkPiecesMax
  bool operator==(const Chunk&) const = default;
};
// The response of a snapshot's sender that cannot supply the requested chunk.
struct ChunkFailure {
  bool released = false;  // true: the sender no longer has the snapshot; false: it could not read it
  std::string text;       // the reason for the failure; truncated to kFailureTextBytesMax when encoded
  bool operator==(const ChunkFailure&) const = default;
};

struct SnapshotMessage {
  std::uint64_t snapshot_id = 0;
  std::uint64_t chunk_number = 0;  // the chunks of a snapshot are numbered from 0
  std::variant<ChunkRequest, Chunk, ChunkFailure> body;
  bool operator==(const SnapshotMessage&) const = default;
};

// Returns true if `path` is `store` or `qlog` followed by one or two more path components. Each consists of
// letters, digits, `.`, `_` and `-`, and does not start with a dot.
bool is_snapshot_path(std::string_view path);

Bytes encode_snapshot_message(const SnapshotMessage& message);
// Safe on untrusted input. Errors: invalid (malformed, a wrong checksum, a limit exceeded or a forbidden
// path).
Result<SnapshotMessage> decode_snapshot_message(BytesView bytes);

// A received and verified snapshot.
struct StagedSnapshot {
  std::uint64_t staging_id = 0;  // the number in the name of the directory that holds the snapshot
  EntryIndex index;
  std::uint64_t term = 0;
  std::uint64_t files = 0, bytes = 0;  // the number and the total size of the snapshot's files
  bool operator==(const StagedSnapshot&) const = default;
};
BOOST_DESCRIBE_STRUCT(StagedSnapshot, (), (staging_id, index, term, files, bytes))

Bytes encode_staged_snapshot(const StagedSnapshot& staged);
// Decodes the contents of the file snapshot.pending. Errors: corrupt.
Result<StagedSnapshot> decode_staged_snapshot(BytesView bytes);

// These functions return the paths of the files and directories for snapshots within the data directory
// `directory`.
std::string pending_snapshot_path(const std::string& directory);
std::string snapshots_directory(const std::string& directory);
std::string outgoing_directory(const std::string& directory, std::uint64_t snapshot_id);
std::string staging_directory(const std::string& directory, std::uint64_t staging_id);

}  // namespace queen::replica
