// Reads and writes the checkpoint file. Each stored value is followed by its checksum.
#include "store/checkpoint/lmdb_checkpoint.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <lmdb.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstring>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>

#include "base/bytes.h"
#include "base/invariant.h"
#include "base/result.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/checkpoint/lmdb_check.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::store {
namespace detail {

// RAII wrappers and error mapping for LMDB.

struct EnvCloser {
  void operator()(MDB_env* env) const { mdb_env_close(env); }
};
using Env = std::unique_ptr<MDB_env, EnvCloser>;
struct TxnAborter {
  void operator()(MDB_txn* txn) const { mdb_txn_abort(txn); }
};
using Txn = std::unique_ptr<MDB_txn, TxnAborter>;
struct CursorCloser {
  void operator()(MDB_cursor* cursor) const { mdb_cursor_close(cursor); }
};
using Cursor = std::unique_ptr<MDB_cursor, CursorCloser>;

inline MDB_val to_val(BytesView bytes) {
  return {bytes.size(), const_cast<char*>(bytes.data())};
}
inline BytesView to_view(const MDB_val& value) {
  return {static_cast<const char*>(value.mv_data), value.mv_size};
}

namespace {

constexpr std::uint64_t kMapRoundBytes = 64 << 10;
constexpr unsigned kTablesMax = 64;
constexpr unsigned kReadersMax = 1024;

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

}  // namespace

// Maps `code` to full (map or volume), corrupt (invalid LMDB structure) or unavailable (all others).
Error lmdb_error(int code, std::string_view doing, const std::string& path) {
  std::string what = fmt::format("{} {}: {}", doing, path, mdb_strerror(code));
  if (code == MDB_MAP_FULL) what += " (the next open makes it larger)";
  return {code_of(code), std::move(what), code > 0 ? code : 0};
}

// Opens or creates `directory`/data.mdb with synchronous commits. Errors: corrupt (names the path and cause).
Result<Env> open_env(const std::string& directory, std::uint64_t map_bytes) {
  const std::string path = directory + "/data.mdb";
  MDB_env* raw = nullptr;
  if (const int code = mdb_env_create(&raw); code != 0) return lmdb_error(code, "opening", path);
  Env env(raw);
  int code = mdb_env_set_mapsize(raw, map_bytes);
  if (code == 0) code = mdb_env_set_maxdbs(raw, kTablesMax);
  if (code == 0) code = mdb_env_set_maxreaders(raw, kReadersMax);
  // Every commit syncs data before the meta page that names it. MDB_NOTLS: transactions move between threads.
  if (code == 0) code = mdb_env_open(raw, directory.c_str(), MDB_NOTLS, 0640);
  if (code == 0) return env;
  return Error{Errc::corrupt, fmt::format("{} cannot be opened: {}", path, mdb_strerror(code)),
               code > 0 ? code : 0};
}

// Rounds a map size up to a multiple of 64 KiB.
std::uint64_t rounded_map(std::uint64_t bytes) {
  return (bytes + kMapRoundBytes - 1) / kMapRoundBytes * kMapRoundBytes;
}

}  // namespace detail

namespace {

using detail::Cursor;
using detail::decode_stored;
using detail::Env;
using detail::is_file_metadata;
using detail::lmdb_error;
using detail::to_val;
using detail::to_view;
using detail::Txn;

constexpr std::uint64_t kMapBytesMin = std::uint64_t{1} << 30;
constexpr std::size_t kChecksumBytes = 8;
// LMDB retains dirty-page buffers for reuse, and pages read through the map stay resident. Above this many
// pages, the file is closed and reopened to release both.
constexpr std::uint64_t kRetainedPagesMax = 8192;
constexpr int kGrowTriesMax = 8;

class LmdbCheckpoint final : public CheckpointFile {
 public:
  LmdbCheckpoint(Env env, std::string directory, detail::MapSizePolicy policy, bool fresh, Logger log)
      : env_(std::move(env)),
        directory_(std::move(directory)),
        path_(directory_ + "/data.mdb"),
        policy_(policy),
        fresh_(fresh),
        log_(std::move(log)) {
    update_usage();
  }

