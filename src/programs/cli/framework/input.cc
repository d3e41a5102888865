#include "cli/framework/input.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <system_error>
#include <utility>

#include "base/invariant.h"
#include "cli/framework/interrupt.h"

namespace queen::cli {
namespace {

constexpr std::size_t kReadBytes = 256 << 10, kLineBytesMax = 64 << 20;
constexpr int kTickMs = 100;

std::string input_name(const std::string& path) {
  return path == "-" ? "stdin" : path;
}

Outcome copy_failure(int number) {
  return {Exit::user,
          fmt::format("cannot copy the input to a temporary file: {}; set TMPDIR to a directory with "
                      "room, or pass --file",
                      std::generic_category().message(number))};
}

}  // namespace

LineReader::LineReader(const std::string& path)
    : name_(input_name(path)),
      fd_(path == "-" ? dup(STDIN_FILENO) : open(path.c_str(), O_RDONLY | O_CLOEXEC)),
      open_errno_(errno) {}

Expected<std::optional<std::string_view>> LineReader::next(const Tick& tick) {
  auto line = take_line(tick);
  if (!line || !*line) return line;
  if (const Status text = decoder_->check(**line, line_number_); !text) return text_failure(text.error());
  return line;
}

Expected<std::optional<std::string_view>> LineReader::take_line(const Tick& tick) {
  for (std::size_t searched = 0; begin_ < buffer_.size() || !at_end_;) {
    const std::string_view unread = std::string_view(buffer_).substr(begin_);
    const std::size_t newline = unread.find('\n', searched);
    if (newline == std::string_view::npos && !at_end_) {
      searched = unread.size();
      if (Outcome filled = fill(tick); !filled.ok()) return filled;
      continue;
    }

    const std::string_view line = unread.substr(0, newline);
    begin_ = std::min(begin_ + line.size() + 1, buffer_.size());
    searched = 0;
    ++line_number_;
    if (line.find_first_not_of(" \t") == std::string_view::npos) continue;
    return std::optional(line);
  }
  return std::optional<std::string_view>();
}

Expected<std::string> LineReader::rest() {
  while (!at_end_)
    if (Outcome filled = fill(); !filled.ok()) return filled;
  std::string text = buffer_.substr(begin_);
  if (const Status valid = decodes_ ? decoder_->check(text, line_number_ + 1) : Status(); !valid)
    return text_failure(valid.error());
  return text;
}

Expected<std::string> LineReader::all_bytes() {
  decodes_ = false;
  return rest();
}

Outcome LineReader::keep_for_rewind() {
  if (!fd_) return system_failure(open_errno_);
  if (total_bytes()) return {};

  std::error_code error;
  std::string path = (std::filesystem::temp_directory_path(error) / "queenctl-XXXXXX").string();
  if (error) return copy_failure(error.value());
  copy_.reset(mkostemp(path.data(), O_CLOEXEC));
  if (!copy_ || unlink(path.c_str()) != 0) return copy_failure(errno);
  return {};
}

Outcome LineReader::append_to_copy(std::string_view bytes) {
  while (copy_ && !bytes.empty()) {
    const ssize_t count = write(copy_.get(), bytes.data(), bytes.size());
    if (count < 0) return copy_failure(errno);
    bytes.remove_prefix(static_cast<std::size_t>(count));
  }
  return {};
}

Outcome LineReader::rewind() {
  INVARIANT(at_end_, "{} is rewound before its end", name_);
  if (copy_) fd_ = std::exchange(copy_, boost::scope::unique_fd());
  // A file that is stdin need not have been at its start.
  if (lseek(fd_.get(), -static_cast<off_t>(bytes_read_), SEEK_CUR) < 0) return system_failure(errno);

  bytes_max_ = std::exchange(bytes_read_, 0);
  decoder_.emplace();
  buffer_.clear();
  begin_ = line_number_ = 0;
  at_end_ = false;
  return {};
}

std::optional<std::uint64_t> LineReader::total_bytes() const {
  struct stat status{};
  if (fstat(fd_.get(), &status) != 0 || !S_ISREG(status.st_mode)) return std::nullopt;
  return status.st_size;
}

Outcome LineReader::fill(const Tick& tick) {
  if (!fd_) return system_failure(open_errno_);
  buffer_.erase(0, std::exchange(begin_, 0));
  if (buffer_.size() > kLineBytesMax)
    return {Exit::user, fmt::format("{}: the value at line {} exceeds 64 MiB", name_, line_number_ + 1)};

  pollfd input{.fd = fd_.get(), .events = POLLIN, .revents = 0};
  do {
    if (interrupted()) return Exit::interrupted;
    if (Outcome ticked = tick ? tick() : Outcome(); !ticked.ok()) return ticked;
  } while (poll(&input, 1, kTickMs) <= 0);
  bytes_.resize(std::min<std::uint64_t>(kReadBytes, bytes_max_ - bytes_read_));
  const ssize_t count = read(fd_.get(), bytes_.data(), bytes_.size());
  if (count < 0) return errno == EINTR || errno == EAGAIN ? Outcome() : system_failure(errno);

  const std::string_view bytes(bytes_.data(), static_cast<std::size_t>(count));
  at_end_ = bytes.empty();
  bytes_read_ += bytes.size();
  if (Outcome copied = append_to_copy(bytes); !copied.ok()) return copied;
  if (!decodes_) {
    buffer_ += bytes;
    return {};
  }
  const Status decoded = decoder_->decode(bytes, at_end_, buffer_);
  return decoded ? Outcome() : text_failure(decoded.error());
}

Expected<std::string> read_secret(const std::string& path) {
  const auto text = LineReader(path).rest();
  if (!text) return text.error();
  const auto secret = config::secret_in(*text);
  if (!secret) return Outcome(Exit::user, fmt::format("{} {}", input_name(path), secret.error().what));
  return std::string(*secret);
}

Outcome LineReader::text_failure(const Error& error) const {
  return {Exit::user, fmt::format("{} {}", name_, error.what)};
}

Outcome LineReader::system_failure(int number) const {
  return {Exit::user, fmt::format("cannot read {}: {}", name_, std::generic_category().message(number))};
}

}  // namespace queen::cli
