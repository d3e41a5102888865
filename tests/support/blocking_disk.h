// A Disk wrapper that can block syncs and simulate running out of file descriptors.
#pragma once

#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>

#include "disk/disk.h"

namespace queen::disk {

// Controls a BlockingDisk. While blocked, sync() of `.qlog` files waits and all other calls proceed.
// Thread-safe. Must outlive the disk and its files.
class DiskController {
 public:
  void block() {
    const std::lock_guard guard(mutex_);
    unblocked_ = false;
  }
  void unblock() {
    const std::lock_guard guard(mutex_);
    unblocked_ = true;
    changed_.notify_all();
  }
  // Returns the number of writes to log files so far.
  std::size_t writes() {
    const std::lock_guard guard(mutex_);
    return writes_;
  }
  // Returns false if writes() does not reach `count` within ten seconds.
  bool wait_for_writes(std::size_t count) {
    std::unique_lock guard(mutex_);
    return changed_.wait_for(guard, std::chrono::seconds(10), [&] { return writes_ >= count; });
  }
  void count_write() {
    const std::lock_guard guard(mutex_);
    ++writes_;
    changed_.notify_all();
  }
  void wait_until_unblocked() {
    std::unique_lock guard(mutex_);
    changed_.wait(guard, [this] { return unblocked_; });
  }
  // Makes opening a log file and syncing a directory fail with EMFILE until restore_descriptors().
  void exhaust_descriptors() {
    const std::lock_guard guard(mutex_);
    descriptors_ = false;
  }
  void restore_descriptors() {
    const std::lock_guard guard(mutex_);
    descriptors_ = true;
  }
  bool has_descriptors() {
    const std::lock_guard guard(mutex_);
    if (!descriptors_) ++rejected_;
    return descriptors_;
  }
  // Returns the number of calls that failed with EMFILE.
  std::size_t rejected() {
    const std::lock_guard guard(mutex_);
    return rejected_;
  }

 private:
  std::mutex mutex_;  // guards everything below
  std::condition_variable changed_;
  bool unblocked_ = true, descriptors_ = true;
  std::size_t writes_ = 0, rejected_ = 0;
};

class BlockingDisk final : public Disk {
 public:
  BlockingDisk(Disk& base, DiskController& controller) : base_(base), controller_(controller) {}

  Result<std::unique_ptr<File>> open(const std::string& path, Open mode) override {
    if (!path.ends_with(".qlog")) return base_.open(path, mode);
    if (!controller_.has_descriptors()) return out_of_descriptors();
    auto file = base_.open(path, mode);
    if (!file) return file;
    return std::unique_ptr<File>(std::make_unique<BlockingFile>(std::move(*file), controller_));
  }
  Result<std::unique_ptr<Mapping>> map(const std::string& path) override { return base_.map(path); }
  Result<bool> exists(const std::string& path) override { return base_.exists(path); }
  Result<std::vector<DirEntry>> list(const std::string& path) override { return base_.list(path); }
  Status make_dirs(const std::string& path) override { return base_.make_dirs(path); }
  Status rename(const std::string& from, const std::string& to) override { return base_.rename(from, to); }
  Status link(const std::string& from, const std::string& to) override { return base_.link(from, to); }
  Status remove_file(const std::string& path) override { return base_.remove_file(path); }
  Status remove_dir(const std::string& path) override { return base_.remove_dir(path); }
  Status sync_dir(const std::string& path) override {
    if (!controller_.has_descriptors()) return out_of_descriptors();
    return base_.sync_dir(path);
  }
  Result<VolumeUse> volume(const std::string& path) override { return base_.volume(path); }
  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override { return base_.lock(path); }

 private:
  static Error out_of_descriptors() { return {Errc::unavailable, "open: too many open files", EMFILE}; }

  class BlockingFile final : public File {
   public:
    BlockingFile(std::unique_ptr<File> base, DiskController& controller)
        : base_(std::move(base)), controller_(controller) {}
    Result<std::size_t> pread(std::uint64_t offset, std::span<char> into) override {
      return base_->pread(offset, into);
    }
    Status pwrite(std::uint64_t offset, BytesView bytes) override {
      auto done = base_->pwrite(offset, bytes);
      controller_.count_write();
      return done;
    }
    Status sync() override {
      controller_.wait_until_unblocked();
      return base_->sync();
    }
    Result<std::uint64_t> size() override { return base_->size(); }
    Status truncate(std::uint64_t size) override { return base_->truncate(size); }

   private:
    std::unique_ptr<File> base_;
    DiskController& controller_;
  };

  Disk& base_;
  DiskController& controller_;
};

}  // namespace queen::disk
