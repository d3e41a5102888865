// Arithmetic for the KV `incr` operation. Numbers are exact decimals if they fit a 128-bit mantissa with up
// to 38 fractional digits, and IEEE doubles otherwise.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>

namespace queen::machine {

// A finite number in canonical form: no trailing fractional zeros and no negative zero.
class Decimal {
 public:
  Decimal() = default;
  // Returns nullopt if `json` is not a JSON number or overflows a double. Underflow yields 0.
  static std::optional<Decimal> parse(std::string_view json);

  // Returns a + b, without rounding if both are exact decimals (not doubles) and the sum fits one. Returns
  // nullopt if the sum overflows a double.
  static std::optional<Decimal> sum(const Decimal& a, const Decimal& b);
  // Compares without rounding if both operands are exact decimals, and otherwise as doubles.
  static std::strong_ordering compare(const Decimal& a, const Decimal& b);

  bool exact() const { return exact_; }
  // Returns the number as JSON: plain digits for an exact decimal, and for a double the shortest text that
  // round-trips.
  std::string text() const { return text_; }

 private:
  Decimal(std::string text, bool exact) : text_(std::move(text)), exact_(exact) {}
  static std::optional<Decimal> from_double(double value);
  double to_double() const;

  std::string text_ = "0";
  bool exact_ = true;
};

}  // namespace queen::machine
