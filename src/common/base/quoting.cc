#include "base/quoting.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/locale/utf.hpp>

#include "base/strings.h"

namespace queen {
namespace {

// Returns whether a log or queenctl would replace a part of `text` before showing it: a control character,
// a line separator, a bidirectional override or invalid UTF-8.
bool has_unprintable(std::string_view text) {
  namespace utf = boost::locale::utf;
  for (auto at = text.begin(); at != text.end();) {
    const utf::code_point c = utf::utf_traits<char>::decode(at, text.end());
    if (c < 0x20 || (c >= 0x7F && c <= 0x9F) || (c >= 0x2028 && c <= 0x202E) ||
        (c >= 0x2066 && c <= 0x2069) || !utf::is_valid_codepoint(c))
      return true;
  }
  return false;
}

// Returns a word in the form $'...' of POSIX.1-2024, with octal escapes.
std::string escaped_shell_word(std::string_view text) {
  std::string word = "$'";
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte == 0) {
      // No argument can hold a NUL. The shell would drop the rest, and so name something else.
      word += R"(\\0)";
    } else if (byte < 0x20 || byte >= 0x7F || c == '\'' || c == '\\') {
      word += fmt::format("\\{:03o}", byte);
    } else {
      word += c;
    }
  }
  return word + "'";
}

std::string enclosed_in(char quote, std::string_view text, std::string_view escaped_quote) {
  std::string out(1, quote);
  for (const char c : text) out += c == quote ? escaped_quote : std::string_view(&c, 1);
  return out + quote;
}

}  // namespace

std::string quote_shell(std::string_view text) {
  // zsh expands a word that starts with `=`.
  if (!text.empty() && !text.starts_with('=') && is_alphanumeric_or(text, "._-/:,=@+"))
    return std::string(text);
  if (has_unprintable(text)) return escaped_shell_word(text);

  // Double quotes keep SQL readable. These are the only characters that are special between them.
  if (text.find('\'') != text.npos && text.find_first_of("\"$`\\!") == text.npos)
    return fmt::format("\"{}\"", text);
  return enclosed_in('\'', text, R"('\'')");
}

std::string queenctl_line(std::string_view command, std::initializer_list<std::string_view> arguments,
                          std::initializer_list<CommandOption> options) {
  // queenctl's parser takes `++` for the end of a subcommand.
  const auto is_syntax = [](std::string_view word) { return word.starts_with('-') || word == "++"; };

  std::string argument_words, option_words;
  for (const std::string_view argument : arguments) argument_words += " " + quote_shell(argument);
  for (const auto& [name, value] : options)
    option_words += fmt::format(" {}{}{}", name, is_syntax(value) ? '=' : ' ', quote_shell(value));

  if (std::ranges::any_of(arguments, is_syntax))
    return fmt::format("queenctl {}{} --{}", command, option_words, argument_words);
  return fmt::format("queenctl {}{}{}", command, argument_words, option_words);
}

std::string quote_identifier(std::string_view name) {
  return enclosed_in('"', name, "\"\"");
}

std::string quote_literal(std::string_view text) {
  return enclosed_in('\'', text, "''");
}

}  // namespace queen
