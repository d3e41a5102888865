// A batch that visits scattered rows first asks for all of them, so that their cache misses overlap (Chen et
// al., "Improving Hash Join Performance through Prefetching", 2004).
#pragma once

#include <cstddef>

namespace queen {

inline constexpr std::size_t kCacheLineBytes = 64;
// The rows of this many partitions stay in the cache until they are used.
inline constexpr std::size_t kPrefetchedMax = 128;

// Starts loading the bytes into the cache. There is at least one.
[[gnu::always_inline]] inline void prefetch_bytes(const void* first, std::size_t bytes) {
  const char* const at = static_cast<const char*>(first);
  for (std::size_t i = 0; i < bytes; i += kCacheLineBytes) __builtin_prefetch(at + i);
  __builtin_prefetch(at + bytes - 1);
  asm volatile("");  // GCC removes calls of a function that only prefetches
}

}  // namespace queen
