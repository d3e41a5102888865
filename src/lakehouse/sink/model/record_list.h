// Buffers the records of one partition, packed so that they use less memory than their budgeted weight.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <span>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "lake/record_writer.h"

namespace queen::sink {

// A borrowed record. A RecordList copies views on insertion; the views it returns are valid until it changes.
struct RecordView {
  std::uint64_t offset = 0;
  std::int64_t ts = 0;  // the record's log time, µs
  std::string_view transaction_id;
  // The message's stored payload; empty if it is null. It and `transaction_id` are each under 4 GiB.
  std::string_view payload;
  // The message id, trace id, producer and partition id. They are buffered for every queue, because whether
  // they are written to the bucket is decided only after the records are read.
  lake::Identity identity = {};
};

// Returns a record's *weight*, the bytes that it counts towards the size of a window and the memory budget:
// 64 plus the lengths of the transaction id, partition name, trace id, producer and payload (4 if null).
std::uint64_t weight_of(std::string_view partition, const RecordView& record);

// Stores records in exactly sized blocks of about 64 KiB, with 32 bytes of overhead per record. Appending and
// splitting move whole blocks. Not thread-safe.
class RecordList {
  struct Block {
    Bytes bytes;  // packed records, each with a header; at least one
    std::uint64_t records = 0;
    // The bytes that the records count against the memory budget, less their partition's name.
    std::uint64_t weight = 0;
  };

 public:
  // Iterates over the records of a RecordList. It is valid until the list changes.
  class Iterator {
   public:
    using iterator_category = std::input_iterator_tag;
    using value_type = RecordView;
    using reference = RecordView;
    using pointer = void;
    using difference_type = std::ptrdiff_t;

    RecordView operator*() const;
    Iterator& operator++();
    bool operator==(const Iterator&) const = default;

   private:
    friend class RecordList;
    explicit Iterator(const Block* block) : block_(block) {}
    const Block* block_;
    std::size_t at_ = 0;
  };

  RecordList() = default;
  // Copies the records' data.
  explicit RecordList(std::span<const RecordView> records);
  RecordList(std::initializer_list<RecordView> records) : RecordList(std::span(records)) {}

  void append(RecordList more);
  // Removes the records from `from` to the end, and returns them. Copies at most one block of records.
  RecordList split_off(Iterator from);

  Iterator begin() const { return Iterator(blocks_.data()); }
  Iterator end() const { return Iterator(blocks_.data() + blocks_.size()); }
  // Returns the first record at or after `ts`. Requires a list sorted by timestamp.
  Iterator lower_bound(std::int64_t ts) const;
  bool empty() const { return blocks_.empty(); }
  // front() and back() require a non-empty list.
  RecordView front() const { return *begin(); }
  RecordView back() const;
  // size() and weight() take time linear in the number of 64 KiB blocks of records.
  std::uint64_t size() const;
  std::uint64_t weight(std::string_view partition) const;

 private:
  void add_block(std::span<const RecordView> records, std::size_t bytes);

  std::vector<Block> blocks_;
};

}  // namespace queen::sink
