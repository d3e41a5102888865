// `queenctl queue` and `partition`.
#include <fmt/format.h>

#include <algorithm>
#include <deque>

#include "cli/commands/groups.h"
#include "cli/commands/seek.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"
#include "machine/model/queue_options.h"

namespace queen::cli {
namespace {

constexpr std::string_view kQueuePath = "/api/v1/resources/queues/{QUEUE}";

// A table leaves out the partitions, because their list would not fit on one line.
Outcome describe_queue(Invocation& in) {
  const auto body = fetch_json(in, {.path = kQueuePath});
  if (!body) return body.error();
  std::string summary;
  for (const auto& [name, value] : JsonView(*body).fields())
    if (name != "partitions") add_field(summary, name, value.json());
  in.out().document(in.out().format() == Format::table ? summary : *body);
  return {};
}

std::string lease_holder_text(JsonView holder) {
  if (holder.is_null()) return "unknown (the node that served the pop is down or has restarted)";
  std::string text = holder["address"].text();
  if (!holder["name"].is_null()) text = holder["name"].text() + " at " + text;
  if (!holder["subject"].is_null()) text += ", token subject " + holder["subject"].text();
  return text;
}

void print_group_delivery(Output& out, JsonView group) {
  const auto at = [&](std::string_view path) { return group[path].text(); };
  const auto row = [&](std::string_view label, const std::string& text) {
    if (!text.empty()) out.line(fmt::format("  {:<12}{}", label, text));
  };
  out.line("");
  out.line("Group " + at("name"));
  row("State", fmt::format("{}: {}", at("state"), at("reason")));
  row("Messages",
      fmt::format("{} pending, {} processing; at offset {}", at("pending"), at("processing"), at("offset")));
  row("Consumers", at("consumers"));
  if (group["head"].is_null()) return;
  row("Head", fmt::format("{} at offset {}, {} old{}", at("head.transactionId"), at("head.offset"),
                          human_duration(group["lagSeconds"].number()),
                          group["head.redriven"].is_true() ? ", redriven" : ""));
  row("Attempts",
      fmt::format("{} ({} failed, {} expired)", at("attempts"), at("failures"), at("expiredLeases")));
  row("Last error", at("lastError"));
  if (group["lease"].is_null()) return row("Ready at", at("readyAt"));
  row("Holder", lease_holder_text(group["lease.holder"]));
  row("Lease",
      fmt::format("{} on offsets {} to {}", at("lease.id"), at("lease.firstOffset"), at("lease.lastOffset")));
  row(group["lease.expired"].is_true() ? "Expired" : "Deadline", at("lease.expiresAt"));
}

Outcome describe_partition(Invocation& in) {
  const auto body = fetch_json(in, {.path = "/api/v1/resources/queues/{QUEUE}/partitions/{PARTITION}"});
  if (!body) return body.error();
  in.out().document(*body, {"",
                            {{"PARTITION", "name"},
                             {"ID", "partitionId"},
                             {"START", "logStartOffset"},
                             {"END", "highWatermark"},
                             {"PENDING", "messages.pending"},
                             {"PROCESSING", "messages.processing"},
                             {"DEAD", "messages.deadLetter"},
                             {"SIZE", "retainedBytes", Unit::bytes}}});
  if (in.out().format() != Format::table) return {};
  const JsonView partition(*body);
  for (const JsonView group : partition["groups"].elements()) print_group_delivery(in.out(), group);
  if (partition["groups"].is_nothing()) in.out().note("No consumer group reads this partition");
  if (partition["groupsTruncated"].is_true()) in.out().note("There are more groups; select one with --cg");
  return {};
}

Type type_of(const machine::QueueOption& option) {
  using enum machine::QueueOption::Unit;
  if (option.unit == seconds)
    return option.category == machine::option_table::kRetention ? Type::age : Type::seconds;
  if (option.name == "retentionBytes") return Type::size;
  if (option.unit == milliseconds) return Type::duration;
  if (option.unit == thousandths || (option.min < 0 && option.min != INT32_MIN)) return Type::number;
  if (option.is<store::RateLimit>()) return Type::rate;
  if (option.is<bool>()) return Type::flag;
  return option.is<std::int32_t>() || option.is<std::int64_t>() ? Type::integer : Type::text;
}

Option flag_of(const machine::QueueOption& option, std::string_view field) {
  const Option flag{option.flag, type_of(option), option.help, field};
  if (!option.is<std::int32_t>() && !option.is<std::int64_t>()) return flag;
  if (option.unit == machine::QueueOption::Unit::thousandths)
    return flag.within(option.min / store::QueueRow::kPermille, option.max / store::QueueRow::kPermille);
  return flag.within(flag.type == Type::number ? option.min : std::max<std::int64_t>(option.min, 0),
                     option.max);
}

Outcome delete_queue(Invocation& in) {
  const auto body = fetch_json(
      in, {.method = "DELETE", .path = kQueuePath, .confirm = "Delete queue {QUEUE} and all its messages"});
  if (!body) return body.error();

  const JsonView response(*body);
  const std::int64_t waiting = response["awaitingLake"].integer(), given_up = response["givenUp"].integer();
  if (waiting > 0)
    in.out().note(
        fmt::format("The log keeps {} messages until they are in the lake; --force gives them up", waiting));
  if (given_up > 0) in.out().note(fmt::format("Gave up {} messages that the lake may lack", given_up));

  const bool existed = response["existed"].is_true();
  in.out().result(*body, existed        ? "Deleted " + response["queue"].text()
                         : given_up > 0 ? "Freed the log"
                                        : "Nothing to do");
  return existed || given_up > 0 ? Exit::ok : Exit::nothing;
}

}  // namespace

const std::vector<Option>& queue_options() {
  static std::deque<std::string> fields;
  static const std::vector<Option> options = [] {
    std::vector<Option> all;
    for (const machine::QueueOption& option : machine::kQueueOptions)
      if (!option.flag.empty())
        all.push_back(flag_of(option, fields.emplace_back(fmt::format("options.{}", option.name))));
    std::ranges::sort(all, {}, &Option::spelling);
    return all;
  }();
  return options;
}

std::vector<Option> group_options() {
  std::vector<Option> all;
  for (const machine::QueueOption& option : machine::kGroupOptions)
    all.push_back(flag_of(option, option.name));
  return all;
}

Group queue_commands() {
  return {.name = "queue",
          .summary = "List, configure, pause, purge and delete queues",
          .commands = {
              {.name = "list",
               .summary = "List the queues",
               .examples = {"queenctl queue list", "queenctl queue list -o ndjson | jq -r .name"},
               .run = calls({.path = "/api/v1/resources/queues",
                             .view = {"queues",
                                      {{"NAME", "name"},
                                       {"PARTITIONS", "partitions"},
                                       {"MESSAGES", "messages.total"},
                                       {"PENDING", "messages.pending"},
                                       {"PROCESSING", "messages.processing"},
                                       {"DEAD", "messages.deadLetter"},
                                       {"SIZE", "retainedBytes", Unit::bytes}}}})},
              {.name = "describe",
               .summary = "Show a queue's options and totals",
               .options = {kQueueArgument},
               .examples = {"queenctl queue describe orders"},
               .run = describe_queue},
              {.name = "depth",
               .summary = "Show how many messages a consumer group has left",
               .options = {kQueueArgument,
                           {"--cg", Type::text, "The group; the one furthest behind if absent", "?group"}},
               .examples = {"queenctl queue depth orders --cg billing"},
               .run = calls({.path = "/api/v1/resources/queues/{QUEUE}/depth",
                             .view = {"",
                                      {{"QUEUE", "queue"},
                                       {"GROUP", "group"},
                                       {"UNCONSUMED", "pending"},
                                       {"PROCESSING", "processing"},
                                       {"READY", "ready"},
                                       {"PARTITIONS-PENDING", "partitionsPending"}}}})},
              {.name = "stats",
               .summary = "Show the message counts and the size of each partition",
               .options = {kQueueArgument},
               .examples = {"queenctl queue stats orders"},
               .run = calls({.path = kQueuePath,
                             .view = {"partitions",
                                      {{"PARTITION", "name"},
                                       {"MESSAGES", "messages.total"},
                                       {"UNCONSUMED", "messages.pending"},
                                       {"PROCESSING", "messages.processing"},
                                       {"DEAD", "messages.deadLetter"},
                                       {"SIZE", "retainedBytes", Unit::bytes},
                                       {"NEWEST", "newestMessage"}}}})},
              configure_command(),
              {.name = "limits",
               .summary = "List the consumer groups that have limits of their own",
               .options = {kQueueArgument},
               .examples = {"queenctl queue limits orders"},
               .run = calls({.path = "/api/v1/resources/queues/{QUEUE}/limits",
                             .view = {"groups",
                                      {{"GROUP", "consumerGroup"},
                                       {"CONCURRENCY", "maxConcurrency"},
                                       {"RATE", "rateLimit"},
                                       {"PARTITION-RATE", "partitionRateLimit"}}}})},
              {.name = "delete",
               .summary = "Delete a queue with its messages, dead letters and cursors",
               .options = {kQueueArgument,
                           {"--force", Type::flag, "Do not keep the messages that the lake lacks", "?force"},
                           kYesOption},
               .examples = {"queenctl queue delete orders --yes"},
               .run = delete_queue}}};
}

Group partition_commands() {
  return {
      .name = "partition",
      .summary = "Inspect, free, pause and delete partitions",
      .commands = {
          {.name = "list",
           .summary = "List partitions, those with most pending messages first",
           .options = {{"[QUEUE]", Type::text, "Only this queue", "?queue"},
                       Option{"-n,--limit", Type::integer, "The most rows, up to 5000", "?limit"}.within(1)},
           .examples = {"queenctl partition list orders -n 20"},
           .run = calls({.path = "/api/v1/resources/partitions",
                         .view = {"partitions",
                                  {{"QUEUE", "queue"},
                                   {"PARTITION", "partition"},
                                   {"UNCONSUMED", "pending"},
                                   {"PROCESSING", "processing"},
                                   {"LAG", "lagSeconds", Unit::seconds},
                                   {"ID", "id"}}}})},
          {.name = "describe",
           .summary = "Show each group's head message, its holder, and why it is not being delivered",
           .options = {kQueueArgument, kPartitionArgument, {"--cg", Type::text, "Only this group", "?group"}},
           .examples = {"queenctl partition describe orders cust-7"},
           .run = describe_partition},
          {.name = "seek",
           .summary = "Move a consumer group in one partition",
           .options = {kQueueArgument,
                       kPartitionArgument,
                       kSeekGroupOption,
                       {"--to", Type::text, kSeekToOption.help},
                       {"--offset", Type::integer, "The next message to read, instead of --to", "offset"},
                       kSeekCreateOption,
                       kYesOption},
           .examples = {"queenctl partition seek orders cust-7 --cg billing --to now"},
           .run = seeks("/api/v1/consumer-groups/{cg}/queues/{QUEUE}/partitions/{PARTITION}/seek",
                        "Move group {cg} to {to}[offset {offset}] in partition {PARTITION} of {QUEUE}")}}};
}

}  // namespace queen::cli
