// The scan that dominates both reading and writing JSON strings. It is in a header so that it is inlined.
#pragma once

#include <cstddef>
#include <string_view>

#if defined(__SSE2__)
#include <emmintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

namespace queen {

// Returns the first quote, backslash or control character in [at, end), or `end`.
inline const char* find_json_escape(const char* at, const char* end) {
#if defined(__SSE2__)
  const __m128i quote = _mm_set1_epi8('"');
  const __m128i backslash = _mm_set1_epi8('\\');
  const __m128i control = _mm_set1_epi8(0x1F);
  while (end - at >= 16) {
    const __m128i chunk = _mm_loadu_si128(reinterpret_cast<const __m128i*>(at));
    const __m128i low = _mm_cmpeq_epi8(_mm_max_epu8(chunk, control), control);
    const __m128i hit =
        _mm_or_si128(low, _mm_or_si128(_mm_cmpeq_epi8(chunk, quote), _mm_cmpeq_epi8(chunk, backslash)));
    const int mask = _mm_movemask_epi8(hit);
    if (mask != 0) return at + __builtin_ctz(static_cast<unsigned>(mask));
    at += 16;
  }
#elif defined(__aarch64__)
  for (; end - at >= 16; at += 16) {
    const uint8x16_t chunk = vld1q_u8(reinterpret_cast<const unsigned char*>(at));
    const uint8x16_t hit = vcltq_u8(chunk, vdupq_n_u8(0x20)) | vceqq_u8(chunk, vdupq_n_u8('"')) |
                           vceqq_u8(chunk, vdupq_n_u8('\\'));
    // Narrowing leaves four bits for each byte.
    const auto mask = vget_lane_u64(vreinterpret_u64_u8(vshrn_n_u16(vreinterpretq_u16_u8(hit), 4)), 0);
    if (mask != 0) return at + __builtin_ctzll(mask) / 4;
  }
#endif
  while (at < end && *at != '"' && *at != '\\' && static_cast<unsigned char>(*at) >= 0x20) ++at;
  return at;
}

// Returns the size of `text` in a JSON string, without the quotes. That is up to six times its own.
inline std::size_t json_escaped_bytes(std::string_view text) {
  const char* const end = text.data() + text.size();
  std::size_t bytes = text.size();

  // Most texts have no escape. One that has may consist of them, and a search for each would be slower.
  for (const char* at = find_json_escape(text.data(), end); at != end; ++at) {
    const auto c = static_cast<unsigned char>(*at);
    if (c == '"' || c == '\\' || c == '\b' || c == '\f' || c == '\n' || c == '\r' || c == '\t')
      bytes += 1;
    else if (c < 0x20)
      bytes += 5;  // as in \u001f
  }
  return bytes;
}

}  // namespace queen
