// Sorts any number of changes by key, in bounded memory.
//
// A ChangeBuffer sorts those that it holds into a *run*. The caller stores each run but the last as
// compressed blocks. A RunMerge then reads all of them a few blocks at a time, and gives the last change of
// each key. So a backlog is merged into each file once, however long it is. Neither does I/O, and neither is
// thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/result.h"
#include "latest_format/change.h"
#include "s3/object_store.h"

namespace queen::latest {

struct RunBlock {
  std::uint64_t position = 0, bytes = 0, decoded_bytes = 0;
  std::uint64_t hash = 0;  // with a seed that no one with access to the run knows
};

struct SortedRun {
  Bytes content = {};
  std::vector<RunBlock> blocks = {};
};

// A run that stays in memory.
struct HeldRun {
  std::vector<Bytes> chunks = {};
  std::vector<BytesView> changes = {};  // in order; they borrow from the chunks
};

class ChangeBuffer {
 public:
  ChangeBuffer(std::uint64_t block_bytes, std::uint64_t hash_seed)
      : block_bytes_(block_bytes), hash_seed_(hash_seed) {}

  void add(const Change& change);
  bool empty() const { return entries_.empty() && sorted_.changes.empty(); }
  std::uint64_t memory_bytes() const { return bytes_ + entries_.size() * sizeof(Entry); }

  // Returns all changes, and leaves the buffer empty.
  HeldRun take_sorted();
  // Moves about `bytes` of the changes to `run`, in order. Returns true once all are there, and the buffer is
  // empty. Add none in between. Errors: unavailable.
  Result<bool> drain_into(SortedRun& run, std::uint64_t bytes);

 private:
  struct Entry {
    std::uint64_t head = 0, neck = 0;  // the first 16 bytes of the key, which decide most comparisons
    BytesView encoded;
  };
  Status end_block(SortedRun& run);

  const std::uint64_t block_bytes_, hash_seed_;
  std::vector<Bytes> chunks_;  // none grows beyond its capacity, so entries can borrow from them
  std::vector<Entry> entries_;
  std::uint64_t bytes_ = 0;

  // While it is drained.
  HeldRun sorted_;
  std::size_t drained_ = 0;
  Bytes block_, compressed_;
};

class RunMerge {
 public:
  struct Wanted {
    std::size_t run = 0;
    s3::ByteRange range;
  };

  // It asks for about `read_bytes` of a stored run at a time.
  RunMerge(std::vector<std::vector<RunBlock>> stored, HeldRun held, std::uint64_t read_bytes,
           std::uint64_t hash_seed);

  // Returns the change with the lowest key, which is valid until pop(). Returns null at the end, and while
  // something is wanted(). Errors: corrupt.
  Result<const Change*> peek();
  void pop() { is_ready_ = has_current_ = false; }

  const std::optional<Wanted>& wanted() const { return wanted_; }
  void supply(Bytes bytes);

 private:
  struct Cursor {
    std::vector<RunBlock> blocks;
    std::size_t next_block = 0;
    Bytes stored = {};  // consecutive blocks
    std::uint64_t stored_from = 0;
    Bytes block = {};
    BytesView rest = {};  // of `block`, after `change`
    BytesView encoded = {};
    Change change = {};
  };

  Status advance(std::size_t run);
  Status read_block(std::size_t run);
  void take(const Cursor& cursor);
  bool comes_later(std::size_t one, std::size_t other) const;

  const std::uint64_t read_bytes_, hash_seed_;
  const HeldRun held_;
  std::size_t next_held_ = 0;
  std::vector<Cursor> cursors_;       // the last is that of `held_`
  std::optional<std::size_t> first_;  // the one with the lowest change, once that is known
  std::vector<std::size_t> heap_;     // the others that have a change
  std::vector<std::size_t> to_move_;  // those that must advance first
  std::optional<Wanted> wanted_;

  Bytes current_encoded_;
  Change current_;
  bool has_current_ = false, is_ready_ = false;  // it is ready once no cursor can have its key
};

}  // namespace queen::latest
