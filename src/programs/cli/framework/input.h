// Reads a file or stdin.
#pragma once

#include <boost/scope/unique_fd.hpp>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "cli/framework/outcome.h"
#include "config/user_text.h"

namespace queen::cli {

// Reads text as config::TextDecoder does, in lines of at most 64 MiB. Its memory depends only on the longest
// line. Not thread-safe.
class LineReader {
 public:
  // Called before every read, and every 100 ms while there is no input. An Outcome other than ok ends
  // reading.
  using Tick = std::function<Outcome()>;

  // `-` is stdin. If the file cannot be opened, the first read reports it.
  explicit LineReader(const std::string& path, Tick tick = {});

  // Returns the next line that is not blank, without its newline, or nullopt at the end. The view is valid
  // until the next call. Errors: Exit::user (unreadable, not text, or a line is too long), Exit::interrupted,
  // that of the tick.
  Expected<std::optional<std::string_view>> next();
  // Returns all remaining input, which may have 64 MiB. Errors: as for next().
  Expected<std::string> rest();
  // Like rest(), for an input of any bytes, which it does not decode. It must be the only read.
  Expected<std::string> all_bytes();

  // Returns the number of lines of the input, if that is below `lines`, without consuming any. It looks ahead
  // by at most 64 MiB. Errors: as for next().
  Expected<std::optional<std::uint64_t>> lines_if_fewer_than(std::uint64_t lines);
  // Skips the rest of a regular file. Of a pipe it skips only what it has already read, because more would be
  // lost. Returns the number of the last line that is not blank.
  std::uint64_t skip_rest();

  // Of the last line returned, from 1.
  std::uint64_t line_number() const { return line_number_; }
  std::uint64_t bytes_read() const { return bytes_read_; }
  // Known only for a regular file.
  std::optional<std::uint64_t> total_bytes() const;

 private:
  Expected<std::optional<std::string_view>> take_line();
  Outcome fill();
  Outcome text_failure(const Error& error) const;
  Outcome system_failure(int number) const;

  const std::string name_;
  Tick tick_;
  const boost::scope::unique_fd fd_;
  const int open_errno_;
  config::TextDecoder decoder_;
  bool decodes_ = true;
  std::string bytes_, buffer_;  // of the last read, and the decoded text
  std::size_t begin_ = 0;       // of the unread part of the buffer
  bool at_end_ = false;
  std::uint64_t line_number_ = 0, last_filled_line_ = 0, bytes_read_ = 0;
};

// Returns the config::secret_in() a file, or stdin for `-`.
Expected<std::string> read_secret(const std::string& path);

}  // namespace queen::cli
