// The file system interface. It is injected, so that tests can simulate lost, torn and failed writes.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::disk {

enum class Open : std::uint8_t {
  read,        // must exist
  read_write,  // must exist
  create,      // read-write; created with mode 0640 if absent
  create_new,  // read-write, must not exist
};

// An open file. All calls block. Positional calls are safe from several threads.
class File {
 public:
  virtual ~File() = default;
  // Reads up to `into.size()` bytes at `offset`. Returns fewer only at the end of the file.
  virtual Result<std::size_t> pread(std::uint64_t offset, std::span<char> into) = 0;
  // Writes all of `bytes` at `offset`. Errors: full (ENOSPC, EDQUOT), unavailable (others); the range may
  // then hold anything.
  virtual Status pwrite(std::uint64_t offset, BytesView bytes) = 0;
  // Makes the data and the file length durable (fdatasync). Never retry a failed sync: the kernel may have
  // discarded the dirty pages.
  virtual Status sync() = 0;
  virtual Result<std::uint64_t> size() = 0;
  virtual Status truncate(std::uint64_t size) = 0;
  // Extends the file to `bytes` and reserves disk space for all of it. Errors: full, unavailable.
  virtual Status allocate(std::uint64_t bytes);

  // Hints that the range will be read soon. Does not wait for the read and never fails.
  virtual void read_ahead(std::uint64_t /*offset*/, std::uint64_t /*bytes*/) {}
  // Hints that the range can leave the page cache. Affects only synced pages and never fails.
  virtual void drop_cache(std::uint64_t /*offset*/, std::uint64_t /*bytes*/) {}
};

// A read-only mapping of a whole file. Thread-safe. Hold a MappedReadGuard (mapped_reads.h) while accessing
// the bytes.
class Mapping {
 public:
  virtual ~Mapping() = default;
  virtual BytesView bytes() const = 0;
  // Returns the path as a C string, which the SIGBUS handler can print.
  virtual const char* path() const = 0;
  // Removes the pages from this process's resident memory; the next access faults them back in. Safe to call
  // while other threads read.
  virtual void release_pages() const {}
};

struct DirEntry {
  std::string name;
  bool directory = false;
};

struct VolumeUse {
  std::uint64_t total_bytes = 0;
  std::uint64_t free_bytes = 0;  // available to this process
};

// An exclusive advisory lock on a file (flock), released on destruction.
class FileLock {
 public:
  virtual ~FileLock() = default;
};

// A whole file system. All calls block.
class Volume {
 public:
  virtual ~Volume() = default;
  // Makes every file and directory on it durable (syncfs), also those of other programs. Fails if a write to
  // any of them has been lost since it was opened; do not call it again then.
  virtual Status sync() = 0;
};

// Paths are absolute or relative to the working directory. A change to a directory is durable only after
// sync_dir() of that directory.
class Disk {
 public:
  virtual ~Disk() = default;
  // Errors: not_found, conflict (create_new on an existing path), full, unavailable.
  virtual Result<std::unique_ptr<File>> open(const std::string& path, Open mode) = 0;
  virtual Result<bool> exists(const std::string& path) = 0;
  // Returns the entries sorted by name, without `.` and `..`. Errors: not_found, unavailable.
  virtual Result<std::vector<DirEntry>> list(const std::string& directory) = 0;
  // Maps a file; the default implementation copies it into memory. While mapped, the file may be replaced or
  // removed but must not shrink. Errors: not_found, full (out of mappings or memory), unavailable.
  virtual Result<std::unique_ptr<Mapping>> map(const std::string& path);
  // Creates the directory and its parents with mode 0750. Succeeds if it already exists.
  virtual Status make_dirs(const std::string& directory) = 0;
  virtual Status rename(const std::string& from, const std::string& to) = 0;
  // Creates `to` as a hard link to the file `from`. The default implementation, which is also used on file
  // systems without hard links, makes and syncs a copy. Errors: not_found, conflict (`to` exists), full,
  // unavailable.
  virtual Status link(const std::string& from, const std::string& to);
  virtual Status remove_file(const std::string& path) = 0;
  virtual Status remove_dir(const std::string& directory) = 0;  // must be empty
  virtual Status sync_dir(const std::string& directory) = 0;
  virtual Result<VolumeUse> volume(const std::string& path) = 0;
  // Opens the file system of a directory. Returns null unless it is known to keep the promise of Volume.
  virtual std::unique_ptr<Volume> open_volume(const std::string& /*directory*/) { return nullptr; }
  // Returns the type of the file system under `path` if its sync or lock guarantees are known to be weak
  // (`nfs`, `smb`, `fuse`, `overlay`), and an empty string otherwise.
  virtual std::string unreliable_file_system(const std::string& /*path*/) { return {}; }
  // Creates `path` if absent and locks it without waiting. Errors: busy (another process holds the lock).
  virtual Result<std::unique_ptr<FileLock>> lock(const std::string& path) = 0;
};

// Reads a whole file. Errors: not_found, invalid (larger than `bytes_max`), unavailable.
Result<Bytes> read_file(Disk& disk, const std::string& path, std::uint64_t bytes_max);
// Replaces a file atomically by writing `<path>.tmp` and renaming it. Durable on return.
Status replace_file(Disk& disk, const std::string& path, BytesView bytes);

// Returns the thread-safe POSIX implementation. `sync_delay_us` delays every File::sync(), for tests.
std::unique_ptr<Disk> make_posix_disk(std::int64_t sync_delay_us = 0);

}  // namespace queen::disk
