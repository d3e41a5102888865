// `queenctl messages` and `dlq`.
#include "base/quoting.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "cli/framework/progress.h"
#include "wire/json.h"

namespace queen::cli {
namespace {

constexpr Option kPartitionIdArgument{"PARTITION_ID", Type::text, "The message's partitionId"};
constexpr Option kTransactionIdArgument{"TRANSACTION_ID", Type::text, "The message's transactionId"};
constexpr Option kPartitionFilter{"-p,--partition", Type::text, "Only partitions of this name", "?partition"};
constexpr Option kGroupFilter{"--cg", Type::text, "Only this consumer group", "?consumerGroup"};
constexpr Option kPageLimit =
    Option{"-n,--limit", Type::integer, "The most rows, up to 1000", "?limit"}.within(1);
constexpr Option kPageOffset{"--offset", Type::integer, "Rows to skip", "?offset"};
constexpr Option kDeadLetterArgument{"ID", Type::text, "The id that dlq list shows"};
constexpr std::string_view kMessagePath = "/api/v1/messages/{PARTITION_ID}/{TRANSACTION_ID}";

// No route reads one dead letter, so this searches the list.
Outcome describe_dead_letter(Invocation& in) {
  for (std::size_t offset = 0;;) {
    auto request = build_request(in, {.path = "/api/v1/dlq?limit=1000"});
    if (!request) return request.error();
    request->path += "&offset=" + std::to_string(offset);
    const auto body = in.call(*request);
    if (!body) return body.error();
    const auto page = JsonView(*body)["messages"].elements();
    if (page.empty()) return {Exit::user, "there is no dead letter with this id"};
    for (const JsonView row : page) {
      if (row["id"].text() != in.text("ID")) continue;
      in.out().document(row.json());
      return {};
    }
    offset += page.size();
  }
}

// Returns the redrive once it has ended. Waits out an election.
Expected<std::string> await_redrive(Invocation& in, std::string body) {
  constexpr std::int64_t kPollMs = 200, kFailuresMax = 50;
  const std::string id = JsonView(body)["id"].text();
  const std::string goes_on = "the redrive continues; stop it with: " + queenctl_line("dlq cancel", {id});
  catch_interrupts();
  Progress progress(in.out(), "Redriving", Unit::none);
  for (std::int64_t failures = 0; JsonView(body)["state"].text() == "running";) {
    progress.update(JsonView(body)["redriven"].integer(), JsonView(body)["total"].integer());
    if (!sleep_ms(kPollMs)) return Outcome(Exit::interrupted, goes_on);
    auto next = in.call({.method = "GET", .path = "/api/v1/redrives/" + id});
    if (!next && next.error().exit != Exit::server) return next;
    failures = next ? 0 : failures + 1;
    if (failures > kFailuresMax) return Outcome(Exit::server, next.error().message + "; " + goes_on);
    if (next) body = std::move(*next);
  }
  return body;
}

Outcome redrive_dead_letters(Invocation& in) {
  auto body = fetch_json(in, {.method = "POST", .path = "/api/v1/redrives"}, [&in](Request& request) {
    if (in.has("id")) add_field(request.body, "ids", wire::to_json(in.list("id")));
  });
  if (body && !in.flag("detach")) body = await_redrive(in, std::move(*body));
  if (!body) return body.error();
  const JsonView job(*body);
  const std::int64_t total = job["total"].integer();
  if (const std::int64_t skipped = job["skipped"].integer(); skipped > 0)
    in.out().note(fmt::format(
        "{} dead letters cannot be redriven, such as timers and those of deleted groups", skipped));
  std::string sentence = fmt::format("Redrove {} of {} dead letters", job["redriven"].integer(), total);
  if (in.flag("detach"))
    sentence = fmt::format("Started redrive {} of {} dead letters", job["id"].text(), total);
  if (in.flag("dry-run")) sentence = fmt::format("Would redrive {} dead letters", total);
  in.out().result(*body, sentence);
  if (job["state"].text() == "cancelled") return {Exit::user, "the redrive was cancelled"};
  return total > 0 ? Exit::ok : Exit::nothing;
}

Command redrive_command() {
  return {
      .name = "redrive",
      .summary = "Return dead letters to the groups that failed them",
      .options = {{"QUEUE", Type::text, "The queue", "queue"},
                  {"--cg", Type::text, "Only this consumer group", "consumerGroup"},
                  {"-p,--partition", Type::text, "Only this partition", "partition"},
                  {"--error", Type::text, "Only errors that contain this text", "error"},
                  {"--from", Type::time, "Only failures from this time", "from"},
                  {"--to", Type::time, "Only failures until this time", "to"},
                  {"--id", Type::list, "Only this dead letter; may be repeated"},
                  Option{"--rate", Type::integer, "Dead letters per second; 1000 if absent", "rate"}.within(
                      1, 10'000),
                  {"--dry-run", Type::flag, "Only count the dead letters", "dryRun"},
                  {"--detach", Type::flag, "Do not wait for the end"}},
      .examples = {"queenctl dlq redrive orders",
                   "queenctl dlq redrive orders --cg billing --error timeout --rate 50"},
      .run = redrive_dead_letters,
      .details =
          "They are delivered oldest first, with their original ids. The broker does the work, so\n"
          "the redrive continues if this command ends or the leader changes."};
}

Command list_dead_letters_command() {
  return {.name = "list",
          .summary = "List dead letters, the newest first",
          .options = {kQueueFilter,
                      kGroupFilter,
                      kPartitionFilter,
                      {"--from", Type::time, "Only failures from this time", "?from"},
                      {"--to", Type::time, "Only failures until this time", "?to"},
                      kPageLimit,
                      kPageOffset},
          .examples = {"queenctl dlq list --queue orders"},
          .run = calls({.path = "/api/v1/dlq",
                        .found = "messages",
                        .view = {"messages",
                                 {{"ID", "id"},
                                  {"FAILED", "failedAt"},
                                  {"QUEUE", "queue"},
                                  {"PARTITION", "partition"},
                                  {"GROUP", "consumerGroup"},
                                  {"ERROR", "errorMessage"}}}})};
}

Command list_redrives_command() {
  return {.name = "redrives",
          .summary = "List redrives with their progress, the newest first",
          .options = {kQueueFilter},
          .examples = {"queenctl dlq redrives --queue orders"},
          .run = calls({.path = "/api/v1/redrives",
                        .found = "redrives",
                        .view = {"redrives",
                                 {{"ID", "id"},
                                  {"CREATED", "createdAt"},
                                  {"QUEUE", "queue"},
                                  {"GROUP", "consumerGroup"},
                                  {"STATE", "state"},
                                  {"REDRIVEN", "redriven"},
                                  {"TOTAL", "total"}}}})};
}

}  // namespace

Group messages_commands() {
  return {
      .name = "messages",
      .summary = "Search stored messages",
      .commands = {
          {.name = "list",
           .summary = "List messages, the newest first",
           .options = {kQueueFilter,
                       kPartitionFilter,
                       {"--namespace", Type::text, "Only queues with this label", "?namespace"},
                       {"--task", Type::text, "Only queues with this label", "?task"},
                       {"--status", Type::text, "pending, processing, completed or dead_letter", "?status"},
                       {"--from", Type::time, "Only from this time; one hour ago if absent", "?from"},
                       {"--to", Type::time, "Only until the end of this minute", "?to"},
                       kPageLimit,
                       kPageOffset},
           .examples = {"queenctl messages list --queue orders --status pending --from '1d ago'"},
           .run = calls({.path = "/api/v1/messages",
                         .found = "messages",
                         .view = {"messages",
                                  {{"CREATED", "createdAt"},
                                   {"QUEUE", "queue"},
                                   {"PARTITION", "partition"},
                                   {"PARTITION-ID", "partitionId"},
                                   {"TRANSACTION-ID", "transactionId"},
                                   {"STATUS", "status"},
                                   {.title = "DATA", .path = "decoded", .otherwise = "data"}}}})},
          search_command(),
          {.name = "get",
           .summary = "Show a message and its state in every group",
           .options = {kPartitionIdArgument, kTransactionIdArgument},
           .examples = {"queenctl messages get 3 order-17"},
           .run = calls({.path = kMessagePath})},
          {.name = "delete",
           .summary = "Delete the dead letters of a message",
           .options = {kPartitionIdArgument, kTransactionIdArgument, kYesOption},
           .examples = {"queenctl messages delete 3 order-17 --yes"},
           .run = calls({.method = "DELETE",
                         .path = kMessagePath,
                         .confirm = "Delete the dead letters of {TRANSACTION_ID}",
                         .done = "Deleted the dead letters of {TRANSACTION_ID}"}),
           .details = "The message itself stays in the log until retention removes it."},
          {.name = "traces",
           .summary = "List the trace events of a message",
           .options = {kPartitionIdArgument, kTransactionIdArgument, kPageLimit, kPageOffset},
           .examples = {"queenctl messages traces 3 order-17"},
           .run = calls({.path = "/api/v1/traces/{PARTITION_ID}/{TRANSACTION_ID}",
                         .found = "traces",
                         .view = {"traces",
                                  {{"CREATED", "createdAt"},
                                   {"EVENT", "eventType"},
                                   {"GROUP", "consumerGroup"},
                                   {"NAMES", "names"},
                                   {"DATA", "data"}}}})}}};
}

Group dlq_commands() {
  return {
      .name = "dlq",
      .summary = "Inspect, redrive and delete dead letters",
      .commands = {
          list_dead_letters_command(),
          {.name = "describe",
           .summary = "Show a dead letter with its payload",
           .options = {kDeadLetterArgument, kQueueFilter},
           .examples = {"queenctl dlq describe $id --queue orders"},
           .run = describe_dead_letter},
          redrive_command(),
          list_redrives_command(),
          {.name = "cancel",
           .summary = "Stop a redrive",
           .options = {{"ID", Type::text, "The id that dlq redrives shows"}},
           .examples = {"queenctl dlq cancel $id"},
           .run = calls({.method = "POST",
                         .path = "/api/v1/redrives/{ID}/cancel",
                         .done = "The redrive is {.state} after {.redriven} of {.total} dead letters"})},
          {.name = "retry",
           .summary = "Push a dead letter again and remove it",
           .options = {kDeadLetterArgument,
                       {"--queue", Type::text, "Push it to this queue instead", "queue"},
                       {"-p,--partition", Type::text, "Push it to this partition instead", "partition"}},
           .examples = {"queenctl dlq retry $id"},
           .run = calls({.method = "POST",
                         .path = "/api/v1/dlq/{ID}/replay",
                         .done = "Replayed {ID} to partition {.partition} of {.queue}"}),
           .details =
               "Every consumer group of the queue receives the copy, under a new id. See also dlq redrive."},
          {.name = "drain",
           .summary = "Delete a queue's dead letters",
           .options = {{"QUEUE", Type::text, "The queue", "?queue"}, kGroupFilter, kYesOption},
           .examples = {"queenctl dlq drain orders --cg billing --yes"},
           .run = calls({.method = "DELETE",
                         .path = "/api/v1/dlq",
                         .confirm = "Delete the dead letters of {QUEUE}[ for group {cg}]",
                         .found = "deleted",
                         .done = "Deleted {.deleted} dead letters"})}}};
}

}  // namespace queen::cli
