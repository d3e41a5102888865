// Fuzzes the decoders of snapshot messages and of snapshot.pending. The checksum rejects most mutations, so
// each input is also tried with a correct one appended.
#include <cstddef>
#include <cstdint>
#include <filesystem>

#include "base/hash.h"
#include "base/invariant.h"
#include "replica/raft/snapshot/snapshot_format.h"

namespace {

using namespace queen::replica;

void check_path(const std::string& text) {
  const std::filesystem::path path(text);
  INVARIANT(path.lexically_normal().string() == text, "{} is not a normal path", text);
  INVARIANT(*path.begin() == "store" || *path.begin() == "qlog", "{} is outside the snapshot", text);
}

void decode(queen::BytesView bytes) {
  if (const auto staged = decode_staged_snapshot(bytes))
    INVARIANT(encode_staged_snapshot(*staged) == bytes, "snapshot.pending has two encodings");
  const auto message = decode_snapshot_message(bytes);
  if (!message) return;
  INVARIANT(encode_snapshot_message(*message) == bytes, "a message has two encodings");
  if (const auto* chunk = std::get_if<Chunk>(&message->body))
    for (const FilePiece& piece : chunk->pieces) check_path(piece.path);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  queen::Bytes bytes(reinterpret_cast<const char*>(data), size);
  decode(bytes);
  queen::append_le(bytes, queen::xxh3_64(bytes));
  decode(bytes);
  return 0;
}
