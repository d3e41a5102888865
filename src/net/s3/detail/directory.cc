// An object is written and synced in the folder `.queen`, which no key can name, and then renamed into place.
// Other folders exist only while they hold an object, so no name outlives the data that it belongs to.
//
// A put has two barriers: its file and its new folders are durable before the rename, and the rename before
// it returns. Small puts that wait together share both.
#include "s3/directory.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <atomic>
#include <cerrno>
#include <climits>
#include <ranges>
#include <set>

#include "base/time_units.h"
#include "disk/paths.h"
#include "s3/detail/call_queue.h"
#include "s3/detail/put_groups.h"
#include "s3/detail/sync_barrier.h"

namespace queen::s3 {
namespace {

constexpr const char* kStagingFolder = "/.queen";
constexpr const char* kLockName = "lock";

bool is_file_key(std::string_view key) {
  const auto is_name = [](const auto& part) {
    const std::string_view name(part.begin(), part.end());
    return !name.empty() && name != "." && name != ".." && name.size() <= NAME_MAX;
  };
  return !key.empty() && !key.starts_with('.') && !key.starts_with("lost+found") &&
         key.find('\0') == key.npos && std::ranges::all_of(std::views::split(key, '/'), is_name);
}

bool means_absent(const Error& error) {
  return error.code == Errc::not_found || error.sys_errno == ENOTDIR || error.sys_errno == EISDIR;
}

struct PathDetails {
  bool folder = false;
  std::optional<std::int64_t> modified_wall_us;
};

// Refuses anything but a file or a folder. Disk has no notion of links or times, so this asks the system. It
// leaves other errors to the call of Disk that follows.
Result<PathDetails> inspect_path(const std::string& path) {
  struct stat info{};
  if (::lstat(path.c_str(), &info) != 0) return PathDetails();
  if (!S_ISREG(info.st_mode) && !S_ISDIR(info.st_mode))
    return Error{Errc::unavailable,
                 path + " is a symbolic link or a special file: a lake must not contain one"};
  return PathDetails{S_ISDIR(info.st_mode), info.st_mtim.tv_sec * kSecondUs + info.st_mtim.tv_nsec / 1000};
}

Status make_folder(disk::Disk& disk, const std::string& folder, SyncBarrier& barrier) {
  const auto exists = disk.exists(folder);
  if (!exists) return exists.error();
  if (*exists) return {};

  const std::string parent = disk::parent_directory(folder);
  Status done = parent == "/" ? Status() : make_folder(disk, parent, barrier);
  if (done) done = disk.make_dirs(folder);
  if (done) barrier.add_folder(parent);
  return done;
}

Status make_durable_folder(disk::Disk& disk, const std::string& folder) {
  SyncBarrier barrier(disk, nullptr);
  const Status done = make_folder(disk, folder, barrier);
  return done ? barrier.sync_path(folder) : done;
}

// Removes the empty folders under `root`/`folder` and syncs the others, because the sink takes what it finds
// after a kill for durable. `folder` is empty or ends in a slash. Returns whether it is empty.
Result<bool> recover_folder(disk::Disk& disk, const std::string& root, const std::string& folder) {
  const std::string path = root + "/" + folder;
  const auto entries = disk.list(path);
  if (!entries) return entries.error();
  std::size_t removed = 0;
  for (const disk::DirEntry& entry : *entries) {
    if (!entry.directory || !is_file_key(folder + entry.name)) continue;
    if (const auto details = inspect_path(path + entry.name); !details) return details.error();
    const auto empty = recover_folder(disk, root, folder + entry.name + "/");
    if (!empty) return empty.error();
    if (!*empty) continue;
    if (const Status done = disk.remove_dir(path + entry.name); !done) return done.error();
    ++removed;
  }
  if (const Status done = disk.sync_dir(path); !done) return done.error();
  return removed == entries->size();
}

Status remove_temporary_files(disk::Disk& disk, const std::string& staging) {
  const auto entries = disk.list(staging);
  if (!entries) return entries.error();
  for (const disk::DirEntry& entry : *entries) {
    if (!entry.name.ends_with(".tmp")) continue;
    if (Status done = disk.remove_file(staging + "/" + entry.name); !done) return done;
  }
  return disk.sync_dir(staging);
}

// Recovery removes empty folders, which it must not do among someone's other files.
Status check_is_lake_or_empty(disk::Disk& disk, const std::string& directory) {
  const auto entries = disk.list(directory);
  if (!entries) return entries.error();
  if (std::ranges::none_of(*entries, is_file_key, &disk::DirEntry::name)) return {};
  if (disk.exists(directory + kStagingFolder).value_or(false)) return {};
  return Error{Errc::invalid,
               fmt::format("{0} is neither empty nor a lake: choose another directory, or, if it "
                           "is the copy of a lake, create the folder {0}{1}",
                           directory, kStagingFolder)};
}

// The operations of the store, in blocking form. Errc::invalid stands for a bad key, and Errc::corrupt for an
// object of the wrong size. Thread-safe.
class ObjectFiles {
 public:
  ObjectFiles(disk::Disk& disk, std::string root)
      : disk_(disk), root_(std::move(root)), staging_(root_ + kStagingFolder) {}

