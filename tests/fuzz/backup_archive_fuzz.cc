// Fuzzes the reader of backup archives, and the decoder of their manifests alone.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "cli/backup/archive_reader.h"

namespace {

using namespace queen;

// Checks what a restore relies on: safe paths, and no more bytes than the manifest announced.
class CheckingVisitor final : public cli::ArchiveVisitor {
 public:
  Status on_manifest(const broker::BackupManifest& manifest) override {
    const std::string text = broker::encode_backup_manifest(manifest);
    const auto again = broker::decode_backup_manifest(text);
    INVARIANT(again && broker::encode_backup_manifest(*again) == text, "the manifest does not round-trip");
    for (const broker::GroupSnapshot& group : manifest.groups)
      for (const replica::SnapshotFile& file : group.files)
        INVARIANT(replica::is_snapshot_path(file.path), "{} is outside the snapshot", file.path);
    groups_ = manifest.end_group();
    bytes_left = manifest.bytes();
    return {};
  }
  Status on_piece(std::size_t group, replica::FilePiece piece) override {
    INVARIANT(group < groups_ && replica::is_snapshot_path(piece.path), "{} is not listed", piece.path);
    INVARIANT(piece.bytes.size() <= bytes_left, "{} exceeds the manifest", piece.path);
    bytes_left -= piece.bytes.size();
    return {};
  }

  std::uint64_t bytes_left = 0;

 private:
  std::size_t groups_ = 0;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  BytesView rest(reinterpret_cast<const char*>(data), size);
  CheckingVisitor visitor;
  if (const auto manifest = broker::decode_backup_manifest(rest))
    ignore(visitor.on_manifest(*manifest), "it cannot fail");

  const std::size_t read_bytes_max = 1 + size % 1021;  // like a pipe, it ignores the blocks of the archive
  const auto source = [&](std::span<char> into) {
    const std::size_t copied = rest.copy(into.data(), std::min(into.size(), read_bytes_max));
    rest.remove_prefix(copied);
    return Result<std::size_t>(copied);
  };
  if (cli::read_archive(source, visitor))
    INVARIANT(visitor.bytes_left == 0 && rest.empty(), "an incomplete archive was accepted");
  return 0;
}
