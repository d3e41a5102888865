// `queenctl queue configure`.
#include "cli/commands/configure.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/invariant.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/values.h"

namespace queen::cli {
namespace {

constexpr std::array<std::string_view, 8> kRemovingOptions = {
    "retentionEnabled",  "retentionSeconds", "completedRetentionSeconds",  "maxWaitTimeSeconds",
    "retentionMessages", "retentionBytes",   "deadLetterRetentionSeconds", "maxDeadLetters"};

// These two ages have no effect without retentionEnabled, which nobody who gives one as a flag intends.
bool implies_retention_enabled(const Invocation& in) {
  return !in.has("retention-enabled") &&
         (in.integer("retention") > 0 || in.integer("completed-retention") > 0);
}

// Returns the request that counts what the options would remove, or nullopt if they can remove nothing.
std::optional<Request> retention_preview_request(const std::string& queue, JsonView options) {
  std::vector<std::string> parameters;
  bool can_remove = false;
  for (const auto& [name, value] : options.fields()) {
    if (std::ranges::count(kRemovingOptions, name) == 0) continue;
    parameters.push_back(fmt::format("{}={}", name, percent_encode_name(value.text())));
    can_remove = can_remove || !value.is_nothing();
  }

  if (!can_remove) return std::nullopt;
  return Request{.path = fmt::format("/api/v1/resources/queues/{}/retention?{}", percent_encode_name(queue),
                                     fmt::join(parameters, "&"))};
}

// Returns the flag for a limit in a preview, or null if a newer release has added that limit.
const Option* flag_of_limit(JsonView limit) {
  const auto found = std::ranges::find(queue_options(), "options." + limit["option"].text(), &Option::field);
  return found != queue_options().end() ? &*found : nullptr;
}

// Both ages have one switch, so the other one may have been stored long ago without any effect.
Outcome check_no_other_age_applies(const Invocation& in, const std::string& queue, JsonView limits) {
  for (const JsonView limit : limits.elements())
    if (const Option* flag = flag_of_limit(limit); flag != nullptr && !in.has(flag->key()))
      return {Exit::user,
              fmt::format("turning retention on would also apply --{0} {1}, which {2} has stored; "
                          "give that too, or --{0} 0",
                          flag->key(), amount_text(flag->type, limit["value"].integer()), queue)};
  return {};
}

// Returns a text such as `retentionSeconds of 1h removes 3 of 5 messages now`, or none if nothing is stored.
std::string removals_text(JsonView limits) {
  std::vector<std::string> removals;
  for (const JsonView limit : limits.elements()) {
    if (limit["stored"].integer() == 0) continue;
    const Option* flag = flag_of_limit(limit);
    const Type type = flag != nullptr ? flag->type : Type::integer;
    const std::string name = limit["option"].text();
    removals.push_back(
        fmt::format("{} of {} removes {}{} of {} {} now", name, amount_text(type, limit["value"].integer()),
                    type == Type::size ? "about " : "", limit["removes"].integer(), limit["stored"].integer(),
                    lower_ascii(name).find("deadletter") != std::string::npos ? "dead letters" : "messages"));
  }
  return fmt::to_string(fmt::join(removals, "; "));
}

Outcome configure_queue(Invocation& in) {
  const ApiCall call{.method = "POST",
                     .path = "/api/v1/configure",
                     .retry = Retry::idempotent,
                     .done = "Configured {QUEUE}"};
  const auto amend = [&in](Request& request) {
    if (!implies_retention_enabled(in)) return;
    INVARIANT(request.body.ends_with("}}"), "`options` is the last field of the body");
    request.body.insert(request.body.size() - 2, R"(,"retentionEnabled":true)");
  };

  auto request = build_request(in, call);
  if (!request) return request.error();
  amend(*request);
  const Outcome confirmed = confirm_retention(in, *in.text("QUEUE"), JsonView(request->body)["options"]);
  return confirmed.ok() ? run_call(in, call, amend) : confirmed;
}

}  // namespace

Outcome confirm_retention(Invocation& in, const std::string& queue, JsonView options) {
  const auto request = retention_preview_request(queue, options);
  if (!request || queue.empty()) return {};

  const auto preview = in.call(*request);
  if (!preview && preview.error().exit == Exit::interrupted) return preview.error();
  if (implies_retention_enabled(in)) {
    if (!preview)
      return {
          preview.error().exit,
          fmt::format("cannot check the stored retention of {}: {}; --retention-enabled goes on without that",
                      queue, preview.error().message)};
    if (Outcome alone = check_no_other_age_applies(in, queue, JsonView(*preview)["limits"]); !alone.ok())
      return alone;
  }

  const std::string removals = preview
                                   ? removals_text(JsonView(*preview)["limits"])
                                   : "what the limits remove cannot be counted: " + preview.error().message;
  if (removals.empty()) return {};
  const std::string amount = fmt::format("In {}, {}", queue, removals);
  if (!in.flag("dry-run")) return in.confirm_removal(amount, "Change its options");
  in.out().note(amount);
  return {};
}

Command configure_command() {
  std::vector<Option> options = {{"QUEUE", Type::text, "The queue", "queue"}};
  options.insert(options.end(), queue_options().begin(), queue_options().end());
  options.push_back({"--end-encryption", Type::flag,
                     "Stores new payloads as plaintext; --encryption=false does not", "endEncryption"});
  options.push_back(kYesOption);
  return {
      .name = "configure",
      .summary = "Create a queue or change its options",
      .options = std::move(options),
      .examples = {"queenctl queue configure orders --lease-time 30s --retry-limit 5",
                   "queenctl queue configure orders --retention 7d",
                   "queenctl queue configure orders --retention-enabled=false",
                   "queenctl queue configure webhooks --rate-limit 100/1s:10 --partition-rate-limit 1/1s"},
      .run = configure_queue,
      .details =
          "Options that are not given keep their values, except that --retention and "
          "--completed-retention turn\n"
          "retention on. A lower limit on what the queue stores says how much it removes, and on a "
          "terminal asks first.\n"
          "A RATE is MESSAGES/PERIOD[:BURST], or 0 for no limit."};
}

}  // namespace queen::cli