  Status load(Store& store) override;
  Status scan(const RowVisitor& visit) override;
  Status write(const Delta& delta) override;
  Result<VerifyProgress> verify(const ScanPosition& from, std::size_t rows_max) override;
  bool fresh() const override { return fresh_; }
  Usage usage() const override { return {used_bytes_.load(), map_bytes_.load()}; }

 private:
  Error error(int code, std::string_view doing) const {
    map_full_ = code == MDB_MAP_FULL;
    return lmdb_error(code, doing, path_);
  }
  Result<Txn> begin(unsigned flags);
  // Returns nullopt if the table has never been written.
  Result<std::optional<MDB_dbi>> table(MDB_txn* txn, Keyspace keyspace) const;
  Result<std::optional<std::uint64_t>> meta_number(MDB_txn* txn, BytesView key) const;
  Status check_format(MDB_txn* txn) const;
  Result<std::uint64_t> scan_all(const RowVisitor& visit);
  Result<std::uint64_t> scan_table(MDB_txn* txn, Keyspace keyspace, const RowVisitor& visit) const;
  Result<Bytes> verify_rows(MDB_txn* txn, MDB_dbi dbi, const ScanPosition& from, std::size_t rows_max,
                            std::size_t& rows) const;
  Status check_count(MDB_txn* txn, Keyspace keyspace, std::uint64_t found) const;

  Status write_table(MDB_txn* txn, Keyspace keyspace, const std::vector<DeltaRow>& rows) const;
  Status write_row(MDB_txn* txn, MDB_dbi dbi, Keyspace keyspace, const DeltaRow& row) const;
  Status put_meta_number(MDB_txn* txn, BytesView key, std::uint64_t value) const;
  Result<std::uint64_t> entries(MDB_txn* txn, MDB_dbi dbi) const;
  Status write_all(const Delta& delta);
  Status reopen();
  void release_memory(std::uint64_t rows);
  std::uint64_t bytes_needed(const Delta& delta) const;
  bool grow_map(std::uint64_t need);
  void update_usage();

