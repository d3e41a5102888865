// The journal of a checkpoint file has the deltas that are not yet folded into its tables (see
// lmdb_checkpoint.cc). Each delta is one *run*: its rows in key order, cut into numbered blocks.
//
//   block n   | DeltaRow | DeltaRow | ... | u64 xxh3 of the rows, seeded with n |
#pragma once

#include <functional>
#include <vector>

#include "base/result.h"
#include "store/delta.h"
#include "store/table/key_order.h"

namespace queen::store::detail {

inline constexpr std::string_view kJournalTable = "journal";

// The row of `meta` that says which journal blocks must exist. Block numbers are never reused.
struct JournalRuns {
  std::vector<std::uint64_t> bounds{1};  // run i, from the oldest, has the blocks [bounds[i], bounds[i + 1])

  std::size_t count() const { return bounds.size() - 1; }
  std::uint64_t first_block() const { return bounds.front(); }
  std::uint64_t end_block() const { return bounds.back(); }
  // Forgets the blocks below `block`, which is in [first_block(), end_block()].
  void drop_before(std::uint64_t block);
  // check_count() and decode() fail with Errc::corrupt.
  Status check_count(std::uint64_t blocks_found) const;
  static Result<JournalRuns> decode(BytesView bytes);
  Bytes encode() const;
};

Bytes journal_key(std::uint64_t block);
// Returns the encoded rows of a stored block. Errors: corrupt (it is missing, damaged, or was written under
// another number).
Result<BytesView> open_journal_block(std::uint64_t block, std::optional<BytesView> stored);

// Cuts a run into blocks of `block_bytes` at most. A larger row gets a block of its own.
class JournalWriter {
 public:
  using PutBlock = std::function<void(std::uint64_t block, BytesView stored)>;
  JournalWriter(std::uint64_t first_block, std::size_t block_bytes, PutBlock put)
      : block_(first_block), block_bytes_(block_bytes), put_(std::move(put)) {}

  // Rows must ascend by table and key.
  void add(const DeltaRow& row);
  // Ends the current block, if it has rows. Returns the number of the next one.
  std::uint64_t flush();

 private:
  std::uint64_t block_;
  const std::size_t block_bytes_;
  const PutBlock put_;
  Bytes rows_;
};

// What is left to read of a run.
struct RunPosition {
  std::uint64_t block = 0, end_block = 0;
  std::size_t offset = 0;  // in `block`
};
std::vector<RunPosition> run_starts(const JournalRuns& runs);

// Reads runs as one sequence, by table and key, with only the newest row of each key. Verifies every block
// and every row that it returns, and copies neither.
class JournalMerge {
 public:
  // The bytes must stay valid as long as the merge. nullopt means that there is no such block.
  using GetBlock = std::function<std::optional<BytesView>(std::uint64_t block)>;
  // `runs` begins with the oldest.
  JournalMerge(const std::vector<RunPosition>& runs, GetBlock get);
  JournalMerge(const JournalMerge&) = delete;
  JournalMerge& operator=(const JournalMerge&) = delete;

  // Valid until next(). Null at the end, and once status() is Errc::corrupt.
  const DeltaRow* row() const { return heap_.empty() || !status_ ? nullptr : &heap_.front()->row; }
  // Requires a row().
  void next();
  const Status& status() const { return status_; }
  // Returns how far each run has been read. A new merge created from the result continues with the current
  // row().
  std::vector<RunPosition> positions() const;

 private:
  struct Reader {
    RunPosition at;  // where `row` is
    BytesView rows;  // the rows of block `at.block`; empty until it is read
    DeltaRow row;
    KeyHead head;
  };
  struct Later;
  void read(Reader& reader);
  void verify_row();

  const GetBlock get_;
  std::vector<Reader> readers_;
  std::vector<Reader*> heap_;  // the readers that have a current row
  Status status_;
};

}  // namespace queen::store::detail
