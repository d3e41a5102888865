#include "cli/commands/push/ids.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "base/strings.h"

namespace queen::cli {
namespace {

constexpr std::size_t kRandomPrefixDigits = 16;

}  // namespace

std::string random_prefix() {
  return fmt::format("{:0{}x}", SystemRandom().next(), kRandomPrefixDigits);
}

std::uint64_t digest_with_line(std::uint64_t digest, std::string_view text, std::uint64_t line) {
  return xxh3_64(text, digest + line);
}

// Ids are not encrypted. A random prefix is therefore left out, and without it the hash tells nothing about
// the payloads. A chosen one is for people to read.
std::string stem_of_ids(std::string_view prefix, std::uint64_t digest) {
  const std::uint64_t hash = xxh3_64(prefix, digest);
  const bool is_random = prefix.size() == kRandomPrefixDigits &&
                         std::ranges::all_of(prefix, [](char c) { return hex_value(c) >= 0; });
  return is_random ? fmt::format("{:016x}", hash) : fmt::format("{}-{:016x}", prefix, hash);
}

}  // namespace queen::cli
