#include "cli/framework/invocation.h"

#include <fmt/format.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <filesystem>

#include "base/text.h"
#include "cli/framework/contexts.h"
#include "cli/framework/json_view.h"
#include "cli/framework/values.h"
#include "config/reader.h"

namespace queen::cli {
namespace {

Output::Settings output_settings(const Invocation& in) {
  const bool terminal = isatty(STDOUT_FILENO) != 0;
  const bool plain = in.flag("no-color") || !environment_variable("NO_COLOR").value_or("").empty() ||
                     environment_variable("TERM") == "dumb";
  return {.format =
              parse_format(in.text("output").value_or("")).value_or(terminal ? Format::table : Format::json),
          .headers = !in.flag("no-headers"),
          .quiet = in.flag("quiet"),
          .color = terminal && !plain};
}

Status override_from_environment(ContextValues& values) {
  config::Reader environment({.environment = config::process_environment()});
  for (const ContextField& field : kContextFields) {
    if (field.variable.empty()) continue;
    const char* name = field.variable.data();
    const std::string value = field.secret ? trim(environment.secret(name, "")) : environment.other(name);
    if (!value.empty()) values[std::string(field.key)] = value;
  }
  return environment.status();
}

bool name_different_servers(const ContextValues& first, const ContextValues& second) {
  const auto one = first.find("server"), other = second.find("server");
  if (one == first.end() || other == second.end()) return false;
  return one->second != other->second && one->second + "/" != other->second &&
         one->second != other->second + "/";
}

bool has_terminal() {
  return isatty(STDIN_FILENO) != 0 && isatty(STDERR_FILENO) != 0;
}

// Returns the line that the user types, in lower case, or nullopt if there is no terminal.
std::optional<std::string> ask_on_terminal(std::string_view prompt) {
  if (!has_terminal()) return std::nullopt;
  std::fputs(printable(prompt).c_str(), stderr);
  std::array<char, 2048> typed{};
  const bool read = std::fgets(typed.data(), typed.size(), stdin) != nullptr;
  return read ? lower_ascii(trim(typed.data())) : "";
}

}  // namespace

Invocation::Invocation(const Command& command, Arguments arguments)
    : command_(command), arguments_(std::move(arguments)), output_(output_settings(*this)) {}

std::optional<std::string> Invocation::text(std::string_view key) const {
  const auto found = arguments_.find(key);
  return found == arguments_.end() ? std::nullopt : std::optional(found->second.back());
}

std::optional<std::int64_t> Invocation::integer(std::string_view key) const {
  return parse_count(text(key).value_or(""));
}

bool Invocation::flag(std::string_view key) const {
  return text(key) == "true";
}

std::vector<std::string> Invocation::list(std::string_view key) const {
  const auto found = arguments_.find(key);
  return found == arguments_.end() ? std::vector<std::string>() : found->second;
}

bool Invocation::wants_json() const {
  return flag("json") || (has("output") && output_.format() != Format::table);
}

std::string Invocation::config_path() const {
  const std::string in_home = environment_variable("HOME").value_or("") + "/.queen/config.yaml";
  return text("config").value_or(environment_variable("QUEEN_CONFIG").value_or(in_home));
}

Expected<Endpoint> Invocation::endpoint() const {
  const auto contexts = Contexts::load(config_path());
  if (!contexts) return contexts.error();
  const std::string name = text("context").value_or(contexts->current);
  auto values =
      name.empty() && !has("context") ? Result<ContextValues>(ContextValues()) : contexts->find(name);
  if (!values) return values.error();
  if (!has("context")) {
    ContextValues chosen;
    if (const Status read = override_from_environment(chosen); !read) return read.error();
    if (const auto server = text("server")) chosen["server"] = *server;
    if (!name_different_servers(chosen, *values)) chosen.merge(*values);
    *values = std::move(chosen);
  }
  // Many programs use PORT, so it counts only in the environment of a node.
  const auto port = environment_variable("QUEEN_RAFT_DIR") ? environment_variable("PORT") : std::nullopt;
  values->try_emplace("server", "http://localhost:" + port.value_or("6632"));
  values->try_emplace("ca-file", environment_variable("SSL_CERT_FILE").value_or(""));
  const auto value = [&](const char* key) { return text(key).value_or((*values)[key]); };
  auto endpoint = validated({.url = value("server"),
                             .token = value("token"),
                             .tenant = value("tenant"),
                             .ca_file = value("ca-file"),
                             .insecure = value("insecure") == "true",
                             .cp_token = value("cp-token"),
                             .logins = std::filesystem::path(config_path()).replace_filename("logins")});
  if (!endpoint) return endpoint.error();
  return *std::move(endpoint);
}

Expected<HttpClient*> Invocation::client() {
  if (!client_) {
    auto server = endpoint();
    if (!server) return server.error();
    client_ = std::make_unique<HttpClient>(*std::move(server));
  }
  return client_.get();
}

Expected<Response> Invocation::send(const Request& request) {
  const auto connected = client();
  if (!connected) return connected.error();
  return (*connected)->send(request);
}

Expected<std::string> Invocation::call(const Request& request) {
  auto response = send(request);
  if (!response) return response.error();
  if (!response->ok()) return failure_of(*response);
  if (!response->body.empty() && JsonView(response->body).is_null())
    return Outcome(Exit::server, "the response is not JSON; check that --server names a Queen node");
  return std::move(response->body);
}

Outcome Invocation::confirm_by_typing(std::string_view prompt, std::string_view expected) const {
  if (flag("yes")) return {};
  auto reply = ask_on_terminal(fmt::format("{}: ", prompt));
  if (!reply) return {Exit::user, "there is no terminal to ask on; pass --yes to confirm"};
  std::erase(*reply, ' ');
  return *reply == expected ? Outcome() : Outcome(Exit::user, "cancelled; nothing was changed");
}

Outcome Invocation::confirm(std::string_view action) const {
  if (flag("yes")) return {};
  const auto reply = ask_on_terminal(fmt::format("{}? [y/N] ", action));
  if (!reply)
    return {Exit::user, fmt::format("{}? There is no terminal to ask on; pass --yes to confirm", action)};
  return reply == "y" || reply == "yes" ? Outcome() : Outcome(Exit::user, "cancelled; nothing was changed");
}

bool Invocation::asks() const {
  return !flag("yes") && has_terminal();
}

Outcome Invocation::confirm_removal(std::string_view amount, std::string_view action) const {
  if (asks()) return confirm(fmt::format("{}. {}", amount, action));
  output_.note(amount);
  return {};
}

std::optional<std::string> environment_variable(std::string_view name) {
  // NOLINTNEXTLINE(concurrency-mt-unsafe): nothing changes the environment
  const char* value = std::getenv(std::string(name).c_str());
  return value == nullptr ? std::nullopt : std::optional<std::string>(value);
}

}  // namespace queen::cli
