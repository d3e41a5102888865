// What a running command can use: its arguments, the server and the terminal.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/command.h"
#include "cli/framework/http_client.h"
#include "cli/framework/output.h"

namespace queen::cli {

// The validated values of the options that were given, including global ones, by Option::key().
using Arguments = std::map<std::string, std::vector<std::string>, std::less<>>;

// Not thread-safe.
class Invocation {
 public:
  Invocation(const Command& command, Arguments arguments);

  // Each returns nothing, or false, if the option was not given.
  std::optional<std::string> text(std::string_view key) const;
  std::optional<std::int64_t> integer(std::string_view key) const;
  bool flag(std::string_view key) const;
  std::vector<std::string> list(std::string_view key) const;
  bool has(std::string_view key) const { return arguments_.contains(key); }

  // The server that the current context, the environment, --context and the other global options select, in
  // increasing precedence. The current context, and so its tokens, is not used for another server.
  // Errors: an unreadable configuration file, an unknown context, an invalid URL.
  Expected<Endpoint> endpoint() const;
  // The client for endpoint(), which this object owns.
  Expected<HttpClient*> client();
  // HttpClient::send() and call() on client(). call() also checks that the body is JSON.
  Expected<Response> send(const Request& request);
  Expected<std::string> call(const Request& request);

  // For commands whose own format is text: whether --json or an -o other than table was given.
  bool wants_json() const;

  // The path of the file with the contexts.
  std::string config_path() const;

  // Succeeds if --yes was given or the user confirms `action` ("Delete queue orders") on the terminal.
  Outcome confirm(std::string_view action) const;
  // The same for an action that loses data, where the user has to type `expected`. Spaces do not count.
  Outcome confirm_by_typing(std::string_view prompt, std::string_view expected) const;
  // Whether there is a terminal to ask on, and --yes was not given.
  bool asks() const;
  // For a limit that deletes by age or size. Says `amount` ("This removes 3 of 5 rows now"), and confirms
  // `action` if asks(). A script is not asked, because the types of such limits accept nothing ambiguous.
  Outcome confirm_removal(std::string_view amount, std::string_view action) const;

  Output& out() { return output_; }
  const Command& command() const { return command_; }

 private:
  const Command& command_;
  const Arguments arguments_;
  Output output_;
  std::unique_ptr<HttpClient> client_;
};

// Returns an environment variable, or nullopt if it is not set.
std::optional<std::string> environment_variable(std::string_view name);

}  // namespace queen::cli
