// `queenctl cg`, `lag` and `replay`.
#include "cli/commands/groups.h"
#include "cli/commands/seek.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"

namespace queen::cli {
namespace {

// The response has the partitions by queue. It is printed as one list, so that it fits a table and NDJSON.
Outcome describe_group(Invocation& in) {
  const auto body = fetch_json(in, {.path = "/api/v1/consumer-groups/{GROUP}"});
  if (!body) return body.error();
  std::vector<std::string> rows;
  for (const auto& [queue, cursors] : JsonView(*body).fields()) {
    for (const JsonView cursor : cursors["partitions"].elements())
      add_field(rows.emplace_back(cursor.json()), "queue", json_string(queue));
  }
  in.out().document(json_array(rows), {"",
                                       {{"QUEUE", "queue"},
                                        {"PARTITION", "partition"},
                                        {"CONSUMED", "totalConsumed"},
                                        {"LAG", "offsetLag"},
                                        {"BEHIND", "timeLagSeconds", Unit::seconds},
                                        {"LEASED", "leaseActive"},
                                        {"LIMIT", "limitedBy"}}});
  return {};
}

Outcome list_lag(Invocation& in) {
  const auto body = fetch_json(in, {.path = "/api/v1/consumer-groups/lagging"});
  if (!body) return body.error();
  std::vector<std::string> rows;
  for (const JsonView cursor : JsonView(*body).elements()) {
    if (in.has("cg") && cursor["consumer_group"].text() != in.text("cg")) continue;
    if (in.has("queue") && cursor["queue_name"].text() != in.text("queue")) continue;
    rows.emplace_back(cursor.json());
  }
  in.out().document(json_array(rows), {"",
                                       {{"GROUP", "consumer_group"},
                                        {"QUEUE", "queue_name"},
                                        {"PARTITION", "partition_name"},
                                        {"LAG", "offset_lag"},
                                        {"BEHIND", "time_lag_seconds", Unit::seconds},
                                        {"LIMIT", "limited_by"}}});
  return {};
}

Command lag_command(std::string_view example) {
  return {.name = "lag",
          .summary = "List the partitions in which a consumer group is behind, the oldest first",
          .options = {{"--cg", Type::text, "Only this group"},
                      {"--queue", Type::text, "Only this queue"},
                      {"--min-lag", Type::seconds, "Only if the oldest waiting message is older",
                       "?minLagSeconds", "0"}},
          .examples = {example},
          .run = list_lag};
}

Command consumers_command() {
  return {.name = "consumers",
          .summary = "List a group's consumers that hold a lease or have popped in the last minute",
          .options = {kGroupArgument, {"--queue", Type::text, "Only on this queue", "?queue"}},
          .examples = {"queenctl cg consumers billing"},
          .run = calls({.path = "/api/v1/consumer-groups/{GROUP}/consumers",
                        .view = {"consumers",
                                 {{"QUEUE", "queue"},
                                  {"NAME", "name"},
                                  {"ADDRESS", "address"},
                                  {"SUBJECT", "subject"},
                                  {"IDLE", "idleSeconds", Unit::seconds},
                                  {"WAITING-POPS", "waitingPops"},
                                  {"LEASED-PARTITIONS", "leasedPartitions"},
                                  {"DELIVERED", "delivered"}}}})};
}

Command lag_history_command() {
  return {
      .name = "history",
      .summary = "Show a group's lag on a queue over time",
      .options = {kGroupArgument,
                  kQueueArgument,
                  {"--from", Type::time, "One hour ago by default", "?from"},
                  {"--to", Type::time, "Now by default", "?to"}},
      .examples = {"queenctl cg history billing orders --from '6h ago'"},
      .run = calls(
          {.path = "/api/v1/consumer-groups/{GROUP}/queues/{QUEUE}/lag",
           .view = {"series", {{"TIME", "at"}, {"LAG", "lag"}, {"BEHIND", "lagSeconds", Unit::seconds}}}})};
}

}  // namespace

Group cg_commands() {
  return {.name = "cg",
          .summary = "Inspect, move, pause and delete consumer groups",
          .commands = {
              {.name = "list",
               .summary = "List the groups, one row for each queue",
               .examples = {"queenctl cg list"},
               .run = calls({.path = "/api/v1/consumer-groups",
                             .view = {"",
                                      {{"GROUP", "name"},
                                       {"QUEUE", "queueName"},
                                       {"STATE", "state"},
                                       {"PARTITIONS", "partitionCursors"},
                                       {"LAG", "totalLag"},
                                       {"BEHIND", "maxTimeLag", Unit::seconds},
                                       {"WHERE", "where"},
                                       {"LIMIT", "limitedBy"}}}})},
              {.name = "describe",
               .summary = "Show a group's position in each partition",
               .options = {kGroupArgument},
               .examples = {"queenctl cg describe billing"},
               .run = describe_group},
              lag_command("queenctl cg lag --cg billing"),
              consumers_command(),
              lag_history_command(),
              {.name = "seek",
               .summary = "Move a group in every partition of a queue",
               .options = {kGroupArgument, kQueueArgument, kSeekToOption, kSeekCreateOption, kYesOption},
               .examples = {"queenctl cg seek billing orders --to now"},
               .run = seeks("/api/v1/consumer-groups/{GROUP}/queues/{QUEUE}/seek",
                            "Move group {GROUP} to {to} in {QUEUE}")},
              {.name = "filter",
               .summary = "Replace the filter of a group, from its present positions on",
               .options = {kGroupArgument,
                           {"QUEUE", Type::text, "The queue", "queue"},
                           {"WHERE", Type::text, "The conditions; [] removes the filter", "where"}},
               .examples = {R"(queenctl cg filter billing orders "data.status = 'paid'")"},
               .run = calls({.method = "POST",
                             .path = "/api/v1/consumer-groups/{GROUP}/subscription",
                             .retry = Retry::idempotent,
                             .done = "Replaced the filter of {GROUP} in {QUEUE}"})},
              {.name = "delete",
               .summary = "Delete a group's positions",
               .options = {kGroupArgument, {"--queue", Type::text, "Only on this queue"}, kYesOption},
               .examples = {"queenctl cg delete billing --queue orders --yes"},
               .run = calls(
                   {.method = "DELETE",
                    .path = "/api/v1/consumer-groups/{GROUP}[/queues/{queue}]",
                    .confirm = "Delete group {GROUP}[ on queue {queue}]",
                    .done = "Deleted {GROUP}, which had a position in {.deletedPartitions} partitions"})}}};
}

Group lag_commands() {
  return {.name = "",
          .commands = {
              lag_command("queenctl lag --min-lag 5m"),
              {.name = "replay",
               .summary = "Make a consumer group read a queue again from some time",
               .options = {kQueueArgument, kSeekGroupOption, kSeekToOption, kSeekCreateOption, kYesOption},
               .examples = {"queenctl replay orders --cg billing --to '2h ago'"},
               .run = seeks("/api/v1/consumer-groups/{cg}/queues/{QUEUE}/seek",
                            "Move group {cg} to {to} in {QUEUE}")}}};
}

}  // namespace queen::cli
