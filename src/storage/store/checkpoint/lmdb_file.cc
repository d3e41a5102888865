#include "store/checkpoint/lmdb_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <system_error>
#include <utility>

#include "disk/rewrite.h"
#include "store/checkpoint/lmdb_check.h"

namespace queen::store::detail {
namespace {

constexpr std::uint64_t kMapRoundBytes = 64 << 10;
constexpr unsigned kTablesMax = 64;
constexpr unsigned kReadersMax = 1024;
constexpr int kGrowTriesMax = 8;
constexpr std::uint64_t kItemOverheadBytes = 10;  // what LMDB adds to each row in a page
constexpr std::uint64_t kRetainedBytesMax = 32 << 20, kMappedBytesMax = 2 << 20;

MDB_val to_val(BytesView bytes) {
  return {bytes.size(), const_cast<char*>(bytes.data())};
}
BytesView to_view(const MDB_val& value) {
  return {static_cast<const char*>(value.mv_data), value.mv_size};
}

Errc code_of(int code) {
  switch (code) {
    case MDB_MAP_FULL:
    case ENOSPC:
    case EDQUOT:
      return Errc::full;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_PANIC:
    case MDB_INVALID:
    case MDB_VERSION_MISMATCH:
    case MDB_INCOMPATIBLE:
      return Errc::corrupt;
    default:
      return Errc::unavailable;
  }
}

// Rounds the size of LMDB's memory map up to a multiple of 64 KiB.
std::uint64_t rounded_map(std::uint64_t bytes) {
  return (bytes + kMapRoundBytes - 1) / kMapRoundBytes * kMapRoundBytes;
}

bool volume_nearly_full(const std::string& directory) {
  constexpr std::uint64_t kLowSpaceBytes = 4ULL << 20;
  struct statvfs use{};
  return ::statvfs(directory.c_str(), &use) == 0 &&
         std::uint64_t{use.f_bavail} * use.f_frsize < kLowSpaceBytes;
}

Status sync_directory(const std::string& directory) {
  const auto failed = [&] {
    return Error{Errc::unavailable,
                 fmt::format("syncing directory {}: {}", directory, std::generic_category().message(errno)),
                 errno};
  };
  const int fd = ::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return failed();
  const int code = ::fsync(fd);
  Status out;
  if (code != 0) out = failed();
  ::close(fd);
  return out;
}

// Makes the last transaction durable. Its other pages were synced before its meta page was written, but a
// process that ended during that write may have left the meta page only in the page cache.
Status rewrite_meta_pages(const std::string& path, const LmdbFileInfo& info) {
  const auto file = disk::make_posix_disk()->open(path, disk::Open::read_write);
  if (!file) return file.error();
  const Status written = disk::rewrite(**file, 0, 2 * info.page_bytes);
  return written ? (*file)->sync() : written;
}

std::uint64_t item_bytes(const LmdbTable::Item& item) {
  return kItemOverheadBytes + item.key.size() + item.value.size();
}

}  // namespace

bool LmdbTxn::check(int code, std::string_view doing) {
  if (code == 0) return true;
  map_full_ = code == MDB_MAP_FULL;
  fail({code_of(code),
        fmt::format("{} {}: {}{}", doing, path_, mdb_strerror(code),
                    map_full_ ? " (the next open makes it larger)" : ""),
        std::max(code, 0)});
  return false;
}

LmdbTable::LmdbTable(LmdbTxn& txn, std::string_view name, Create create) : txn_(txn) {
  const unsigned flags = create == Create::yes ? MDB_CREATE : 0;
  if (txn.ok() && txn.found(mdb_dbi_open(txn.raw_, std::string(name).c_str(), flags, &dbi_)))
    txn.check(mdb_cursor_open(txn.raw_, dbi_, &cursor_), "reading");
}

LmdbTable::~LmdbTable() {
  if (cursor_ != nullptr) mdb_cursor_close(cursor_);
}

std::optional<LmdbTable::Item> LmdbTable::move(MDB_cursor_op op, BytesView key) {
  MDB_val name = to_val(key), value{};
  if (!usable() || !txn_.found(mdb_cursor_get(cursor_, &name, &value, op))) return std::nullopt;
  return Item{to_view(name), to_view(value)};
}

std::optional<LmdbTable::Item> LmdbTable::read(MDB_cursor_op op, BytesView key) {
  const auto item = move(op, key);
  if (item) txn_.read_bytes_ += item_bytes(*item);
  return item;
}

std::optional<BytesView> LmdbTable::get(BytesView key) {
  const auto item = read(MDB_SET_KEY, key);
  return item ? std::optional(item->value) : std::nullopt;
}

std::optional<LmdbTable::Item> LmdbTable::first_after(BytesView key) {
  const auto item = read(key.empty() ? MDB_FIRST : MDB_SET_RANGE, key);
  return item && !key.empty() && item->key == key ? next() : item;
}

TableSize LmdbTable::size() {
  MDB_stat stats{};
  if (usable()) txn_.check(mdb_stat(txn_.raw_, dbi_, &stats), "reading");
  return {stats.ms_entries, (stats.ms_leaf_pages + stats.ms_overflow_pages) * stats.ms_psize};
}

// Adds to the estimate of the bytes that this transaction dirties, before `key` is changed. LMDB copies each
// page that it changes, but does not report how many. So the unchanged rows between the previously changed
// key and `key` are counted as copied, up to one page.
void LmdbTable::count_gap(BytesView key) {
  if (!std::exchange(changed_, true)) return;
  std::uint64_t gap = 0;
  for (auto item = move(MDB_NEXT, {}); item && item->key < key && gap < txn_.page_bytes_;
       item = move(MDB_NEXT, {}))
    gap += item_bytes(*item);
  txn_.dirty_bytes_ += std::min(gap, txn_.page_bytes_);
}

void LmdbTable::put(BytesView key, BytesView value, BytesView suffix) {
  count_gap(key);
  MDB_val name = to_val(key), stored{value.size() + suffix.size(), nullptr};
  if (!txn_.ok() || !txn_.check(mdb_cursor_put(cursor_, &name, &stored, MDB_RESERVE), "writing to")) return;
  char* into = static_cast<char*>(stored.mv_data);
  suffix.copy(into + value.copy(into, value.size()), suffix.size());
  txn_.dirty_bytes_ += item_bytes({key, value}) + suffix.size();
}

void LmdbTable::erase(BytesView key) {
  count_gap(key);
  const auto item = move(MDB_SET_RANGE, key);
  changed_ = item.has_value();
  if (!item || item->key != key) return;
  txn_.dirty_bytes_ += std::min(item_bytes(*item), txn_.page_bytes_);
  txn_.check(mdb_cursor_del(cursor_, 0), "deleting from");
}

LmdbFile::LmdbFile(std::string directory, MapSizePolicy policy, Logger log)
    : directory_(std::move(directory)),
      path_(directory_ + "/data.mdb"),
      policy_(policy),
      log_(std::move(log)) {}

Status LmdbFile::open() {
  if (::mkdir(directory_.c_str(), 0750) != 0 && errno != EEXIST)
    return Error{Errc::unavailable,
                 fmt::format("creating {}: {}", directory_, std::generic_category().message(errno)), errno};

  const auto exists = checkpoint_exists(directory_);
  if (!exists) return exists.error();
  const auto info = *exists ? check_lmdb_file(path_) : Result<LmdbFileInfo>();
  if (!info) return info.error();

  const std::uint64_t used = (info->last_page + 1) * info->page_bytes;
  map_bytes_ = rounded_map(policy_.grows && used > policy_.bytes / 2 ? used * 4 : policy_.bytes);
  if (auto opened = open_env(); !opened) return opened;
  if (auto durable = *exists ? rewrite_meta_pages(path_, *info) : Status(); !durable) return durable;

  // Sync the directory, which LMDB does not do. A failure matters only if the file has just been created.
  if (auto synced = sync_directory(directory_); !*exists && !synced) return synced;
  update_usage();
  return {};
}

Status LmdbFile::open_env() {
  MDB_env* raw = nullptr;
  int code = mdb_env_create(&raw);
  env_.reset(raw);
  if (code == 0) code = mdb_env_set_mapsize(raw, map_bytes_.load());
  if (code == 0) code = mdb_env_set_maxdbs(raw, kTablesMax);
  if (code == 0) code = mdb_env_set_maxreaders(raw, kReadersMax);
  // With LMDB's default flags, a commit syncs the data before the meta page that refers to it. MDB_NOTLS lets
  // transactions move between threads.
  if (code == 0) code = mdb_env_open(raw, directory_.c_str(), MDB_NOTLS, 0640);
  if (code == 0) return {};
  env_.reset();
  return Error{Errc::corrupt, fmt::format("{} cannot be opened: {}", path_, mdb_strerror(code)),
               std::max(code, 0)};
}

// Reopens the LMDB file. Fails if it was deleted or replaced while closed: changed rows written to a new or
// older file would pass for a complete checkpoint. Errors: busy (no file descriptors), unavailable.
Status LmdbFile::reopen() {
  const auto exists = checkpoint_exists(directory_);
  if (!exists) return exists.error();
  if (!*exists) return Error{Errc::unavailable, fmt::format("{} is missing or empty", path_)};

  Status opened = renamed_ ? sync_directory(directory_) : Status();
  if (opened) opened = open_env();
  if (!opened) {
    const int cause = opened.error().sys_errno;
    const bool transient = cause == EMFILE || cause == ENFILE;
    return Error{transient ? Errc::busy : Errc::unavailable, opened.error().what, cause};
  }

  MDB_envinfo info{};
  mdb_env_info(env_.get(), &info);
  if (std::exchange(renamed_, false)) update_usage();
  if (info.me_last_txnid == transaction_) return {};
  env_.reset();
  return Error{Errc::unavailable, fmt::format("{} was replaced: its transaction id is {}, expected {}", path_,
                                              info.me_last_txnid, transaction_)};
}

Status LmdbFile::replace(FunctionRef<Status(const std::string&, MapSizePolicy, const Logger&)> make) {
  const std::string staging = directory_ + "/rewrite";
  std::error_code error;
  // Remove any temporary directory that a crash left while the file was being replaced.
  std::filesystem::remove_all(staging, error);
  const auto failed = [&] {
    return Error{code_of(error.value()), fmt::format("replacing {}: {}", path_, error.message()),
                 error.value()};
  };

  Status done = error ? Status(failed()) : make(staging, policy_, log_);
  if (done) {
    env_.reset();
    std::filesystem::rename(staging + "/data.mdb", path_, error);
    if (!error) renamed_ = true;
    done = error ? Status(failed()) : reopen();
  }

  std::filesystem::remove_all(staging, error);
  return done;
}

Status LmdbFile::read(Body body) {
  LmdbTxn txn(path_, page_bytes_);
  run(txn, MDB_RDONLY, body);
  return txn.status_;
}

Status LmdbFile::write(std::uint64_t added_bytes, Body body) {
  // Grow LMDB's memory map for the write's worst case: every existing page is copied once, and the new pages
  // are only half full.
  grow_map(2 * used_bytes_.load() + 3 * added_bytes);
  for (int tries = 0;; ++tries) {
    LmdbTxn txn(path_, page_bytes_);
    run(txn, 0, body);
    if (!txn.map_full_ || tries == kGrowTriesMax || !grow_map(map_bytes_.load() * 2)) return txn.status_;
  }
}

void LmdbFile::run(LmdbTxn& txn, unsigned flags, Body body) {
  if (!env_ && !txn.require(reopen())) return;
  if (!txn.check(mdb_txn_begin(env_.get(), nullptr, flags, &txn.raw_), "beginning a transaction on")) return;
  body(txn);
  if (flags == MDB_RDONLY || !txn.ok() || txn.abandoned_)
    mdb_txn_abort(txn.raw_);
  else
    commit(txn);
  release_memory(txn);
}

void LmdbFile::commit(LmdbTxn& txn) {
  const bool low_space = volume_nearly_full(directory_);
  int code = mdb_txn_commit(txn.raw_);
  // LMDB reports the short write on a full volume as EIO. Turn that into ENOSPC if space is low, so that it
  // is not taken for a disk failure.
  if (code == EIO && (low_space || volume_nearly_full(directory_))) code = ENOSPC;
  if (txn.check(code, "committing to")) update_usage();
}

// Closes or remaps the file after large transactions, to give memory back. LMDB keeps the buffers of changed
// pages until the file is closed, and pages that were read stay resident until it is mapped again.
void LmdbFile::release_memory(const LmdbTxn& txn) {
  touched_bytes_ += txn.touched_bytes();
  if (txn.dirty_bytes_ > kRetainedBytesMax) env_.reset();
  if (touched_bytes_ > kMappedBytesMax) remap(map_bytes_.load());
}

// Maps the LMDB file again with the size `bytes`, and returns LMDB's error code. A failure leaves LMDB
// without a map, so the next transaction has to reopen the file.
int LmdbFile::remap(std::uint64_t bytes) {
  touched_bytes_ = 0;
  const int code = env_ ? mdb_env_set_mapsize(env_.get(), bytes) : 0;
  if (code == 0)
    map_bytes_ = bytes;
  else
    env_.reset();
  return code;
}

// Grows LMDB's memory map if it is smaller than `need` bytes, and returns whether it has grown. A failure is
// only logged, because the write may still fit.
bool LmdbFile::grow_map(std::uint64_t need) {
  if (!policy_.grows || need <= map_bytes_.load()) return false;
  const std::uint64_t bytes = rounded_map(need * 2);
  const int code = remap(bytes);
  if (code == 0)
    log_.info("store_map_grown", {{"path", path_}, {"map_bytes", bytes}});
  else
    log_.warn("store_map_cannot_grow", {{"path", path_}, {"bytes", bytes}, {"error", mdb_strerror(code)}});
  return code == 0;
}

void LmdbFile::update_usage() {
  MDB_envinfo info{};
  MDB_stat stats{};
  mdb_env_info(env_.get(), &info);
  mdb_env_stat(env_.get(), &stats);
  const std::uint64_t used = (info.me_last_pgno + 1) * stats.ms_psize;
  transaction_ = info.me_last_txnid;
  page_bytes_ = stats.ms_psize;
  used_bytes_ = used;
  map_bytes_ = info.me_mapsize;

  const bool nearly_full = usage().nearly_full();
  if (nearly_full && !nearly_full_)
    log_.warn("store_map_nearly_full",
              {{"path", path_}, {"used_bytes", used}, {"map_bytes", info.me_mapsize}});
  nearly_full_ = nearly_full;
}

}  // namespace queen::store::detail
