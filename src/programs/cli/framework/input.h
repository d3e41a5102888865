// Reads a file or stdin.
#pragma once

#include <boost/scope/unique_fd.hpp>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "cli/framework/outcome.h"

namespace queen::cli {

// Reads lines of at most 64 MiB. Its memory depends only on the longest line. Not thread-safe.
class LineReader {
 public:
  // Called before every read, and every 100 ms while there is no input. An Outcome other than ok ends
  // reading.
  using Tick = std::function<Outcome()>;

  // `-` is stdin. If the file cannot be opened, the first read reports it.
  explicit LineReader(const std::string& path, Tick tick = {});

  // Returns the next line that is not blank, without its newline, or nullopt at the end. The view is valid
  // until the next call. Errors: Exit::user (unreadable, or a line is too long), Exit::interrupted, that of
  // the tick.
  Expected<std::optional<std::string_view>> next();
  // Returns all remaining input, which may have 64 MiB. Errors: as for next().
  Expected<std::string> rest();

  // Of the last line returned, from 1.
  std::uint64_t line_number() const { return line_number_; }
  std::uint64_t bytes_read() const { return bytes_read_; }
  // Known only for a regular file.
  std::optional<std::uint64_t> total_bytes() const;

 private:
  Outcome fill();
  Outcome system_failure(int number) const;

  const std::string name_;
  const Tick tick_;
  const boost::scope::unique_fd fd_;
  const int open_errno_;
  std::string buffer_;
  std::size_t begin_ = 0, end_ = 0;  // the unread part of the buffer
  bool at_end_ = false;
  std::uint64_t line_number_ = 0, bytes_read_ = 0;
};

// Returns the contents of a file, or of stdin for `-`, without the final newline.
Expected<std::string> read_secret(const std::string& path);

}  // namespace queen::cli
