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
  explicit LineReader(const std::string& path);

  // Returns the next line that is not blank, without its newline, or nullopt at the end. The view is valid
  // until the next call. Errors: Exit::user (unreadable, not text, or a line is too long), Exit::interrupted,
  // that of the tick.
  Expected<std::optional<std::string_view>> next(const Tick& tick = {});
  // Returns all remaining input, which may have 64 MiB. Errors: as for next().
  Expected<std::string> rest();
  // Like rest(), for an input of any bytes, which it does not decode. It must be the only read.
  Expected<std::string> all_bytes();

  // Allows rewind(). It must precede all reads. A pipe is then copied to a temporary file that has no name.
  Outcome keep_for_rewind();
  // After the end of the input, starts again at its first line. Bytes that a file has gained are left out.
  Outcome rewind();

  // Of the last line returned, from 1.
  std::uint64_t line_number() const { return line_number_; }
  std::uint64_t bytes_read() const { return bytes_read_; }
  // Known only for a regular file.
  std::optional<std::uint64_t> total_bytes() const;

 private:
  Expected<std::optional<std::string_view>> take_line(const Tick& tick);
  Outcome fill(const Tick& tick = {});
  Outcome append_to_copy(std::string_view bytes);
  Outcome text_failure(const Error& error) const;
  Outcome system_failure(int number) const;

  const std::string name_;
  boost::scope::unique_fd fd_;
  const int open_errno_;
  boost::scope::unique_fd copy_;  // of a pipe, until rewind()
  std::optional<config::TextDecoder> decoder_{std::in_place};
  bool decodes_ = true;
  std::string bytes_, buffer_;  // of the last read, and the decoded text
  std::size_t begin_ = 0;       // of the unread part of the buffer
  bool at_end_ = false;
  std::uint64_t line_number_ = 0, bytes_read_ = 0, bytes_max_ = UINT64_MAX;
};

// Returns the config::secret_in() a file, or stdin for `-`.
Expected<std::string> read_secret(const std::string& path);

}  // namespace queen::cli
