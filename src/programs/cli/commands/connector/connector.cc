// `queenctl connector`: PostgreSQL sources and sinks, and HTTP deliveries.
#include <fmt/format.h>

#include <set>

#include "base/quoting.h"
#include "cli/commands/connector/document.h"
#include "cli/commands/connector/report.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "machine/model/topic.h"

namespace queen::cli {
namespace {

constexpr std::string_view kConnectorPath = "/api/v1/connectors/{NAME}";
constexpr Option kConnectorArgument{"NAME", Type::text, "The connector"};
constexpr Option kDatabaseUrlArgument{"URL", Type::text,
                                      "postgres://user@host:5432/database, as the nodes reach it"};
constexpr Option kWaitForConnector{"--wait", Type::flag,
                                   "Return once a source has copied its tables, or a sink runs"};
constexpr Option kConnectorTimeout{"--timeout", Type::duration,
                                   "The longest wait. Without it, only an error ends the wait"};

// Prints `sentence` about the connector in `body`, after waiting for it if --wait was given.
Outcome report_started_connector(Invocation& in, const std::string& path, const std::string& body,
                                 const std::string& sentence) {
  if (!in.flag("wait")) {
    in.out().result(body, fmt::format("{}; `{}` shows how it is doing", sentence,
                                      queenctl_line("connector describe", {*in.text("NAME")})));
    return {};
  }

  const auto working = await_connector(in, path);
  if (!working) return {working.error().exit, fmt::format("{}, but {}", sentence, working.error().message)};
  in.out().result(*working, fmt::format("{}; it is {}", sentence, JsonView(*working)["status.phase"].text()));
  return {};
}

void note_dropped_tables(Output& out, JsonView before, JsonView after) {
  std::set<std::string> kept;
  for (const JsonView table : after["source.tables"].elements()) kept.insert(table["table"].text());

  for (const JsonView table : before["source.tables"].elements())
    if (const std::string name = table["table"].text(); !kept.contains(name))
      out.note(fmt::format("The source no longer follows {}.", name));
}

// A source whose outbox has not started is stored all the same, so the same command would now be refused.
Outcome failure_of_creation(Invocation& in, const std::string& path, bool was_new, Outcome failure) {
  if (!was_new || failure.exit == Exit::interrupted) return failure;

  const auto stored = in.send({.path = path, .retry = Retry::never});
  if (stored && stored->ok())
    failure.message += fmt::format("\nThe connector exists now. To wait for it, run `{}`",
                                   queenctl_line("connector wait", {*in.text("NAME")}));
  return failure;
}

Outcome create_connector(Invocation& in, const Expected<std::string>& document) {
  const std::string name = *in.text("NAME");
  const auto path = connector_path(name);
  if (!path) return path.error();
  if (!document) return document.error();

  // A PUT replaces the whole document, so a source would lose the tables that this command does not name.
  const auto stored = in.send({.path = *path});
  if (!stored) return stored.error();
  if (!stored->ok() && stored->status != 404) return failure_of(*stored);
  if (stored->ok() && !in.flag("replace"))
    return {Exit::user, fmt::format("the connector {} exists; --replace replaces all its settings", name)};

  if (in.flag("check") || in.flag("dry-run")) {
    const auto check = request_connector_check(in, *path, *document);
    if (!check) return check.error();
    const JsonView result(*check);
    if (in.flag("dry-run")) return print_connector_check(in.out(), result);
    if (!result["ok"].is_true())
      return {Exit::user, print_connector_check(in.out(), result).message + "; nothing was changed"};
    note_connector_advice(in.out(), result);
  }

  const auto body = in.call({.method = "PUT", .path = *path, .body = *document, .retry = Retry::idempotent});
  if (!body) return failure_of_creation(in, *path, !stored->ok(), body.error());

  if (stored->ok()) note_dropped_tables(in.out(), JsonView(stored->body), JsonView(*body));
  return report_started_connector(in, *path, *body, (stored->ok() ? "Replaced " : "Created ") + name);
}

Outcome list_connectors(Invocation& in) {
  const auto body = in.call({.path = "/api/v1/connectors"});
  if (!body) return body.error();

  print_connectors(in.out(), JsonView(*body));
  return {};
}

Outcome describe_connector(Invocation& in) {
  const auto path = connector_path(*in.text("NAME"));
  if (!path) return path.error();
  const auto body = in.call({.path = *path});
  if (!body) return body.error();

  print_connector(in.out(), JsonView(*body));
  return {};
}

Outcome check_connector(Invocation& in) {
  const auto path = connector_path(*in.text("NAME"));
  if (!path) return path.error();
  const auto document = in.has("file") ? connector_from_file(*in.text("file")) : in.call({.path = *path});
  if (!document) return document.error();

  const auto check = request_connector_check(in, *path, *document);
  return check ? print_connector_check(in.out(), JsonView(*check)) : check.error();
}

Outcome wait_for_connector(Invocation& in) {
  const auto path = connector_path(*in.text("NAME"));
  if (!path) return path.error();
  const auto body = await_connector(in, *path);
  if (!body) return body.error();

  in.out().result(*body, fmt::format("{} is {}", *in.text("NAME"), JsonView(*body)["status.phase"].text()));
  return {};
}

Outcome set_connector_enabled(Invocation& in, bool enabled) {
  const std::string name = *in.text("NAME");
  const auto path = connector_path(name);
  if (!path) return path.error();
  const auto stored = in.call({.path = *path});
  if (!stored) return stored.error();
  const JsonView connector(*stored);
  if (is_connector_enabled(connector) == enabled) {
    in.out().result(*stored, "Nothing to do");
    return Exit::nothing;
  }

  const auto body = in.call(
      {.method = "PUT", .path = *path, .body = with_enabled(connector, enabled), .retry = Retry::idempotent});
  if (!body) return body.error();
  if (enabled) return report_started_connector(in, *path, *body, "Enabled " + name);

  if (connector["kind"].text() == "source")
    in.out().note("warning: the database keeps all its WAL until the source is enabled or deleted");
  in.out().result(*body, "Disabled " + name);
  return {};
}

Outcome resync_connector(Invocation& in) {
  const auto path = connector_path(*in.text("NAME"));
  if (!path) return path.error();
  const auto table = in.text("table");
  if (table && in.flag("force"))
    return {Exit::user, "--force has no effect with --table, which leaves outboxes alone"};

  const auto body =
      fetch_json(in, {.method = "POST",
                      .path = in.flag("force") ? "/api/v1/connectors/{NAME}/resync?force=true"
                                               : "/api/v1/connectors/{NAME}/resync[?table={table}]",
                      .confirm = table ? "Copy the table {table} of source {NAME} again"
                                       : "Discard the position of source {NAME} and copy its tables again"});
  if (!body) return body.error();

  const std::string subject = (table ? *table + " in " : "") + *in.text("NAME");
  return report_started_connector(in, *path, *body, "Began a resync of " + subject);
}

Outcome acknowledge_connector(Invocation& in) {
  if (const auto path = connector_path(*in.text("NAME")); !path) return path.error();
  const auto body = fetch_json(in, {.method = "POST", .path = "/api/v1/connectors/{NAME}/acknowledge"});
  if (!body) return body.error();
  return print_acknowledged_alarms(in.out(), JsonView(*body));
}

Outcome delete_connector(Invocation& in) {
  const std::string name = *in.text("NAME");
  const auto path = connector_path(name);
  if (!path) return path.error();
  const bool keep_slot = in.flag("keep-slot");
  const auto body =
      fetch_json(in, {.method = "DELETE",
                      .path = keep_slot ? "/api/v1/connectors/{NAME}?dropSlot=false" : kConnectorPath,
                      .confirm = "Delete connector {NAME}"});
  if (!body) return body.error();

  if (JsonView(*body)["deleting"].is_true()) {
    if (Outcome gone = await_connector_deletion(in, *path); !gone.ok()) return gone;
  } else if (keep_slot) {
    in.out().note("warning: a slot keeps all WAL until it is dropped with pg_drop_replication_slot()");
  }
  in.out().result(fmt::format(R"({{"name":{},"deleted":true}})", json_string(name)), "Deleted " + name);
  return {};
}

std::vector<Option> with_creation_options(std::vector<Option> options) {
  options.insert(
      options.end(),
      {{"--check", Type::flag, "Check the database or endpoint first; --check=false skips that", "", "true"},
       {"--dry-run", Type::flag, "Only check it"},
       {"--replace", Type::flag, "Replace the settings of a connector that exists"},
       kWaitForConnector,
       kConnectorTimeout});
  return options;
}

std::vector<Option> with_connection_options(std::vector<Option> options) {
  options.insert(
      options.end(),
      {{"--password-file", Type::file, "Read the password from this file; - for stdin (PGPASSWORD)"},
       {"--ssl-mode", Type::text, "disable, prefer (the default), require or verify-full"},
       {"--ssl-root-cert", Type::file, "The CA certificates that the nodes trust for this database"},
       {"--allow-weak-password", Type::flag,
        "Send the password in clear or as MD5, also to an unverified server"}});
  return with_creation_options(std::move(options));
}

Command connector_source_command() {
  return {
      .name = "source",
      .summary = "Create a connector that pushes the changes of tables, or the rows of an outbox",
      .options = with_connection_options(
          {kConnectorArgument,
           kDatabaseUrlArgument,
           {"--table", Type::list, "TABLE or TABLE=QUEUE: push its rows, and then every change"},
           {"--outbox", Type::list, "TABLE or TABLE=QUEUE: push each inserted row as a plain message"},
           {"--queue", Type::text, "The queue of the tables that name none; by default the table's name"},
           Option{"--hash", Type::integer,
                  "Spread a table over this many partitions; the events of one row cannot then be erased"}
               .within(1, machine::kTopicPartitionsMax),
           {"--partition-by", Type::text, "key (the default), single, or columns separated by commas"},
           {"--snapshot", Type::text, "initial (the default) copies the existing rows; never does not"},
           {"--columns", Type::list, "Push only these columns of each --table, separated by commas"},
           {"--exclude", Type::list, "Leave out these columns of each --table, separated by commas"},
           {"--where", Type::text,
            "Push only the rows of each --table that meet this SQL condition on its key"},
           {"--repair", Type::flag, "--repair=false only raises an alarm if rows change without events"},
           {"--fill-unchanged", Type::flag,
            "--fill-unchanged=false leaves unchanged large values out of updates"},
           {"--outbox-partition", Type::text, "The outbox's column with the partition; by default partition"},
           {"--outbox-payload", Type::text, "Its column with the payload; by default payload"},
           {"--outbox-headers", Type::text, "Its column with an object of headers; by default headers"},
           {"--outbox-transaction-id", Type::text,
            "Its column with the transactionId; by default transaction_id"},
           {"--outbox-header-columns", Type::list,
            "Its columns that each become a header, separated by commas"},
           {"--outbox-queue", Type::text, "Its column that names the queue"},
           {"--outbox-queues", Type::list, "The queues that this column may name, separated by commas"}}),
      .examples =
          {"queenctl connector source shop postgres://queen@db/shop --table orders --hash 16 --wait",
           "queenctl connector source events postgres://queen@db/shop --outbox outbox=order-events",
           "queenctl connector source users postgres://queen@db/shop --table users --exclude password_hash"},
      .run = [](Invocation& in) { return create_connector(in, source_from_options(in)); },
      .details =
          "If the check finds problems, it prints each with the SQL that fixes it, and creates nothing.\n"
          "With an outbox, it succeeds only once that has started. For tables with different settings, use "
          "`connector create`."};
}

Command connector_sink_command() {
  return {
      .name = "sink",
      .summary = "Create a connector that writes the messages of a queue to a table",
      .options = with_connection_options(
          {kConnectorArgument,
           kDatabaseUrlArgument,
           {"--queue!", Type::text, "The queue to read"},
           {"--where", Type::text, "Write only the messages that match these conditions; not for cdc"},
           {"--table", Type::text, "The table to write, which must exist"},
           {"--mode", Type::text, "append (the default), upsert, or cdc for the events of a source"},
           {"--key", Type::text,
            "The columns that identify a row, separated by commas; by default the primary key"},
           {"--statement", Type::text, "Instead of --table and --mode: SQL to run for each message"},
           {"--param", Type::list, "The value of $1, $2 and so on, such as $.total or @partition"},
           Option{"--workers", Type::integer, "How many connections write at once"}.within(1, 16),
           {"--sweep", Type::flag, "For cdc: --sweep=false keeps the rows that a repair no longer finds"}}),
      .examples = {"queenctl connector sink copy postgres://queen@db/reports --queue orders --table "
                   "orders --mode cdc"},
      .run = [](Invocation& in) { return create_connector(in, sink_from_options(in)); },
      .details =
          "If the check finds problems, it prints each with the SQL that fixes it, and creates nothing."};
}

Command connector_http_command() {
  return {
      .name = "http",
      .summary = "Create a connector that POSTs the messages of a queue to a URL",
      .options = with_creation_options(
          {kConnectorArgument,
           {"URL", Type::text, "The endpoint, as the nodes reach it"},
           {"--queue!", Type::text, "The queue to read"},
           {"--where", Type::text, "Deliver only the messages that match these conditions"},
           {"--from-mode", Type::text, "Where it starts: all (the default) or new"},
           {"--secret-file", Type::file,
            "The secret that signs the requests, or two during a rotation; - for stdin"},
           {"--headers-file", Type::file, "Headers for each request, as lines of `Name: value`"},
           {"--ca-cert", Type::file, "The CA certificates that the nodes trust for this endpoint"},
           Option{"--batch", Type::integer, "Send lists of up to this many messages of one partition"}.within(
               1, 1000),
           Option{"--concurrency", Type::integer, "The most requests at a time; 8 if absent"}.within(1,
                                                                                                     256)}),
      .examples =
          {R"(queenctl connector http paid https://example.com/hook --queue orders --where "data.status = 'paid'" --secret-file hook.secret)"},
      .run = [](Invocation& in) { return create_connector(in, http_from_options(in)); },
      .details =
          "The check sends one request with the header queen-probe. If that is not accepted, nothing is "
          "created."};
}

Command connector_create_command() {
  return {
      .name = "create",
      .summary = "Create a connector from a file, which can have every setting",
      .options = with_creation_options(
          {kConnectorArgument, {"-f,--file!", Type::file, "Its document as YAML or JSON; - for stdin"}}),
      .examples = {"queenctl connector create shop --file shop.yaml --wait"},
      .run = [](Invocation& in) { return create_connector(in, connector_from_file(*in.text("file"))); },
      .details = "The file is a Connector of `queenctl apply`, or what `connector describe -o yaml` prints."};
}

Command connector_list_command() {
  return {
      .name = "list",
      .summary = "List the connectors with their phase, the lag of their slot, their error and their alarms",
      .examples = {"queenctl connector list"},
      .run = list_connectors};
}

Command connector_delete_command() {
  return {
      .name = "delete",
      .summary = "Delete a connector, and a source's slot and managed publication",
      .options = {kConnectorArgument,
                  {"--keep-slot", Type::flag, "Leave the database as it is, for example because it is gone"},
                  {"--timeout", Type::duration, "The longest wait until the slot is dropped", "", "30s"},
                  kYesOption},
      .examples = {"queenctl connector delete shop --yes"},
      .run = delete_connector,
      .details = "Queues, messages and tables stay."};
}

}  // namespace

Group connector_commands() {
  return {
      .name = "connector",
      .summary = "Move data between PostgreSQL and queues, or deliver messages over HTTP",
      .commands = {
          connector_source_command(),
          connector_sink_command(),
          connector_http_command(),
          connector_create_command(),
          connector_list_command(),
          {.name = "describe",
           .summary = "Show a connector with the progress of its copy, its error with the remedy, its alarms "
                      "and advice",
           .options = {kConnectorArgument},
           .examples = {"queenctl connector describe shop"},
           .run = describe_connector},
          {.name = "check",
           .summary = "Name each setting or privilege that the database lacks, with the SQL that fixes it; "
                      "or probe an endpoint",
           .options = {kConnectorArgument,
                       {"-f,--file", Type::file,
                        "Check this document instead of the stored one; - for stdin"}},
           .examples = {"queenctl connector check shop"},
           .run = check_connector,
           .details = "The status is 1 if there is a problem."},
          {.name = "wait",
           .summary = "Wait until a source has copied its tables, or a sink runs",
           .options = {kConnectorArgument, kConnectorTimeout},
           .examples = {"queenctl connector wait shop --timeout 10m"},
           .run = wait_for_connector,
           .details =
               "The status is 2 if the time is over or, without --timeout, if the connector has an error."},
          {.name = "disable",
           .summary = "Stop a connector and keep its position",
           .options = {kConnectorArgument},
           .examples = {"queenctl connector disable shop"},
           .run = [](Invocation& in) { return set_connector_enabled(in, false); },
           .details = "The slot of a disabled source keeps all WAL, which fills the disk of the database."},
          {.name = "enable",
           .summary = "Continue a disabled connector from its position",
           .options = {kConnectorArgument, kWaitForConnector, kConnectorTimeout},
           .examples = {"queenctl connector enable shop --wait"},
           .run = [](Invocation& in) { return set_connector_enabled(in, true); }},
          {.name = "resync",
           .summary = "Copy the tables of a source again, with a new slot, or only one of them",
           .options = {kConnectorArgument,
                       {"--table", Type::text, "Only copy this table again, and keep the slot"},
                       {"--force", Type::flag, "Even if messages of an outbox are lost or repeated"},
                       kWaitForConnector,
                       kConnectorTimeout,
                       kYesOption},
           .examples = {"queenctl connector resync shop --yes --wait",
                        "queenctl connector resync shop --table orders --yes"},
           .run = resync_connector,
           .details = "Every row is pushed again. A marker then tells sinks and consumers that the other "
                      "rows are gone."},
          {.name = "acknowledge",
           .summary = "Print the alarms of a connector, and remove them from its status",
           .options = {kConnectorArgument},
           .examples = {"queenctl connector acknowledge copy"},
           .run = acknowledge_connector,
           .details = "The status is 4 if there is none."},
          connector_delete_command()}};
}

}  // namespace queen::cli
