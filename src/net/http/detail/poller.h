// What a worker waits for: sockets, timers and other threads. It is edge-triggered epoll(7). Asio would read
// each socket until it is empty, which is a second call per request, and would run handlers between the
// reads.
#pragma once

#include <sys/epoll.h>

#include <array>
#include <boost/scope/unique_fd.hpp>
#include <chrono>
#include <span>

namespace queen::http::detail {

using Descriptor = boost::scope::unique_fd;

// Only wake() is thread-safe. The constructors throw std::system_error when out of descriptors.
class Poller {
 public:
  // Its events have its address as their owner.
  class Timer {
   public:
    explicit Timer(Poller& poller);
    // Causes one event. `delay` is positive.
    void expire_after(std::chrono::microseconds delay);

   private:
    Descriptor fd_;
  };

  Poller();

  // Reports when the socket becomes readable or writable, with `owner` in `data.ptr`. False on failure.
  [[nodiscard]] bool watch(int socket, void* owner);
  void forget(int socket);
  // Causes an event without an owner.
  void wake();
  // The result is valid until the next call, and may be empty.
  std::span<const epoll_event> wait(bool may_sleep);

 private:
  bool add(int fd, std::uint32_t events, void* owner);

  Descriptor epoll_, wake_;
  std::array<epoll_event, 128> events_;
};

}  // namespace queen::http::detail
