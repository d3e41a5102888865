// `queenctl lake latest`: shows a queue's table of latest rows, and turns it on or off.
#include "cli/lake/latest.h"

#include <fmt/format.h>

#include "base/clock.h"
#include "base/quoting.h"
#include "base/time_units.h"
#include "cli/framework/api_call.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::string_view kLatestPath = "/api/v1/lake/queues/{QUEUE}/latest";

bool is_key_name(std::string_view key) {
  return key == "partition" || key == "key" || key == "source";
}

Outcome print_latest(Invocation& in, const std::string& body) {
  const JsonView table(body);
  in.out().document(body);
  if (table["healthy"].is_true()) return {};
  return {Exit::server, "the latest table is not healthy: " + table["reason"].text()};
}

// The lag is measured by the broker's clock and the wait by this one, so the two need not agree.
Outcome await_latest(Invocation& in) {
  constexpr std::int64_t kPollMs = 200;
  // The owner takes a moment to see a rebuild or an acknowledgment, and reports the old problem until then.
  constexpr std::int64_t kPatienceUs = 3 * kSecondUs;
  SystemClock clock;
  const std::int64_t began_us = clock.mono_us();

  while (true) {
    const std::int64_t waited_us = clock.mono_us() - began_us;
    const auto body = fetch_json(in, {.path = kLatestPath});
    if (!body) return body.error();
    const JsonView table(*body);
    const std::string phase = table["phase"].text(), reason = table["reason"].text();
    if (phase == "current" && table["lagSeconds"].number() * kSecondUs <= static_cast<double>(waited_us))
      return print_latest(in, *body);

    // A caller who has set a limit waits through problems.
    const auto timeout_ms = in.integer("timeout");
    const bool is_stuck = !table["healthy"].is_true() || phase == "stopped" || phase == "refused";
    if (timeout_ms ? waited_us / kMsUs >= *timeout_ms : is_stuck && waited_us >= kPatienceUs)
      return {Exit::server, fmt::format("the latest table is not complete; its phase is {}: {}", phase,
                                        reason.empty() ? "it waits for the next refresh" : reason)};
    if (!sleep_ms(kPollMs)) return Exit::interrupted;
  }
}

Outcome turn_latest_off(Invocation& in) {
  if (in.has("key") || in.flag("rebuild") || in.flag("force") || in.flag("wait"))
    return {Exit::user, "--off cannot be given with --key, --rebuild, --force or --wait"};

  // Only the rows whose messages are still in the history table can be built again.
  if (in.asks())
    if (Outcome confirmed = in.confirm("Delete the latest table of " + *in.text("QUEUE")); !confirmed.ok())
      return confirmed;
  return run_call(in, {.method = "DELETE",
                       .path = kLatestPath,
                       .found = "changed",
                       .done = "Turned the latest table of {QUEUE} off"});
}

Expected<std::string> put_latest(Invocation& in) {
  std::string key;
  if (in.has("key")) {
    auto json = latest_key_json(in.list("key"));
    if (!json) return json.error();
    key = *std::move(json);
  }

  // A repeated rebuild would begin the table anew once more.
  const Retry retry = in.flag("rebuild") ? Retry::never : Retry::idempotent;
  return fetch_json(in, {.method = "PUT", .path = kLatestPath, .retry = retry}, [&key](Request& request) {
    if (!key.empty()) add_field(request.body, "key", key);
  });
}

Outcome run_latest(Invocation& in) {
  if (in.has("timeout") && !in.flag("wait")) return {Exit::user, "--timeout needs --wait"};
  if (in.flag("off")) return turn_latest_off(in);
  const bool changes = in.has("key") || in.flag("rebuild");
  if (in.flag("force") && !changes) return {Exit::user, "--force needs --key or --rebuild"};

  const auto body = changes ? put_latest(in) : fetch_json(in, {.path = kLatestPath});
  if (!body) return body.error();
  if (in.flag("wait")) return await_latest(in);
  if (!changes) return print_latest(in, *body);

  const std::string queue = *in.text("QUEUE");
  in.out().result(*body, fmt::format("The latest table of {} is on; `{}` shows how far it is", queue,
                                     queenctl_line("lake latest", {queue})));
  return {};
}

}  // namespace

Result<std::string> latest_key_json(const std::vector<std::string>& parts) {
  if (parts.size() == 1 && is_key_name(parts[0])) return json_string(parts[0]);

  std::vector<std::string> pointers;
  for (const std::string& part : parts) {
    if (!part.starts_with('/'))
      return Error{Errc::invalid,
                   fmt::format("the key must be one of partition, key and source, or else JSON pointers such "
                               "as /customer/id, not {}",
                               json_string(part))};
    pointers.push_back(json_string(part));
  }
  return json_array(pointers);
}

Command lake_latest_command() {
  return {
      .name = "latest",
      .summary = "Show a queue's table of the latest row of each key, or turn it on or off",
      .options = {kQueueArgument,
                  {"--key", Type::list, "Turn it on with this key: partition, key, source or a JSON pointer"},
                  {"--rebuild", Type::flag, "Build it again from the history table", "rebuild"},
                  {"--force", Type::flag,
                   "Do so even if rows would be lost, or older rows of erased keys come back", "force"},
                  {"--off", Type::flag, "Turn it off, and delete its files"},
                  {"--wait", Type::flag, "Return once it has the messages from before this command"},
                  {"--timeout", Type::duration, "The longest wait. Without it, only a problem ends the wait"},
                  kYesOption},
      .examples = {"queenctl lake latest orders --key partition --wait",
                   "queenctl lake latest prices --key /shop --key /sku", "queenctl lake latest orders"},
      .run = run_latest,
      .details =
          "Engines read it as latest.QUEUE in the catalog. Repeat --key for a key of several fields. "
          "Another key builds the table again. The status is 2 if the table is not healthy."};
}

}  // namespace queen::cli
