#include "cli/backup/archive_writer.h"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>

#include "base/time_units.h"
#include "cli/backup/archive_format.h"

namespace queen::cli {

ArchiveWriter::ArchiveWriter(const broker::BackupManifest& manifest, ByteSink sink)
    : manifest_(manifest), sink_(std::move(sink)), archive_(archive_write_new()) {}

// Otherwise libarchive would pad and end an incomplete archive.
ArchiveWriter::~ArchiveWriter() {
  sink_error_ = Error{Errc::unavailable, "the archive was abandoned"};
  archive_write_free(archive_);
}

Status ArchiveWriter::begin() {
  const auto to_sink = [](archive*, void* data, const void* bytes, std::size_t size) -> la_ssize_t {
    auto& self = *static_cast<ArchiveWriter*>(data);
    if (self.sink_error_) return -1;
    auto written = self.sink_({static_cast<const char*>(bytes), size});
    if (written) return static_cast<la_ssize_t>(size);
    self.sink_error_ = std::move(written).error();
    return -1;
  };
  if (archive_write_set_format_pax_restricted(archive_) != ARCHIVE_OK ||
      archive_write_set_bytes_per_block(archive_, 0) != ARCHIVE_OK ||
      archive_write_open(archive_, this, nullptr, to_sink, nullptr) != ARCHIVE_OK)
    return failure();
  const std::string text = broker::encode_backup_manifest(manifest_);
  Status done = begin_member(std::string(kManifestMember), text.size());
  if (done) done = write_data(text);
  checksums_.end_file(kManifestMember);
  return done;
}

Status ArchiveWriter::write(const replica::FilePiece& piece) {
  const replica::SnapshotFile* file = complete() ? nullptr : &manifest_.groups[group_].files[file_];
  if (file == nullptr || piece.path != file->path || piece.offset != offset_ ||
      piece.bytes.size() > file->bytes - offset_ || (piece.bytes.empty() && file->bytes > 0))
    return Error{Errc::corrupt, fmt::format("{} bytes of {} at offset {} do not follow the manifest",
                                            piece.bytes.size(), piece.path, piece.offset)};
  const std::string name = member_name(group_, file->path);
  if (offset_ == 0) {
    if (auto begun = begin_member(name, file->bytes); !begun) return begun;
  }
  if (auto written = write_data(piece.bytes); !written) return written;
  offset_ += piece.bytes.size();
  return offset_ < file->bytes ? Status() : end_file(name);
}

Status ArchiveWriter::end_file(const std::string& name) {
  checksums_.end_file(name);
  offset_ = 0;
  if (++file_ < manifest_.groups[group_].files.size()) return {};
  file_ = 0;
  ++group_;
  if (!complete()) return {};
  Status done = begin_member(std::string(kChecksumsMember), checksums_.text().size());
  if (done) done = write_data(checksums_.text());
  if (done && (archive_write_close(archive_) != ARCHIVE_OK || sink_error_)) return failure();
  return done;
}

Status ArchiveWriter::begin_member(const std::string& name, std::uint64_t bytes) {
  const std::unique_ptr<archive_entry, void (*)(archive_entry*)> entry(archive_entry_new(),
                                                                       archive_entry_free);
  archive_entry_set_pathname(entry.get(), name.c_str());
  archive_entry_set_filetype(entry.get(), AE_IFREG);
  archive_entry_set_perm(entry.get(), 0600);
  archive_entry_set_size(entry.get(), static_cast<la_int64_t>(bytes));
  archive_entry_set_mtime(entry.get(), manifest_.started_us / kSecondUs, 0);
  return archive_write_header(archive_, entry.get()) == ARCHIVE_OK ? Status() : failure();
}

Status ArchiveWriter::write_data(BytesView bytes) {
  checksums_.update(bytes);
  const la_ssize_t written = archive_write_data(archive_, bytes.data(), bytes.size());
  return written == static_cast<la_ssize_t>(bytes.size()) ? Status() : failure();
}

Error ArchiveWriter::failure() const {
  if (sink_error_) return *sink_error_;
  const char* text = archive_error_string(archive_);
  return {Errc::unavailable,
          fmt::format("writing the archive: {}", text != nullptr ? text : "unknown error")};
}

}  // namespace queen::cli
