// Room for bytes whose end nobody knows yet.
#pragma once

#include "base/bytes.h"

namespace queen::lake {

// Call before `more` bytes are appended. A string that doubles is there twice while it moves, and the heap
// keeps what it left; a reservation this large is mapped by itself, and what is not written to costs no
// memory.
inline void reserve_for(Bytes& bytes, std::size_t more) {
  constexpr std::size_t kLargeBytes = 256 << 10, kReserveBytes = 32 << 20;
  if (bytes.size() + more > kLargeBytes) bytes.reserve(kReserveBytes);
}

}  // namespace queen::lake