  // Syncs the file before it takes a lock, since that may take long.
  Result<PutDone> put(const std::string& key, BytesView body, const PutOptions& options) {
    RealFolders real;
    SyncBarrier written(disk_, nullptr), folders(disk_, nullptr);
    Staged staged = stage(key, body, options, real, written);
    if (staged.status) staged.status = written.sync_path(staged.temporary);

    publish({&staged, 1}, folders);
    if (!staged.status) return staged.status.error();
    return PutDone();
  }

  std::vector<Status> put_together(std::span<const GroupedPut> puts) {
    const auto volume = disk_.open_volume(root_);
    RealFolders real;
    SyncBarrier barrier(disk_, volume.get());
    std::vector<Staged> group;
    group.reserve(puts.size());
    for (const GroupedPut& one : puts) group.push_back(stage(one.key, *one.body, {}, real, barrier));

    publish(group, barrier);
    return group | std::views::transform(&Staged::status) | std::ranges::to<std::vector>();
  }

  // Without a range, reads the whole object.
  Result<std::optional<Bytes>> read(const std::string& key, std::optional<ByteRange> range,
                                    std::uint64_t bytes_max) {
    const auto object = open(key, check(key));
    if (!object) return object.error();
    if (!object->file) return std::optional<Bytes>();
    const std::uint64_t size = object->details.size_bytes;
    const auto [position, count] = range.value_or(ByteRange{0, size});
    if (count > bytes_max)
      return Error{Errc::corrupt, fmt::format("{} exceeds the limit of {} bytes", path_of(key), bytes_max)};
    Bytes bytes(position <= size && count <= size - position ? count : 0, '\0');
    const auto got = object->file->pread(position, bytes);
    if (!got) return got.error();
    if (*got < count) return Error{Errc::corrupt, path_of(key) + " is truncated"};
    return std::optional(std::move(bytes));
  }

  Result<std::optional<std::uint64_t>> size(const std::string& key) {
    const auto object = open(key, check(key));
    if (!object) return object.error();
    return object->file ? std::optional(object->details.size_bytes) : std::nullopt;
  }

  Result<RemoveDone> remove(const std::string& key) {
    if (const auto checked = check(key); !checked) return checked.error();
    Status done = disk_.remove_file(path_of(key));
    const MutexLock lock(folders_mutex_);
    if (done || means_absent(done.error())) done = prune(key);
    if (!done) return done.error();
    return RemoveDone();
  }

  Result<Listing> list(const std::string& prefix, const std::string& start_after, std::size_t keys_max) {
    const MutexLock lock(walks_mutex_);
    Walk walk = resume(prefix, start_after);
    Listing out;
    while (!walk.ahead.empty()) {
      const std::string key = walk.ahead.back();
      if (key.empty() || key.ends_with('/')) {
        walk.ahead.pop_back();
        if (const Status done = enter(walk, key); !done) return done.error();
        continue;
      }
      const auto object = open(key, inspect_path(path_of(key)));
      if (!object) return object.error();
      out.truncated = object->file && out.keys.size() == keys_max;
      if (out.truncated) break;
      walk.ahead.pop_back();
      if (!object->file) continue;
      walk.after = out.keys.emplace_back(key);
      out.details.push_back(object->details);
    }
    if (out.truncated) walks_.push_back(std::move(walk));
    if (walks_.size() > kWalksMax) walks_.pop_front();
    return out;
  }

 private:
  static constexpr std::size_t kWalksMax = 16;
  static constexpr std::size_t kWriteBytes = 16 << 20;

