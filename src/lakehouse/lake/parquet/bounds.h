// Minimum and maximum statistics of a string column chunk, truncated to 64 bytes.
#pragma once

#include <array>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "lake/statistics.h"

namespace queen::lake {

struct Bound {
  std::optional<std::string> value;  // unset if there are no values or no truncated upper bound exists
  bool exact = true;
};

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

}  // namespace queen::lake
