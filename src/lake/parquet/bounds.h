// Minimum and maximum statistics of a column chunk, truncated to 64 bytes.
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "lake/parquet/parquet_meta.h"

namespace queen::lake {

inline constexpr std::size_t kBoundBytesMax = 64;

// Tracks UTF-8 strings in byte order, storing only a prefix of each bound.
class TextBounds {
 public:
  void update(BytesView value);
  // Returns the minimum, truncated at a character boundary.
  Bound min() const;
  // Returns the maximum. If it is truncated, it ends with the successor of the last character that can be
  // incremented without growing. It is unset if there is no such character.
  Bound max() const;

 private:
  // The extra byte shows whether the value was truncated.
  struct Prefix {
    std::array<char, kBoundBytesMax + 1> bytes;
    std::size_t size = 0;
    BytesView view() const { return {bytes.data(), size}; }
    void assign(BytesView value);
  };

  bool seen_ = false;
  Prefix min_, max_;
};

class Int64Bounds {
 public:
  void update(std::int64_t value);
  Bound min() const { return of(min_); }
  Bound max() const { return of(max_); }

 private:
  Bound of(std::int64_t value) const;

  bool seen_ = false;
  std::int64_t min_ = 0, max_ = 0;
};

}  // namespace queen::lake