  struct OpenObject {
    std::unique_ptr<disk::File> file;  // null if the key is absent
    ObjectDetails details;
  };
  // The parts of keys that one call has found to be no symbolic links.
  using RealFolders = std::set<std::string_view>;
  // A put on its way.
  struct Staged {
    std::string key;
    std::string temporary = {};  // empty if the put has failed before it touched the disk
    Status status = {};
  };
  // A listing between two pages. Without it, each page would read and sort its whole folder again.
  struct Walk {
    std::string prefix, after;
    std::vector<std::string> ahead;  // keys, and folders with a final slash, in descending order
  };

  std::string path_of(const std::string& key) const { return root_ + "/" + key; }
  std::string folder_of(const std::string& key) const { return disk::parent_directory(path_of(key)); }

  // Fails unless the key stays inside the directory.
  Result<PathDetails> check(const std::string& key) const {
    RealFolders real;
    return check(key, real);
  }

  Result<PathDetails> check(const std::string& key, RealFolders& real) const {
    if (!is_file_key(key))
      return Error{Errc::invalid, fmt::format("the key {:?} cannot name a file in {}", key, root_)};

    for (auto end = key.find('/'); end != key.npos; end = key.find('/', end + 1)) {
      const std::string_view folder(key.data(), end);
      if (real.contains(folder)) continue;

      const auto details = inspect_path(path_of(std::string(folder)));
      if (!details) return details;
      if (!details->folder) return PathDetails();  // so nothing is below it
      real.insert(folder);
    }
    return inspect_path(path_of(key));
  }

  // A directory that was moved must not look empty, or an erasure would find nothing left to remove.
  Status accept_absence(const Error& error) {
    if (!means_absent(error)) return error;
    if (disk_.exists(root_).value_or(false)) return {};
    return Error{Errc::not_found, fmt::format("the directory {} does not exist", root_)};
  }

  Result<OpenObject> open(const std::string& key, const Result<PathDetails>& checked) {
    if (!checked) return checked.error();
    if (checked->folder) return OpenObject();
    auto file = disk_.open(path_of(key), disk::Open::read);
    if (!file) {
      if (const Status absent = accept_absence(file.error()); !absent) return absent.error();
      return OpenObject();
    }
    const auto bytes = (*file)->size();
    if (!bytes) return bytes.error();
    return OpenObject{*std::move(file), {*bytes, checked->modified_wall_us}};
  }

  Staged stage(const std::string& key, BytesView body, const PutOptions& options, RealFolders& real,
               SyncBarrier& barrier) {
    if (const auto checked = check(key, real); !checked) return {.key = key, .status = checked.error()};
    if (!real.contains(kStagingFolder))
      if (const auto checked = inspect_path(staging_); !checked)
        return {.key = key, .status = checked.error()};
    real.insert(kStagingFolder);

    Staged staged{.key = key, .temporary = fmt::format("{}/{}.tmp", staging_, ++temporary_files_)};
    staged.status = write(staged.temporary, body, options, barrier);
    return staged;
  }

  Status write(const std::string& path, BytesView body, const PutOptions& options, SyncBarrier& barrier) {
    auto file = disk_.open(path, disk::Open::create_new);
    if (!file) return file.error();
    for (std::size_t at = 0; at < body.size(); at += kWriteBytes) {
      if (at > 0 && options.between_parts) options.between_parts();
      if (Status done = (*file)->pwrite(at, body.substr(at, kWriteBytes)); !done) return done;
    }
    barrier.add_file(path, *std::move(file));
    return {};
  }

  // Takes each put to its end, and leaves its result in `status`.
  void publish(std::span<Staged> group, SyncBarrier& before_renames) {
    move_into_place(group, before_renames);

    SyncBarrier after_renames = before_renames.next();
    for (const Staged& one : group) {
      if (one.temporary.empty()) continue;
      after_renames.add_folder(staging_);
      if (one.status)
        after_renames.add_folder(folder_of(one.key));
      else
        ignore(disk_.remove_file(one.temporary), "the next claim removes it");
    }

    MutexLock walks(walks_mutex_);
    for (const Staged& one : group)
      walks_.remove_if([&](const Walk& walk) { return one.key.starts_with(walk.prefix); });
    walks.unlock();

    for (Staged& one : group) {
      if (one.temporary.empty()) continue;
      if (one.status) one.status = after_renames.sync_path(path_of(one.key));
      // Otherwise a power loss could bring the temporary file back after its records have been erased.
      const Status forgotten = after_renames.sync_path(one.temporary);
      if (one.status) one.status = forgotten;
    }
  }

