#include "lake/typed/decimal.h"

#include <algorithm>
#include <cstdint>

#include "base/text.h"

namespace queen::lake {
namespace {

// `text` is what follows the `e`. Saturates far above the length of any payload.
std::int64_t exponent_of(std::string_view text) {
  constexpr std::int64_t kSaturated = 1LL << 40;
  std::int64_t exponent = 0;
  for (const char c : text)
    if (is_digit(c)) exponent = std::min(exponent * 10 + (c - '0'), kSaturated);
  return text.starts_with('-') ? -exponent : exponent;
}

}  // namespace

std::optional<Int128> unscaled_of(std::string_view number, int precision, int scale) {
  Int128 value = 0;            // the digits from the first to the last that is not zero
  std::int64_t digits = 0;     // in `value`
  std::int64_t zeros = 0;      // after `value`
  std::int64_t shift = scale;  // the power of ten by which to multiply
  bool fraction = false;
  for (std::size_t at = number.starts_with('-') ? 1 : 0; at < number.size(); ++at) {
    const char c = number[at];
    if (c == 'e' || c == 'E') {
      shift += exponent_of(number.substr(at + 1));
      break;
    }
    if (fraction) --shift;
    if (c == '.') {
      fraction = true;
    } else if (c != '0') {
      digits += zeros + 1;
      if (digits > precision || !is_digit(c)) return std::nullopt;
      for (; zeros > 0; --zeros) value *= 10;
      value = value * 10 + (c - '0');
    } else if (digits > 0) {
      ++zeros;
    }
  }
  if (digits == 0) return 0;
  shift += zeros;
  if (shift < 0 || digits + shift > precision) return std::nullopt;
  for (; shift > 0; --shift) value *= 10;
  return number.starts_with('-') ? -value : value;
}

Bytes to_big_endian(Int128 value, int bytes) {
  Bytes out;
  while (bytes-- > 0) out.push_back(static_cast<char>(value >> (8 * bytes)));
  return out;
}

Bytes to_shortest_big_endian(Int128 value) {
  const Int128 magnitude = value < 0 ? ~value : value;
  int bytes = 1;
  while (magnitude >> (8 * bytes - 1) != 0) ++bytes;
  return to_big_endian(value, bytes);
}

Int128 from_big_endian(BytesView bytes) {
  Int128 value = static_cast<unsigned char>(bytes.front()) >= 0x80 ? -1 : 0;
  for (const char byte : bytes) value = value * 256 + static_cast<unsigned char>(byte);
  return value;
}

}  // namespace queen::lake
