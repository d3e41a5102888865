// Growth policy for output buffers of unknown final size.
#pragma once

#include "base/bytes.h"

namespace queen::lake {

// Call before appending `more` bytes. Repeated doubling copies the data and leaves freed blocks in the heap.
// One large reservation is mapped separately, and its untouched pages use no memory.
inline void reserve_for(Bytes& bytes, std::size_t more) {
  constexpr std::size_t kLargeBytes = 256 << 10, kReserveBytes = 32 << 20;
  if (bytes.size() + more > kLargeBytes) bytes.reserve(kReserveBytes);
}

}  // namespace queen::lake
