#include "lake/parquet/bounds.h"

#include <algorithm>
#include <cstring>

#include "base/strings.h"
#include "base/text.h"

namespace queen::lake {
namespace {

std::uint32_t code_point(BytesView character) {
  const auto lead = static_cast<unsigned char>(character.front());
  if (character.size() == 1) return lead;
  std::uint32_t code = lead & (0x7FU >> character.size());
  for (const char byte : character.substr(1)) code = code << 6 | (static_cast<unsigned char>(byte) & 0x3FU);
  return code;
}

void append_character(std::string& to, std::uint32_t code, std::size_t size) {
  if (size == 1) {
    to.push_back(static_cast<char>(code));
    return;
  }
  const std::uint32_t lead = 0xF00U >> size & 0xFFU;  // one leading 1 bit per byte
  to.push_back(static_cast<char>(lead | code >> (6 * (size - 1))));
  for (std::size_t i = size - 1; i-- > 0;) to.push_back(static_cast<char>(0x80 | (code >> (6 * i) & 0x3F)));
}

// Returns the next code point if its UTF-8 length is the same, otherwise 0.
std::uint32_t successor(std::uint32_t code) {
  constexpr std::uint32_t kLastOfSize[] = {0x7F, 0x7FF, 0xFFFF, 0x10FFFF};
  constexpr std::uint32_t kBeforeSurrogates = 0xD7FF;
  constexpr std::uint32_t kAfterSurrogates = 0xE000;
  if (std::find(std::begin(kLastOfSize), std::end(kLastOfSize), code) != std::end(kLastOfSize)) return 0;
  return code == kBeforeSurrogates ? kAfterSurrogates : code + 1;
}

// `a < b`. On short strings this is faster than calling memcmp.
inline bool precedes(BytesView a, BytesView b) {
  constexpr std::size_t kWord = sizeof(std::uint64_t);
  const std::size_t common = std::min(a.size(), b.size());
  std::size_t at = 0;
  for (; at + kWord <= common; at += kWord) {
    const auto x = load_le<std::uint64_t>(a.data() + at), y = load_le<std::uint64_t>(b.data() + at);
    if (x != y) return __builtin_bswap64(x) < __builtin_bswap64(y);
  }
  for (; at < common; ++at)
    if (a[at] != b[at]) return static_cast<unsigned char>(a[at]) < static_cast<unsigned char>(b[at]);
  return a.size() < b.size();
}

}  // namespace

void TextBounds::Prefix::assign(BytesView value) {
  size = value.size();
  std::memcpy(bytes.data(), value.data(), size);
}

void TextBounds::update(BytesView value) {
  const BytesView prefix = value.substr(0, kBoundBytesMax + 1);
  if (!seen_ || precedes(prefix, min_.view())) min_.assign(prefix);
  if (!seen_ || precedes(max_.view(), prefix)) max_.assign(prefix);
  seen_ = true;
}

Bound TextBounds::min() const {
  Bound bound;
  if (!seen_) return bound;
  bound.exact = min_.size <= kBoundBytesMax;
  bound.value = std::string(bound.exact ? min_.view() : truncate_utf8(min_.view(), kBoundBytesMax));
  return bound;
}

Bound TextBounds::max() const {
  Bound bound;
  if (!seen_) return bound;
  bound.exact = max_.size <= kBoundBytesMax;
  if (bound.exact) {
    bound.value = std::string(max_.view());
    return bound;
  }
  BytesView kept = truncate_utf8(max_.view(), kBoundBytesMax);
  if (!is_utf8(kept)) return bound;
  while (!kept.empty()) {
    std::size_t at = kept.size() - 1;
    while (is_utf8_continuation(kept[at])) --at;
    const BytesView last = kept.substr(at);
    const std::uint32_t raised = successor(code_point(last));
    kept.remove_suffix(last.size());
    if (raised == 0) continue;
    bound.value = std::string(kept);
    append_character(*bound.value, raised, last.size());
    return bound;
  }
  return bound;
}

}  // namespace queen::lake
