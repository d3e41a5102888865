// Turns the bytes of a file that a person made into UTF-8 text. Both programs read settings, secrets,
// manifests and pushed lines through it.
//
// A byte order mark selects UTF-8, UTF-16 or UTF-32, and is dropped. Without one the file must be UTF-8: no
// other encoding is guessed. Every line ends in `\n`, whatever ended it in the file.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"

namespace queen::config {

// Returns the end of a sentence about `bytes`, with a remedy, if they start as a binary format such as gzip
// does.
std::optional<std::string_view> binary_format_fault(std::string_view bytes);

struct ByteOrderMark {
  const char* encoding;  // such as UTF-16LE
  std::size_t bytes;
};
std::optional<ByteOrderMark> byte_order_mark_of(std::string_view bytes);

// Returns `text` without the spaces, control characters and other invisible characters at its ends. Bytes
// that are not UTF-8 stay.
std::string_view without_padding(std::string_view text);

// Returns the end of a sentence about a secret that has such padding, which those who share it may or may not
// count.
std::optional<std::string> padding_fault(std::string_view secret);

// Decodes a file piece by piece. All errors are Errc::invalid, and end a sentence about the file. They never
// quote it. Not thread-safe.
class TextDecoder {
 public:
  TextDecoder();
  ~TextDecoder();

  // Appends the text of the next `bytes`, which may end inside a character unless they are the last. Bytes
  // that are not text become NUL, so that the lines before them can still be used; see check().
  // Errors: the file is of a known binary format, such as gzip.
  Status decode(std::string_view bytes, bool is_last, std::string& text);

  // Fails if a part of the decoded text, which starts at `first_line`, was not text in the file.
  Status check(std::string_view text, std::size_t first_line = 1) const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// Reads a file of at most `bytes_max` bytes into the empty `text`. No other copy of it stays in memory, so it
// may be a secret. Errors: as for TextDecoder; the file is unreadable or too large.
Status read_text_file(const std::string& path, std::size_t bytes_max, std::string& text);

// Returns the secret in the text of a file, which is the text without the blank lines around it. Errors: as
// for TextDecoder; there is none, or it begins or ends with a character that an editor does not show.
Result<std::string_view> secret_in(std::string_view text);

// For YAML that does not parse: returns a likely cause that the parser does not name, such as
// ` (line 3 is indented with a tab)`, or nothing.
std::string yaml_hint(std::string_view text);

}  // namespace queen::config
