// A table leaf: sorted rows in one allocation, with the common key prefix stored once. The overhead per row
// is 12 or 13 bytes, including an 8-byte checksum. Values over kInlineValueBytesMax are allocated separately.
#pragma once

#include <cstdint>

#include "base/bytes.h"

namespace queen::store::detail {

inline constexpr std::size_t kInlineValueBytesMax = 512;
// A block of an in-memory table is split above this size, which is one page including allocator overhead.
inline constexpr std::size_t kBlockBytes = 4080;

// Whether a row has a change that no checkpoint has copied yet and, if so, whether that was made in an odd or
// an even interval between checkpoints (see Table).
enum class Mark : std::uint8_t { clean = 0, odd = 1, even = 2 };

class Block {
 public:
  Block() = default;
  ~Block();
  Block(Block&& other) noexcept;
  Block& operator=(Block&& other) noexcept;

  std::size_t count() const { return count_; }
  // Returns the bytes of the block that are in use, excluding free space and the holes left by changed rows.
  std::size_t bytes() const { return used_ - holes_ + slot_bytes(count_); }
  std::size_t allocated_bytes() const { return capacity_; }
  bool overfull() const { return bytes() > kBlockBytes && count() > 1; }
  // Returns an upper bound on the block's used bytes after inserting a row with this key and value.
  std::size_t bytes_with(BytesView key, BytesView value) const;
  // Returns an upper bound on the block's used bytes after the key prefix that its rows share is shortened to
  // `prefix_bytes`.
  std::size_t bytes_with_prefix(std::size_t prefix_bytes) const;
  // Returns how many leading bytes of `key` match the prefix that all keys of the block share.
  std::size_t shared_with(BytesView key) const;
  std::size_t shared_with(const Block& other) const { return shared_with(other.prefix()); }

  // Returns true if `key` is greater than every key in the block.
  bool ends_below(BytesView key) const;
  struct Position {
    std::size_t index = 0;  // first row whose key is >= the search key
    bool exact = false;
  };
  Position find(BytesView key) const;
  // Writes the whole key of row `index` (the block's shared prefix and the row's suffix) to `into`.
  void key_at(std::size_t index, Bytes& into) const;
  // Returns the value of row `index`, which is valid until the block changes.
  BytesView value_at(std::size_t index) const;
  std::uint64_t checksum_at(std::size_t index) const;
  Mark mark_at(std::size_t index) const;
  void set_mark(std::size_t index, Mark mark);
  // Returns true if `index` directly follows the previous insert, which suggests sequential inserts.
  bool ascends_at(std::size_t index) const { return index != 0 && index == inserted_ + std::size_t{1}; }

  // Inserts a row at position `index`, where `key` must belong in sort order. The key must be absent, and the
  // arguments must not point into this block.
  void insert(std::size_t index, BytesView key, BytesView value, std::uint64_t checksum, Mark mark);
  // Replaces the value of row `index`, in place unless it grew. `value` must not point into this block.
  void replace(std::size_t index, BytesView value, std::uint64_t checksum);
  void erase(std::size_t index);

  // Moves the rows from `index` onward into a new block and shrinks both to fit.
  Block split(std::size_t index);
  // Appends all rows of `next`, whose keys must be greater than this block's.
  void merge(Block&& next);
  void shrink_to_fit();

 private:
  struct Header {
    std::uint64_t checksum = 0;
    std::uint16_t suffix_bytes = 0;
    std::uint16_t stored_bytes = 0;
    Mark mark = Mark::clean;
    bool external = false;
    std::size_t bytes() const;  // encoded size of the header
    std::size_t row_bytes() const { return bytes() + suffix_bytes + stored_bytes; }
  };
  static constexpr std::size_t slot_bytes(std::size_t rows) { return rows * sizeof(std::uint16_t); }
  static Header header_for(std::size_t suffix_bytes, BytesView value, std::uint64_t checksum, Mark mark);
  static Header parse(const char* row);
  static void write(char* row, const Header& header);

  BytesView prefix() const { return {data_, prefix_bytes_}; }
  // Returns the address of the slot that has the offset of row `index`. Slots grow downward from the end of
  // the block's allocation, so inserts in key order move none.
  char* slot(std::size_t index) const { return data_ + capacity_ - slot_bytes(index + 1); }
  char* row(std::size_t index) const { return data_ + load_le<std::uint16_t>(slot(index)); }
  BytesView suffix_at(std::size_t index) const;
  void open_slot(std::size_t index);
  void close_slot(std::size_t index);
  // Appends a row's header and key and returns where its value goes. Requires enough free space.
  char* append(const Header& header, BytesView lead, BytesView suffix);
  void reserve(std::size_t bytes);
  void rebuild(std::size_t capacity);
  void close_holes();
  void set_prefix(BytesView prefix);
  void begin(BytesView prefix, std::size_t capacity);
  std::size_t bytes_of(std::size_t from, std::size_t to, std::size_t prefix_bytes) const;
  // Appends rows [from, to) of `other` and takes ownership of their separately allocated values. Call
  // other.disown_rows() afterwards, so that it does not free them.
  void append_moved(const Block& other, std::size_t from, std::size_t to);
  // Moves rows [from, to) into a new block, which stores the longest common prefix of their keys once.
  Block part(std::size_t from, std::size_t to) const;
  void disown_rows() { count_ = 0; }

  char* data_ = nullptr;
  std::uint16_t used_ = 0;      // bytes of the block taken by the shared key prefix, rows and holes
  std::uint16_t holes_ = 0;     // bytes within `used_` that erased or replaced rows have left unused
  std::uint16_t count_ = 0;     // number of rows in the block
  std::uint16_t capacity_ = 0;  // size of the allocation at `data_`, in bytes
  std::uint16_t prefix_bytes_ = 0;
  std::uint16_t inserted_ = 0;  // index of the row that was inserted last
};

}  // namespace queen::store::detail
