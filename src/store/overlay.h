// Layers planned but unapplied changes over a base view. The planner reads through it, so each in-flight
// entry sees the effects of earlier ones. Apply later writes the same rows to the base.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <vector>

#include "store/view.h"

namespace queen::store {

// Not thread-safe. Reads see the current state of the base, so the caller must hold any lock that it
// requires.
class Overlay final : public View {
 public:
  // `base` must outlive the overlay.
  explicit Overlay(const View& base) : base_(base) {}

  std::optional<Bytes> get(Keyspace keyspace, BytesView key) const override;
  void put(Keyspace keyspace, BytesView key, BytesView value) override;
  bool erase(Keyspace keyspace, BytesView key) override;
  void scan(Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const override;
  std::optional<Row> last_at_or_below(Keyspace keyspace, BytesView prefix, BytesView to) const override;

  // Tags subsequent changes with `epoch`, the index of the entry being planned. It must not decrease, except
  // after clear().
  void set_epoch(std::uint64_t epoch);
  // Drops changes with an epoch up to `applied`, which the base now has. Rows changed again later are kept.
  void prune(std::uint64_t applied);
  // Drops all changes. Used when the planned entries will not be applied.
  void clear();
  // Sets the point that rollback() returns to. It lasts until the next savepoint(), prune() or clear().
  void savepoint();
  // Undoes every change made since the savepoint.
  void rollback();
  // Returns the number of rows that shadow the base.
  std::size_t changes() const;

 private:
  struct Change {
    std::optional<Bytes> value;  // nullopt is a tombstone
    std::uint64_t epoch = 0;
  };
  using Changes = std::map<Bytes, Change, std::less<>>;
  // Kept in epoch order, so that prune() visits only the changes that it drops.
  struct JournalEntry {
    std::uint64_t epoch = 0;
    Keyspace keyspace{};
    Bytes key;
  };

  struct Undo {
    Keyspace keyspace{};
    Changes::iterator row;
    std::optional<Change> before;  // nullopt if the overlay did not have the row
  };

  void drop_savepoint();
  Changes& of(Keyspace keyspace) { return changes_[static_cast<std::size_t>(keyspace)]; }
  const Changes& of(Keyspace keyspace) const { return changes_[static_cast<std::size_t>(keyspace)]; }
  void change(Keyspace keyspace, BytesView key, std::optional<Bytes> value);

  const View& base_;
  std::array<Changes, kKeyspaceCount> changes_;
  std::deque<JournalEntry> journal_;
  std::uint64_t epoch_ = 0;
  std::optional<std::size_t> journal_size_at_savepoint_;
  std::vector<Undo> undo_;
};

}  // namespace queen::store
