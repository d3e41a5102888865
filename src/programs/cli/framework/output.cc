#include "cli/framework/output.h"

#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/locale/utf.hpp>
#include <cerrno>
#include <cstdio>

#include "base/text.h"
#include "cli/framework/table.h"
#include "cli/framework/yaml.h"

namespace queen::cli {
namespace {

bool is_control(char32_t c) {
  return c < 0x20 || (c >= 0x7F && c <= 0x9F) || (c >= 0x202A && c <= 0x202E) || (c >= 0x2066 && c <= 0x2069);
}

}  // namespace

std::optional<Format> parse_format(std::string_view name) {
  if (name == "table") return Format::table;
  if (name == "json") return Format::json;
  if (name == "ndjson" || name == "jsonl") return Format::ndjson;
  return name == "yaml" ? std::optional(Format::yaml) : std::nullopt;
}

Output::Output(Settings settings) : settings_(settings), terminal_(isatty(STDOUT_FILENO) != 0) {}

bool Output::document(std::string_view json, const View& view) {
  if (format() == Format::json) return data(json);
  const JsonView whole(json);
  if (format() == Format::yaml) return data(json_to_yaml(whole));
  const JsonView part = whole[view.rows];
  const auto rows = part.kind() == JsonKind::array ? part.elements() : std::vector{part};
  if (format() == Format::ndjson)
    return std::ranges::all_of(rows, [this](JsonView row) { return record(row.json()); });
  auto texts = view.columns.empty() ? field_lines(part) : table_lines(rows, view.columns);
  if (!view.columns.empty()) {
    if (settings_.headers && colored(texts[0], Color::bold)) line("");
    texts.erase(texts.begin());
  }
  return std::ranges::all_of(texts, [this](const std::string& text) { return line(text); });
}

bool Output::result(std::string_view json, std::string_view sentence) {
  return format() == Format::table ? line(sentence) : document(json);
}

bool Output::record(std::string_view json) {
  if (format() == Format::yaml) return data("---\n" + json_to_yaml(JsonView(json)));
  if (json.find('\n') == std::string_view::npos && json.find('\r') == std::string_view::npos)
    return data(json);
  // JSON can have line breaks only as whitespace between tokens, so replacing them changes no value.
  std::string one_line(json);
  std::ranges::replace_if(one_line, [](char c) { return c == '\n' || c == '\r'; }, ' ');
  return data(one_line);
}

bool Output::line(std::string_view text) {
  return write(printable(text)) && write("\n");
}

bool Output::lines(std::string_view text) {
  return write(printable(text, Newlines::keep)) && (text.ends_with('\n') || write("\n"));
}

bool Output::data(std::string_view bytes) {
  return terminal_ ? lines(bytes) : write(bytes) && (bytes.ends_with('\n') || write("\n"));
}

bool Output::colored(std::string_view text, Color color) {
  const std::string shown = printable(text);
  return write(settings_.color ? fmt::format("\x1b[{}m{}\x1b[0m", static_cast<int>(color), shown) : shown);
}

bool Output::write(std::string_view bytes) {
  if (write_errno_ == 0 && std::fwrite(bytes.data(), 1, bytes.size(), stdout) != bytes.size())
    write_errno_ = errno;
  return write_errno_ == 0;
}

bool Output::flush() {
  if (write_errno_ == 0 && std::fflush(stdout) != 0) write_errno_ = errno;
  return write_errno_ == 0;
}

bool Output::reader_gone() const {
  pollfd out{.fd = STDOUT_FILENO, .events = 0, .revents = 0};
  return write_errno_ != 0 || poll(&out, 1, 0) > 0;
}

void Output::note(std::string_view text) const {
  if (!quiet()) std::fputs((printable(text) + "\n").c_str(), stderr);
}

std::string printable(std::string_view text, Newlines newlines) {
  const std::string valid = to_valid_utf8(text);
  std::string out;
  for (auto at = valid.begin(); at != valid.end();) {
    const auto begin = at;
    const char32_t c = boost::locale::utf::utf_traits<char>::decode_valid(at);
    const bool kept = !is_control(c) || (newlines == Newlines::keep && (c == '\n' || c == '\t'));
    if (kept) {
      out.append(begin, at);
    } else {
      out += fmt::format("\\u{:04x}", static_cast<std::uint32_t>(c));
    }
  }
  return out;
}

std::string human_bytes(double bytes) {
  constexpr std::array kUnits = {"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
  std::size_t unit = 0;
  for (; bytes >= 1024 && unit + 1 < kUnits.size(); ++unit) bytes /= 1024;
  return fmt::format("{:.{}f} {}", bytes, unit == 0 ? 0 : 1, kUnits[unit]);
}

}  // namespace queen::cli
