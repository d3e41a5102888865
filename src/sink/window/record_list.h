// Records of one partition on their way from the log to an object, packed so that they take less memory than
// they weigh in the budget (s3-sink.md 8.1, 18).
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

// One record. Given to a list, its texts are borrowed until the call returns; taken from one, until the list
// changes.
struct RecordView {
  std::uint64_t offset = 0;
  std::int64_t ts = 0;  // µs
  std::string_view transaction_id;
  std::string_view payload;  // empty when payload_kind is null; each text is shorter than 4 GiB
  lake::Payload payload_kind = lake::Payload::json;
};

// What a record counts against the targets and the memory budget: 64 + transactionId + partition name +
// payload text (4 for a null payload).
std::uint64_t weight_of(std::string_view partition, const RecordView& record);

// Owns its texts, in blocks of about 64 KiB without room to spare: a record takes its texts and 25 bytes.
// Lists are joined and split by moving blocks. Not thread-safe.
class RecordList {
  struct Block {
    Bytes bytes;  // never empty
    std::uint64_t records = 0;
    std::uint64_t weight = 0;  // without the partition's name
  };

 public:
  // Valid until its list changes.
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
  // Copies the texts.
  explicit RecordList(std::span<const RecordView> records);
  RecordList(std::initializer_list<RecordView> records) : RecordList(std::span(records)) {}

  void append(RecordList more);
  // Takes out the records from `from` on. Copies one block at most.
  RecordList split_off(Iterator from);

  Iterator begin() const { return Iterator(blocks_.data()); }
  Iterator end() const { return Iterator(blocks_.data() + blocks_.size()); }
  // The first record stamped at or above `ts`, of a list in stamp order.
  Iterator stamped_from(std::int64_t ts) const;
  bool empty() const { return blocks_.empty(); }
  // Of a list that is not empty.
  RecordView front() const { return *begin(); }
  RecordView back() const;
  // Each costs a step per block.
  std::uint64_t size() const;
  std::uint64_t weight(std::string_view partition) const;

 private:
  void add_block(std::span<const RecordView> records, std::size_t bytes);

  std::vector<Block> blocks_;
};

}  // namespace queen::sink
