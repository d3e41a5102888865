#include "latest_format/content_hash.h"

#include <array>

#include "base/text.h"

namespace queen::latest {

// Defined in bridge/src/lib.rs.
extern "C" {
ContentHash::Hasher* queen_blake3_new();
void queen_blake3_update(ContentHash::Hasher* hasher, const char* data, std::size_t size);
void queen_blake3_digest(const ContentHash::Hasher* hasher, std::array<char, 32>* digest);
void queen_blake3_free(ContentHash::Hasher* hasher);
}

ContentHash::ContentHash() : hasher_(queen_blake3_new(), queen_blake3_free) {}

std::string ContentHash::hex_of(BytesView content) {
  ContentHash hash;
  hash.update(content);
  return hash.hex();
}

void ContentHash::update(BytesView bytes) {
  queen_blake3_update(hasher_.get(), bytes.data(), bytes.size());
}

std::string ContentHash::hex() const {
  std::array<char, 32> digest{};
  queen_blake3_digest(hasher_.get(), &digest);
  return hex_lower(BytesView(digest));
}

}  // namespace queen::latest