  void move_into_place(std::span<Staged> group, SyncBarrier& barrier) {
    const MutexLock lock(folders_mutex_);
    std::vector<Staged*> written;
    for (Staged& one : group) {
      if (!one.status) continue;
      written.push_back(&one);
      one.status = make_folder(disk_, folder_of(one.key), barrier);
    }

    for (Staged* one : written) {
      if (one->status) one->status = barrier.sync_path(one->temporary);
      if (one->status) one->status = barrier.sync_path(path_of(one->key));
      if (one->status) one->status = disk_.rename(one->temporary, path_of(one->key));
    }

    // The next put would take a new folder for durable. This comes last, as the puts may share folders.
    for (const Staged* one : written)
      if (!one->status) ignore(prune(one->key), "the failure above is the one to report");
  }

  // Removes the empty folders above the key, and syncs the first one that stays.
  Status prune(const std::string& key) REQUIRES(folders_mutex_) {
    std::string folder = folder_of(key);
    for (; folder.size() > root_.size(); folder = disk::parent_directory(folder)) {
      Status removed = disk_.remove_dir(folder);
      if (removed || means_absent(removed.error())) continue;
      if (removed.error().sys_errno != ENOTEMPTY) return removed;
      break;
    }
    return disk_.sync_dir(folder);
  }

  Walk resume(const std::string& prefix, const std::string& after) REQUIRES(walks_mutex_) {
    const auto kept = std::ranges::find_if(
        walks_, [&](const Walk& walk) { return walk.prefix == prefix && walk.after == after; });
    if (kept == walks_.end()) return Walk{prefix, after, {prefix.substr(0, prefix.rfind('/') + 1)}};
    Walk walk = std::move(*kept);
    walks_.erase(kept);
    return walk;
  }

  Status enter(Walk& walk, const std::string& folder) {
    if (!folder.empty())
      if (const auto checked = check(folder.substr(0, folder.size() - 1)); !checked) return checked.error();
    const auto entries = disk_.list(path_of(folder));
    if (!entries) return accept_absence(entries.error());
    const auto first = std::ssize(walk.ahead);
    for (const disk::DirEntry& entry : *entries) {
      if (folder.empty() && !is_file_key(entry.name)) continue;
      std::string key = folder + entry.name + (entry.directory ? "/" : "");
      const bool follows = key > walk.after || (entry.directory && walk.after.starts_with(key));
      if (follows && key.starts_with(walk.prefix)) walk.ahead.push_back(std::move(key));
    }
    std::sort(walk.ahead.begin() + first, walk.ahead.end(), std::greater());
    return {};
  }

  disk::Disk& disk_;
  const std::string root_, staging_;
  std::atomic<std::uint64_t> temporary_files_ = 0;
  Mutex folders_mutex_;  // held while a folder is empty or not yet durable
  Mutex walks_mutex_;
  std::list<Walk> walks_ GUARDED_BY(walks_mutex_);
};

S3Error as_store_error(const Error& error) {
  S3Error out;
  out.failure = error.code == Errc::corrupt ? Failure::body : Failure::status;
  out.retriable = error.code != Errc::corrupt && error.code != Errc::invalid;
  out.status = out.retriable ? 500 : 400;
  if (error.code == Errc::full) out.status = 507;
  out.message = error.what;
  return out;
}

class DirectoryStore final : public ObjectStore {
 public:
  DirectoryStore(ClientSettings settings, disk::Disk& disk)
      : settings_(std::move(settings)),
        disk_(disk),
        files_(disk, settings_.bucket),
        groups_puts_(disk.open_volume(settings_.bucket) != nullptr) {}

