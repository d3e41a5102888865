// In-memory store for all state except message payloads. Has one writer (apply) and any number of readers.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/result.h"
#include "store/bounds.h"
#include "store/schema/integrity.h"
#include "store/table/delta.h"
#include "store/typed/typed_tables.h"

namespace queen::store {

class ReadView;
struct RowIndexes;

// The interface of the store for every thread but the writer. The rows can only be reached through read(). So
// a function that takes a SharedStore may lock it, and a function that takes a View is called with the lock
// held.
class SharedStore {
 public:
  // Takes the read lock and returns a view that holds it. Blocks while a log entry is being applied. Not
  // recursive.
  [[nodiscard]] ReadView read() const;
  // Takes the write lock permanently so that a corrupt store serves no more requests. The caller must not
  // hold the lock, and must terminate the process.
  void poison() const;
  // Returns the limits on the size of the store's scans and steps. Needs no lock.
  const Bounds& bounds() const { return bounds_; }

 private:
  friend class Store;
  explicit SharedStore(const Bounds& bounds) : bounds_(bounds) {}
  ~SharedStore() = default;

  const Bounds bounds_;
};

// The interface of the store for its one writer, which reads without a lock. Once other threads have the
// SharedStore, the writer must hold write_lock() for every change, and keep it for a whole entry so that
// readers never see part of an entry. Writers have priority, so readers cannot starve apply. No lock may be
// held across I/O.
class Store final : public TypedTables, public SharedStore {
 public:
  explicit Store(VerifyReads verify_reads = VerifyReads::no, const Bounds& bounds = {});
  ~Store() override;

  class WriteLock;
  [[nodiscard]] WriteLock write_lock();

  std::optional<BytesView> find(Keyspace keyspace, BytesView key) const override;
  void put(Keyspace keyspace, BytesView key, BytesView value) override;
  bool erase(Keyspace keyspace, BytesView key) override;
  void scan(Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const override;
  std::optional<Row> last_at_or_below(Keyspace keyspace, BytesView prefix, BytesView to) const override;

  // Returns the number of keys from `from` on and before `end`, without visiting them.
  std::size_t count(Keyspace keyspace, BytesView from, BytesView end) const;
  const RowIndexes& indexes() const;

  // Visits all rows of any table in key order, encoded as a checkpoint stores them.
  void scan_stored(Keyspace keyspace, const Visit& visit) const;
  // Returns the sum of the checksums of the rows written since the last call. Replicas compare these sums to
  // detect that they have applied an entry differently.
  std::uint64_t take_write_sum();

  // Adds a row from the checkpoint at startup, without marking it as changed. The store starts empty, and
  // rows must arrive by table, in the order of Keyspace, and then by ascending key. A key has 1 to
  // kKeyBytesMax bytes. `checksum` is not verified. Errors: corrupt (a partition, cursor, append or counter
  // does not decode).
  Status load(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum);
  // Builds the derived indexes and sums each tenant's memory use. Call it once, after the last load().
  void end_load();

  // Returns the number of rows in a table. Takes constant time, except for `counters`.
  std::size_t rows(Keyspace keyspace) const;
  // Returns a table's memory. For a table of encoded rows that is its blocks, without separately allocated
  // values and allocator overhead; for a table of structs, the sum of charged_bytes().
  std::size_t bytes(Keyspace keyspace) const;

  // Returns the memory that the tenant's rows take, in constant time: each write adds its charged_bytes().
  // Rows that belong to no tenant count for the default tenant.
  std::int64_t memory_of(std::string_view tenant) const;
  MemoryByTenant memory_by_tenant() const;
  // Recomputes each tenant's memory use by visiting every row. Rows left over from deleted partitions count
  // for the default tenant here, whereas memory_by_tenant() charges their former owner.
  MemoryByTenant count_memory() const;

  // Estimates how many rows the next checkpoint will write, and the bytes of their keys and values, in
  // constant time.
  TableSize changes() const;
  // Starts a checkpoint by taking a snapshot of the changed rows, in constant time. Call it between log
  // entries, after collect_delta() has returned the previous snapshot.
  void begin_delta();
  // Returns the changed rows as of begin_delta(). May run on any thread that does not hold the lock. Takes
  // the write lock for small batches and yields to waiting writers.
  Delta collect_delta();
  // Returns the rows changed since the last checkpoint, by combining begin_delta() and collect_delta().
  Delta take_delta();
  // Takes back the changed rows of a checkpoint that failed to be written, so that the next one includes
  // them.
  void requeue_delta(Delta delta);

  // Verifies the checksums of up to `rows_max` rows in memory after `from`. On Errc::corrupt, which names the
  // keyspace, key and cause, the caller must terminate the process.
  Result<VerifyProgress> verify(const ScanPosition& from, std::size_t rows_max) const;

 private:
  friend class ReadView;
  friend class SharedStore;
  struct State;
  enum class Locked : bool { no, yes };
  Delta collect(Locked locked);
  detail::MemoryAccounts count_accounts() const;

  std::unique_ptr<State> state_;
};

// Holds the store's read lock, and converts to its View. What is borrowed from the rows is valid while it
// exists, which for `store.read()->partition(pid)` is to the end of the statement.
class ReadView {
 public:
  ~ReadView();
  ReadView(const ReadView&) = delete;
  ReadView& operator=(const ReadView&) = delete;

  const Store* operator->() const { return &store_; }
  const Store& operator*() const { return store_; }
  operator const View&() const { return store_; }

 private:
  friend class SharedStore;
  explicit ReadView(const Store& store);

  const Store& store_;
};

class Store::WriteLock {
 public:
  explicit WriteLock(Store& store);
  ~WriteLock();
  WriteLock(const WriteLock&) = delete;
  WriteLock& operator=(const WriteLock&) = delete;

 private:
  Store& store_;
};

}  // namespace queen::store
