// Layers planned but unapplied changes over a base view. The planner reads through it, so each in-flight
// entry sees the effects of earlier ones. Apply later writes the same rows to the base.
#pragma once

#include <algorithm>
#include <array>
#include <bitset>
#include <cstdint>
#include <deque>
#include <memory>
#include <memory_resource>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "store/schema/keyspace.h"
#include "store/view.h"

namespace queen::store {

struct Write {
  Keyspace keyspace{};
  BytesView key;
  std::optional<BytesView> value;  // nullopt erases the row
};

// The row changes of one entry, in the order in which they were made.
// Owns the bytes of its writes, which never move. They are contiguous, because apply reads them in order.
class WriteSet {
 public:
  const std::pmr::deque<Write>& all() const { return writes_; }
  const Write& add(const Write& write) {
    Write& added = writes_.emplace_back(write);
    added.key = copy(write.key);
    if (write.value) added.value = copy(*write.value);
    return added;
  }
  void remove_last() { writes_.pop_back(); }

 private:
  static constexpr std::size_t kFirstChunkBytes = 2048;

  BytesView copy(BytesView bytes) {
    char* to = static_cast<char*>(memory_.allocate(std::max<std::size_t>(bytes.size(), 1), 1));
    return {to, bytes.copy(to, bytes.size())};
  }

  std::pmr::monotonic_buffer_resource memory_{kFirstChunkBytes};
  std::pmr::deque<Write> writes_{&memory_};
};

// Not thread-safe. Reads see the current state of the base, so the caller must hold any lock that it
// requires.
class Overlay final : public View {
 public:
  // `base` must outlive the overlay.
  explicit Overlay(const View& base);
  ~Overlay() override;

  std::optional<BytesView> find(Keyspace keyspace, BytesView key) const override;
  void put(Keyspace keyspace, BytesView key, BytesView value) override;
  bool erase(Keyspace keyspace, BytesView key) override;
  void scan(Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit_row) const override;
  std::optional<Row> last_at_or_below(Keyspace keyspace, BytesView prefix, BytesView to) const override;

  // Starts a write set for `epoch`, the index of the entry being planned. It must not decrease, except after
  // clear().
  void set_epoch(std::uint64_t epoch);
  // Returns the changes since set_epoch(), or null if there was none. Later changes in this epoch modify it.
  std::shared_ptr<const WriteSet> writes() const;
  // Drops changes with an epoch up to `applied`, which the base now has. Rows changed again later are kept.
  void prune(std::uint64_t applied);
  // Drops all changes. Used when the planned entries will not be applied.
  void clear();
  // Sets the point that rollback() returns to. It lasts until the next savepoint(), set_epoch(), prune() or
  // clear().
  void savepoint();
  // Undoes every change made since the savepoint.
  void rollback();
  // What the changes since the savepoint add to the store's accounts of memory.
  struct Growth {
    std::int64_t bytes = 0;                // negative if they free memory
    std::bitset<kKeyspaceCount> inserted;  // the tables that have new rows
  };
  // Reads the base once for each changed row.
  Growth growth() const;
  // Returns an upper bound of growth().bytes, in constant time.
  std::int64_t growth_bytes_max() const { return put_bytes_; }
  // Returns how many rows have been read and written, which is a deterministic measure of work.
  std::uint64_t operations() const { return operations_; }
  // Returns the number of rows that shadow the base.
  std::size_t changes() const;

 private:
  class Index;
  struct Epoch {
    std::uint64_t number = 0;
    std::shared_ptr<WriteSet> writes;
  };

  // Returns null if no row of the keyspace is changed.
  const Index* changes_in(Keyspace keyspace) const;
  void add(const Write& write);
  void drop_savepoint();

  const View& base_;
  std::array<std::unique_ptr<Index>, kKeyspaceCount> indexes_;  // created by the first write
  std::vector<Epoch> epochs_;                                   // those with writes, oldest first
  Epoch current_;
  bool has_savepoint_ = false;
  std::vector<const Write*> replaced_;  // by each write since the savepoint; null if it was the row's first
  std::int64_t put_bytes_ = 0;          // since the savepoint
  mutable std::uint64_t operations_ = 0;
};

}  // namespace queen::store
