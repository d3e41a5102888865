// The commands of `lake` that ask the broker about its sink, and edit typed columns.
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::string_view kColumnsPath = "/api/v1/lake/queues/{QUEUE}/columns";

View columns_view() {
  return {"columns", {{"NAME", "name"}, {"POINTER", "pointer"}, {"TYPE", "type"}, {"UNIT", "unit"}}};
}

Outcome show_sink(Invocation& in) {
  const auto body = fetch_json(in, {.path = "/api/v1/lake"});
  if (!body) return body.error();
  const JsonView sink(*body);
  if (!sink["configured"].is_true()) {
    in.out().result(*body, "No sink is configured");
    return Exit::nothing;
  }
  std::string place = sink["bucket.name"].text() + "/" + sink["bucket.prefix"].text();
  if (!place.starts_with('/')) place = fmt::format("s3://{} at {}", place, sink["bucket.endpoint"].text());
  if (in.out().format() == Format::table)
    in.out().note(fmt::format("Sink {} is {}: {} in {}", sink["sink"].text(), sink["phase"].text(),
                              sink["format"].text(), place));
  in.out().document(*body, {"queues",
                            {{"QUEUE", "name"},
                             {"STATE", "state"},
                             {"NODE", "ownerNode"},
                             {"HEALTHY", "healthy"},
                             {"LAG", "lagSeconds", Unit::seconds},
                             {"WINDOW", "lastWindow.k"},
                             {"LOST", "recordsLost"},
                             {"SKIPPED", "recordsSkipped"},
                             {"LAST-ERROR", "lastError.message"}}});
  const auto has_skipped = [](JsonView queue) { return queue["recordsSkipped"].integer() > 0; };
  if (in.out().format() == Format::table && std::ranges::any_of(sink["queues"].elements(), has_skipped))
    in.out().note(
        "Skipped records are not in the lake. QUEEN_S3_START=new or earliest avoids that, except for what "
        "was compacted before; `queenctl lake ack-loss QUEUE` acknowledges them.");
  for (const JsonView queue : sink["queues"].elements())
    if (in.out().format() == Format::table && queue["lossUnknown"].is_true())
      in.out().note(
          fmt::format("The lake may lack more records of {} than LOST counts.", queue["name"].text()));
  if (sink["ok"].is_true()) return {};
  const std::string error = sink[sink["error"].is_null() ? "bucket.error" : "error"].text();
  return {Exit::server, "the sink is not healthy: " + (error.empty() ? "see its queues" : error)};
}

Outcome show_columns(Invocation& in) {
  const auto body = fetch_json(in, {.path = kColumnsPath});
  if (!body) return body.error();
  in.out().document(*body, columns_view());
  for (const auto& [name, count] : JsonView(*body)["misfits"].fields())
    if (count.integer() > 0 && in.out().format() == Format::table)
      in.out().note(fmt::format("Values that did not fit {} and are NULL: {}", name, count.integer()));
  return {};
}

enum class ColumnEdit : std::uint8_t { add, alter, drop };

void write_altered(JsonWriter& out, JsonView column, JsonView changes) {
  out.open('{');
  for (const auto& [name, value] : column.fields())
    if (changes[name].is_null()) out.name(name).raw(value.json());
  for (const auto& [name, value] : changes.fields()) out.name(name).raw(value.json());
  out.close('}');
}

// The route takes the whole list, and rejects it if the version has changed since it was read.
template <ColumnEdit edit>
Outcome edit_columns(Invocation& in) {
  const auto body = fetch_json(in, {.path = kColumnsPath});
  if (!body) return body.error();
  const JsonView current(*body);
  const auto columns = current["columns"].elements();
  const auto is_target = [&](JsonView column) {
    return edit != ColumnEdit::add && column["name"].text() == in.text("NAME");
  };
  if (edit != ColumnEdit::add && std::ranges::none_of(columns, is_target))
    return {Exit::user,
            fmt::format("there is no column {}; `queenctl lake columns` lists them", *in.text("NAME"))};
  return run_call(in, {.method = "PUT", .path = kColumnsPath, .view = columns_view()}, [&](Request& request) {
    const std::string given = std::exchange(request.body, {});
    JsonWriter out(request.body);
    out.open('{').name("version").raw(current["version"].json()).name("columns").open('[');
    for (const JsonView column : columns) {
      if (!is_target(column))
        out.raw(column.json());
      else if (edit == ColumnEdit::alter)
        write_altered(out, column, JsonView(given));
    }
    if (edit == ColumnEdit::add) out.raw(given);
    out.close(']').close('}');
  });
}

// A node looks up a new schema after it has responded.
Expected<std::string> fetch_suggestions(Invocation& in) {
  for (int waits = 0;; ++waits) {
    auto body = fetch_json(in, {.path = "/api/v1/lake/queues/{QUEUE}/suggested-columns"});
    if (!body || JsonView(*body)["unknownSchemas"].is_nothing() || waits == kSchemaWaitsMax) return body;
    sleep_ms(kSchemaWaitMs);
  }
}

