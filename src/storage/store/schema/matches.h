// Which messages of a range match the filter of a consumer group.
#pragma once

#include <cstdint>

#include "base/bytes.h"
#include "wire/fields.h"

namespace queen::store {

// A bitmap over the offsets `first` to `last`, both inclusive. The range may be empty.
//
//   offset   10  11  12  13  14  15  16  17 | 18
//   bit       0   1   2   3   4   5   6   7 |  0
//                      bits[0]              | bits[1]
//
// Messages never change, so a bitmap stays true for as long as the filter is the same.
struct Matches {
  static constexpr std::int64_t kOffsetsMax = 4'096;

  std::uint64_t filter = 0;  // GroupRow::filter_hash() of the filter that the messages were tested with
  std::int64_t first = 0, last = -1;
  Bytes bits = {};

  bool empty() const { return last < first; }
  // False for an offset outside the range.
  bool has(std::int64_t offset) const;
  // Returns the first match at or after `from`, or else the first offset from there on beyond the range.
  std::int64_t next(std::int64_t from) const;
  // Returns the last of the first `count` matches between `from` and `to`, or `from - 1` if there is none.
  std::int64_t last_of(std::int64_t from, std::int64_t to, std::uint64_t count = UINT64_MAX) const;
  std::uint64_t count(std::int64_t from, std::int64_t to) const;
  // Returns the part from `from` to `to`, which must be within the range.
  Matches slice(std::int64_t from, std::int64_t to) const;

  // Extends the range by one offset.
  void push_back(bool is_match);

  bool valid() const;
  bool operator==(const Matches&) const = default;
};
BOOST_DESCRIBE_STRUCT(Matches, (), (filter, first, last, bits))

}  // namespace queen::store
