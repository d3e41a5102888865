// Limits the number of in-flight S3 requests across all clients of a node.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>

namespace queen::s3 {

// Each client may also have one request in flight without a slot, so unresponsive buckets that occupy every
// slot slow the other clients down but do not stop them.
inline constexpr int kNodeRequestsMax = 32;

// A non-blocking counting semaphore. Thread-safe.
class RequestLimiter {
 public:
  explicit RequestLimiter(int slots) : free_(slots) {}
  RequestLimiter(const RequestLimiter&) = delete;
  RequestLimiter& operator=(const RequestLimiter&) = delete;

  // Returns false if no slot is free. The next release() then wakes all listeners.
  bool try_acquire();
  void release();
  // Registers `wake`, which runs on any thread with the lock held. Returns an id for remove_listener(), after
  // which `wake` is not called again.
  std::uint64_t add_listener(std::function<void()> wake);
  void remove_listener(std::uint64_t listener);

 private:
  std::mutex mutex_;  // guards everything below
  int free_;
  bool has_waiters_ = false;
  std::uint64_t last_listener_ = 0;
  std::map<std::uint64_t, std::function<void()>> listeners_;
};

}  // namespace queen::s3