  void put(std::string key, std::shared_ptr<const Bytes> body, PutOptions options,
           Done<PutDone> done) override {
    if (groups_puts_ && body->size() <= kGroupedBytesMax)
      return groups_.add({std::move(key), std::move(body)}, std::move(done));

    submit("put", key, std::move(done), [this, key, body = std::move(body), options = std::move(options)] {
      return files_.put(key, *body, options);
    });
  }
  void get(std::string key, std::uint64_t bytes_max, Done<std::optional<Bytes>> done) override {
    submit("get", key, std::move(done), [=, this] { return files_.read(key, std::nullopt, bytes_max); });
  }
  void get_range(std::string key, ByteRange range, Done<std::optional<Bytes>> done) override {
    submit("get", key, std::move(done), [=, this] { return files_.read(key, range, range.bytes); });
  }
  void head(std::string key, Done<std::optional<std::uint64_t>> done) override {
    submit("head", key, std::move(done), [=, this] { return files_.size(key); });
  }
  void list(std::string prefix, std::string start_after, int max_keys, Done<Listing> done) override {
    submit("list", prefix, std::move(done),
           [=, this] { return files_.list(prefix, start_after, static_cast<std::size_t>(max_keys)); });
  }
  void remove(std::string key, Done<RemoveDone> done) override {
    submit("delete", key, std::move(done), [=, this] { return files_.remove(key); });
  }
  std::optional<std::uint64_t> volume_bytes() override {
    const auto volume = disk_.volume(settings_.bucket);
    return volume ? std::optional(volume->total_bytes) : std::nullopt;
  }
  void cancel() override {
    calls_.cancel();
    groups_.cancel_keys({""});
  }
  void cancel_keys(const std::vector<std::string>& prefixes) override {
    calls_.cancel_keys(prefixes);
    groups_.cancel_keys(prefixes);
  }

 private:
  static constexpr std::size_t kGroupedBytesMax = 256 << 10;

  template <class T>
  void report(std::string_view op, const std::string& key, const CallResult<T>& result) const {
    const S3Error* error = result ? nullptr : &result.error();
    if (settings_.on_attempt) settings_.on_attempt({op, error ? error->status : 200, key, error});
  }

  std::vector<CallResult<PutDone>> put_together(std::span<const GroupedPut> puts) {
    std::vector<CallResult<PutDone>> results;
    results.reserve(puts.size());
    for (const auto& [one, done] : std::views::zip(puts, files_.put_together(puts))) {
      results.push_back(done.transform([] { return PutDone(); }).transform_error(as_store_error));
      report("put", one.key, results.back());
    }
    return results;
  }

  // A call that has begun runs to its end, so nothing changes on disk after its callback.
  template <class T, class Work>
  void submit(std::string_view op, const std::string& subject, Done<T> done, Work work) {
    calls_.submit(subject, std::move(done),
                  [this, op, key = op == "list" ? "" : subject,
                   work = std::move(work)](const std::stop_token&) -> CallResult<T> {
                    CallResult<T> result = work().transform_error(as_store_error);
                    report(op, key, result);
                    return result;
                  });
  }

  const ClientSettings settings_;
  disk::Disk& disk_;
  ObjectFiles files_;
  const bool groups_puts_;  // elsewhere a group would sync its files one after another
  PutGroups groups_{calls_, std::bind_front(&DirectoryStore::put_together, this)};
  CallQueue calls_{settings_};
};

}  // namespace

Result<std::unique_ptr<disk::FileLock>> claim_directory(disk::Disk& disk, const std::string& directory) {
  const std::string staging = directory + kStagingFolder, lock_path = staging + "/" + kLockName;
  for (const std::string& path : {staging, lock_path})
    if (const auto checked = inspect_path(path); !checked) return checked.error();
  Status done = make_durable_folder(disk, directory);
  if (done) done = check_is_lake_or_empty(disk, directory);
  if (done) done = make_durable_folder(disk, staging);
  if (!done) return done.error();
  auto lock = disk.lock(lock_path);
  if (!lock && lock.error().code == Errc::busy)
    return Error{Errc::conflict,
                 directory + " is in use by another broker: stop it, or choose another directory"};
  if (!lock) return lock;
  if (disk.exists(staging + "/LOCK").value_or(false))
    return Error{Errc::invalid, fmt::format("the file system of {} ignores case, so the queues a and A would "
                                            "overwrite each other: choose another one",
                                            directory)};
  if (done = remove_temporary_files(disk, staging); !done) return done.error();
  if (const auto recovered = recover_folder(disk, directory, ""); !recovered) return recovered.error();
  return lock;
}

std::unique_ptr<ObjectStore> make_directory_store(ClientSettings settings, disk::Disk& disk) {
  return std::make_unique<DirectoryStore>(std::move(settings), disk);
}

}  // namespace queen::s3