  Env env_;
  std::string directory_;
  std::string path_;
  detail::MapSizePolicy policy_;
  bool fresh_;
  bool nearly_full_ = false;       // the warning was logged
  mutable bool map_full_ = false;  // the last error was MDB_MAP_FULL
  Logger log_;
  std::uint64_t transaction_ = 0;  // id of the last committed transaction
  std::uint64_t page_bytes_ = 4096;
  std::uint64_t verified_ = 0;  // rows verified in the current scrub pass
  std::atomic<std::uint64_t> used_bytes_{0};
  std::atomic<std::uint64_t> map_bytes_{0};
};

Result<Txn> LmdbCheckpoint::begin(unsigned flags) {
  if (!env_) {
    if (auto opened = reopen(); !opened) return opened.error();
  }
  MDB_txn* txn = nullptr;
  if (const int code = mdb_txn_begin(env_.get(), nullptr, flags, &txn); code != 0)
    return error(code, "beginning a transaction on");
  return Txn(txn);
}

Result<std::optional<MDB_dbi>> LmdbCheckpoint::table(MDB_txn* txn, Keyspace keyspace) const {
  MDB_dbi dbi = 0;
  const int code = mdb_dbi_open(txn, std::string(name_of(keyspace)).c_str(), 0, &dbi);
  if (code == MDB_NOTFOUND) return std::optional<MDB_dbi>();
  if (code != 0) return error(code, fmt::format("opening table {} of", name_of(keyspace)));
  return std::optional<MDB_dbi>(dbi);
}

Result<std::optional<std::uint64_t>> LmdbCheckpoint::meta_number(MDB_txn* txn, BytesView key) const {
  const auto meta = table(txn, Keyspace::meta);
  if (!meta) return meta.error();
  if (!*meta) return std::optional<std::uint64_t>();
  MDB_val name = to_val(key);
  MDB_val stored{};
  const int code = mdb_get(txn, **meta, &name, &stored);
  if (code == MDB_NOTFOUND) return std::optional<std::uint64_t>();
  if (code != 0) return error(code, "reading");
  const auto row = decode_stored(Keyspace::meta, key, to_view(stored));
  if (!row) return row.error();
  const auto number = decode_meta_u64(row->value);
  if (!number) return row_corruption(Keyspace::meta, key, "value is not an 8-byte integer");
  return std::optional<std::uint64_t>(*number);
}

Status LmdbCheckpoint::check_format(MDB_txn* txn) const {
  const auto format = meta_number(txn, kMetaStoreFormat);
  if (!format) return format.error();
  if (*format && **format == detail::kStoreFormat) return {};
  if (*format)
    return Error{Errc::corrupt,
                 fmt::format("{} has store_format {}; this build supports {}: {}", path_, **format,
                             detail::kStoreFormat, detail::kIncompatibleVersionAdvice)};
  MDB_stat stats{};
  for (std::size_t i = 0; i < kKeyspaceCount; ++i) {
    const auto dbi = table(txn, static_cast<Keyspace>(i));
    if (!dbi) return dbi.error();
    if (!*dbi) continue;
    if (const int code = mdb_stat(txn, **dbi, &stats); code != 0) return error(code, "reading");
    if (stats.ms_entries != 0)
      return Error{Errc::corrupt, fmt::format("{} has rows in {} and no store_format (found none; this build "
                                              "supports {}): {}",
                                              path_, kKeyspaceNames[i], detail::kStoreFormat,
                                              detail::kIncompatibleVersionAdvice)};
  }
  return {};
}

Result<std::uint64_t> LmdbCheckpoint::scan_table(MDB_txn* txn, Keyspace keyspace,
                                                 const RowVisitor& visit) const {
  const auto dbi = table(txn, keyspace);
  if (!dbi) return dbi.error();
  if (!*dbi) return 0;
  MDB_cursor* raw = nullptr;
  if (const int code = mdb_cursor_open(txn, **dbi, &raw); code != 0) return error(code, "reading");
  const Cursor cursor(raw);
  MDB_val key{};
  MDB_val stored{};
  detail::KeyOrderChecker order;
  std::uint64_t rows = 0;
  int code = mdb_cursor_get(raw, &key, &stored, MDB_FIRST);
  for (; code == 0; code = mdb_cursor_get(raw, &key, &stored, MDB_NEXT)) {
    const BytesView name = to_view(key);
    if (auto ordered = order.next(keyspace, name); !ordered) return std::move(ordered).error();
    const auto row = decode_stored(keyspace, name, to_view(stored));
    if (!row) return row.error();
    if (is_file_metadata(keyspace, name)) continue;
    if (auto visited = visit(keyspace, name, row->value, row->checksum); !visited) return visited.error();
    ++rows;
  }
  if (code != MDB_NOTFOUND) return error(code, "reading");
  return rows;
}

Status LmdbCheckpoint::check_count(MDB_txn* txn, Keyspace keyspace, std::uint64_t found) const {
  const Bytes key = meta_rows(keyspace);
  const auto recorded = meta_number(txn, key);
  if (!recorded) return recorded.error();
  if (recorded->value_or(0) == found) return {};
  return row_corruption(Keyspace::meta, key,
                        fmt::format("table {} should have {} rows and has {}", name_of(keyspace),
                                    recorded->value_or(0), found));
}

Result<std::uint64_t> LmdbCheckpoint::scan_all(const RowVisitor& visit) {
  const auto txn = begin(MDB_RDONLY);
  if (!txn) return txn.error();
  if (auto format = check_format(txn->get()); !format) return format.error();
  std::uint64_t out = 0;
  for (std::size_t i = 0; i < kKeyspaceCount; ++i) {
    const auto keyspace = static_cast<Keyspace>(i);
    const auto rows = scan_table(txn->get(), keyspace, visit);
    if (!rows) return rows.error();
    if (auto counted = check_count(txn->get(), keyspace, *rows); !counted) return counted.error();
    out += *rows;
  }
  return out;
}

Status LmdbCheckpoint::load(Store& store) {
  return scan([&store](Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum) {
    store.load(keyspace, key, value, checksum);
    return Status();
  });
}

Status LmdbCheckpoint::scan(const RowVisitor& visit) {
  const auto rows = scan_all(visit);
  if (!rows) return rows.error();
  release_memory(*rows);
  return {};
}

// Each step uses a new transaction, because a long-lived reader would prevent page reuse.
Result<VerifyProgress> LmdbCheckpoint::verify(const ScanPosition& from, std::size_t rows_max) {
  auto txn = begin(MDB_RDONLY);
  if (!txn) return txn.error();
  VerifyProgress out;
  out.next = next_table(from.keyspace);
  const auto dbi = table(txn->get(), from.keyspace);
  if (!dbi) return dbi.error();
  if (*dbi) {
    const auto more = verify_rows(txn->get(), **dbi, from, rows_max, out.rows);
    if (!more) return more.error();
    if (!more->empty()) out.next = ScanPosition{from.keyspace, *more};
  }
  verified_ += out.rows;
  if (out.next) return out;
  txn->reset();  // a transaction must not outlive its environment
  release_memory(std::exchange(verified_, 0));
  return out;
}

// Returns the last verified key, or an empty key at the end of the table.
Result<Bytes> LmdbCheckpoint::verify_rows(MDB_txn* txn, MDB_dbi dbi, const ScanPosition& from,
                                          std::size_t rows_max, std::size_t& rows) const {
  MDB_cursor* raw = nullptr;
  if (const int code = mdb_cursor_open(txn, dbi, &raw); code != 0) return error(code, "reading");
  const Cursor cursor(raw);
  MDB_val key = to_val(from.after);
  MDB_val stored{};
  Bytes before = from.after;
  int code = mdb_cursor_get(raw, &key, &stored, before.empty() ? MDB_FIRST : MDB_SET_RANGE);
  if (code == 0 && to_view(key) == before) code = mdb_cursor_get(raw, &key, &stored, MDB_NEXT);
  for (; code == 0; code = mdb_cursor_get(raw, &key, &stored, MDB_NEXT)) {
    const BytesView name = to_view(key);
    if (name <= before) return row_corruption(from.keyspace, name, "keys are out of order");
    const auto row = decode_stored(from.keyspace, name, to_view(stored));
    if (!row) return row.error();
    before.assign(name);
    if (++rows == rows_max) return before;
  }
  if (code != MDB_NOTFOUND) return error(code, "reading");
  return Bytes();
}

Result<std::uint64_t> LmdbCheckpoint::entries(MDB_txn* txn, MDB_dbi dbi) const {
  MDB_stat stats{};
  if (const int code = mdb_stat(txn, dbi, &stats); code != 0) return error(code, "reading");
  return stats.ms_entries;
}

Status LmdbCheckpoint::write_row(MDB_txn* txn, MDB_dbi dbi, Keyspace keyspace, const DeltaRow& row) const {
  MDB_val key = to_val(row.key);
  if (!row.value) {
    const int code = mdb_del(txn, dbi, &key, nullptr);
    if (code != 0 && code != MDB_NOTFOUND) return error(code, "deleting from");
    return {};
  }
  if (row_checksum(keyspace, row.key, *row.value) != row.checksum)
    return row_corruption(keyspace, row.key, "checksum does not match in memory");
  MDB_val stored{row.value->size() + kChecksumBytes, nullptr};
  if (const int code = mdb_put(txn, dbi, &key, &stored, MDB_RESERVE); code != 0)
    return error(code, "writing to");
  char* into = static_cast<char*>(stored.mv_data);
  row.value->copy(into, row.value->size());
  store_le(into + row.value->size(), row.checksum);
  return {};
}

Status LmdbCheckpoint::put_meta_number(MDB_txn* txn, BytesView key, std::uint64_t value) const {
  const auto meta = table(txn, Keyspace::meta);
  if (!meta) return meta.error();
  INVARIANT(meta->has_value(), "table meta is missing from {}", path_);
  DeltaRow row{Bytes(key), encode_meta_u64(value), 0};
  row.checksum = row_checksum(Keyspace::meta, key, *row.value);
  return write_row(txn, **meta, Keyspace::meta, row);
}

// Adjusts the recorded row count by this transaction's net change. Storing LMDB's own count would hide a
// previously lost row.
Status LmdbCheckpoint::write_table(MDB_txn* txn, Keyspace keyspace, const std::vector<DeltaRow>& rows) const {
  MDB_dbi dbi = 0;
  const std::string name(name_of(keyspace));
  if (const int code = mdb_dbi_open(txn, name.c_str(), MDB_CREATE, &dbi); code != 0)
    return error(code, fmt::format("creating table {} of", name));
  const auto before = entries(txn, dbi);
  if (!before) return before.error();
  for (const DeltaRow& row : rows) {
    INVARIANT(!is_file_metadata(keyspace, row.key), "key {} is reserved for file metadata",
              describe_key(row.key));
    if (auto written = write_row(txn, dbi, keyspace, row); !written) return written;
  }
  const auto after = entries(txn, dbi);
  if (!after) return after.error();
  const auto recorded = meta_number(txn, meta_rows(keyspace));
  if (!recorded) return recorded.error();
  return put_meta_number(txn, meta_rows(keyspace), recorded->value_or(0) + *after - *before);
}

bool volume_nearly_full(const std::string& directory) {
  constexpr std::uint64_t kLowSpaceBytes = 4ULL << 20;
  struct statvfs use{};
  return ::statvfs(directory.c_str(), &use) == 0 &&
         std::uint64_t{use.f_bavail} * use.f_frsize < kLowSpaceBytes;
}

Status LmdbCheckpoint::write_all(const Delta& delta) {
  auto txn = begin(0);
  if (!txn) return txn.error();
  // Write `meta` first, because it stores the row counts of the other tables.
  static_assert(static_cast<std::size_t>(Keyspace::meta) == 0);
  for (std::size_t i = 0; i < kKeyspaceCount; ++i) {
    if (i != 0 && delta.rows[i].empty()) continue;
    if (auto written = write_table(txn->get(), static_cast<Keyspace>(i), delta.rows[i]); !written)
      return written;
  }
  if (auto put = put_meta_number(txn->get(), kMetaStoreFormat, detail::kStoreFormat); !put) return put;
  const bool low_space = volume_nearly_full(directory_);
  const int code = mdb_txn_commit(txn->release());
  if (code == 0) return {};
  // A full volume first causes a short write, which LMDB reports as EIO.
  if (code == EIO && (low_space || volume_nearly_full(directory_))) return error(ENOSPC, "committing to");
  return error(code, "committing to");
}

Status LmdbCheckpoint::write(const Delta& delta) {
  grow_map(bytes_needed(delta));
  Status written = write_all(delta);
  for (int tries = 0; !written && map_full_ && tries < kGrowTriesMax; ++tries) {
    if (!policy_.grows || !grow_map(map_bytes_.load() * 2)) break;
    written = write_all(delta);
  }
  if (!written) return written;
  fresh_ = false;
  update_usage();
  release_memory(delta.count());
  return {};
}

// Closes the file if touching `rows` rows may have retained much memory. The next transaction reopens it.
void LmdbCheckpoint::release_memory(std::uint64_t rows) {
  if (std::min(rows, used_bytes_.load() / page_bytes_) > kRetainedPagesMax) env_.reset();
}

// Fails if the file was deleted or replaced while closed: a delta written to a new or older file would pass
// for a complete checkpoint. Errors: busy (no descriptors), unavailable.
Status LmdbCheckpoint::reopen() {
  const auto exists = checkpoint_exists(directory_);
  if (!exists) return exists.error();
  if (!*exists) return Error{Errc::unavailable, fmt::format("{} is missing or empty", path_)};
  auto env = detail::open_env(directory_, map_bytes_.load());
  if (!env) {
    const int cause = env.error().sys_errno;
    const bool transient = cause == EMFILE || cause == ENFILE;
    return Error{transient ? Errc::busy : Errc::unavailable, env.error().what, cause};
  }
  MDB_envinfo info{};
  mdb_env_info(env->get(), &info);
  if (info.me_last_txnid != transaction_)
    return Error{Errc::unavailable, fmt::format("{} was replaced: its transaction id is {}, expected {}",
                                                path_, info.me_last_txnid, transaction_)};
  env_ = std::move(*env);
  return {};
}

// Every page may be copied once, and rows put in order leave pages half full.
std::uint64_t LmdbCheckpoint::bytes_needed(const Delta& delta) const {
  constexpr std::uint64_t kRowBytes = 32;
  std::uint64_t need = 2 * used_bytes_.load();
  for (const auto& table : delta.rows)
    for (const DeltaRow& row : table)
      need += 3 * (row.key.size() + (row.value ? row.value->size() : 0) + kRowBytes);
  return need;
}

// Requires that no transaction is open. Returns false if the map could not grow; the write may still fit.
bool LmdbCheckpoint::grow_map(std::uint64_t need) {
  if (!policy_.grows || need <= map_bytes_.load()) return true;
  const std::uint64_t bytes = detail::rounded_map(need * 2);
  if (!env_) {
    map_bytes_ = bytes;
    return true;
  }
  const int code = mdb_env_set_mapsize(env_.get(), bytes);
  if (code == 0)
    log_.info("store_map_grown", {{"path", path_}, {"map_bytes", bytes}});
  else
    log_.warn("store_map_cannot_grow", {{"path", path_}, {"bytes", bytes}, {"error", mdb_strerror(code)}});
  update_usage();
  return code == 0;
}

void LmdbCheckpoint::update_usage() {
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

}  // namespace

namespace detail {

Result<std::unique_ptr<CheckpointFile>> open_lmdb(const std::string& directory, MapSizePolicy policy,
                                                  Logger log) {
  if (::mkdir(directory.c_str(), 0750) != 0 && errno != EEXIST)
    return Error{Errc::unavailable,
                 fmt::format("creating {}: {}", directory, std::generic_category().message(errno)), errno};
  const std::string path = directory + "/data.mdb";
  const auto exists = checkpoint_exists(directory);
  if (!exists) return exists.error();
  LmdbFileInfo stats;
  if (*exists) {
    auto checked = check_lmdb_file(path);
    if (!checked) return checked.error();
    stats = *checked;
  }
  const std::uint64_t used = (stats.last_page + 1) * stats.page_bytes;
  if (policy.grows && used > policy.bytes / 2) policy.bytes = std::max(policy.bytes, used * 4);
  policy.bytes = rounded_map(policy.bytes);

  auto env = open_env(directory, policy.bytes);
  if (!env) return std::move(env).error();
  // LMDB syncs the file but not its directory entry.
  if (auto synced = sync_directory(directory); !*exists && !synced) return synced.error();
  const bool fresh = stats.transaction == 0;
  return std::unique_ptr<CheckpointFile>(
      std::make_unique<LmdbCheckpoint>(std::move(*env), directory, policy, fresh, std::move(log)));
}

}  // namespace detail

Result<bool> checkpoint_exists(const std::string& directory) {
  struct stat stats{};
  const std::string path = directory + "/data.mdb";
  if (::stat(path.c_str(), &stats) == 0) return stats.st_size > 0;
  if (errno == ENOENT) return false;
  return Error{Errc::unavailable,
               fmt::format("cannot stat {}: {}", path, std::generic_category().message(errno)), errno};
}

Result<std::unique_ptr<CheckpointFile>> open_lmdb_checkpoint(const std::string& directory,
                                                             std::uint64_t map_bytes, Logger log) {
  detail::MapSizePolicy policy;
  if (map_bytes != 0) policy.bytes = std::max(map_bytes, kMapBytesMin);
  return detail::open_lmdb(directory, policy, std::move(log));
}

namespace detail {

namespace {
constexpr std::size_t kChecksumBytes = 8;
}

Result<StoredValue> decode_stored(Keyspace keyspace, BytesView key, BytesView stored) {
  if (stored.size() < kChecksumBytes)
    return row_corruption(keyspace, key, "value is shorter than its checksum");
  const BytesView value = stored.substr(0, stored.size() - kChecksumBytes);
  const auto checksum = load_le<std::uint64_t>(stored.data() + value.size());
  if (row_checksum(keyspace, key, value) != checksum)
    return row_corruption(keyspace, key, "checksum does not match");
  return StoredValue{value, checksum};
}

bool is_file_metadata(Keyspace keyspace, BytesView key) {
  return keyspace == Keyspace::meta && (key == kMetaStoreFormat || key.starts_with(kMetaRowsPrefix));
}

Status KeyOrderChecker::next(Keyspace keyspace, BytesView key) {
  if (key.empty() || key.size() > kKeyBytesMax) return row_corruption(keyspace, key, "key length is invalid");
  if (key <= previous_) return row_corruption(keyspace, key, "keys are out of order");
  previous_.assign(key);
  return {};
}

}  // namespace detail

}  // namespace queen::store
