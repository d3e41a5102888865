// The documents of HTTP deliveries; see document.h.
#include <fmt/format.h>

#include <ranges>

#include "base/strings.h"
#include "cli/commands/connector/document.h"
#include "cli/framework/api_call.h"
#include "cli/framework/input.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// Returns the parts of `text` between any of `separators`, without blanks around them and without empty ones.
std::vector<std::string> parts_between(std::string text, std::string_view separators) {
  std::ranges::replace_if(text, [separators](char c) { return separators.contains(c); }, '\n');

  std::vector<std::string> parts;
  for (const auto part : text | std::views::split('\n'))
    if (std::string trimmed = trim(std::string_view(part)); !trimmed.empty())
      parts.push_back(std::move(trimmed));
  return parts;
}

// An empty list would remove the stored secrets, and is more likely one that a pipeline lacks.
Expected<std::string> secrets_in(const std::string& text, std::string_view source) {
  std::vector<std::string> secrets = parts_between(text, " ,\r");
  if (secrets.empty()) return Outcome(Exit::user, fmt::format("{} has no secret", source));

  for (std::string& secret : secrets) secret = json_string(secret);
  return json_array(secrets);
}

Expected<std::string> headers_in(const std::string& text) {
  JsonObject headers;
  const std::vector<std::string> lines = parts_between(text, "\r");
  for (const std::string& line : lines) {
    const std::size_t colon = line.find(':');
    if (colon == std::string::npos)
      return Outcome(Exit::user, "each line of --headers-file must be `Name: value`");
    headers.text(trim(line.substr(0, colon)), line.substr(colon + 1));
  }

  if (lines.empty()) return Outcome(Exit::user, "--headers-file has no header");
  return headers.str();
}

}  // namespace

Expected<std::string> http_from_options(const Invocation& in) {
  JsonObject endpoint;
  endpoint.text("url", *in.text("URL"));
  for (const auto& [option, field] :
       {std::pair{"secret-file", "secrets"}, {"headers-file", "headers"}, {"ca-cert", "caCert"}}) {
    if (!in.has(option)) continue;
    if (in.text(option)->starts_with("whsec_"))
      return Outcome(Exit::user,
                     fmt::format("--{} takes the path of a file, and not the secret itself", option));
    const auto text = LineReader(*in.text(option)).rest();
    if (!text) return text.error();

    const std::string_view name = field;
    const auto json = name == "secrets"   ? secrets_in(*text, "--secret-file")
                      : name == "headers" ? headers_in(*text)
                                          : Expected<std::string>(json_string(*text));
    if (!json) return json;
    endpoint.raw(field, *json);
  }

  JsonObject sink;
  for (const auto& [option, field] :
       {std::pair{"queue", "queue"}, {"where", "where"}, {"from-mode", "subscriptionMode"}})
    if (const auto text = in.text(option)) sink.text(field, *text);
  for (const char* name : {"batch", "concurrency"})
    if (const auto number = in.integer(name)) sink.add(name, *number);
  return JsonObject().text("engine", "http").raw("endpoint", endpoint.str()).raw("sink", sink.str()).str();
}

Expected<std::string> endpoint_from_manifest(JsonView given) {
  if (given.kind() != JsonKind::object) return Outcome(Exit::user, "endpoint must be a map");
  const JsonView secrets_variable = given["secretsEnv"], header_variables = given["headersEnv"];
  if (!secrets_variable.is_null() && !given["secrets"].is_null())
    return Outcome(Exit::user, "endpoint takes only one of secrets and secretsEnv");
  if (!header_variables.is_null() && header_variables.kind() != JsonKind::object)
    return Outcome(Exit::user, "endpoint.headersEnv must map the names of headers to those of variables");

  JsonObject endpoint;
  for (const auto& [name, value] : given.fields())
    if (name != "secretsEnv" && name != "headersEnv" && (name != "headers" || header_variables.is_null()))
      endpoint.raw(name, value.json());

  if (!secrets_variable.is_null()) {
    const auto secrets = secrets_in(environment_variable(secrets_variable.text()).value_or(""),
                                    "the variable that endpoint.secretsEnv names");
    if (!secrets) return secrets;
    endpoint.raw("secrets", *secrets);
  }
  if (header_variables.is_null()) return endpoint.str();

  JsonObject headers;
  for (const auto& [name, value] : given["headers"].fields()) headers.raw(name, value.json());
  for (const auto& [name, variable] : header_variables.fields()) {
    const std::string value = environment_variable(variable.text()).value_or("");
    if (value.empty())
      return Outcome(Exit::user, fmt::format("the variable for the header {} is not set, or is empty", name));
    headers.text(name, value);
  }
  return endpoint.raw("headers", headers.str()).str();
}

}  // namespace queen::cli
