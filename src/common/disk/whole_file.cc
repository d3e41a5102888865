// Reads, copies, rewrites and atomically replaces files.
#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "disk/disk.h"
#include "disk/paths.h"
#include "disk/rewrite.h"

namespace queen::disk {
namespace {

Status write_synced(Disk& disk, const std::string& path, BytesView bytes) {
  auto file = disk.open(path, Open::create);
  if (!file) return std::move(file).error();
  // A crash may have left a longer temporary file.
  if (auto done = (*file)->truncate(0); !done) return done;
  if (auto done = (*file)->pwrite(0, bytes); !done) return done;
  return (*file)->sync();
}

class CopiedFile final : public Mapping {
 public:
  CopiedFile(Bytes bytes, std::string path) : bytes_(std::move(bytes)), path_(std::move(path)) {}
  BytesView bytes() const override { return bytes_; }
  const char* path() const override { return path_.c_str(); }

 private:
  const Bytes bytes_;
  const std::string path_;
};

}  // namespace

Result<std::unique_ptr<Mapping>> Disk::map(const std::string& path) {
  auto bytes = read_file(*this, path, std::numeric_limits<std::uint64_t>::max());
  if (!bytes) return std::move(bytes).error();
  return std::unique_ptr<Mapping>(std::make_unique<CopiedFile>(std::move(*bytes), path));
}

Status Disk::link(const std::string& from, const std::string& to) {
  const auto source = open(from, Open::read);
  if (!source) return source.error();
  const auto size = (*source)->size();
  if (!size) return size.error();
  const auto target = open(to, Open::create_new);
  if (!target) return target.error();
  Bytes buffer(std::min<std::uint64_t>(*size, 1ULL << 20), '\0');
  for (std::uint64_t at = 0; at < *size; at += buffer.size()) {
    const auto got = (*source)->pread(at, buffer);
    if (!got) return got.error();
    if (auto done = (*target)->pwrite(at, BytesView(buffer).substr(0, *got)); !done) return done;
    if (*got < buffer.size()) break;
  }
  return (*target)->sync();
}

Status File::allocate(std::uint64_t bytes) {
  const Bytes zeros(std::min<std::uint64_t>(bytes, 1ULL << 20), '\0');
  for (std::uint64_t at = 0; at < bytes; at += zeros.size()) {
    const std::size_t piece = std::min<std::uint64_t>(zeros.size(), bytes - at);
    if (auto done = pwrite(at, BytesView(zeros).substr(0, piece)); !done) return done;
  }
  return {};
}

Status rewrite(File& file, std::uint64_t begin, std::uint64_t end) {
  Bytes chunk;
  for (std::uint64_t at = begin; at < end; at += chunk.size()) {
    chunk.resize(std::min<std::uint64_t>(end - at, 1ULL << 20));
    const auto got = file.pread(at, chunk);
    if (!got) return got.error();
    if (auto done = file.pwrite(at, BytesView(chunk).substr(0, *got)); !done) return done;
  }
  return {};
}

Result<Bytes> read_file(Disk& disk, const std::string& path, std::uint64_t bytes_max) {
  auto file = disk.open(path, Open::read);
  if (!file) return std::move(file).error();
  const auto size = (*file)->size();
  if (!size) return size.error();
  if (*size > bytes_max)
    return Error{Errc::invalid,
                 fmt::format("{} has {} bytes, which exceeds the limit of {}", path, *size, bytes_max)};
  Bytes bytes(*size, '\0');
  const auto got = (*file)->pread(0, bytes);
  if (!got) return got.error();
  bytes.resize(*got);
  return bytes;
}

Status replace_file(Disk& disk, const std::string& path, BytesView bytes) {
  const std::string temporary = path + ".tmp";
  auto done = write_synced(disk, temporary, bytes);
  if (done) done = disk.rename(temporary, path);
  if (!done) {
    ignore(disk.remove_file(temporary), "the failure above is the one to report");
    return done;
  }
  return disk.sync_dir(parent_directory(path));
}

}  // namespace queen::disk
