// Implements Disk with Linux system calls. Every error carries the errno and the path.
#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <system_error>
#include <thread>
#include <utility>

#include "disk/disk.h"

namespace queen::disk {
namespace {

constexpr mode_t kFileMode = 0640;
constexpr mode_t kDirectoryMode = 0750;

Errc code_of(int error) {
  switch (error) {
    case ENOENT:
      return Errc::not_found;
    case EEXIST:
      return Errc::conflict;
    case ENOSPC:
    case EDQUOT:
      return Errc::full;
    default:
      return Errc::unavailable;
  }
}

// Reads errno, so call it immediately after the failed system call.
Error errno_error(const char* call, const std::string& path) {
  const int error = errno;
  std::string what = fmt::format("{} {}: {}", call, path, std::generic_category().message(error));
  if (error == EACCES) what += fmt::format(" (uid {} or gid {} needs access)", ::geteuid(), ::getegid());
  return {code_of(error), std::move(what), error};
}

class UniqueFd {
 public:
  explicit UniqueFd(int fd) noexcept : fd_(fd) {}
  UniqueFd(UniqueFd&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  UniqueFd& operator=(UniqueFd&&) = delete;
  ~UniqueFd() {
    if (fd_ >= 0) ::close(fd_);
  }
  int get() const noexcept { return fd_; }

 private:
  int fd_;
};

class PosixFile final : public File {
 public:
  PosixFile(UniqueFd fd, std::string path, std::int64_t sync_delay_us)
      : fd_(std::move(fd)), path_(std::move(path)), sync_delay_us_(sync_delay_us) {}

  Result<std::size_t> pread(std::uint64_t offset, std::span<char> into) override {
    std::size_t done = 0;
    while (done < into.size()) {
      const auto got =
          ::pread(fd_.get(), into.data() + done, into.size() - done, static_cast<off_t>(offset + done));
      if (got < 0 && errno == EINTR) continue;
      if (got < 0) return errno_error("pread", path_);
      if (got == 0) break;
      done += static_cast<std::size_t>(got);
    }
    return done;
  }

  Status pwrite(std::uint64_t offset, BytesView bytes) override {
    while (!bytes.empty()) {
      const auto put = ::pwrite(fd_.get(), bytes.data(), bytes.size(), static_cast<off_t>(offset));
      if (put < 0 && errno == EINTR) continue;
      if (put < 0) return errno_error("pwrite", path_);
      bytes.remove_prefix(static_cast<std::size_t>(put));
      offset += static_cast<std::uint64_t>(put);
    }
    return {};
  }

  Status sync() override {
    if (sync_delay_us_ > 0) std::this_thread::sleep_for(std::chrono::microseconds(sync_delay_us_));
    if (::fdatasync(fd_.get()) != 0) return errno_error("fdatasync", path_);
    return {};
  }

  Result<std::uint64_t> size() override {
    struct stat info{};
    if (::fstat(fd_.get(), &info) != 0) return errno_error("fstat", path_);
    return static_cast<std::uint64_t>(info.st_size);
  }

  Status truncate(std::uint64_t size) override {
    if (::ftruncate(fd_.get(), static_cast<off_t>(size)) != 0) return errno_error("ftruncate", path_);
    return {};
  }

  Status allocate(std::uint64_t bytes) override {
    if (::fallocate(fd_.get(), 0, 0, static_cast<off_t>(bytes)) == 0) return {};
    if (errno == EOPNOTSUPP) return File::allocate(bytes);
    return errno_error("fallocate", path_);
  }

  void read_ahead(std::uint64_t offset, std::uint64_t bytes) override {
    advise(offset, bytes, POSIX_FADV_WILLNEED);
  }
  void drop_cache(std::uint64_t offset, std::uint64_t bytes) override {
    advise(offset, bytes, POSIX_FADV_DONTNEED);
  }

 private:
  void advise(std::uint64_t offset, std::uint64_t bytes, int advice) {
    // The advice is only a hint, so errors are ignored.
    (void)::posix_fadvise(fd_.get(), static_cast<off_t>(offset), static_cast<off_t>(bytes), advice);
  }

  UniqueFd fd_;
  std::string path_;
  const std::int64_t sync_delay_us_;
};

class PosixMapping final : public Mapping {
 public:
  PosixMapping(void* at, std::size_t size, std::string path) : at_(at), size_(size), path_(std::move(path)) {}
  PosixMapping(const PosixMapping&) = delete;
  PosixMapping& operator=(const PosixMapping&) = delete;
  ~PosixMapping() override {
    if (size_ > 0) ::munmap(at_, size_);
  }
  BytesView bytes() const override { return {static_cast<const char*>(at_), size_}; }
  const char* path() const override { return path_.c_str(); }
  void release_pages() const override {
    // The mapping is file-backed and read-only, so MADV_DONTNEED loses no data. Failure is harmless.
    if (size_ > 0) (void)::madvise(at_, size_, MADV_DONTNEED);
  }

