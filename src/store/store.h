// In-memory store for all state except message payloads. Has one writer (apply) and any number of readers.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/result.h"
#include "store/integrity.h"
#include "store/view.h"

namespace queen::store {

// A changed row. `value` is nullopt if the row was deleted.
struct DeltaRow {
  Bytes key;
  std::optional<Bytes> value;
  std::uint64_t checksum = 0;
};
// The rows changed since the previous delta, per table and in key order.
struct Delta {
  std::array<std::vector<DeltaRow>, kKeyspaceCount> rows;
  std::size_t count() const;
};

// Returns the memory that a row is charged with, from the size of its key and value together.
constexpr std::int64_t charged_bytes(std::size_t row_bytes) {
  constexpr std::int64_t kOverheadBytes = 16;  // the checksum, and the row's slot in its block
  return static_cast<std::int64_t>(row_bytes) + kOverheadBytes;
}
using MemoryByTenant = std::map<std::string, std::int64_t>;

// The writer holds write_lock() while it applies an entry, so a holder of read_lock() never sees a partial
// entry. Neither lock may be held across I/O. Writers have priority, so readers cannot starve apply.
class Store final : public View {
 public:
  // With VerifyReads::yes, reading a corrupt row aborts the process.
  enum class VerifyReads : bool { no, yes };
  explicit Store(VerifyReads verify_reads = VerifyReads::no);
  ~Store() override;

  class ReadLock;
  class WriteLock;
  [[nodiscard]] ReadLock read_lock() const;
  [[nodiscard]] WriteLock write_lock();

  // Reads require the read lock, except on the writer's thread. put() and erase() require the write lock.
  std::optional<BytesView> find(Keyspace keyspace, BytesView key) const override;
  void put(Keyspace keyspace, BytesView key, BytesView value) override;
  // Takes a precomputed row_checksum(). A wrong one is later reported as corruption.
  void put(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum);
  bool erase(Keyspace keyspace, BytesView key) override;
  void scan(Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const override;
  std::optional<Row> last_at_or_below(Keyspace keyspace, BytesView prefix, BytesView to) const override;

  // Bulk-loads a checkpoint row into an initially empty store without marking it dirty. Keys must be 1 to
  // kKeyBytesMax bytes and ascend within each table. `checksum` is not verified. Different tables may be
  // loaded concurrently.
  void load(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum);
  std::size_t rows(Keyspace keyspace) const;
  // Returns the memory allocated for a table's blocks, excluding out-of-line values and allocator overhead.
  std::size_t bytes(Keyspace keyspace) const;
  // Returns the total size of a table's values, in constant time.
  std::size_t value_bytes(Keyspace keyspace) const;

  // Every row is charged to its tenant as it is written, with charged_bytes(). The default tenant also has
  // the rows of the node. memory_of() takes constant time.
  std::int64_t memory_of(std::string_view tenant) const;
  MemoryByTenant memory_by_tenant() const;
  // Like memory_by_tenant(), but visits every row, and charges what deleted partitions have left for garbage
  // collection to the default tenant.
  MemoryByTenant count_memory() const;
  // Charges the rows of load(). Call it once they are all loaded.
  void end_load();

  struct Changes {
    std::size_t rows = 0;
    std::size_t bytes = 0;  // of their keys and values
  };
  // Estimates the size of the next delta, in constant time.
  Changes changes() const;
  // Snapshots the changes so far in constant time. Requires the write lock and must be called between
  // entries. The previous delta must have been collected.
  void begin_delta();
  // Returns the changed rows as of begin_delta(). May run on any thread that does not hold the lock. Takes
  // the write lock for small batches and yields to waiting writers.
  Delta collect_delta();
  // Combines begin_delta() and collect_delta(). Requires the write lock.
  Delta take_delta();
  // Includes the keys of a delta that failed to write in the next one. Requires the write lock.
  void requeue_delta(const Delta& delta);

  // Takes the read lock and verifies up to `rows_max` rows after `from`. On Errc::corrupt, which names the
  // keyspace, key and cause, the caller must terminate the process.
  Result<VerifyProgress> verify(const ScanPosition& from, std::size_t rows_max) const;
  // Takes the write lock permanently so that a corrupt store serves no more requests. The caller must not
  // hold the lock, and must terminate the process.
  void poison();

  // Hashes all replicated rows (see meta_is_node_local()). Nodes at the same applied index have equal
  // digests. Slow; intended for tests.
  std::uint64_t digest() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

class Store::ReadLock {
 public:
  explicit ReadLock(const Store& store);
  ~ReadLock();
  ReadLock(ReadLock&& other) noexcept : store_(std::exchange(other.store_, nullptr)) {}
  ReadLock& operator=(ReadLock&&) = delete;

 private:
  const Store* store_;
};

class Store::WriteLock {
 public:
  explicit WriteLock(Store& store);
  ~WriteLock();
  WriteLock(WriteLock&& other) noexcept : store_(std::exchange(other.store_, nullptr)) {}
  WriteLock& operator=(WriteLock&&) = delete;

 private:
  Store* store_;
};

}  // namespace queen::store
