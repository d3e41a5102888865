// A member's name is only compared with the name that the manifest predicts. It never becomes a path.
#include "cli/backup/archive_reader.h"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>

#include <memory>
#include <optional>

#include "base/text.h"
#include "cli/backup/archive_format.h"

namespace queen::cli {
namespace {

constexpr std::uint64_t kManifestBytesMax = 256ULL << 20;  // about three million files
constexpr std::size_t kArchiveReadBytes = 256 << 10;
constexpr std::uint64_t kTarBlockBytes = 512;
constexpr BytesView kGzipMagic = "\x1F\x8B", kZstdMagic = "\x28\xB5\x2F\xFD";

Error damaged_archive(std::string_view problem) {
  return {Errc::corrupt, fmt::format("the archive is damaged or is not a backup: {}", problem)};
}

class ArchiveReader {
 public:
  explicit ArchiveReader(const ByteSource& source) : source_(source) {}

  Result<broker::BackupManifest> run(ArchiveVisitor& visitor) {
    broker::BackupManifest manifest;
    Status done = open();
    if (done) done = read_header(manifest_member(0));
    for (bool more = true; done && more;) {
      done = read_part_of_backup(manifest, visitor);
      if (done) done = read_header(kChecksumsMember);
      more = done && group_of_header(manifest).has_value();
    }

    if (done) done = compare_checksums();
    if (done) done = check_end();
    if (!done) return std::move(done).error();
    return manifest;
  }

 private:
  // Returns the group whose manifest the current header is, if that may follow the parts in `whole`. A backup
  // may lack groups, so only the checksums show whether a part was cut out.
  std::optional<std::size_t> group_of_header(const broker::BackupManifest& whole) const {
    const char* found = archive_entry_pathname(entry_);
    const std::size_t count = whole.groups.empty() ? broker::TenantGroups::kGroupsMax : whole.tenants.count();
    for (std::size_t group = whole.end_group(); found != nullptr && group < count; ++group)
      if (manifest_member(group) == found) return group;
    return std::nullopt;
  }

  // Reads the manifest of the current header and its files, and adds it to `whole`.
  Status read_part_of_backup(broker::BackupManifest& whole, ArchiveVisitor& visitor) {
    const std::size_t first_group = group_of_header(whole).value_or(0);
    const std::string name = manifest_member(first_group);
    const auto text = read_text(name, kManifestBytesMax);
    if (!text) return text.error();
    checksums_.update(*text);
    checksums_.end_file(name);

    const auto part = broker::decode_backup_manifest(*text);
    if (!part) return part.error();
    if (part->first_group != first_group)
      return damaged_archive(fmt::format("{} belongs to another group", name));

    Status done = whole.append(*part);
    if (done) done = visitor.on_manifest(*part);
    for (std::size_t group = part->first_group; done && group < part->end_group(); ++group)
      for (const replica::SnapshotFile& file : whole.groups[group].files)
        if (done) done = read_file(group, file, visitor);
    return done;
  }

  // No decompression filter and no other format is enabled.
  Status open() {
    const auto from_source = [](archive*, void* data, const void** bytes) {
      auto& self = *static_cast<ArchiveReader*>(data);
      *bytes = self.buffer_.data();
      return self.fill_buffer();
    };
    const bool opened = archive_read_support_format_tar(archive_.get()) == ARCHIVE_OK &&
                        archive_read_open(archive_.get(), this, nullptr, from_source, nullptr) == ARCHIVE_OK;
    return opened ? Status() : failure();
  }

  // Returns the number of bytes, or -1 after an error.
  la_ssize_t fill_buffer() {
    auto got = source_(buffer_);
    if (!got) {
      source_error_ = std::move(got).error();
      return -1;
    }
    if (const BytesView start(buffer_.data(), *got);
        read_bytes_ == 0 && (start.starts_with(kGzipMagic) || start.starts_with(kZstdMagic))) {
      source_error_ = damaged_archive("it is compressed; decompress it first");
      return -1;
    }
    const std::size_t last = BytesView(buffer_.data(), *got).find_last_not_of('\0');
    if (last != BytesView::npos) nonzero_end_ = read_bytes_ + last + 1;
    read_bytes_ += *got;
    return static_cast<la_ssize_t>(*got);
  }

  // Advances to the next member. `expected` is only for the text of an error.
  Status read_header(std::string_view expected) {
    const int status = archive_read_next_header(archive_.get(), &entry_);
    if (status == ARCHIVE_EOF) return damaged_archive(fmt::format("it ends before {}", expected));
    return status == ARCHIVE_OK ? Status() : failure();
  }