Outcome suggest_columns(Invocation& in) {
  const auto body = fetch_suggestions(in);
  if (!body) return body.error();
  const JsonView found(*body);
  const bool none = found["suggested"].is_nothing();
  if (const std::int64_t unknown = found["unknownSchemas"].integer(); unknown > 0) {
    const std::string problem = fmt::format(
        "the registry has not supplied {} of the messages' schemas; see `queenctl lake status`", unknown);
    if (none) return {Exit::server, problem};
    in.out().note(problem);
  }
  if (found["atLimit"].is_true()) {
    const std::string problem =
        "the table has no room for further columns; `queenctl lake drop-column` makes room";
    if (none) return {Exit::user, problem};
    in.out().note(problem);
  }
  if (none) {
    in.out().result(*body, fmt::format("No new field in {} messages", found["sampled"].integer()));
    return Exit::nothing;
  }
  if (!in.flag("apply")) {
    in.out().document(*body, {"suggested", columns_view().columns});
    if (in.out().format() == Format::table) in.out().note("To add these columns, repeat this with --apply");
    return {};
  }
  std::vector<std::string> all;
  for (const char* list : {"columns", "suggested"})
    for (const JsonView column : found[list].elements()) all.emplace_back(column.json());
  return run_call(in, {.method = "PUT", .path = kColumnsPath, .view = columns_view()}, [&](Request& request) {
    add_field(request.body, "version", found["version"].json());
    add_field(request.body, "columns", json_array(all));
  });
}

Command suggest_columns_command() {
  return {
      .name = "suggest-columns",
      .summary = "Propose typed columns from the schemas or the JSON of the newest messages",
      .options = {kQueueArgument, {"--apply", Type::flag, "Add them"}},
      .examples = {"queenctl lake suggest-columns orders", "queenctl lake suggest-columns orders --apply"},
      .run = suggest_columns,
      .details = "Existing columns never change. The status is 4 if there is nothing to add."};
}

constexpr Option kTimeUnitOption{
    "--unit", Type::text, "For a timestamp, what a number counts since 1970: d, s, ms, us or ns", "unit"};

Command add_column_command() {
  return {
      .name = "add-column",
      .summary = "Copy a field of the payload into a typed column",
      .options = {kQueueArgument,
                  {"NAME", Type::text, "The column", "name"},
                  {"POINTER", Type::text, "The JSON pointer of the field, such as /customer/id", "pointer"},
                  {"TYPE", Type::text, "An Iceberg type, such as string, long, double or decimal(12,2)",
                   "type"},
                  kTimeUnitOption},
      .examples = {"queenctl lake add-column orders total /total 'decimal(12,2)'"},
      .run = edit_columns<ColumnEdit::add>,
      .details = "It applies from the next window. With maintenance on, compaction fills it for older rows."};
}

Command alter_column_command() {
  return {.name = "alter-column",
          .summary = "Rename, correct or widen a typed column",
          .options = {kQueueArgument,
                      {"NAME", Type::text, "The column"},
                      {"--name", Type::text, "Its new name", "name"},
                      {"--pointer", Type::text, "Its new JSON pointer", "pointer"},
                      {"--type", Type::text, "A decimal with more digits and the same scale", "type"},
                      kTimeUnitOption},
          .examples = {"queenctl lake alter-column orders total --type 'decimal(18,2)'"},
          .run = edit_columns<ColumnEdit::alter>,
          .details = "With a new name and a new pointer, it is a new column."};
}

}  // namespace

std::vector<Command> lake_sink_commands() {
  return {{.name = "status",
           .summary = "Show the sink and its lag for each queue",
           .examples = {"queenctl lake status"},
           .run = show_sink,
           .details = "The status is 2 if the sink is not healthy, and 4 if there is none."},
          {.name = "windows",
           .summary = "List a queue's committed windows, the newest first",
           .options = {kQueueArgument,
                       {"-n,--limit", Type::integer, "The most rows, up to 200", "?limit"},
                       {"--before", Type::integer, "Only windows with a lower number", "?before"}},
           .examples = {"queenctl lake windows orders -n 10"},
           .run = calls({.path = "/api/v1/lake/queues/{QUEUE}/windows",
                         .view = {"windows",
                                  {{"WINDOW", "k"},
                                   {"START", "start"},
                                   {"END", "end"},
                                   {"RECORDS", "records"},
                                   {"SIZE", "bytes", Unit::bytes},
                                   {"OBJECTS", "objects"},
                                   {"LOST", "lostRecords"}}}})},
          {.name = "ack-loss",
           .summary = "Acknowledge the records of a queue that never reached the lake",
           .options = {kQueueArgument},
           .examples = {"queenctl lake ack-loss orders"},
           .run = calls({.method = "DELETE",
                         .path = "/api/v1/lake/queues/{QUEUE}/loss",
                         .retry = Retry::never,
                         .view = {"",
                                  {{"QUEUE", "queue"},
                                   {"ACKNOWLEDGED", "recordsLost"},
                                   {"SKIPPED", "recordsSkipped"},
                                   {"UNKNOWN-LOSS", "lossUnknown"}}}}),
           .details = "`lake status` and `doctor` report lost and skipped records until then. The "
                      "manifests keep the lost ranges."},
          {.name = "columns",
           .summary = "List the typed columns of a queue's Parquet files",
           .options = {kQueueArgument},
           .examples = {"queenctl lake columns orders"},
           .run = show_columns},
          suggest_columns_command(),
          add_column_command(),
          alter_column_command(),
          {.name = "drop-column",
           .summary = "Remove a typed column",
           .options = {kQueueArgument, {"NAME", Type::text, "The column"}},
           .examples = {"queenctl lake drop-column orders total"},
           .run = edit_columns<ColumnEdit::drop>,
           .details = "Its values stay in the payloads."}};
}

}  // namespace queen::cli
