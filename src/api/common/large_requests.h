// Runs the handlers of large requests on their own threads. Parsing 60 MiB takes about half a second, during
// which a server thread would serve none of its other connections.
#pragma once

#include <map>
#include <memory>
#include <mutex>

#include "base/async/pool.h"
#include "base/clock.h"

namespace queen::api {

// Smaller requests overtake larger ones, but only for a time proportional to the difference in size. The
// queue is bounded by the connection limit and the body budget. Thread-safe; must be owned by a shared_ptr.
class LargeRequests : public std::enable_shared_from_this<LargeRequests> {
 public:
  static constexpr std::uint64_t kBytesMin = 256 << 10;

  LargeRequests(Pool& pool, Clock& clock) : pool_(pool), clock_(clock) {}

  void post(std::uint64_t bytes, UniqueFunction<void()> handler) {
    {
      const std::lock_guard lock(mutex_);
      waiting_.emplace(clock_.mono_us() + static_cast<std::int64_t>(bytes / kBytesPerUs), std::move(handler));
    }
    pool_.post([self = shared_from_this()] { self->take_next()(); });
  }

 private:
  static constexpr std::uint64_t kBytesPerUs = 4;  // 64 MiB can be overtaken for 17 s

  UniqueFunction<void()> take_next() {
    const std::lock_guard lock(mutex_);
    return std::move(waiting_.extract(waiting_.begin()).mapped());
  }

  Pool& pool_;
  Clock& clock_;
  std::mutex mutex_;  // guards waiting_
  std::multimap<std::int64_t, UniqueFunction<void()>> waiting_;
};

}  // namespace queen::api