  // Returns the size of the current member, which must be the regular file `name`.
  Result<std::uint64_t> check_member(std::string_view name) {
    const char* found = archive_entry_pathname(entry_);
    if (found == nullptr || found != name)
      return damaged_archive(fmt::format("expected {}, found {:.200}", name,
                                         to_valid_utf8(found != nullptr ? found : "no name")));
    if (archive_entry_filetype(entry_) != AE_IFREG || archive_entry_hardlink(entry_) != nullptr ||
        archive_entry_sparse_count(entry_) > 0 || archive_entry_size(entry_) < 0)
      return damaged_archive(fmt::format("{} is not a regular file", name));
    member_offset_ = static_cast<std::uint64_t>(archive_filter_bytes(archive_.get(), 0));
    return static_cast<std::uint64_t>(archive_entry_size(entry_));
  }

  // Reads up to kArchiveReadBytes of the `bytes_left` that the current member still has.
  Result<Bytes> read_part(std::uint64_t bytes_left) {
    Bytes part(std::min<std::uint64_t>(bytes_left, kArchiveReadBytes), '\0');
    if (archive_read_data(archive_.get(), part.data(), part.size()) != static_cast<la_ssize_t>(part.size()))
      return failure();
    return part;
  }

  Result<std::string> read_text(std::string_view name, std::uint64_t bytes_max) {
    const auto size = check_member(name);
    if (!size) return size.error();
    if (*size > bytes_max)
      return damaged_archive(fmt::format("{} has {} bytes, more than {}", name, *size, bytes_max));
    std::string text;
    while (text.size() < *size) {
      const auto part = read_part(*size - text.size());
      if (!part) return part.error();
      text += *part;
    }
    return text;
  }

  Status read_file(std::size_t group, const replica::SnapshotFile& file, ArchiveVisitor& visitor) {
    const std::string name = member_name(group, file.path);
    if (auto read = read_header(name); !read) return read;
    const auto size = check_member(name);
    if (!size) return size.error();
    if (*size != file.bytes)
      return damaged_archive(fmt::format("{} has {} bytes, expected {}", name, *size, file.bytes));
    std::uint64_t offset = 0;
    do {
      auto part = read_part(*size - offset);
      if (!part) return std::move(part).error();
      checksums_.update(*part);
      const std::uint64_t at = std::exchange(offset, offset + part->size());
      if (auto visited = visitor.on_piece(group, {file.path, at, std::move(*part)}); !visited) return visited;
    } while (offset < *size);
    checksums_.end_file(name);
    return {};
  }

  Status compare_checksums() {
    const auto listed = read_text(kChecksumsMember, checksums_.text().size());
    if (!listed) return listed.error();
    const std::string name = checksums_.first_mismatch(*listed);
    return name.empty() ? Status() : damaged_archive(fmt::format("the checksum of {} does not match", name));
  }

  // libarchive accepts a missing end marker, and ignores what follows one. The checksums end with a newline,
  // and only zeros may follow it: the rest of its block, and at least two more blocks.
  Status check_end() {
    const std::uint64_t data_end = member_offset_ + checksums_.text().size();
    while (fill_buffer() > 0) {
    }
    if (source_error_) return *source_error_;
    if (nonzero_end_ > data_end) return damaged_archive(fmt::format("data follows {}", kChecksumsMember));
    const std::uint64_t data_blocks = (data_end + kTarBlockBytes - 1) / kTarBlockBytes;
    return read_bytes_ >= (data_blocks + 2) * kTarBlockBytes ? Status() : damaged_archive("it is truncated");
  }

  Error failure() const {
    if (source_error_) return *source_error_;
    const char* text = archive_error_string(archive_.get());
    return damaged_archive(text != nullptr ? text : "it is truncated");
  }

  const ByteSource& source_;
  std::optional<Error> source_error_;
  Bytes buffer_ = Bytes(kArchiveReadBytes, '\0');
  std::uint64_t read_bytes_ = 0;
  std::uint64_t nonzero_end_ = 0;    // the offset after the last byte read that is not zero
  std::uint64_t member_offset_ = 0;  // of the current member's data
  const std::unique_ptr<archive, int (*)(archive*)> archive_{archive_read_new(), archive_read_free};
  archive_entry* entry_ = nullptr;  // the header of the current member; libarchive owns it
  Checksums checksums_;
};

}  // namespace

Result<broker::BackupManifest> read_archive(const ByteSource& source, ArchiveVisitor& visitor) {
  return ArchiveReader(source).run(visitor);
}

}  // namespace queen::cli
