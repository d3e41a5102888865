// Bounds the containers that are kept between uses to save allocations.
#pragma once

#include <cstddef>

namespace queen {

inline constexpr std::size_t kReusedBytesMax = 256 << 10;

// Empties a container, and keeps its memory unless that exceeds `bytes_max`.
template <class Container>
void clear_for_reuse(Container& container, std::size_t bytes_max = kReusedBytesMax) {
  container.clear();
  if (container.capacity() * sizeof(typename Container::value_type) > bytes_max) Container().swap(container);
}

}  // namespace queen
