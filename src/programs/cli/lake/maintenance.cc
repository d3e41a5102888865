// The commands of `lake` that ask the broker for maintenance of a table.
#include <fmt/format.h>

#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"
#include "cli/framework/values.h"
#include "cli/lake/commands.h"
#include "cli/lake/latest.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kTableAgeSecondsMax = 100LL * 365 * 86'400;

Outcome confirm_table_retention(Invocation& in) {
  const std::int64_t seconds = *in.integer("AGE");
  if (seconds == 0) return {};
  const auto request =
      build_request(in, {.path = "/api/v1/lake/queues/{QUEUE}/retention?retentionSeconds={AGE}"});
  if (!request) return request.error();
  const std::string action =
      fmt::format("Keep the rows of table {} for {}", *in.text("QUEUE"), amount_text(Type::age, seconds));

  const auto body = in.call({.path = request->path});
  if (!body && body.error().exit == Exit::interrupted) return body.error();
  if (!body)
    return in.confirm_removal("What this removes cannot be counted: " + body.error().message, action);

  const JsonView preview(*body);
  const std::int64_t stored_seconds = preview["storedSeconds"].integer();
  if (preview["rows"].integer() == 0 || (stored_seconds > 0 && seconds >= stored_seconds)) return {};
  return in.confirm_removal(
      fmt::format("This removes {} of {} rows ({}) now", preview["removesRows"].integer(),
                  preview["rows"].integer(), human_bytes(preview["removesBytes"].number())),
      action);
}

Outcome set_table_retention(Invocation& in) {
  if (Outcome confirmed = confirm_table_retention(in); !confirmed.ok()) return confirmed;
  return run_call(in, {.method = "PUT",
                       .path = "/api/v1/lake/queues/{QUEUE}/retention",
                       .done = "Set the table retention of {QUEUE} to {.retentionSeconds} seconds"});
}

}  // namespace

std::vector<Command> lake_maintenance_commands() {
  constexpr std::string_view kInBackground =
      "The broker does this in the background, and needs QUEEN_S3_MAINTENANCE=true.";
  return {
      lake_latest_command(),
      {.name = "retention",
       .summary = "Set how long a queue's table keeps records",
       .options = {kQueueArgument,
                   Option{"AGE", Type::age, "Such as 365d; 0 keeps them for ever", "retentionSeconds"}.within(
                       0, kTableAgeSecondsMax),
                   kYesOption},
       .examples = {"queenctl lake retention orders 365d"},
       .run = set_table_retention,
       .details = kInBackground},
      {.name = "compact",
       .summary =
           "Merge a table's small files now, including those of the current hour, and fill its columns",
       .options = {kQueueArgument},
       .examples = {"queenctl lake compact orders"},
       .run = calls({.method = "POST",
                     .path = "/api/v1/lake/queues/{QUEUE}/compact",
                     .done = "Requested compaction of {QUEUE}"}),
       .details = kInBackground},
      {.name = "decode",
       .summary = "Decode a table's binary values again, as after a lost schema is imported",
       .options = {kQueueArgument,
                   {"--from", Type::time, "Only rows from this time", "from"},
                   {"--to", Type::time, "Only rows before this time", "to"},
                   {"--replace", Type::flag, "Also replace the JSON of rows that have been decoded",
                    "replace"}},
       .examples = {"queenctl lake decode orders --from 2031-04-05T06:00:00Z"},
       .run = calls({.method = "POST",
                     .path = "/api/v1/lake/queues/{QUEUE}/decode",
                     .done = "Requested decoding of {QUEUE}"}),
       .details = kInBackground},
      {.name = "repair",
       .summary = "Remove the files that are missing in the bucket from a table",
       .options = {kQueueArgument, kYesOption},
       .examples = {"queenctl lake repair orders --yes"},
       .run = calls({.method = "POST",
                     .path = "/api/v1/lake/queues/{QUEUE}/repair",
                     .confirm = "Give up the missing files of table {QUEUE}",
                     .done = "Requested repair of {QUEUE}"}),
       .details = kInBackground},
      {.name = "continue",
       .summary = "Continue a queue's lake after restoring an older backup or bucket",
       .options = {kQueueArgument,
                   {"--accept-loss", Type::flag,
                    "Go on even if the log has records that the lake lacks, and count them as lost",
                    "?acceptLoss"},
                   kYesOption},
       .examples = {"queenctl lake continue orders --yes"},
       .run =
           calls({.method = "POST",
                  .path = "/api/v1/lake/queues/{QUEUE}/continue",
                  .retry = Retry::idempotent,
                  .confirm = "Continue the lake of {QUEUE}, whose former broker has stopped",
                  .done = "Requested continuation of {QUEUE}; if its table had a retention, set that again"}),
       .details = "The lake keeps all its records. New ones may repeat their offsets, with a later ts. "
                  "If the sink refuses, `queenctl lake status` says why."},
      {.name = "give-up",
       .summary = "Free the removed messages of a queue that still wait for the lake",
       .options = {kQueueArgument, kYesOption},
       .examples = {"queenctl lake give-up orders --yes"},
       .run = calls({.method = "POST",
                     .path = "/api/v1/lake/queues/{QUEUE}/give-up",
                     .retry = Retry::idempotent,
                     .confirm = "Give up the removed messages of {QUEUE} that are not in the lake",
                     .done = "Gave up {.givenUp} messages of {QUEUE}"}),
       .details = "The lake records them as lost. A queue that has the name now keeps its messages."},
      {.name = "drop",
       .summary = "Drop the table of a deleted queue, and delete its files",
       .options = {kQueueArgument, kYesOption},
       .examples = {"queenctl lake drop orders --yes"},
       .run = calls({.method = "DELETE",
                     .path = "/api/v1/lake/queues/{QUEUE}/table",
                     .confirm = "Delete table {QUEUE} and all its records",
                     .done = "Requested to drop the table of {QUEUE}"}),
       .details = kInBackground}};
}

}  // namespace queen::cli
