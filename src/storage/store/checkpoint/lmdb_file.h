// The adapter for LMDB: a file whose map grows and whose resident memory is bounded, its transactions and its
// tables. It does not know what the values mean.
#pragma once

#include <lmdb.h>

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "base/function_ref.h"
#include "store/checkpoint/lmdb_checkpoint.h"

namespace queen::store::detail {

// An LMDB transaction with sticky errors: after the first one, reads find nothing, writes do nothing, and
// nothing is committed.
class LmdbTxn {
 public:
  bool ok() const { return status_.has_value(); }
  void fail(Error error) {
    if (ok()) status_ = std::move(error);
  }
  // Fails the transaction with the error of `result`, if it has one. Returns whether the transaction is still
  // free of errors.
  template <class T>
  bool require(const Result<T>& result) {
    if (!result) fail(result.error());
    return ok();
  }
  // Makes the transaction end without committing its changes, and without an error.
  void abandon() { abandoned_ = true; }
  // Estimates the bytes of the pages that the transaction has read or changed. They take memory until it
  // ends.
  std::uint64_t touched_bytes() const { return read_bytes_ + dirty_bytes_; }
  std::uint64_t page_bytes() const { return page_bytes_; }
  const std::string& path() const { return path_; }

 private:
  friend class LmdbFile;
  friend class LmdbTable;
  LmdbTxn(const std::string& path, std::uint64_t page_bytes) : path_(path), page_bytes_(page_bytes) {}
  // check() and found() return whether the LMDB result `code` is 0, and otherwise fail the transaction. For
  // found(), MDB_NOTFOUND is not a failure.
  bool check(int code, std::string_view doing);
  bool found(int code) { return code != MDB_NOTFOUND && check(code, "reading"); }

  const std::string& path_;
  const std::uint64_t page_bytes_;
  MDB_txn* raw_ = nullptr;
  Status status_;
  bool abandoned_ = false, map_full_ = false;
  std::uint64_t read_bytes_ = 0, dirty_bytes_ = 0;
};

// An LMDB cursor in a named table. A table that does not exist reads as empty. The cursor must not outlive
// the transaction. The bytes that it returns are valid until the transaction ends or the table changes.
class LmdbTable {
 public:
  enum class Create : bool { no, yes };
  LmdbTable(LmdbTxn& txn, std::string_view name, Create create = Create::no);
  ~LmdbTable();
  LmdbTable(const LmdbTable&) = delete;
  LmdbTable& operator=(const LmdbTable&) = delete;

  struct Item {
    BytesView key, value;
  };
  std::optional<BytesView> get(BytesView key);
  // Returns the first row with a key above `key`, or the first row of the table if `key` is empty.
  std::optional<Item> first_after(BytesView key);
  std::optional<Item> next() { return read(MDB_NEXT, {}); }
  // Returns the number of rows in the table, and the bytes of the pages that hold them.
  TableSize size();

  // put() stores `value` followed by `suffix` under `key`; the table must have been opened with Create::yes.
  // erase() deletes `key` if it exists. Call both in ascending key order, or LmdbTxn::touched_bytes()
  // misjudges how many pages they change.
  void put(BytesView key, BytesView value, BytesView suffix = {});
  void erase(BytesView key);

 private:
  bool usable() const { return cursor_ != nullptr && txn_.ok(); }
  std::optional<Item> move(MDB_cursor_op op, BytesView key);
  std::optional<Item> read(MDB_cursor_op op, BytesView key);
  void count_gap(BytesView key);

  LmdbTxn& txn_;
  MDB_dbi dbi_ = 0;
  MDB_cursor* cursor_ = nullptr;
  bool changed_ = false;  // whether the LMDB cursor stands at the key that was last written or erased
};

// An LMDB file whose memory map grows as needed. Not thread-safe, except for usage().
class LmdbFile {
 public:
  LmdbFile(std::string directory, MapSizePolicy policy, Logger log);
  // Validates and opens the LMDB file, or creates it; see open_lmdb_checkpoint(). Call it once, before the
  // other methods.
  Status open();

  // read() and write() run `body` in an LMDB transaction and return its error: one that `body` has set, full
  // (map or volume), corrupt, busy (no descriptors to reopen the file) or unavailable. They must not nest.
  using Body = FunctionRef<void(LmdbTxn& txn)>;
  Status read(Body body);
  // Runs `body` in a write transaction that is durable on return. `added_bytes` estimates what it adds; if
  // LMDB's memory map turns out too small, the map grows and `body` runs again.
  Status write(std::uint64_t added_bytes, Body body);

  // Calls `make` to create and close a file in a new directory, and then renames that file over this one.
  // Durable on return.
  Status replace(FunctionRef<Status(const std::string& directory, MapSizePolicy, const Logger&)> make);

  bool fresh() const { return transaction_ == 0; }
  CheckpointFile::Usage usage() const { return {used_bytes_.load(), map_bytes_.load()}; }

 private:
  Status open_env();
  Status reopen();
  void run(LmdbTxn& txn, unsigned flags, Body body);
  void commit(LmdbTxn& txn);
  void release_memory(const LmdbTxn& txn);
  int remap(std::uint64_t bytes);
  bool grow_map(std::uint64_t need);
  void update_usage();

  const std::string directory_, path_;
  const MapSizePolicy policy_;
  Logger log_;
  // LMDB's handle of the file; null while the file is closed.
  std::unique_ptr<MDB_env, void (*)(MDB_env*)> env_{nullptr, mdb_env_close};
  bool nearly_full_ = false;       // whether the warning that LMDB's map is nearly full has been logged
  bool renamed_ = false;           // replace() has renamed the file, but not synced the directory
  std::uint64_t transaction_ = 0;  // id of the last committed transaction
  std::uint64_t page_bytes_ = 0;
  std::uint64_t touched_bytes_ = 0;  // estimate of the bytes read or changed since the file was last mapped
  std::atomic<std::uint64_t> used_bytes_{0}, map_bytes_{0};
};

}  // namespace queen::store::detail