 private:
  void* at_;
  std::size_t size_;
  std::string path_;
};

class PosixLock final : public FileLock {
 public:
  explicit PosixLock(UniqueFd fd) : fd_(std::move(fd)) {}

 private:
  UniqueFd fd_;  // closing it releases the lock
};

class PosixVolume final : public Volume {
 public:
  PosixVolume(UniqueFd fd, std::string path) : fd_(std::move(fd)), path_(std::move(path)) {}

  Status sync() override {
    if (::syncfs(fd_.get()) != 0) return errno_error("syncfs", path_);
    // On ext4 without a journal, syncfs writes the metadata after it has flushed the device's cache.
    if (::fsync(fd_.get()) != 0) return errno_error("fsync", path_);
    return {};
  }

 private:
  UniqueFd fd_;
  std::string path_;
};

// Before Linux 5.8, syncfs reports no lost write (syncfs(2)), and before 5.17 no error of the journal.
bool syncfs_reports_errors() {
  utsname system{};
  return ::uname(&system) == 0 && ::strverscmp(system.release, "5.17") >= 0;
}

int flags_of(Open mode) {
  switch (mode) {
    case Open::read:
      return O_RDONLY;
    case Open::read_write:
      return O_RDWR;
    case Open::create:
      return O_RDWR | O_CREAT;
    case Open::create_new:
      return O_RDWR | O_CREAT | O_EXCL;
  }
  return O_RDONLY;
}

int open_retrying(const std::string& path, int flags) {
  for (;;) {
    const int fd = ::open(path.c_str(), flags | O_CLOEXEC, kFileMode);
    if (fd >= 0 || errno != EINTR) return fd;
  }
}

class PosixDisk final : public Disk {
 public:
  explicit PosixDisk(std::int64_t sync_delay_us) : sync_delay_us_(sync_delay_us) {}

  Result<std::unique_ptr<File>> open(const std::string& path, Open mode) override {
    UniqueFd fd(open_retrying(path, flags_of(mode)));
    if (fd.get() < 0) return errno_error("open", path);
    return std::unique_ptr<File>(std::make_unique<PosixFile>(std::move(fd), path, sync_delay_us_));
  }

  Result<bool> exists(const std::string& path) override {
    struct stat info{};
    if (::stat(path.c_str(), &info) == 0) return true;
    if (errno == ENOENT || errno == ENOTDIR) return false;
    return errno_error("stat", path);
  }

  Result<std::vector<DirEntry>> list(const std::string& directory) override {
    const std::unique_ptr<DIR, int (*)(DIR*)> stream(::opendir(directory.c_str()), ::closedir);
    if (!stream) return errno_error("opendir", directory);
    std::vector<DirEntry> entries;
    for (;;) {
      errno = 0;
      // NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread has this stream
      const dirent* found = ::readdir(stream.get());
      if (found == nullptr && errno != 0) return errno_error("readdir", directory);
      if (found == nullptr) break;
      const std::string name = found->d_name;
      if (name != "." && name != "..") entries.push_back({name, is_directory(directory, *found)});
    }
    std::ranges::sort(entries, {}, &DirEntry::name);
    return entries;
  }

  Result<std::unique_ptr<Mapping>> map(const std::string& path) override {
    const UniqueFd fd(open_retrying(path, O_RDONLY));
    if (fd.get() < 0) return errno_error("open", path);
    struct stat info{};
    if (::fstat(fd.get(), &info) != 0) return errno_error("fstat", path);
    const auto size = static_cast<std::size_t>(info.st_size);
    void* at = size == 0 ? nullptr : ::mmap(nullptr, size, PROT_READ, MAP_SHARED, fd.get(), 0);
    if (at == MAP_FAILED) {
      Error error = errno_error("mmap", path);
      if (error.sys_errno == ENOMEM) error.code = Errc::full;
      return error;
    }
    return std::unique_ptr<Mapping>(std::make_unique<PosixMapping>(at, size, path));
  }

