#include "base/table_hash.h"

#include <xxhash.h>

#include <algorithm>
#include <array>
#include <functional>
#include <random>

namespace queen {

std::uint64_t table_hash(std::string_view key) {
  static const auto secret = [] {
    std::array<std::uint32_t, XXH3_SECRET_SIZE_MIN / sizeof(std::uint32_t)> words{};
    std::random_device entropy;
    std::ranges::generate(words, std::ref(entropy));
    return words;
  }();
  return XXH3_64bits_withSecret(key.data(), key.size(), secret.data(), sizeof secret);
}

}  // namespace queen
