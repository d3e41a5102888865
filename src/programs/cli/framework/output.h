// Writes results to stdout in the format that -o selects: by default a table on a terminal and JSON
// elsewhere.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/text.h"

namespace queen::cli {

enum class Format : std::uint8_t { table, json, ndjson, yaml };
std::optional<Format> parse_format(std::string_view name);

enum class Unit : std::uint8_t { none, bytes, seconds };

// The values are SGR parameters (ECMA-48).
enum class Color : std::uint8_t { bold = 1, faint = 2, red = 31, green = 32, yellow = 33 };

struct Column {
  std::string_view title;
  std::string_view path;            // of the value in a row, such as `messages.pending`
  Unit unit = Unit::none;           // a number is shown as `1.5 GiB` or `3m 20s`
  std::string_view otherwise = {};  // the path to use if there is no value at `path`
};

// Which part of a JSON document is shown as a table, and printed line by line as NDJSON.
struct View {
  std::string_view rows = {};        // the path of an array; empty for the document itself
  std::vector<Column> columns = {};  // empty: one `name  value` line for each field
};

// Once stdout cannot be written, for example because the reader closed the pipe, nothing more is written and
// every method returns false. Not thread-safe.
class Output {
 public:
  struct Settings {
    Format format = Format::json;
    bool headers = true, quiet = false, color = false;
  };
  explicit Output(Settings settings);

  // Prints a JSON document. JSON and NDJSON keep the bytes of its values.
  bool document(std::string_view json, const View& view = {});
  // Prints `sentence` in place of a table, and `json` in the other formats.
  bool result(std::string_view json, std::string_view sentence);
  // Prints one JSON value of a stream: a YAML document with -o yaml, otherwise one line.
  bool record(std::string_view json);
  // Prints a line of printable() text for people. A pipe gets the same, because it may end at a terminal.
  bool line(std::string_view text);
  // Like line(), but keeps newlines and tabs, so the caller must have made names printable(). The text may
  // end with a newline.
  bool lines(std::string_view text);
  // Prints JSON or other text for programs, and a newline. Only a terminal gets it escaped, like lines().
  bool data(std::string_view bytes);
  // Prints the start of a line like line(), in colour where that is enabled.
  bool colored(std::string_view text, Color color);
  bool flush();
  // Detects a closed pipe without writing to it.
  bool reader_gone() const;
  // Prints a line on stderr, unless --quiet was given.
  void note(std::string_view text) const;

  Format format() const { return settings_.format; }
  bool quiet() const { return settings_.quiet; }
  // The errno of the first failed write, or 0.
  int write_errno() const { return write_errno_; }

 private:
  bool write(std::string_view bytes);

  Settings settings_;
  bool terminal_;
  int write_errno_ = 0;
};

// Replaces control characters (C0, DEL, C1, bidirectional overrides) with \uXXXX and invalid UTF-8 with
// U+FFFD.
enum class Newlines : bool { escape, keep };
std::string printable(std::string_view text, Newlines newlines = Newlines::escape);

std::string human_bytes(double bytes);  // `1.5 GiB`

}  // namespace queen::cli
