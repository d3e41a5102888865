// Quotes the names in a command or a query, whether we run it or print it for a person to paste. Clients
// choose most names, so no name is put into either without these. For URLs and JSON, see base/text.h.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>

namespace queen {

// Returns `text` as one word of a POSIX shell, in quotes only if it needs them. The word has no control
// characters, so logs and terminals show it unchanged.
std::string quote_shell(std::string_view text);

struct CommandOption {
  std::string_view name;  // with its dashes
  std::string_view value;
};
// Returns the shell line `queenctl <command> <arguments> <options>`. `command` is not quoted.
std::string queenctl_line(std::string_view command, std::initializer_list<std::string_view> arguments,
                          std::initializer_list<CommandOption> options = {});

// Standard SQL, in which a backslash is an ordinary character. DuckDB reads it, and so does PostgreSQL with
// standard_conforming_strings, which is its default and which our connections set.
std::string quote_identifier(std::string_view name);
std::string quote_literal(std::string_view text);

}  // namespace queen
