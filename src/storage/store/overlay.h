// Layers planned but unapplied changes over a base view.
//
// The planner runs ahead of apply, so it must see the effects of the entries that are still in flight. It
// writes them here, each tagged with the index of its entry, the *epoch*. Apply later makes the same changes
// to the base, and prune() then drops them. A command that is refused half way is undone with rollback().
//
//   overlay   a=2 (entry 8)   b erased (entry 9)       reads see a=2, no b, c=1
//   base      a=1   b=1   c=1 (applied through 7)
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "store/schema/keyspace.h"
#include "store/typed/typed_overlay.h"

namespace queen::store {

// A view of the store with the writes of planned but unapplied log entries on top. Not thread-safe. Reads see
// the current state of the underlying view, which must not change while a read is running.
class Overlay final : public TypedOverlay {
 public:
  // `base` must outlive the overlay.
  explicit Overlay(const View& base);
  ~Overlay() override;

  std::optional<BytesView> find(Keyspace keyspace, BytesView key) const override;
  void put(Keyspace keyspace, BytesView key, BytesView value) override;
  bool erase(Keyspace keyspace, BytesView key) override;
  void scan(Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit_row) const override;
  std::optional<Row> last_at_or_below(Keyspace keyspace, BytesView prefix, BytesView to) const override;

  // Tags the following writes with `epoch`, the index of the log entry being planned. The epoch must not
  // decrease, except after clear().
  void set_epoch(std::uint64_t epoch);
  // Drops the planned writes of the log entries up to index `applied`, which the underlying store now has.
  // Rows that later entries have changed again are kept.
  void prune(std::uint64_t applied);
  // Drops all changes. Used when the planned entries will not be applied.
  void clear();
  // Sets the point that rollback() returns to. It lasts until the next savepoint(), set_epoch(), prune() or
  // clear().
  void savepoint();
  // Undoes every change made since the savepoint.
  void rollback();
  // Returns how much memory the planned changes since savepoint() will add to the store. Reads the underlying
  // store once for each changed row that is kept as key and value bytes.
  Growth growth() const;
  // Returns an upper bound on the memory that the changes since savepoint() will add, in constant time.
  std::int64_t growth_bytes_max() const { return put_bytes_ + typed_growth_.bytes; }
  // Returns how many rows have been read and written, which is a deterministic measure of work.
  std::uint64_t operations() const { return operations_; }
  // Returns the number of changed rows that this overlay holds on top of the underlying store.
  std::size_t changes() const;

 private:
  struct Write;
  class WriteSet;
  class Index;
  struct Epoch {
    std::uint64_t number = 0;
    std::shared_ptr<WriteSet> writes;
  };

  // Returns the planned changes of one table, or null if there are none.
  const Index* changes_in(Keyspace keyspace) const;
  void add(const Write& write);
  void drop_savepoint();

  // The planned changes of each table, indexed by Keyspace; null until the table's first write.
  std::array<std::unique_ptr<Index>, kKeyspaceCount> indexes_;
  std::vector<Epoch> epochs_;  // the writes of each unapplied log entry that has any, oldest first
  Epoch current_;
  bool has_savepoint_ = false;
  // For each write since the savepoint, the earlier write to the same row that it replaced, or null.
  std::vector<const Write*> replaced_;
  // Memory that the rows written with put() since savepoint() will take in the store.
  std::int64_t put_bytes_ = 0;
};

}  // namespace queen::store
