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
#include "store/delta.h"
#include "store/integrity.h"
#include "store/typed/typed_tables.h"

namespace queen::store {

// Returns the memory that a row is charged with, from the size of its key and value together.
constexpr std::int64_t charged_bytes(std::size_t row_bytes) {
  constexpr std::int64_t kOverheadBytes = 16;  // the checksum, and the row's slot in its block
  return static_cast<std::int64_t>(row_bytes) + kOverheadBytes;
}
using MemoryByTenant = std::map<std::string, std::int64_t>;

class ReadView;

// The interface of the store for every thread but the writer. The rows can only be reached through read(). So
// a function that takes a SharedStore may lock it, and a function that takes a View is called with the lock
// held.
class SharedStore {
 public:
  // Blocks while an entry is being applied. Not recursive.
  [[nodiscard]] ReadView read() const;
  // Takes the write lock permanently so that a corrupt store serves no more requests. The caller must not
  // hold the lock, and must terminate the process.
  void poison() const;
  // Needs no lock.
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

  // Visits all rows of an ordered or typed keyspace as a checkpoint stores them, in key order.
  void scan_stored(Keyspace keyspace, const Visit& visit) const;
  // Returns the sum of the checksums of the rows written since the last call. Replicas compare these sums to
  // detect that they have applied an entry differently.
  std::uint64_t take_write_sum();

  // Bulk-loads a checkpoint row into an initially empty store without marking it dirty. Tables must come in
  // the order of Keyspace, and keys must be 1 to kKeyBytesMax bytes and ascend. `checksum` is not verified.
  // Errors: corrupt (a typed row does not decode).
  Status load(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum);
  // Builds the indexes and charges the rows. Call it once, after the last load().
  void end_load();

  // Returns the number of rows in a table. Takes constant time, except for `counters`.
  std::size_t rows(Keyspace keyspace) const;
  // Returns the memory allocated for an ordered table's blocks, excluding out-of-line values and allocator
  // overhead, or what a typed table is charged with.
  std::size_t bytes(Keyspace keyspace) const;

  // Every row is charged to its tenant as it is written, with charged_bytes(). Rows that belong to the node
  // are charged to the default tenant. memory_of() takes constant time.
  std::int64_t memory_of(std::string_view tenant) const;
  MemoryByTenant memory_by_tenant() const;
  // Like memory_by_tenant(), but visits every row, and charges what deleted partitions have left for garbage
  // collection to the default tenant.
  MemoryByTenant count_memory() const;

  // Estimates the rows of the next delta and the bytes of their keys and values, in constant time.
  TableSize changes() const;
  // Snapshots the changes so far in constant time. Call it between entries, after the previous delta has
  // been collected.
  void begin_delta();
  // Returns the changed rows as of begin_delta(). May run on any thread that does not hold the lock. Takes
  // the write lock for small batches and yields to waiting writers.
  Delta collect_delta();
  // Combines begin_delta() and collect_delta().
  Delta take_delta();
  // Takes back the last delta after it failed to be written, so that the next delta includes its rows.
  void requeue_delta(Delta delta);

  // Verifies up to `rows_max` rows after `from`. On Errc::corrupt, which names the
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
