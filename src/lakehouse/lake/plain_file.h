// Parquet files with any tree of optional columns, for tables whose rows are not messages.
//
// A PlainWriter makes one from rows of cells, and a PlainReader gives those rows back. A Splice makes one
// from runs of the rows of others. It copies the bytes of a row group that stays whole. The others it writes
// one leaf at a time, and never looks at a row as a whole. So it is the fast way to replace a few rows of a
// large file.
//
// Readers are not hardened: check a file's hash first. Each class has a single caller, and must be discarded
// after an error. Errors: corrupt, unavailable (out of memory).
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "base/result.h"
#include "lake/record_writer.h"
#include "lake/statistics.h"

namespace queen::lake {

struct LeafCell;

// Rows are sorted by keys of bytes. Most are one integer or one UUID, which are far cheaper to encode as
// integers. So a key is in hidden columns: in `bytes`, in `integer`, or in `integer` and `uuid_end`.
struct KeyColumns {
  int bytes = 0, integer = 0, uuid_end = 0;  // their ids
};

// Such a key is a tag, and then its integers: big-endian, with the sign bit inverted.
inline constexpr char kIntegerKeyTag = 0x20, kUuidKeyTag = 0x41;
struct KeyIntegers {
  std::int64_t integer = 0;
  std::optional<std::int64_t> uuid_end = {};

  static std::optional<KeyIntegers> of(BytesView key);
  using Storage = std::array<char, 1 + 2 * sizeof(std::int64_t)>;
  // The result borrows from `storage`.
  BytesView key(Storage& storage) const;
};

struct PlainSchema {
  std::vector<Column> columns;  // with their field ids
  // The columns from this position on are read by no query.
  std::size_t first_hidden = SIZE_MAX;
  KeyColumns sorted_by = {};
  Codec codec = Codec::zstd;
  // Of a new row group. A splice keeps those with half to one and a half times as many.
  std::uint64_t group_rows = 1 << 20;
};

// A scratch file is only an input of a splice. It is not compressed, and has no statistics.
enum class PlainUse : bool { stored, scratch };

class PlainWriter {
 public:
  static Result<std::unique_ptr<PlainWriter>> open(const PlainSchema& schema,
                                                   PlainUse use = PlainUse::stored);
  virtual ~PlainWriter() = default;

  // `row` has at least one cell for each leaf, as Extractor gives them. It is copied.
  virtual Status add(std::span<const LeafCell> row) = 0;
  virtual std::uint64_t rows() const = 0;
  // The size of the pages that are complete.
  virtual std::uint64_t stored_bytes() const = 0;
  virtual Result<Bytes> finish() = 0;
};

class PlainReader {
 public:
  // Reads `columns`, which are top-level columns of `file`, and numbers their leaves from 0. One that the
  // file lacks is NULL. `file` must outlive the reader.
  static Result<std::unique_ptr<PlainReader>> open(BytesView file, std::span<const Column> columns);
  virtual ~PlainReader() = default;

  virtual std::uint64_t rows() const = 0;
  // Replaces `row` with the cells of the row `index`, leaf by leaf. They are valid until the next call, whose
  // index must be higher.
  virtual Status read(std::uint64_t index, std::vector<LeafCell>& row) = 0;
};

// Finds the rows of keys in a file.
class SortedKeys {
 public:
  struct Place {
    std::uint64_t row = 0;  // the first whose key is not lower, or else the number of rows
    bool is_equal = false;
  };

  // `file` must outlive the result.
  static Result<std::unique_ptr<SortedKeys>> open(BytesView file, KeyColumns columns);
  virtual ~SortedKeys() = default;

  virtual std::uint64_t rows() const = 0;
  // `key` is not lower than that of the call before.
  virtual Result<Place> find(BytesView key) = 0;
};

// Consecutive rows of one input.
struct RowRun {
  std::uint32_t input = 0;
  std::uint64_t first = 0, rows = 0;
};

// Returns lists with about as many rows each. Requires 0 < `parts` <= the number of rows.
std::vector<std::vector<RowRun>> split_runs(std::vector<RowRun> runs, std::uint64_t parts);
// Returns into how many parts of about `target` an amount is split. It stays whole up to half as much again.
std::uint64_t parts_for(std::uint64_t amount, std::uint64_t target);

class Splice {
 public:
  // `inputs` have exactly this schema, and must outlive the splice. The runs of each input ascend.
  static Result<std::unique_ptr<Splice>> open(const PlainSchema& schema, std::span<const BytesView> inputs,
                                              std::span<const RowRun> runs);
  virtual ~Splice() = default;

  // Copies about `bytes` of values. Returns whether the file is complete.
  virtual Result<bool> step(std::uint64_t bytes) = 0;
  virtual Result<Bytes> finish() = 0;
};

struct PlainSummary {
  std::uint64_t rows = 0;
  // Of the first leaves of `listed` that are in no list or map, by ascending field id.
  std::vector<ColumnStatistics> columns = {};
  bool has_misfits = false;  // in a column `_misfits`
};
Result<PlainSummary> summarize_plain_file(BytesView file, std::span<const Column> listed);

}  // namespace queen::lake
