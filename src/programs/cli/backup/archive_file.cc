#include "cli/backup/archive_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <system_error>

#include "cli/framework/interrupt.h"
#include "disk/disk.h"

namespace queen::cli {

ArchiveFile::~ArchiveFile() {
  if (fd_ >= 0 && !is_standard_stream()) ::close(fd_);
  if (!temporary_name_.empty()) ::unlink(temporary_name_.c_str());
}

Status ArchiveFile::open() {
  fd_ = is_standard_stream() ? STDIN_FILENO : ::open(name_.c_str(), O_RDONLY | O_CLOEXEC);
  return fd_ >= 0 ? Status() : system_error(Errc::unavailable, "open");
}

Result<std::size_t> ArchiveFile::read(std::span<char> into) {
  while (!interrupted()) {
    const ssize_t got = ::read(fd_, into.data(), into.size());
    if (got >= 0) return static_cast<std::size_t>(got);
    if (errno != EINTR) return system_error(Errc::unavailable, "read");
  }
  return Error{Errc::unavailable, "interrupted"};
}

Status ArchiveFile::create() {
  if (is_standard_stream()) {
    fd_ = STDOUT_FILENO;
    if (::isatty(fd_) == 0) return {};
    return Error{Errc::invalid, "stdout is a terminal: redirect it, or name a file"};
  }
  // The rename would replace a device, a pipe or a link instead of writing to it.
  if (struct stat found{}; ::lstat(name_.c_str(), &found) == 0 && !S_ISREG(found.st_mode))
    return Error{Errc::invalid, fmt::format("{} is not a regular file: use - and redirect stdout", name_)};
  std::string temporary = name_ + ".partial-XXXXXX";
  fd_ = ::mkostemp(temporary.data(), O_CLOEXEC);
  if (fd_ < 0) return system_error(Errc::invalid, "create");
  temporary_name_ = std::move(temporary);
  return {};
}

Status ArchiveFile::write(BytesView bytes) {
  written_bytes_ += bytes.size();
  while (!bytes.empty()) {
    if (interrupted()) return Error{Errc::unavailable, "interrupted"};
    const ssize_t written = ::write(fd_, bytes.data(), bytes.size());
    if (written < 0 && errno != EINTR) return system_error(Errc::unavailable, "write");
    if (written > 0) bytes.remove_prefix(static_cast<std::size_t>(written));
  }
  return {};
}

Status ArchiveFile::truncate(std::uint64_t bytes) {
  if (std::exchange(written_bytes_, bytes) == bytes) return {};
  if (is_standard_stream()) return Error{Errc::unavailable, "a part of it is already on stdout"};
  const bool done = ::ftruncate(fd_, static_cast<off_t>(bytes)) == 0 && ::lseek(fd_, 0, SEEK_END) >= 0;
  return done ? Status() : system_error(Errc::unavailable, "truncate");
}

Status ArchiveFile::commit(std::string_view suffix) {
  // A pipe cannot be synced.
  if (::fsync(fd_) != 0 && !(is_standard_stream() && errno == EINVAL))
    return system_error(Errc::unavailable, "sync");
  if (is_standard_stream()) return {};
  if (::rename(temporary_name_.c_str(), (name_ + std::string(suffix)).c_str()) != 0)
    return system_error(Errc::unavailable, "replace");
  temporary_name_.clear();
  return disk::make_posix_disk()->sync_dir(std::filesystem::path(name_).parent_path() / ".");
}

Error ArchiveFile::system_error(Errc code, std::string_view action) const {
  const int cause = errno;
  return {code,
          fmt::format("cannot {} {}: {}", action, is_standard_stream() ? "the archive" : name_,
                      std::generic_category().message(cause)),
          cause};
}

}  // namespace queen::cli
