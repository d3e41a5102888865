#include "driver.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <charconv>
#include <utility>

namespace queen::bench {
namespace {

int connect_to(int port) {
  const int fd = ::socket(AF_INET, SOCK_STREAM, 0);
  const sockaddr_in address{AF_INET, htons(static_cast<std::uint16_t>(port)), {htonl(INADDR_LOOPBACK)}, {}};
  if (::connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0)
    fail("cannot connect to port " + std::to_string(port));
  const int on = 1;
  ::setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return fd;
}

// Returns the end of the RESP value that starts at `at`, or npos if it is incomplete.
std::size_t resp_end(std::string_view in, std::size_t at) {
  const std::size_t line = in.find("\r\n", at);
  if (line == std::string_view::npos) return line;
  if (in[at] != '$' && in[at] != '*') return line + 2;
  long count = 0;
  std::from_chars(in.data() + at + 1, in.data() + line, count);
  if (count < 0) return line + 2;
  if (in[at] == '$') {
    const std::size_t end = line + 2 + static_cast<std::size_t>(count) + 2;
    return end <= in.size() ? end : std::string_view::npos;
  }
  std::size_t next = line + 2;
  for (long i = 0; i < count && next != std::string_view::npos; ++i)
    next = next < in.size() ? resp_end(in, next) : std::string_view::npos;
  return next;
}

}  // namespace

void LoadOptions::parse(int argc, char** argv, const std::string& description, std::vector<Option> extra) {
  extra.push_back({"--port", &port, "Server port on localhost", 1});
  extra.push_back({"--queue", &queue, "Queue name"});
  extra.push_back({"--batch", &batch, "Items per request", 1});
  extra.push_back({"--seconds", &seconds, "Duration of the run", 0.001});
  parse_command_line(argc, argv, description, extra);
}

Driver::Driver(const LoadOptions& options, int connections)
    : redis_(options.redis()), epoll_(::epoll_create1(0)), connections_(connections) {
  for (int i = 0; i < connections; ++i) {
    connections_[i].fd = connect_to(options.port);
    epoll_event event{EPOLLIN, {.u32 = static_cast<std::uint32_t>(i)}};
    ::epoll_ctl(epoll_, EPOLL_CTL_ADD, connections_[i].fd, &event);
  }
}

Driver::~Driver() {
  for (const Connection& connection : connections_) ::close(connection.fd);
  ::close(epoll_);
}

void Driver::send(int index, std::string request, Handler handler, int replies) {
  Connection& connection = connections_[index];
  connection.out = std::move(request);
  connection.in.clear();
  connection.sent = connection.parsed = 0;
  connection.replies_left = replies;
  connection.handler = std::move(handler);
  connection.started = SteadyClock::now();
  write(index);
}

void Driver::drain(const OnIdle& on_idle) {
  for (start_ = now_ = SteadyClock::now(); start_requests(on_idle);) poll(on_idle);
}

void Driver::run_for(double seconds, const OnIdle& on_idle) {
  for (start_ = now_ = SteadyClock::now(); elapsed() < seconds; poll(on_idle)) start_requests(on_idle);
}

bool Driver::start_requests(const OnIdle& on_idle) {
  bool in_flight = false;
  for (int i = 0; i < std::ssize(connections_); ++i) {
    if (!connections_[i].handler) on_idle(i);
    if (!connections_[i].handler) continue;
    if (now_ - connections_[i].started > std::chrono::seconds(10)) fail("no response within 10 s");
    in_flight = true;
  }
  return in_flight;
}

void Driver::poll(const OnIdle& on_idle) {
  constexpr int kTimeoutMs = 1;  // the resolution of rate-limited workloads
  epoll_event events[64];
  const int count = ::epoll_wait(epoll_, events, std::size(events), kTimeoutMs);
  now_ = SteadyClock::now();
  for (int i = 0; i < count; ++i) {
    const auto index = static_cast<int>(events[i].data.u32);
    if ((events[i].events & EPOLLOUT) != 0) write(index);
    if ((events[i].events & EPOLLIN) != 0) read(connections_[index]);
    if (!connections_[index].handler) on_idle(index);
  }
}

void Driver::write(int index) {
  Connection& connection = connections_[index];
  const auto rest = std::string_view(connection.out).substr(connection.sent);
  const ssize_t sent = ::send(connection.fd, rest.data(), rest.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  if (sent > 0) connection.sent += sent;
  epoll_event event{EPOLLIN, {.u32 = static_cast<std::uint32_t>(index)}};
  if (connection.sent < connection.out.size()) event.events |= EPOLLOUT;
  ::epoll_ctl(epoll_, EPOLL_CTL_MOD, connection.fd, &event);
}

void Driver::read(Connection& connection) {
  char buffer[256 * 1024];
  const ssize_t size = ::recv(connection.fd, buffer, sizeof buffer, MSG_DONTWAIT);
  if (size < 0 && errno == EAGAIN) return;
  if (size <= 0) fail("the server closed the connection");
  if (!connection.handler) fail("received a response without a request");
  connection.in.append(buffer, size);
  if (!response_complete(connection)) return;
  const auto latency_us = (now_ - connection.started) / std::chrono::microseconds(1);
  std::exchange(connection.handler, nullptr)(connection.in, static_cast<std::uint32_t>(latency_us));
}

bool Driver::response_complete(Connection& connection) const {
  const std::string_view in = connection.in;
  if (redis_) {
    for (; connection.replies_left > 0; --connection.replies_left) {
      const std::size_t end = resp_end(in, connection.parsed);
      if (end == std::string_view::npos) return false;
      if (in[connection.parsed] == '-') fail(in.substr(connection.parsed));
      connection.parsed = end;
    }
    return true;
  }
  constexpr std::string_view kLength = "Content-Length: ";
  const std::size_t head = in.find("\r\n\r\n");
  if (head == std::string_view::npos) return false;
  std::size_t length = 0;
  if (const auto at = in.find(kLength); at < head)
    std::from_chars(&in[at + kLength.size()], &in[head], length);
  return in.size() >= head + 4 + length;
}

std::uint32_t percentile(std::vector<std::uint32_t>& values, double fraction) {
  if (values.empty()) return 0;
  std::ranges::sort(values);
  return values[static_cast<std::size_t>(fraction * static_cast<double>(values.size() - 1))];
}

}  // namespace queen::bench
