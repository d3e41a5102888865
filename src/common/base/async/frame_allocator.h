// Lets the objects that every request has share the pool of coroutine frames.
#pragma once

#include <cstddef>
#include <memory>
#include <utility>

#include "base/async/frame_pool.h"

namespace queen {

template <class T>
struct FrameAllocator {
  using value_type = T;

  FrameAllocator() = default;
  template <class Other>
  explicit FrameAllocator(const FrameAllocator<Other>&) {}

  T* allocate(std::size_t count) {
    static_assert(alignof(T) <= __STDCPP_DEFAULT_NEW_ALIGNMENT__);
    return static_cast<T*>(allocate_frame(count * sizeof(T)));
  }
  void deallocate(T* objects, std::size_t count) noexcept { free_frame(objects, count * sizeof(T)); }
  bool operator==(const FrameAllocator&) const = default;
};

template <class T, class... Arguments>
std::shared_ptr<T> make_pooled(Arguments&&... arguments) {
  return std::allocate_shared<T>(FrameAllocator<T>(), std::forward<Arguments>(arguments)...);
}

}  // namespace queen
