// `queenctl kv`.
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"

namespace queen::cli {
namespace {

constexpr Option kNamespaceArgument{"NAMESPACE", Type::text, "The namespace"};
constexpr Option kKeyArgument{"KEY", Type::text, "The key"};
constexpr std::string_view kKeyPath = "/api/v1/kv/{NAMESPACE}/{KEY}";

Outcome get_key(Invocation& in) {
  const auto body = fetch_json(in, {.path = kKeyPath});
  if (!body) return body.error();
  const JsonView row(*body);
  if (!row["found"].is_true()) return Exit::nothing;
  in.flag("value-only") ? in.out().data(row["value"].json()) : in.out().document(*body);
  return {};
}

Outcome report_write(Invocation& in, const Expected<std::string>& body, std::string_view sentence) {
  if (!body) return body.error();
  const JsonView write(*body);
  const bool applied = write["applied"].is_true();
  in.out().result(*body, applied ? sentence : "Nothing was changed");
  if (applied) return {};
  if (!in.has("expect")) return Exit::nothing;
  return {Exit::user, "--expect does not match; the key's version is " + write["version"].text()};
}

Outcome put_key(Invocation& in) {
  const auto body = fetch_json(in, {.method = "PUT", .path = kKeyPath}, [&](Request& request) {
    if (!in.has("ttl")) add_field(request.body, "forever", "true");
  });
  return report_write(in, body, body ? "Stored version " + JsonView(*body)["version"].text() : "");
}

Outcome delete_key(Invocation& in) {
  const ApiCall call{.method = "DELETE", .path = kKeyPath, .confirm = "Delete key {KEY} of {NAMESPACE}"};
  return report_write(in, fetch_json(in, call), "Deleted");
}

}  // namespace

Group kv_commands() {
  constexpr Option kExpect{"--expect", Type::integer,
                           "Only if the key has this version; 0 if it must be absent", "expect"};
  return {
      .name = "kv",
      .summary = "Read and write keys",
      .commands = {
          {.name = "get",
           .summary = "Read a key",
           .options = {kNamespaceArgument,
                       kKeyArgument,
                       {"--value-only", Type::flag, "Print only the value"}},
           .examples = {"queenctl kv get settings theme --value-only"},
           .run = get_key,
           .details = "The status is 4 if the key is absent."},
          {.name = "put",
           .summary = "Write a key",
           .options = {kNamespaceArgument,
                       kKeyArgument,
                       {"VALUE", Type::json, "The value", "value"},
                       Option{"--ttl", Type::age, "The lifetime; unlimited if absent", "ttlSeconds"}.within(
                           1),
                       kExpect},
           .examples = {R"(queenctl kv put settings theme '"dark"')",
                        R"(queenctl kv put sessions u7 '{"cart":3}' --ttl 1h --expect 0)"},
           .run = put_key},
          {.name = "delete",
           .summary = "Delete a key",
           .options = {kNamespaceArgument, kKeyArgument, kExpect, kYesOption},
           .examples = {"queenctl kv delete settings theme --yes"},
           .run = delete_key},
          {.name = "list",
           .summary = "List the keys of a namespace in byte order",
           .options = {{"NAMESPACE", Type::text, "The namespace", "namespace"},
                       {"--prefix", Type::text, "Only keys with this prefix", "prefix"},
                       {"--after", Type::text, "Only keys after this one", "after"},
                       Option{"-n,--limit", Type::integer, "The most rows", "limit"}.within(1),
                       {"--keys-only", Type::flag, "Omit the values", "keysOnly"}},
           .examples = {"queenctl kv list sessions --prefix u"},
           .run = calls({.method = "POST",
                         .path = "/api/v1/resources/kv/list",
                         .retry = Retry::idempotent,
                         .view = {"rows",
                                  {{"KEY", "key"},
                                   {"VERSION", "version"},
                                   {"EXPIRES", "expiresAt"},
                                   {"VALUE", "value"}}}})},
          {.name = "namespaces",
           .summary = "List the namespaces",
           .examples = {"queenctl kv namespaces"},
           .run = calls({.path = "/api/v1/resources/kv/namespaces",
                         .view = {"namespaces", {{"NAMESPACE", "namespace"}, {"KEYS", "keys"}}}})}}};
}

}  // namespace queen::cli
