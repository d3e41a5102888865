#include "cli/framework/input.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <system_error>

#include "cli/framework/interrupt.h"

namespace queen::cli {
namespace {

constexpr std::size_t kReadBytes = 256 << 10, kLineBytesMax = 64 << 20;
constexpr int kTickMs = 100;

}  // namespace

LineReader::LineReader(const std::string& path, Tick tick)
    : name_(path == "-" ? "stdin" : path),
      tick_(std::move(tick)),
      fd_(path == "-" ? dup(STDIN_FILENO) : open(path.c_str(), O_RDONLY | O_CLOEXEC)),
      open_errno_(errno) {}

Expected<std::optional<std::string_view>> LineReader::next() {
  for (std::size_t searched = 0; begin_ < end_ || !at_end_;) {
    const std::string_view unread(buffer_.data() + begin_, end_ - begin_);
    const std::size_t newline = unread.find('\n', searched);
    if (newline == std::string_view::npos && !at_end_) {
      searched = unread.size();
      if (Outcome filled = fill(); !filled.ok()) return filled;
      continue;
    }
    const std::string_view line = unread.substr(0, newline);
    begin_ = std::min(begin_ + line.size() + 1, end_);
    searched = 0;
    ++line_number_;
    if (line.find_first_not_of(" \t\r") != std::string_view::npos) return std::optional(line);
  }
  return std::optional<std::string_view>();
}

Expected<std::string> LineReader::rest() {
  while (!at_end_)
    if (Outcome filled = fill(); !filled.ok()) return filled;
  return buffer_.substr(begin_, end_ - begin_);
}

std::optional<std::uint64_t> LineReader::total_bytes() const {
  struct stat status{};
  if (fstat(fd_.get(), &status) != 0 || !S_ISREG(status.st_mode)) return std::nullopt;
  return status.st_size;
}

Outcome LineReader::fill() {
  if (!fd_) return system_failure(open_errno_);
  if (end_ - begin_ > kLineBytesMax)
    return {Exit::user, fmt::format("{}: the value at line {} exceeds 64 MiB", name_, line_number_ + 1)};
  if (begin_ > 0) std::memmove(buffer_.data(), buffer_.data() + begin_, end_ - begin_);
  end_ -= std::exchange(begin_, 0);
  buffer_.resize(std::max(buffer_.size(), end_ + kReadBytes));
  pollfd input{.fd = fd_.get(), .events = POLLIN, .revents = 0};
  do {
    if (interrupted()) return Exit::interrupted;
    if (Outcome ticked = tick_ ? tick_() : Outcome(); !ticked.ok()) return ticked;
  } while (poll(&input, 1, kTickMs) <= 0);
  const ssize_t count = read(fd_.get(), buffer_.data() + end_, kReadBytes);
  if (count < 0) return errno == EINTR || errno == EAGAIN ? Outcome() : system_failure(errno);
  at_end_ = count == 0;
  end_ += static_cast<std::size_t>(count);
  bytes_read_ += static_cast<std::size_t>(count);
  return {};
}

Expected<std::string> read_secret(const std::string& path) {
  auto text = LineReader(path).rest();
  if (text) text->erase(text->find_last_not_of("\r\n") + 1);
  return text;
}

Outcome LineReader::system_failure(int number) const {
  return {Exit::user, fmt::format("cannot read {}: {}", name_, std::generic_category().message(number))};
}

}  // namespace queen::cli
