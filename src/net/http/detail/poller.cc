#include "http/detail/poller.h"

#include <sys/eventfd.h>
#include <sys/timerfd.h>

#include <system_error>

namespace queen::http::detail {
namespace {

void throw_unless(bool succeeded) {
  if (!succeeded) throw std::system_error(errno, std::system_category());
}

}  // namespace

// Neither a timer nor the eventfd is ever read: each expiry and each write is a new edge.
Poller::Timer::Timer(Poller& poller) : fd_(::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC)) {
  throw_unless(fd_ && poller.add(fd_.get(), EPOLLIN, this));
}

void Poller::Timer::expire_after(std::chrono::microseconds delay) {
  const itimerspec once{{}, {delay.count() / 1'000'000, delay.count() % 1'000'000 * 1000}};
  ::timerfd_settime(fd_.get(), 0, &once, nullptr);
}

Poller::Poller() : epoll_(::epoll_create1(EPOLL_CLOEXEC)), wake_(::eventfd(0, EFD_CLOEXEC)) {
  throw_unless(epoll_ && wake_ && add(wake_.get(), EPOLLIN, nullptr));
}

bool Poller::add(int fd, std::uint32_t events, void* owner) {
  epoll_event event{events | EPOLLET, {owner}};
  return ::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, fd, &event) == 0;
}

bool Poller::watch(int socket, void* owner) {
  return add(socket, EPOLLIN | EPOLLOUT | EPOLLRDHUP, owner);
}

// Closing is not enough while a child process has a copy of the descriptor.
void Poller::forget(int socket) {
  ::epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, socket, nullptr);
}

void Poller::wake() {
  ::eventfd_write(wake_.get(), 1);
}

std::span<const epoll_event> Poller::wait(bool may_sleep) {
  const int count =
      ::epoll_wait(epoll_.get(), events_.data(), static_cast<int>(events_.size()), may_sleep ? -1 : 0);
  return {events_.data(), count > 0 ? static_cast<std::size_t>(count) : 0};
}

}  // namespace queen::http::detail
