#include "postgres/model/lsn.h"

#include <fmt/format.h>

#include "base/strings.h"

namespace queen::postgres {

std::string lsn_text(Lsn lsn) {
  return fmt::format("{:X}/{:X}", lsn >> 32, lsn & 0xFFFF'FFFF);
}

std::optional<Lsn> parse_lsn(std::string_view text) {
  const std::size_t slash = text.find('/');
  if (slash == std::string_view::npos) return std::nullopt;

  const auto high = to_number<std::uint32_t>(text.substr(0, slash), 16);
  const auto low = to_number<std::uint32_t>(text.substr(slash + 1), 16);
  if (!high || !low) return std::nullopt;
  return Lsn{*high} << 32 | *low;
}

}  // namespace queen::postgres
