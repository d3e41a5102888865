#include "base/hash.h"

#include <xxhash.h>

namespace queen {

std::uint64_t xxh3_64(std::string_view bytes, std::uint64_t seed) {
  return seed == 0 ? XXH3_64bits(bytes.data(), bytes.size())
                   : XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

Hash128 xxh3_128(std::string_view bytes) {
  XXH128_canonical_t canonical;
  XXH128_canonicalFromHash(&canonical, XXH3_128bits(bytes.data(), bytes.size()));
  Hash128 out;
  std::memcpy(out.canonical.data(), canonical.digest, sizeof canonical.digest);
  return out;
}

}  // namespace queen
