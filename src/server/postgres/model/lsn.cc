#include "postgres/model/lsn.h"

#include <fmt/format.h>

#include <charconv>

namespace queen::postgres {
namespace {

std::optional<std::uint32_t> parse_half(std::string_view hex) {
  std::uint32_t half = 0;
  const auto [end, error] = std::from_chars(hex.data(), hex.data() + hex.size(), half, 16);
  if (error != std::errc() || end != hex.data() + hex.size()) return std::nullopt;
  return half;
}

}  // namespace

std::string lsn_text(Lsn lsn) {
  return fmt::format("{:X}/{:X}", lsn >> 32, lsn & 0xFFFF'FFFF);
}

std::optional<Lsn> parse_lsn(std::string_view text) {
  const std::size_t slash = text.find('/');
  if (slash == std::string_view::npos) return std::nullopt;

  const auto high = parse_half(text.substr(0, slash));
  const auto low = parse_half(text.substr(slash + 1));
  if (!high || !low) return std::nullopt;
  return Lsn{*high} << 32 | *low;
}

}  // namespace queen::postgres
