// `queenctl queue configure`.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/invariant.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"
#include "cli/framework/values.h"

namespace queen::cli {
namespace {

// The flags of the options that remove stored messages or dead letters.
constexpr std::array<std::string_view, 8> kRemovingFlags = {
    "retention-enabled",  "retention",       "completed-retention",   "max-wait-time",
    "retention-messages", "retention-bytes", "dead-letter-retention", "max-dead-letters"};

std::string_view api_name_of(const Option& option) {
  return option.field.substr(option.field.find('.') + 1);
}

// These two ages have no effect without retentionEnabled, which nobody who gives one intends.
bool implies_retention_enabled(const Invocation& in) {
  return !in.has("retention-enabled") &&
         (in.integer("retention") > 0 || in.integer("completed-retention") > 0);
}

// Returns the request that counts what the flags would remove, or nullopt if they can remove nothing.
std::optional<Request> retention_preview_request(const Invocation& in) {
  std::vector<std::string> parameters;
  bool can_remove = false;
  for (const Option& option : queue_options()) {
    const auto value = in.text(option.key());
    if (!value || std::ranges::count(kRemovingFlags, option.key()) == 0) continue;
    parameters.push_back(fmt::format("{}={}", api_name_of(option), *value));
    can_remove = can_remove || (*value != "0" && *value != "false");
  }
  if (!can_remove) return std::nullopt;

  if (implies_retention_enabled(in)) parameters.emplace_back("retentionEnabled=true");
  return Request{.path = fmt::format("/api/v1/resources/queues/{}/retention?{}",
                                     percent_encode_name(*in.text("QUEUE")), fmt::join(parameters, "&"))};
}

Outcome confirm_retention(Invocation& in) {
  const std::string queue = *in.text("QUEUE"), action = "Configure " + queue;
  const auto request = retention_preview_request(in);
  if (!request || queue.empty()) return {};

  const auto preview = in.call(*request);
  if (!preview && preview.error().exit == Exit::interrupted) return preview.error();
  if (!preview && implies_retention_enabled(in))
    return {
        preview.error().exit,
        fmt::format("cannot check the stored retention of {}: {}; --retention-enabled goes on without that",
                    queue, preview.error().message)};
  if (!preview)
    return in.confirm_removal("What this removes cannot be counted: " + preview.error().message, action);

  std::vector<std::string> removals;
  for (const JsonView limit : JsonView(*preview)["limits"].elements()) {
    const auto option = std::ranges::find(queue_options(), limit["option"].text(), api_name_of);
    if (option == queue_options().end()) continue;  // of a newer release
    const std::string flag =
        fmt::format("--{} {}", option->key(), amount_text(option->type, limit["value"].integer()));

    // Both ages have one switch, so the other one may have been stored long ago without any effect.
    if (implies_retention_enabled(in) && !in.has(option->key()))
      return {Exit::user, fmt::format("turning retention on would also apply {0}, which {1} has stored; give "
                                      "that too, or --{2} 0",
                                      flag, queue, option->key())};

    if (limit["stored"].integer() == 0) continue;
    removals.push_back(fmt::format("{} removes {}{} of {} {} now", flag,
                                   option->type == Type::size ? "about " : "", limit["removes"].integer(),
                                   limit["stored"].integer(),
                                   flag.find("dead-letter") != flag.npos ? "dead letters" : "messages"));
  }
  return removals.empty() ? Outcome()
                          : in.confirm_removal(fmt::format("{}", fmt::join(removals, "; ")), action);
}

Outcome configure_queue(Invocation& in) {
  if (Outcome confirmed = confirm_retention(in); !confirmed.ok()) return confirmed;

  const ApiCall call{.method = "POST",
                     .path = "/api/v1/configure",
                     .retry = Retry::idempotent,
                     .done = "Configured {QUEUE}"};
  return run_call(in, call, [&in](Request& request) {
    if (!implies_retention_enabled(in)) return;
    INVARIANT(request.body.ends_with("}}"), "`options` is the last field of the body");
    request.body.insert(request.body.size() - 2, R"(,"retentionEnabled":true)");
  });
}

}  // namespace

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