  Status make_dirs(const std::string& directory) override {
    if (::mkdir(directory.c_str(), kDirectoryMode) == 0) return {};

    for (std::size_t end = 0; end != std::string::npos;) {
      end = directory.find('/', end + 1);
      const std::string part = directory.substr(0, end);
      if (::mkdir(part.c_str(), kDirectoryMode) == 0 || errno == EEXIST) continue;
      return errno_error("mkdir", part);
    }
    struct stat info{};
    if (::stat(directory.c_str(), &info) != 0) return errno_error("stat", directory);
    if (S_ISDIR(info.st_mode)) return {};
    errno = ENOTDIR;
    return errno_error("mkdir", directory);
  }

  Status rename(const std::string& from, const std::string& to) override {
    if (::rename(from.c_str(), to.c_str()) != 0) return errno_error("rename", from);
    return {};
  }
  Status link(const std::string& from, const std::string& to) override {
    if (::link(from.c_str(), to.c_str()) == 0) return {};
    if (errno == EXDEV || errno == EPERM || errno == EOPNOTSUPP) return Disk::link(from, to);
    return errno_error("link", from);
  }
  Status remove_file(const std::string& path) override {
    if (::unlink(path.c_str()) != 0) return errno_error("unlink", path);
    return {};
  }
  Status remove_dir(const std::string& directory) override {
    if (::rmdir(directory.c_str()) != 0) return errno_error("rmdir", directory);
    return {};
  }
  Status sync_dir(const std::string& directory) override {
    const UniqueFd fd(open_retrying(directory, O_RDONLY | O_DIRECTORY));
    if (fd.get() < 0) return errno_error("open", directory);
    if (::fsync(fd.get()) != 0) return errno_error("fsync", directory);
    return {};
  }

  Result<VolumeUse> volume(const std::string& path) override {
    struct statvfs use{};
    if (::statvfs(path.c_str(), &use) != 0) return errno_error("statvfs", path);
    // As in the Use% of df, the free blocks that are reserved for root are neither used nor available.
    return VolumeUse{.total_bytes = (std::uint64_t{use.f_blocks} - use.f_bfree + use.f_bavail) * use.f_frsize,
                     .free_bytes = std::uint64_t{use.f_bavail} * use.f_frsize};
  }

  std::unique_ptr<Volume> open_volume(const std::string& directory) override {
    UniqueFd fd(open_retrying(directory, O_RDONLY | O_DIRECTORY));
    struct statfs info{};
    if (fd.get() < 0 || ::fstatfs(fd.get(), &info) != 0 || !syncfs_reports_errors()) return nullptr;

    const auto type = static_cast<std::uint32_t>(info.f_type);
    if (type != EXT4_SUPER_MAGIC && type != XFS_SUPER_MAGIC && type != TMPFS_MAGIC) return nullptr;
    return std::make_unique<PosixVolume>(std::move(fd), directory);
  }

  std::string unreliable_file_system(const std::string& path) override {
    // From statfs(2). <linux/magic.h> has these only since Linux 5.17.
    constexpr std::uint32_t kSmb2 = 0xfe534d42, kCifs = 0xff534d42, kFuse = 0x65735546;
    struct statfs info{};
    if (::statfs(path.c_str(), &info) != 0) return {};
    switch (static_cast<std::uint32_t>(info.f_type)) {
      case NFS_SUPER_MAGIC:
        return "nfs";
      case SMB_SUPER_MAGIC:
      case kSmb2:
      case kCifs:
        return "smb";
      case kFuse:
        return "fuse";
      case OVERLAYFS_SUPER_MAGIC:
        return "overlay";
      default:
        return {};
    }
  }

  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override {
    UniqueFd fd(open_retrying(path, O_RDWR | O_CREAT));
    if (fd.get() < 0) return errno_error("open", path);
    if (::flock(fd.get(), LOCK_EX | LOCK_NB) != 0) {
      if (errno == EWOULDBLOCK) return Error{Errc::busy, path + " is locked by another process", errno};
      return errno_error("flock", path);
    }
    return std::unique_ptr<FileLock>(std::make_unique<PosixLock>(std::move(fd)));
  }

 private:
  static bool is_directory(const std::string& parent, const dirent& entry) {
    if (entry.d_type != DT_UNKNOWN && entry.d_type != DT_LNK) return entry.d_type == DT_DIR;
    struct stat info{};
    return ::stat((parent + "/" + entry.d_name).c_str(), &info) == 0 && S_ISDIR(info.st_mode);
  }

  const std::int64_t sync_delay_us_;
};

}  // namespace

std::unique_ptr<Disk> make_posix_disk(std::int64_t sync_delay_us) {
  return std::make_unique<PosixDisk>(sync_delay_us);
}

}  // namespace queen::disk
