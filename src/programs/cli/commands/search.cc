// `queenctl messages search`.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/quoting.h"
#include "base/text.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "cli/framework/progress.h"

namespace queen::cli {
namespace {

struct SearchResult {
  std::vector<std::string> rows;  // empty with NDJSON, which is printed as it arrives
  std::int64_t matches = 0, scanned = 0, unreadable = 0, undecoded = 0;
  std::string cursor;  // empty at the start and at the end
};

// Turns `NAME` or `NAME=VALUE` into parameters of the URL.
std::string condition_of(const std::optional<std::string>& given, std::string_view name,
                         std::string_view value) {
  if (!given) return "";
  const std::size_t equals = given->find('=');
  std::string out = fmt::format("&{}={}", name, percent_encode_name(given->substr(0, equals)));
  if (equals != std::string::npos)
    out += fmt::format("&{}={}", value, percent_encode_name(given->substr(equals + 1)));
  return out;
}

Outcome follow_search(Invocation& in, SearchResult& result) {
  const std::int64_t limit = in.integer("limit").value_or(100);
  const auto amend = [&](Request& request) {
    request.path +=
        fmt::format("{}limit={}&cursor={}{}{}", request.path.find('?') == std::string::npos ? '?' : '&',
                    std::min<std::int64_t>(limit - result.matches, 1000), percent_encode_name(result.cursor),
                    condition_of(in.text("header"), "header", "headerValue"),
                    condition_of(in.text("field"), "pointer", "value"));
  };
  const ApiCall call{.path = "/api/v1/resources/queues/{QUEUE}/search", .retry = Retry::idempotent};
  const bool streams = in.out().format() == Format::ndjson;
  Progress bar(in.out(), "Searching", Unit::none);
  int schema_waits = 0;
  do {
    auto body = fetch_json(in, call, amend);
    while (body && !JsonView(*body)["undecoded"].is_null() && schema_waits++ < kSchemaWaitsMax) {
      sleep_ms(kSchemaWaitMs);
      body = fetch_json(in, call, amend);
    }
    if (!body) return body.error();
    const JsonView page(*body);
    for (const JsonView row : page["messages"].elements()) {
      ++result.matches;
      if (streams)
        in.out().record(row.json());
      else
        result.rows.emplace_back(row.json());
    }
    result.cursor = page["next"].text();
    result.scanned += page["scanned"].integer();
    result.unreadable += page["unreadable"].integer();
    result.undecoded += page["undecoded"].integer();
    const double estimate = static_cast<double>(result.scanned) / std::max(page["progress"].number(), 1e-6);
    if (!streams)
      bar.update(static_cast<std::uint64_t>(result.scanned), static_cast<std::uint64_t>(estimate));
  } while (!result.cursor.empty() && result.matches < limit && in.out().flush());
  return {};
}

Outcome search_messages(Invocation& in) {
  SearchResult result;
  result.cursor = in.text("cursor").value_or("");
  Outcome outcome = follow_search(in, result);
  if (!outcome.ok() && result.scanned == 0) return outcome;
  in.out().document(
      fmt::format(R"({{"messages":[{}],"next":{},"scanned":{},"unreadable":{}}})",
                  fmt::join(result.rows, ","), result.cursor.empty() ? "null" : json_string(result.cursor),
                  result.scanned, result.unreadable),
      {"messages",
       {{"CREATED", "createdAt"},
        {"PARTITION", "partition"},
        {"OFFSET", "offset"},
        {"TRANSACTION-ID", "transactionId"},
        {"STATUS", "status"},
        {.title = "DATA", .path = "decoded", .otherwise = "data"}}});
  if (!result.cursor.empty()) in.out().note("To search the rest, add --cursor " + quote_shell(result.cursor));
  if (!outcome.ok()) return outcome;
  if (result.unreadable > 0)
    return {Exit::server,
            fmt::format("{} messages are damaged on this node and were not searched", result.unreadable)};
  if (result.undecoded > 0)
    return {Exit::server,
            fmt::format("{} values could not be decoded and were not searched; `queenctl tail` shows why",
                        result.undecoded)};
  return result.matches > 0 ? Exit::ok : Exit::nothing;
}

}  // namespace

Command search_command() {
  return {
      .name = "search",
      .summary = "Find the messages of a queue by id, key, header or payload field",
      .options = {kQueueArgument,
                  {"--id", Type::text, "The transactionId, or the message's id", "?id"},
                  {"--key", Type::text, "The key", "?key"},
                  {"--header", Type::text, "NAME=VALUE, or NAME for any value"},
                  {"--field", Type::text, "POINTER=VALUE, or a JSON pointer alone for any value"},
                  {"--where", Type::text, "Conditions as in the filter of a consumer group", "?where"},
                  {"-p,--partition", Type::text, "Only this partition", "?partition"},
                  {"--from", Type::time, "Only messages stored from this time", "?from"},
                  {"--to", Type::time, "Only messages stored before this time", "?to"},
                  Option{"-n,--limit", Type::integer, "Stop after this many matches; 100 if absent"}.within(
                      1),
                  {"--cursor", Type::text, "Continue a search that stopped here"}},
      .examples = {"queenctl messages search orders --id order-17",
                   "queenctl messages search orders --field /customer/id=42 --from '1d ago'"},
      .run = search_messages,
      .details =
          "All given conditions must match. It reads every message in the time range, partition by "
          "partition."};
}

}  // namespace queen::cli
