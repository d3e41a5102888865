#include "app/heap_trimmer.h"

#include <malloc.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <thread>

namespace queen::app {

bool HeapTrimmer::tick() {
  constexpr std::uint64_t kMinuteTicks = 60;
  const std::uint64_t resident = resident_();
  const bool growing = resident > last_ + last_ / 100;
  last_ = resident;
  baseline_ =
      std::min(baseline_ == 0 ? resident : baseline_, resident);  // the heap may shrink without a trim
  const std::uint64_t tolerated =
      ++ticks_ < kMinuteTicks ? kMinGrowthBytes : std::min(kMinGrowthBytes, baseline_ / 32);
  if (resident <= baseline_ + tolerated) return false;
  if (growing && resident < baseline_ + baseline_ / 4 + 4 * kMinGrowthBytes) return false;
  trim_();
  ticks_ = 0;
  baseline_ = last_ = resident_();
  return true;
}

std::uint64_t resident_anonymous_bytes() {
  // proc(5): size, resident, shared, in pages.
  std::ifstream file("/proc/self/statm");
  std::uint64_t size = 0, resident = 0, shared = 0;
  if (!(file >> size >> resident >> shared)) return 0;
  return (resident - std::min(resident, shared)) * static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
}

void trim_heap() {
  ::malloc_trim(0);
}

void fit_heap_to_limit(std::uint64_t limit_bytes) {
  constexpr std::uint64_t kArenasMin = 2, kDefaultArenasPerCpu = 8, kLimitBytesPerArena = 512ULL << 20;
  const std::uint64_t arenas = std::max(kArenasMin, limit_bytes / kLimitBytesPerArena);
  // NOLINTBEGIN(concurrency-mt-unsafe)
  if (arenas < kDefaultArenasPerCpu * std::thread::hardware_concurrency() &&
      std::getenv("MALLOC_ARENA_MAX") == nullptr)
    ::mallopt(M_ARENA_MAX, static_cast<int>(arenas));
  if (limit_bytes >= 1ULL << 30) return;
  ::mallopt(M_MMAP_THRESHOLD, 1 << 20);
  ::mallopt(M_TRIM_THRESHOLD, 2 << 20);
  // NOLINTEND(concurrency-mt-unsafe)
}

void keep_large_buffers(std::uint64_t limit_bytes) {
  if (limit_bytes < 4ULL << 30) return;
  ::mallopt(M_MMAP_THRESHOLD, 32 << 20);  // NOLINT(concurrency-mt-unsafe)
  ::mallopt(M_TRIM_THRESHOLD, 64 << 20);  // NOLINT(concurrency-mt-unsafe)
}

}  // namespace queen::app
