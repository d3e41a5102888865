// The numbers of `incr`: exact decimals as long as a 128-bit mantissa and 38 fractional
// digits hold them, IEEE doubles beyond that.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>

namespace queen::machine {

// Finite, and in one form: an exact number has no trailing fractional zeros, and a zero no sign.
class Decimal {
 public:
  Decimal() = default;  // 0
  // Nothing when `json` is not the text of a JSON number, or one that is too large for a double. A number too
  // small for one is 0.
  static std::optional<Decimal> parse(std::string_view json);

  // Exact when both are and the sum is within bounds, else as doubles are added. Nothing when the sum is too
  // large for a double.
  static std::optional<Decimal> sum(const Decimal& a, const Decimal& b);
  // Exact when both are, else as doubles compare.
  static std::strong_ordering compare(const Decimal& a, const Decimal& b);

  bool exact() const { return exact_; }
  // JSON: plain digits when exact, else the shortest text that reads back as the same double.
  std::string text() const { return text_; }

 private:
  Decimal(std::string text, bool exact) : text_(std::move(text)), exact_(exact) {}
  static std::optional<Decimal> from_double(double value);
  double to_double() const;

  std::string text_ = "0";
  bool exact_ = true;
};

}  // namespace queen::machine
