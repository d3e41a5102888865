// A request's frames are usually allocated by an HTTP thread and freed by a pipeline thread. Each thread has
// its own lists, and exchanges whole batches with the others, so that it rarely takes a lock.
#include "base/async/frame_pool.h"

#include <array>
#include <atomic>
#include <new>
#include <utility>

#include "base/mutex.h"

namespace queen {
namespace {

constexpr std::size_t kClassStepBytes = 256;
constexpr std::size_t kSizeClasses = 32;
constexpr std::size_t kBatchFrames = 16;
constexpr std::size_t kSharedBytesMax = 2 << 20;  // of each size class

std::size_t size_class_of(std::size_t bytes) {
  return (bytes - 1) / kClassStepBytes;
}
std::size_t frame_bytes_of(std::size_t size_class) {
  return (size_class + 1) * kClassStepBytes;
}

struct FreeFrame {
  FreeFrame* next = nullptr;
  FreeFrame* next_batch = nullptr;  // set in the first frame of a shared batch
};

void delete_frames(FreeFrame* first) {
  while (first != nullptr) ::operator delete(std::exchange(first, first->next));
}

// Lists of kBatchFrames frames of one size class.
class SharedBatches {
 public:
  // Returns null if there is none.
  FreeFrame* take() {
    const MutexLock lock(mutex_);
    if (first_ == nullptr) return nullptr;
    --count_;
    return std::exchange(first_, first_->next_batch);
  }
  // Returns false if there is no room.
  bool put(FreeFrame* batch, std::size_t frame_bytes) {
    const MutexLock lock(mutex_);
    if ((count_ + 1) * kBatchFrames * frame_bytes > kSharedBytesMax) return false;
    ++count_;
    batch->next_batch = std::exchange(first_, batch);
    return true;
  }

 private:
  Mutex mutex_;
  FreeFrame* first_ GUARDED_BY(mutex_) = nullptr;
  std::size_t count_ GUARDED_BY(mutex_) = 0;
};

constinit std::array<SharedBatches, kSizeClasses> shared_batches;
constinit std::atomic<std::uint64_t> heap_frames{0};
// The destructors of other thread-local and static objects may still free frames.
constinit thread_local bool thread_frames_destroyed = false;

struct ThreadFrames {
  struct List {
    FreeFrame* first = nullptr;
    std::size_t count = 0;  // at most kBatchFrames
  };
  ~ThreadFrames() {
    thread_frames_destroyed = true;
    for (const List& list : lists) delete_frames(list.first);
  }
  std::array<List, kSizeClasses> lists;
};
thread_local ThreadFrames thread_frames;

void* allocate_heap_frame(std::size_t bytes) {
  heap_frames.fetch_add(1, std::memory_order_relaxed);
  return ::operator new(bytes);
}

}  // namespace

void* allocate_frame(std::size_t bytes) {
  const std::size_t size_class = size_class_of(bytes);
  if (!kFramesAreReused || size_class >= kSizeClasses) return allocate_heap_frame(bytes);
  if (thread_frames_destroyed) return allocate_heap_frame(frame_bytes_of(size_class));
  ThreadFrames::List& list = thread_frames.lists[size_class];
  if (list.count == 0) {
    FreeFrame* batch = shared_batches[size_class].take();
    if (batch == nullptr) return allocate_heap_frame(frame_bytes_of(size_class));
    list = {batch, kBatchFrames};
  }
  --list.count;
  return std::exchange(list.first, list.first->next);
}

void free_frame(void* frame, std::size_t bytes) noexcept {
  const std::size_t size_class = size_class_of(bytes);
  if (!kFramesAreReused || size_class >= kSizeClasses || thread_frames_destroyed)
    return ::operator delete(frame);
  ThreadFrames::List& list = thread_frames.lists[size_class];
  if (list.count == kBatchFrames) {
    if (!shared_batches[size_class].put(list.first, frame_bytes_of(size_class))) delete_frames(list.first);
    list = {};
  }
  list = {new (frame) FreeFrame{list.first}, list.count + 1};
}

std::uint64_t frame_heap_allocations() {
  return heap_frames.load(std::memory_order_relaxed);
}

}  // namespace queen
