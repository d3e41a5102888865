// The commands of `lake` that ask the broker about its sink, and edit typed columns.
#include <map>

#include "base/strings.h"
#include "cli/framework/api_call.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "cli/lake/commands.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::string_view kColumnsPath = "/api/v1/lake/queues/{QUEUE}/columns";

View columns_view() {
  return {"columns", {{"NAME", "name"}, {"POINTER", "pointer"}, {"TYPE", "type"}, {"UNIT", "unit"}}};
}

// Prints the tables of latest rows below that of the queues.
void print_latest_tables(Invocation& in, JsonView sink) {
  std::vector<std::string> queues;
  for (const JsonView queue : sink["queues"].elements())
    if (!queue["latest"].is_null()) queues.emplace_back(queue.json());
  if (queues.empty()) return;

  in.out().line("");
  in.out().document(json_array(queues), {"",
                                         {{"LATEST", "name"},
                                          {"PHASE", "latest.phase"},
                                          {"HEALTHY", "latest.healthy"},
                                          {"LAG", "latest.lagSeconds", Unit::seconds},
                                          {"ROWS", "latest.rows"},
                                          {"SIZE", "latest.bytes", Unit::bytes},
                                          {"REASON", "latest.reason"}}});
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
  if (in.out().format() == Format::table) print_latest_tables(in, sink);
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

Outcome print_columns(Invocation& in, const std::string& body) {
  const JsonView columns(body);
  const bool is_table = in.out().format() == Format::table;
  if (columns["schema"].is_null()) {
    in.out().document(body, columns_view());
    return {};
  }

  in.out().document(body, {"schema",
                           {{"NAME", "name"},
                            {"POINTER", "pointer"},
                            {"TYPE", "type"},
                            {"SOURCE", "source"},
                            {"MISFITS", "misfits"},
                            {"REPLACES", "replaces"}}});
  if (!is_table) return {};
  for (const JsonView column : columns["columns"].elements())
    if (!column["unit"].is_null())
      in.out().note(fmt::format("Unit of {}: {}", column["name"].text(), column["unit"].text()));
  if (columns["automatic"].is_true()) in.out().note("New fields get columns automatically.");
  for (const JsonView pointer : columns["ignored"].elements()) in.out().note("Ignored: " + pointer.text());
  if (const std::int64_t rows = columns["unplacedRows"].integer(); rows > 0)
    in.out().note(fmt::format("Rows with a value that has no column: {}", rows));
  return {};
}

// The parts of a queue's declarations, as JSON texts, while a command edits them.
struct ColumnLists {
  explicit ColumnLists(JsonView current) : version(current["version"].json()) {
    for (const auto& [name, list] :
         {std::pair{"columns", &columns}, {"types", &types}, {"ignored", &ignored}})
      for (const JsonView entry : current[name].elements()) list->emplace_back(entry.json());
  }

  std::string version;
  std::vector<std::string> columns, types, ignored;
  std::optional<std::string> mode;
};

// The route takes whole lists, and rejects them if the version has changed since they were read.
Outcome put_columns(Invocation& in, const ColumnLists& lists, const ColumnLists& before) {
  const auto body = fetch_json(in, {.method = "PUT", .path = kColumnsPath}, [&](Request& request) {
    request.body.clear();
    add_field(request.body, "version", lists.version);
    add_field(request.body, "columns", json_array(lists.columns));
    if (lists.types != before.types) add_field(request.body, "types", json_array(lists.types));
    if (lists.ignored != before.ignored) add_field(request.body, "ignored", json_array(lists.ignored));
    if (lists.mode) add_field(request.body, "mode", json_string(*lists.mode));
  });
  return body ? print_columns(in, *body) : body.error();
}

// Reads the columns, and stores them as `edit` has changed them. It returns what is wrong with the command,
// if anything.
using ColumnsEdit = std::optional<std::string> (*)(const Invocation& in, JsonView current,
                                                   ColumnLists& lists);
template <ColumnsEdit edit>
Outcome edit_columns(Invocation& in) {
  const auto body = fetch_json(in, {.path = kColumnsPath});
  if (!body) return body.error();
  const JsonView current(*body);
  const ColumnLists before(current);
  ColumnLists lists = before;
  if (auto problem = edit(in, current, lists)) return {Exit::user, *std::move(problem)};
  return put_columns(in, lists, before);
}

// Returns `column` with the members that the command gives.
std::string with_given_members(const Invocation& in, JsonView column,
                               std::initializer_list<const char*> options) {
  std::map<std::string, std::string> members;
  for (const auto& [name, value] : column.fields()) members[name] = value.json();
  for (const char* option : options)
    if (const auto text = in.text(option)) members[lower_ascii(option)] = json_string(*text);

  std::string out;
  for (const auto& [name, json] : members) add_field(out, name, json);
  return out;
}

auto find_entry(std::vector<std::string>& entries, std::string_view member, std::string_view text) {
  return std::ranges::find_if(
      entries, [&](const std::string& entry) { return JsonView(entry)[member].text() == text; });
}

// Returns the pointer of the automatic column `name`, or why a command cannot take that name.
std::expected<std::string, std::string> automatic_pointer(JsonView current, std::string_view name) {
  std::map<std::string, std::string> owners;  // the first automatic column of each pointer
  for (const JsonView field : current["schema"].elements()) {
    if (!field["automatic"].is_true()) continue;
    std::string pointer = field["pointer"].text();
    if (field["name"].text() != name) {
      owners.try_emplace(pointer, field["name"].text());
      continue;
    }

    if (pointer.ends_with("/*") && name.ends_with(".key"))
      return std::unexpected(fmt::format("{} is the key of a map; name the map or its value", name));
    if (const auto owner = owners.find(pointer); owner != owners.end() &&
                                                 name.substr(name.rfind('.') + 1).contains("__text") &&
                                                 !pointer.ends_with("/*"))
      return std::unexpected(
          fmt::format("{} has the values that do not fit {}; name that column", name, owner->second));
    return pointer;
  }
  return std::unexpected(fmt::format("there is no column {}; `queenctl lake columns` lists them", name));
}

std::optional<std::string> add_column(const Invocation& in, JsonView, ColumnLists& lists) {
  lists.columns.push_back(with_given_members(in, JsonView(), {"NAME", "POINTER", "TYPE", "unit"}));
  return std::nullopt;
}

std::optional<std::string> alter_column(const Invocation& in, JsonView current, ColumnLists& lists) {
  const std::string name = *in.text("NAME");
  if (const auto declared = find_entry(lists.columns, "name", name); declared != lists.columns.end()) {
    *declared = with_given_members(in, JsonView(*declared), {"name", "pointer", "type", "unit"});
    return std::nullopt;
  }

  const auto pointer = automatic_pointer(current, name);
  if (!pointer) return pointer.error();
  if (!in.text("type") || in.text("name") || in.text("pointer"))
    return fmt::format(
        "{} is an automatic column, which takes only --type and --unit; `queenctl lake add-column` "
        "declares one with another name",
        name);
  if (const auto former = find_entry(lists.types, "pointer", *pointer); former != lists.types.end())
    lists.types.erase(former);
  const std::string entry = JsonObject().text("pointer", *pointer).str();
  lists.types.push_back(with_given_members(in, JsonView(entry), {"type", "unit"}));
  return std::nullopt;
}

std::optional<std::string> drop_column(const Invocation& in, JsonView current, ColumnLists& lists) {
  const std::string name = *in.text("NAME");
  if (const auto declared = find_entry(lists.columns, "name", name); declared != lists.columns.end()) {
    lists.columns.erase(declared);
  } else if (const auto pointer = automatic_pointer(current, name)) {
    lists.ignored.push_back(json_string(*pointer));
  } else {
    return pointer.error();
  }
  return std::nullopt;
}

std::optional<std::string> restore_column(const Invocation& in, JsonView, ColumnLists& lists) {
  const auto entry = find_entry(lists.ignored, "", *in.text("POINTER"));
  if (entry == lists.ignored.end())
    return fmt::format("{} is not an ignored pointer, such as /address; `queenctl lake columns` lists those",
                       *in.text("POINTER"));
  lists.ignored.erase(entry);
  return std::nullopt;
}

std::optional<std::string> set_mode(const Invocation& in, JsonView, ColumnLists& lists) {
  lists.mode = in.text("mode");
  return std::nullopt;
}

Outcome show_columns(Invocation& in) {
  if (in.text("mode")) return edit_columns<set_mode>(in);
  const auto body = fetch_json(in, {.path = kColumnsPath});
  return body ? print_columns(in, *body) : body.error();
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
  if (found["automatic"].is_true()) {
    in.out().result(*body, "The queue has automatic columns; `queenctl lake columns` lists them");
    return Exit::nothing;
  }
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

constexpr Option kTimeUnitOption{"--unit", Type::text,
                                 "For a timestamp, what a number counts since 1970: d, s, ms, us or ns"};

Command add_column_command() {
  return {
      .name = "add-column",
      .summary = "Copy a field of the payload into a typed column",
      .options = {kQueueArgument,
                  {"NAME", Type::text, "The column"},
                  {"POINTER", Type::text, "The JSON pointer of the field, such as /customer/id"},
                  {"TYPE", Type::text, "An Iceberg type, such as string, long, double or decimal(12,2)"},
                  kTimeUnitOption},
      .examples = {"queenctl lake add-column orders total /total 'decimal(12,2)'"},
      .run = edit_columns<add_column>,
      .details = "It applies from the next window. With maintenance on, compaction fills it for older rows."};
}

Command alter_column_command() {
  return {.name = "alter-column",
          .summary = "Rename or correct a typed column, or change its type",
          .options = {kQueueArgument,
                      {"NAME", Type::text, "The column, such as total or address.zip"},
                      {"--name", Type::text, "Its new name"},
                      {"--pointer", Type::text, "Its new JSON pointer"},
                      {"--type", Type::text,
                       "Its new type; if no column is nested or automatic, only a wider decimal"},
                      kTimeUnitOption},
          .examples = {"queenctl lake alter-column orders total --type 'decimal(18,2)'"},
          .run = edit_columns<alter_column>,
          .details = "With a new name and a new pointer, it is a new column."};
}

}  // namespace

std::vector<Command> lake_sink_commands() {
  return {
      {.name = "status",
       .summary = "Show the sink and its lag for each queue",
       .examples = {"queenctl lake status"},
       .run = show_sink,
       .details = "The status is 2 if the sink is not healthy, and 4 if there is none."},
      {.name = "windows",
       .summary = "List a queue's committed windows, the newest first",
       .options = {kQueueArgument,
                   Option{"-n,--limit", Type::integer, "The most rows", "?limit"}.within(1, 200),
                   Option{"--before", Type::integer, "Only windows with a lower number", "?before"}.within(
                       1)},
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
                  "manifests keep the lost ranges. A latest table that lacks messages is published again."},
      {.name = "columns",
       .summary = "List the typed columns of a queue's Parquet files",
       .options = {kQueueArgument,
                   {"--mode", Type::text,
                    "First set whether new fields get columns: auto, manual or default"}},
       .examples = {"queenctl lake columns orders", "queenctl lake columns orders --mode auto"},
       .run = show_columns},
      suggest_columns_command(),
      add_column_command(),
      alter_column_command(),
      {.name = "drop-column",
       .summary = "Remove a typed column",
       .options = {kQueueArgument, {"NAME", Type::text, "The column"}},
       .examples = {"queenctl lake drop-column orders total"},
       .run = edit_columns<drop_column>,
       .details =
           "Its values stay in the payloads. The field of an automatic column is ignored from then on."},
      {.name = "restore-column",
       .summary = "Give an ignored field an automatic column again",
       .options = {kQueueArgument, {"POINTER", Type::text, "The field, as `lake columns` lists it"}},
       .examples = {"queenctl lake restore-column orders /address/zip"},
       .run = edit_columns<restore_column>,
       .details = "The column returns with the next window that has the field."}};
}

}  // namespace queen::cli
