// An in-memory Disk for tests and simulation. It can lose unsynced data, fail on demand and run out of space.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>

#include "base/ids.h"
#include "disk/disk.h"

namespace queen::disk {

// Calls that can be made to fail.
enum class RamOp : std::uint8_t {
  open,
  pread,
  pwrite,
  sync,
  size,
  truncate,
  list,
  make_dirs,
  rename,
  remove_file,
  remove_dir,
  sync_dir,
  link,
  sync_volume,
};

// Thread-safe. Starts with an empty root directory; `a/b` and `/a/b` are the same path.
class RamDisk final : public Disk {
 public:
  RamDisk();
  ~RamDisk() override;

  Result<std::unique_ptr<File>> open(const std::string& path, Open mode) override;
  Result<bool> exists(const std::string& path) override;
  Result<std::vector<DirEntry>> list(const std::string& directory) override;
  Status make_dirs(const std::string& directory) override;
  Status rename(const std::string& from, const std::string& to) override;
  Status link(const std::string& from, const std::string& to) override;
  Status remove_file(const std::string& path) override;
  Status remove_dir(const std::string& directory) override;
  Status sync_dir(const std::string& directory) override;
  Result<VolumeUse> volume(const std::string& path) override;
  std::unique_ptr<Volume> open_volume(const std::string& directory) override;
  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override;

  // Simulates a power loss: files revert to their last sync() and directories to their last sync_dir(). Open
  // files become invalid and locks are released.
  void crash();
  // Like crash(), but randomly keeps or loses each unsynced 512-byte sector and each change of file length.
  void crash_torn(Random& random);
  // Like crash_torn(), but also randomly keeps each unsynced directory change (a rename is atomic, unless it
  // moves a file to another directory). A file may lose all unsynced data after a random byte instead of
  // losing sectors.
  void crash_any(Random& random);
  // Simulates kill -9: open files become invalid and locks are released. Unsynced data remains readable until
  // the next crash().
  void end_process();

  // Simulates a bad disk: applies `change` to both the current and the durable contents of an existing file.
  void damage(const std::string& path, const std::function<void(Bytes&)>& change);
  // Simulates a bad disk: an existing file or directory is gone, also after a crash().
  void lose_file(const std::string& path);

  // Returns a deep copy of the synced and unsynced state, without open files or injected failures.
  std::unique_ptr<RamDisk> copy() const;
  // Sets a hook that runs before each mutation or sync. It may call copy(). Set it before sharing the disk
  // between threads.
  void before_change(std::function<void()> hook);

  // Sets a hook that runs at the start of each RamOp. It must not use the disk. Set it before sharing the
  // disk.
  void on_call(std::function<void(RamOp)> hook);

  // Makes the `nth` next call of `op` (1 = the next) fail without any effect.
  void fail(RamOp op, std::uint64_t nth, Errc code, int sys_errno = 0);
  // Makes the `nth` next pwrite() fail after writing half of its bytes.
  void fail_half_written(std::uint64_t nth, Errc code, int sys_errno = 0);
  // Returns the number of injected failures that have not yet happened.
  std::size_t failures_left() const;
  // After `count` more mutations or syncs, every call fails until crash().
  void power_off_after(std::uint64_t count);
  bool power_is_off() const;
  // Returns the remaining count of power_off_after(), or nullopt if none is set.
  std::optional<std::uint64_t> changes_left() const;
  // Cancels the pending failures of fail() and fail_half_written().
  void clear_failures();
  // Returns the number of mutations and syncs since construction.
  std::uint64_t changes() const;
  // Limits further file growth to `bytes`. A write beyond that stores what fits and fails with `full`.
  // nullopt removes the limit.
  void set_free_bytes(std::optional<std::uint64_t> bytes);
  // Has volume() report that other programs use this part of the volume. Writes still succeed.
  void set_foreign_pct(std::uint64_t pct);
  // Returns the current contents of every file, by path.
  std::map<std::string, Bytes> files() const;

  struct Inode;
  struct Directory;
  struct State;
  struct Copy;

 private:
  std::shared_ptr<State> state_;  // shared with open files and locks, which may outlive the disk
};

}  // namespace queen::disk
