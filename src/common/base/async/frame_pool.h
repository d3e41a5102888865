// Memory for coroutine frames. Freed frames are kept in bounded lists by size and used again, so a steady
// flow of requests allocates none. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>

namespace queen {

// AddressSanitizer finds the use of a freed frame only if the frame goes back to the heap.
#if defined(__SANITIZE_ADDRESS__)
inline constexpr bool kFramesAreReused = false;
#elif defined(__has_feature)
inline constexpr bool kFramesAreReused = !__has_feature(address_sanitizer);
#else
inline constexpr bool kFramesAreReused = true;
#endif

// Frames of more than 8 KiB always come from the heap. Throws std::bad_alloc.
void* allocate_frame(std::size_t bytes);
// May be called on any thread, with the size that was allocated.
void free_frame(void* frame, std::size_t bytes) noexcept;

// Returns how often this process has taken a frame from the heap.
std::uint64_t frame_heap_allocations();

}  // namespace queen
