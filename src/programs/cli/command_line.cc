// This is the only file of queenctl that uses CLI11.
#include "cli/command_line.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <system_error>

#include "base/clock.h"
#include "base/text.h"
#include "cli/framework/invocation.h"
#include "cli/framework/values.h"

namespace queen::cli {
namespace {

// CLI11 reads `[[11]]` as an escaped `[1]`. This suffix prevents that, and is removed after parsing.
constexpr char kVerbatim = '\x1f';

struct ParsedCommand {
  const Command* command;
  const CLI::App* app;
};

CLI::Option* add_option(CLI::App& app, const Option& option) {
  const std::string names(option.names());
  CLI::Option* added = option.type == Type::flag ? app.add_flag(names) : app.add_option(names);
  added->description(help_of(option))->required(option.required());
  if (option.type != Type::flag) added->type_name(std::string(placeholder_of(option.type)));
  if (!option.fallback.empty()) added->default_str(std::string(option.fallback));
  if (option.type == Type::list) added->take_all();
  if (option.type == Type::list && option.positional()) added->expected(1, -1)->allow_extra_args();
  return added;
}

ParsedCommand add_command(CLI::App& parent, const Command& command) {
  CLI::App* app = parent.add_subcommand(std::string(command.name), std::string(command.summary));
  for (const Option& option : command.options) add_option(*app, option);
  app->footer(fmt::format("{}{}EXAMPLES:\n  {}", command.details, command.details.empty() ? "" : "\n\n",
                          fmt::join(command.examples, "\n  ")));
  return {&command, app};
}

CLI::App& add_group(CLI::App& root, const Group& group) {
  CLI::App* app = root.add_subcommand(std::string(group.name), std::string(group.summary));
  std::string footer = "EXAMPLES:";
  for (const Command& command : group.commands) footer += fmt::format("\n  {}", command.examples.at(0));
  return *app->require_subcommand(1)->footer(footer);
}

Status collect(const CLI::App& app, const std::vector<Option>& options, Arguments& arguments) {
  const std::int64_t now_us = SystemClock().wall_us();
  for (const Option& option : options) {
    const std::string key(option.key()), name = option.positional() ? key : "--" + key;
    std::vector<std::string> values = app.get_option(name)->results();
    if (values.empty() && !option.fallback.empty()) values.emplace_back(option.fallback);
    for (std::string& value : values) {
      if (value.ends_with(kVerbatim)) value.pop_back();
      auto normal = normalize(option, value, now_us);
      if (!normal) return Error{Errc::invalid, name + ": " + normal.error().what};
      arguments[key].push_back(*std::move(normal));
    }
  }
  return {};
}

Exit usage_status(const std::vector<Group>& tree, const CLI::App& root) {
  for (const Group& group : tree)
    if (!group.name.empty() && root.got_subcommand(std::string(group.name))) return group.usage_error;
  return Exit::user;
}

// CLI11 reports an unknown command as a missing one.
Outcome usage_error(const std::vector<Group>& tree, const CLI::App& root, std::string what) {
  std::string path = "queenctl";
  const CLI::App* app = &root;
  while (!app->get_subcommands().empty()) {
    app = app->get_subcommands().front();
    path += " " + app->get_name();
  }
  const auto unknown = root.remaining(true);
  if (!unknown.empty()) what = fmt::format("unexpected argument {}", redact_urls(unknown.front()));
  if (unknown.empty() && app->get_require_subcommand_min() > 0)
    std::fputs(app->help(app == &root ? "" : "queenctl").c_str(), stderr);
  return {usage_status(tree, root), fmt::format("{}; see {} --help", what, path)};
}

Outcome execute(const std::vector<Group>& tree, const CLI::App& root, const ParsedCommand& parsed) {
  Arguments arguments;
  Status valid = collect(root, global_options(), arguments);
  if (valid) valid = collect(*parsed.app, parsed.command->options, arguments);
  if (!valid) return {usage_status(tree, root), valid.error().what};
  Invocation in(*parsed.command, std::move(arguments));
  // An unset shell variable must not select the default tenant. For set-context, empty means "remove".
  for (const char* key : {"tenant", "into-tenant"})
    if (in.text(key) == "" && parsed.command->name != "set-context")
      return {usage_status(tree, root), fmt::format("--{} is empty", key)};
  if (const auto format = in.text("output"); format && !parse_format(*format))
    return {usage_status(tree, root),
            fmt::format("--output: '{}' is not table, json, ndjson or yaml", *format)};
  Outcome outcome = parsed.command->run(in);
  // A reader that closes the pipe has all that it wants.
  if (in.out().flush() || in.out().write_errno() == EPIPE) return outcome;
  return {Exit::unusable,
          "cannot write to stdout: " + std::generic_category().message(in.out().write_errno())};
}

std::optional<Outcome> run(const std::vector<Group>& tree, bool is_whole, std::vector<std::string> words) {
  CLI::App root("The command-line client and administration tool of Queen", "queenctl");
  root.set_version_flag("--version", "queenctl " QUEEN_VERSION)->group("GLOBAL OPTIONS");
  root.fallthrough()->require_subcommand(1)->get_formatter()->enable_footer_formatting(false);
  root.get_formatter()->column_width(38);
  root.get_formatter()->right_column_width(80);
  root.group("COMMANDS");
  for (const Option& option : global_options()) add_option(root, option)->group("GLOBAL OPTIONS");
  std::vector<ParsedCommand> commands;
  for (const Group& group : tree) {
    CLI::App& parent = group.name.empty() ? root : add_group(root, group);
    for (const Command& command : group.commands) commands.push_back(add_command(parent, command));
  }
  root.footer(
      "EXAMPLES:\n  queenctl push orders --data '{\"total\":42}'\n  queenctl tail orders --follow\n"
      "  queenctl doctor --server https://queen.example.com:6632\n\n"
      "Exit status: 0 success, 1 usage or input error, 2 server error, 3 not authorized, 4 nothing to do.");
  for (std::string& word : words)
    if (word.ends_with("]]") || word.ends_with(kVerbatim)) word += kVerbatim;
  try {
    root.parse(std::vector(words.rbegin(), words.rend()));
  } catch (const CLI::Success& help) {
    if (!is_whole && dynamic_cast<const CLI::CallForVersion*>(&help) == nullptr) return std::nullopt;
    root.exit(help);
    return Outcome();
  } catch (const CLI::ParseError& error) {
    if (!is_whole) return std::nullopt;
    return usage_error(tree, root, error.what());
  }
  return execute(tree, root,
                 *std::ranges::find_if(commands, [](const auto& each) { return each.app->parsed(); }));
}

}  // namespace

Outcome run_command_line(const std::vector<Group>& tree, std::vector<std::string> words) {
  return run(tree, /*is_whole=*/true, std::move(words)).value();
}

std::optional<Outcome> run_if_known(const std::vector<Group>& part, std::vector<std::string> words) {
  return run(part, /*is_whole=*/false, std::move(words));
}

int exit_status_of(const Outcome& outcome) {
  if (!outcome.message.empty())
    std::fputs(("queenctl: " + printable(outcome.message) + "\n").c_str(), stderr);
  return static_cast<int>(outcome.exit);
}

}  // namespace queen::cli
