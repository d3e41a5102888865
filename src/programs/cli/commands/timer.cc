// `queenctl timer`.
#include "cli/commands/timer.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/clock.h"
#include "base/text.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/user_json.h"
#include "cli/framework/values.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr Option kTimerKeyArgument{"KEY", Type::text, "The timer's key, which is unique in its queue"};

JsonObject timer_operation(std::string_view queue, std::string_view key, std::string_view data) {
  JsonObject operation;
  operation.text("op", "schedule").text("queue", queue).text("timerKey", key).text("payload", base64(data));
  return operation;
}

Outcome set_timer(Invocation& in) {
  const bool repeats = in.has("every") || in.has("cron");
  if (!repeats && !in.has("in") && !in.has("at"))
    return {Exit::user, "say when with --in, --at, --every or --cron"};

  const std::string key = *in.text("KEY");
  JsonObject operation = timer_operation(*in.text("QUEUE"), key, in.text("data").value_or("null"));
  for (const auto& [option, field] : {std::pair{"in", "delayMs"}, {"every", "everyMs"}})
    if (const auto ms = in.integer(option)) operation.add(field, *ms);
  for (const auto& [option, field] :
       {std::pair{"at", "at"}, {"cron", "cron"}, {"zone", "timeZone"}, {"partition", "partition"}})
    if (const auto text = in.text(option)) operation.text(field, *text);
  if (!repeats) operation.text("txn", fmt::format("{}@{}", key, iso_micros(SystemClock().wall_us())));

  const auto body = in.call({.method = "POST",
                             .path = "/api/v1/timers",
                             .body = json_array({operation.str()}),
                             .retry = Retry::idempotent});
  if (!body) return body.error();

  const JsonView result = JsonView(*body)["results"].elements().at(0);
  std::vector<std::string> times;
  for (const JsonView time : result["next"].elements()) times.push_back(time.text());
  in.out().result(result.json(), repeats
                                     ? fmt::format("{} fires at {}, and so on", key, fmt::join(times, ", "))
                                     : fmt::format("{} fires at {}", key, result["deliverAt"].text()));
  return {};
}

Outcome list_timers(Invocation& in) {
  const auto body = fetch_json(in, {.path = "/api/v1/timers/{QUEUE}"});
  if (!body) return body.error();

  in.out().document(*body, {"rows",
                            {{"KEY", "timerKey"},
                             {"PARTITION", "partition"},
                             {"NEXT", "deliverAt"},
                             {"EVERY-MS", "everyMs"},
                             {"CRON", "cron"},
                             {"ZONE", "timeZone"},
                             {"ERROR", "lastError"}}});
  if (const JsonView page(*body); page["truncated"].is_true())
    in.out().note(fmt::format("There are more; continue with --after {}", page["nextAfter"].json()));
  return {};
}

Outcome cancel_timer(Invocation& in) {
  const auto body = fetch_json(in, {.method = "DELETE",
                                    .path = "/api/v1/timers/{QUEUE}/{KEY}",
                                    .confirm = "Cancel timer {KEY} of {QUEUE}"});
  if (!body) return body.error();

  const bool was_pending = JsonView(*body)["ok"].is_true();
  in.out().result(*body, was_pending ? "Cancelled" : "There is no such timer; it may have fired");
  return was_pending ? Exit::ok : Exit::nothing;
}

}  // namespace

Result<std::string> schedule_from_manifest(JsonView manifest) {
  if (Status known = check_field_names(
          manifest, {"kind", "name", "queue", "partition", "cron", "timeZone", "every", "data"});
      !known)
    return known.error();
  if (manifest["cron"].is_null() == manifest["every"].is_null())
    return Error{Errc::invalid, "a Schedule needs either cron or every"};

  JsonObject operation = timer_operation(manifest["queue"].text(), manifest["name"].text(),
                                         manifest["data"].is_null() ? "null" : manifest["data"].json());
  operation.text("partition", manifest["partition"].is_null() ? "Default" : manifest["partition"].text());
  if (!manifest["cron"].is_null()) {
    operation.text("cron", manifest["cron"].text());
    return operation.text("timeZone", manifest["timeZone"].is_null() ? "UTC" : manifest["timeZone"].text())
        .str();
  }

  const auto ms = manifest["every"].kind() == JsonKind::string ? parse_duration_ms(manifest["every"].text())
                                                               : std::nullopt;
  if (!ms) return Error{Errc::invalid, "every must be a duration with a unit, such as 90s, 15m or 12h"};
  if (!manifest["timeZone"].is_null()) return Error{Errc::invalid, "timeZone needs cron"};
  return operation.add("everyMs", *ms).str();
}

std::vector<std::string> schedule_differences(JsonView pending, JsonView operation) {
  std::vector<std::string> differences;
  for (const char* field : {"cron", "timeZone", "everyMs", "partition"})
    if (pending[field].text() != operation[field].text())
      differences.push_back(
          fmt::format("{}: {} -> {}", field, pending[field].json(), operation[field].json()));
  if (pending["payload"].text() != operation["payload"].text()) differences.emplace_back("data changes");
  return differences;
}

Group timer_commands() {
  return {
      .name = "timer",
      .summary = "Push a message later, or on a schedule",
      .commands = {
          {.name = "set",
           .summary = "Set a timer or a schedule, in place of one with the same key",
           .options = {kQueueArgument,
                       kTimerKeyArgument,
                       {"--in", Type::duration, "Fire after this time; a schedule starts then"},
                       {"--at", Type::time, "Fire at this time; a schedule starts then"},
                       {"--every", Type::duration, "Fire at this interval"},
                       {"--cron", Type::text, "Fire whenever this cron expression matches"},
                       {"--zone", Type::text, "The IANA time zone of --cron; UTC if absent"},
                       {"-d,--data", Type::json, "The message; null if absent"},
                       {"-p,--partition", Type::text, "Its partition"}},
           .examples = {R"(queenctl timer set reminders cart-81 --in 2h --data '{"cart":81}')",
                        "queenctl timer set reports nightly --cron '0 2 * * *' --zone Europe/Oslo"},
           .run = set_timer},
          {.name = "list",
           .summary = "List the timers and schedules of a queue in byte order of their keys",
           .options = {kQueueArgument,
                       {"--after", Type::text, "Only keys after this one", "?after"},
                       Option{"-n,--limit", Type::integer, "The most rows; 100 if absent", "?limit"}.within(
                           1, 1000)},
           .examples = {"queenctl timer list reports"},
           .run = list_timers},
          {.name = "cancel",
           .summary = "Cancel a timer or end a schedule",
           .options = {kQueueArgument, kTimerKeyArgument, kYesOption},
           .examples = {"queenctl timer cancel reports nightly --yes"},
           .run = cancel_timer,
           .details = "The status is 4 if there is no such timer."}}};
}

}  // namespace queen::cli
