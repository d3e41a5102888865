// The description of a command. The parser, --help, shell completion and the reference page are all generated
// from it. A command group is a function that returns a Group and is listed in
// cli/commands/client_commands.cc or command_tree.cc.
#pragma once

#include <cstdint>
#include <functional>
#include <string_view>
#include <vector>

#include "cli/framework/outcome.h"

namespace queen::cli {

class Invocation;

// Values are validated before the command runs.
enum class Type : std::uint8_t {
  text,
  integer,
  flag,      // `--name` or `--name=false`
  duration,  // `500ms`, `10s`, `5m`, `2h`, `7d`; read in milliseconds with Invocation::integer()
  seconds,   // a duration or a plain number; read in seconds
  age,       // a duration after which data is deleted, so its unit must be beyond doubt; read in seconds
  size,      // `4096`, `500MB`, `2GiB`; read in bytes
  time,      // see parse_time(); read as RFC 3339 with Invocation::text()
  json,
  number,  // may be negative or a fraction
  rate,    // see machine::kRateLimitSyntax; read as the JSON of the API
  file,    // text that shells complete as a path
  list,    // text that may be repeated
};

struct Option {
  // `--name`, `-n,--name`, `ARGUMENT` or `[OPTIONAL_ARGUMENT]`. A trailing `!` makes an option required.
  std::string_view spelling;
  Type type = Type::text;
  std::string_view help = {};
  std::string_view field = {};     // the name in the request; see cli/framework/api_call.h
  std::string_view fallback = {};  // the value if the option is not given
  // The range of a number, in the unit in which its type is read. The check, --help and the reference use it.
  std::int64_t min = 0, max = INT64_MAX;

  constexpr Option within(std::int64_t low, std::int64_t high = INT64_MAX) const {
    Option bounded = *this;
    bounded.min = low;
    bounded.max = high;
    return bounded;
  }

  // The name by which Invocation finds the value: `name`, `ARGUMENT` or `OPTIONAL_ARGUMENT`.
  std::string_view key() const;
  // `spelling` without the brackets and the `!`.
  std::string_view names() const;
  bool positional() const { return !spelling.starts_with('-'); }
  bool required() const { return positional() ? !spelling.starts_with('[') : spelling.ends_with('!'); }
};

// Required by Invocation::confirm().
inline constexpr Option kYesOption{"-y,--yes", Type::flag, "Do not ask for confirmation"};
inline constexpr Option kQueueArgument{"QUEUE", Type::text, "The queue"};

// All views must refer to string literals.
struct Command {
  std::string_view name;
  std::string_view summary;  // one line without a full stop
  std::vector<Option> options = {};
  std::vector<std::string_view> examples = {};  // complete shell lines; at least one
  std::function<Outcome(Invocation&)> run = {};
  std::string_view details = {};  // sentences that follow the options in --help
};

// `queenctl <name> <command>`, or top-level commands if `name` is empty.
struct Group {
  std::string_view name;
  std::string_view summary = {};
  std::vector<Command> commands = {};
  Exit usage_error = Exit::user;
};

// The options that every command accepts.
const std::vector<Option>& global_options();

// The placeholder for an option's value in help texts, such as `DURATION`. Empty for a flag.
std::string_view placeholder_of(Type type);

}  // namespace queen::cli
