// `queenctl messages` and `dlq`.
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"

namespace queen::cli {
namespace {

constexpr Option kPartitionIdArgument{"PARTITION_ID", Type::text, "The message's partitionId"};
constexpr Option kTransactionIdArgument{"TRANSACTION_ID", Type::text, "The message's transactionId"};
constexpr Option kPartitionFilter{"-p,--partition", Type::text, "Only partitions of this name", "?partition"};
constexpr Option kGroupFilter{"--cg", Type::text, "Only this consumer group", "?consumerGroup"};
constexpr Option kPageLimit{"-n,--limit", Type::integer, "The most rows, up to 1000", "?limit"};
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
                                   {"DATA", "data"}}}})},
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
  return {.name = "dlq",
          .summary = "Inspect, replay and delete dead letters",
          .commands = {
              {.name = "list",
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
                                       {"ERROR", "errorMessage"}}}})},
              {.name = "describe",
               .summary = "Show a dead letter with its payload",
               .options = {kDeadLetterArgument, kQueueFilter},
               .examples = {"queenctl dlq describe $id --queue orders"},
               .run = describe_dead_letter},
              {.name = "retry",
               .summary = "Push a dead letter again and remove it",
               .options = {kDeadLetterArgument,
                           {"--queue", Type::text, "Push it to this queue instead", "queue"},
                           {"-p,--partition", Type::text, "Push it to this partition instead", "partition"}},
               .examples = {"queenctl dlq retry $id",
                            "queenctl dlq list --queue orders -n 1000 -o ndjson | jq -r .id | tac | xargs "
                            "-n1 queenctl dlq retry"},
               .run = calls({.method = "POST",
                             .path = "/api/v1/dlq/{ID}/replay",
                             .done = "Replayed {ID} to partition {.partition} of {.queue}"}),
               .details = "Every consumer group of the queue receives the new message. dlq list shows at "
                          "most 1000, the\n"
                          "newest first. To keep their order, replay from the end, and begin with the "
                          "highest --offset."},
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
