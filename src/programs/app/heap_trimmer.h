// Returns free heap memory to the OS after a burst. By itself glibc releases only the top of each arena, and
// creating a million partitions leaves a third of the heap free below that. See malloc_trim(3).
#pragma once

#include <cstdint>
#include <functional>

namespace queen::app {

// Decides when to trim. A trim stalls allocations, so it is deferred until the process stops growing or has
// grown by 25% plus 64 MiB since the last trim. Growth below 16 MiB matters only to a small heap, which is
// trimmed for it at most once a minute. Not thread-safe.
class HeapTrimmer {
 public:
  static constexpr std::int64_t kIntervalUs = 1'000'000;  // interval between tick() calls
  static constexpr std::uint64_t kMinGrowthBytes = 16ULL << 20;

  // `resident` returns the resident anonymous bytes. `trim` releases free memory.
  HeapTrimmer(std::function<std::uint64_t()> resident, std::function<void()> trim)
      : resident_(std::move(resident)), trim_(std::move(trim)) {}
  // Returns true if the heap was trimmed.
  bool tick();

 private:
  std::function<std::uint64_t()> resident_;
  std::function<void()> trim_;
  std::uint64_t baseline_ = 0;  // resident after the last trim
  std::uint64_t last_ = 0;      // resident at the last tick
  std::uint64_t ticks_ = 0;     // since the last trim
};

// Returns the resident anonymous bytes of this process, or 0 if unknown.
std::uint64_t resident_anonymous_bytes();
// Releases free heap pages to the OS.
void trim_heap();
// Bounds the free memory that a trim cannot release: up to 64 MiB at the top of each arena but the first.
// Allows an arena for each 512 MiB of the limit and at least two, unless MALLOC_ARENA_MAX is set. Under a
// limit below 1 GiB an arena keeps only 2 MiB, which costs page faults. Call before threads start.
void fit_heap_to_limit(std::uint64_t limit_bytes);
// From a limit of 4 GiB, makes it keep those 64 MiB from the start. Otherwise a Kafka consumer that reads a
// backlog spends a third of the node's CPU time on faulting in the buffers that its last fetch has freed.
void keep_large_buffers(std::uint64_t limit_bytes);

}  // namespace queen::app
