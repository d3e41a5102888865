// `queenctl status`, `ping` and `version`.
#include "base/clock.h"
#include "base/time_units.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// The body of /health, which is also returned with status 503.
Expected<std::string> read_health(Invocation& in) {
  auto response = in.send({.path = "/health", .retry = Retry::never, .timeout_ms = 10'000});
  if (!response) return response.error();
  if (!JsonView(response->body)["status"].is_null()) return std::move(response->body);
  return Outcome(Exit::server, "/health is not that of a Queen node: " + failure_of(*response).message);
}

Outcome health_outcome(JsonView health) {
  if (health["status"].text() == "healthy") return {};
  return {Exit::server, fmt::format("the node is {}; queenctl doctor says why", health["status"].text())};
}

Outcome show_status(Invocation& in) {
  const auto body = read_health(in);
  if (!body) return body.error();
  const JsonView health(*body);
  std::string status;
  const auto copy = [&status](JsonView from, std::initializer_list<std::string_view> paths) {
    for (const std::string_view path : paths)
      if (!from[path].is_null()) add_field(status, path.substr(path.rfind('.') + 1), from[path].json());
  };
  copy(health, {"status", "version", "raft.role", "cause"});
  for (const JsonView warning : health["warnings"].elements())
    in.out().note("warning: " + warning["text"].text());
  if (health_outcome(health).ok()) {
    const bool of_queue = in.has("QUEUE");
    const auto totals = fetch_json(
        in, {.path = of_queue ? "/api/v1/resources/queues/{QUEUE}" : "/api/v1/resources/overview"});
    if (!totals) return totals.error();
    if (of_queue) copy(JsonView(*totals), {"name", "retainedBytes", "totals"});
    if (!of_queue) copy(JsonView(*totals), {"queues", "partitions", "messages"});
  }
  in.out().document(status);
  return health_outcome(health);
}

Outcome run_ping(Invocation& in) {
  SystemClock clock;
  const std::int64_t start_us = clock.mono_us();
  const auto body = read_health(in);
  if (!body) return body.error();
  const double seconds = static_cast<double>(clock.mono_us() - start_us) / kSecondUs;
  const JsonView health(*body);
  in.out().result(*body, fmt::format("{} in {}", health["status"].text(), human_duration(seconds)));
  return health_outcome(health);
}

Outcome show_version(Invocation& in) {
  JsonObject versions;
  versions.text("client", QUEEN_VERSION);
  Outcome outcome;
  if (!in.flag("client")) {
    const auto body = read_health(in);
    if (body) versions.raw("server", JsonView(*body)["version"].json());
    if (!body) outcome = body.error();
  }
  in.out().document(versions.str());
  return outcome;
}

}  // namespace

Group status_commands() {
  return {.name = "",
          .commands = {{.name = "status",
                        .summary = "Show the node's health and the message counts",
                        .options = {{"[QUEUE]", Type::text, "Count only this queue"}},
                        .examples = {"queenctl status", "queenctl status orders"},
                        .run = show_status},
                       {.name = "ping",
                        .summary = "Check that the node is ready",
                        .examples = {"until queenctl ping > /dev/null; do sleep 1; done"},
                        .run = run_ping,
                        .details = "The status is 0 if it is, and 2 otherwise."},
                       {.name = "version",
                        .summary = "Show the versions of queenctl and of the server",
                        .options = {{"--client", Type::flag, "Do not ask the server"}},
                        .examples = {"queenctl version"},
                        .run = show_version,
                        .details = "The proxy does not reveal the server's version."}}};
}

}  // namespace queen::cli
