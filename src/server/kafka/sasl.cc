#include "kafka/sasl.h"

#include <ranges>
#include <vector>

#include "base/text.h"

namespace queen::kafka {

std::optional<SaslLogin> read_sasl_login(std::string_view mechanism, BytesView message) {
  constexpr std::string_view kBearer = "auth=bearer ";
  constexpr std::size_t kPartsMax = 64;
  const bool plain = mechanism == kPlainMechanism;
  std::vector<std::string> parts;
  for (const auto part : std::views::split(message, plain ? '\0' : '\x01')) {
    if (parts.size() == kPartsMax) return std::nullopt;
    parts.emplace_back(part.begin(), part.end());
  }
  if (plain) {
    if (parts.size() != 3 || (!parts[0].empty() && parts[0] != parts[1])) return std::nullopt;
    return SaslLogin{parts[1], parts[2]};
  }
  for (const std::string& part : parts)
    if (lower_ascii(part).starts_with(kBearer)) return SaslLogin{"", trim(part.substr(kBearer.size()))};
  return std::nullopt;
}

}  // namespace queen::kafka
