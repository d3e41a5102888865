#include "cli/commands/push/ids.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "base/strings.h"

namespace queen::cli {
namespace {

constexpr std::string_view kLinesSuffix = "-lines";
constexpr std::size_t kRandomPrefixDigits = 16;

}  // namespace

StreamId StreamId::parse(std::string_view text) {
  const std::size_t colon = text.rfind(':');
  if (colon != text.npos && text.ends_with(kLinesSuffix)) {
    const std::string_view number = text.substr(0, text.size() - kLinesSuffix.size()).substr(colon + 1);
    if (const auto lines = to_number<std::uint64_t>(number))
      return {std::string(text.substr(0, colon)), *lines};
  }
  return {std::string(text)};
}

std::string StreamId::str() const {
  return lines_min == 0 ? prefix : fmt::format("{}:{}{}", prefix, lines_min, kLinesSuffix);
}

std::string random_prefix() {
  return fmt::format("{:0{}x}", SystemRandom().next(), kRandomPrefixDigits);
}

// Ids are not encrypted. A random prefix is therefore left out, and without it the hash tells nothing about
// the payload. A chosen one is for people to read, and gets a short hash.
std::string stem_of_ids(std::string_view prefix, std::string_view first_line) {
  const std::uint64_t hash = xxh3_64(trim(first_line), xxh3_64(prefix));
  const bool is_random = prefix.size() == kRandomPrefixDigits &&
                         std::ranges::all_of(prefix, [](char c) { return hex_value(c) >= 0; });
  return is_random ? fmt::format("{:016x}", hash) : fmt::format("{}-{:06x}", prefix, hash >> 40);
}

}  // namespace queen::cli
