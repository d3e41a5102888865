#include "cli/commands/connector/report.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/clock.h"
#include "base/quoting.h"
#include "base/time_units.h"
#include "cli/commands/connector/document.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/progress.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kConnectorPollMs = 100;

// Paces a loop that polls, and ends it after --timeout.
class ConnectorPoll {
 public:
  explicit ConnectorPoll(const Invocation& in) : timeout_ms_(in.integer("timeout")) {}

  // Returns false if the time is over.
  bool pause() {
    if (timeout_ms_ && (clock_.mono_us() - start_us_) / kMsUs >= *timeout_ms_) return false;
    return sleep_ms(kConnectorPollMs);
  }

 private:
  const std::optional<std::int64_t> timeout_ms_;
  SystemClock clock_;
  const std::int64_t start_us_ = clock_.mono_us();
};

std::string connector_error_text(JsonView error) {
  return fmt::format("{}: {}", error["code"].text(), error["message"].text());
}

std::string copy_progress_text(JsonView copy) {
  const JsonView estimate = copy["rowsEstimate"];
  const std::string total = estimate.is_null() ? "" : fmt::format(" of about {}", estimate.integer());
  return fmt::format("{}{} rows; {} of {} tables done, now {}", copy["rows"].integer(), total,
                     copy["tablesDone"].integer(), copy["tables"].integer(), copy["table"].text());
}

std::string joined_names(JsonView list) {
  std::vector<std::string> names;
  for (const JsonView name : list.elements()) names.push_back(name.text());
  return fmt::to_string(fmt::join(names, ", "));
}

std::string table_selection_text(JsonView table) {
  std::string text;
  if (!table["columns"].is_null()) text += "; only " + joined_names(table["columns"]);
  if (!table["exclude"].is_null()) text += "; without " + joined_names(table["exclude"]);
  if (!table["where"].is_null()) text += "; where " + table["where"].text();
  return text;
}

std::string table_layout_text(JsonView table) {
  if (const JsonView column = table["outbox.queue"]; !column.is_null())
    return fmt::format("outbox whose column {} may name {}", column.text(),
                       joined_names(table["outbox.queues"]));
  if (!table["outbox"].is_nothing()) return "outbox";
  if (const JsonView hash = table["partitionBy.hash"]; !hash.is_null())
    return fmt::format("{} hashed partitions", hash.integer());
  return "partitioned by " + table["partitionBy"].text();
}

void add_source_facts(JsonObject& facts, JsonView source, JsonView status) {
  for (const JsonView table : source["tables"].elements())
    facts.text("Table", fmt::format("{} -> queue {}, {}{}", table["table"].text(), table["queue"].text(),
                                    table_layout_text(table), table_selection_text(table)));
  if (!status["snapshot"].is_null()) facts.text("Copy", copy_progress_text(status["snapshot"]));
  if (const JsonView reason = status["snapshot.reason"]; !reason.is_null())
    facts.text("Reason", reason.text());
  if (!status["checkedAt"].is_null()) facts.text("Tables checked", status["checkedAt"].text());

  facts.text("Slot", source["slot"].text());
  if (const JsonView lag = status["slotLagBytes"]; !lag.is_null()) {
    const bool bounded = status["slotBounded"].is_true();
    facts.text("Slot lag",
               human_bytes(lag.number()) +
                   (bounded ? "" : ", without a limit; set max_slot_wal_keep_size in PostgreSQL"));
  }
  facts.text("Position", status["pointerLsn"].text());
}

void add_sink_facts(JsonObject& facts, JsonView sink) {
  facts.text("Queue", fmt::format("{}, as group {}", sink["queue"].text(), sink["consumerGroup"].text()));
  if (!sink["where"].is_null()) facts.text("Where", sink["where"].json());
  if (sink["mode"].is_null()) return;

  facts.text("Mode", sink["mode"].text());
  if (sink["mode"].text() == "sql") {
    facts.text("Statement", sink["statement"].text());
  } else {
    facts.text("Table", sink["table"].text());
  }
}

void add_endpoint_facts(JsonObject& facts, JsonView endpoint) {
  facts.text("Endpoint", endpoint["url"].text()).add("Signing secrets", endpoint["secretsSet"].integer());
  if (!endpoint["headerNames"].is_nothing()) facts.text("Headers", joined_names(endpoint["headerNames"]));
}

// A count that is usually 0 is left out while it is.
void add_connector_counts(JsonObject& facts, JsonView status) {
  facts.add("Messages", status["messages"].integer());
  for (const auto& [label, field] : {std::pair{"Rejected outbox rows", "rejected"},
                                     {"Skipped TRUNCATEs", "truncatesSkipped"},
                                     {"Repairs", "repairs"},
                                     {"Swept rows", "swept"},
                                     {"Already applied", "skipped"},
                                     {"Failed requests", "failedRequests"},
                                     {"Dead letters", "deadLetters"},
                                     {"Held partitions", "held"},
                                     {"Missed", "missed"}})
    if (status[field].integer() > 0) facts.add(label, status[field].integer());
}

void print_connector_problem(Output& out, JsonView problem) {
  out.colored(problem["code"].text() + ": ", Color::red);
  out.lines(problem["message"].text());
}

void print_connector_alarm(Output& out, JsonView alarm) {
  out.colored(fmt::format("Alarm {} at {}: ", alarm["code"].text(), alarm["at"].text()), Color::red);
  out.lines(alarm["message"].text());
}

// Prints what an operator should act on.
void print_connector_findings(Output& out, const std::string& name, JsonView status) {
  if (!status["error"].is_null()) {
    out.line("");
    print_connector_problem(out, status["error"]);
  }

  if (!status["alarms"].is_nothing()) {
    out.line("");
    for (const JsonView alarm : status["alarms"].elements()) print_connector_alarm(out, alarm);
    out.line(fmt::format("Alarms stay until you run `{}`", queenctl_line("connector acknowledge", {name})));
  }

  if (!status["advice"].is_nothing()) out.line("");
  for (const JsonView advice : status["advice"].elements()) {
    out.colored("Advice: ", Color::yellow);
    out.lines(advice.text());
  }
}

void show_copy_progress(Progress& progress, JsonView copy) {
  const auto rows = static_cast<std::uint64_t>(copy["rows"].integer());
  progress.update(rows, static_cast<std::uint64_t>(copy["rowsEstimate"].integer()));
}

Outcome unfinished_wait(const std::string& name, JsonView status) {
  if (!status["error"].is_null())
    return {Exit::server, fmt::format("{} has stopped with {}", name, connector_error_text(status["error"]))};
  return {Exit::server,
          fmt::format("{} is still in the phase {} after --timeout", name, status["phase"].text())};
}

}  // namespace

void print_connectors(Output& out, JsonView list) {
  if (out.format() != Format::table) {
    out.document(list.json(), {.rows = "connectors"});
    return;
  }

  std::vector<std::string> rows;
  for (const JsonView connector : list["connectors"].elements()) {
    const JsonView status = connector["status"];
    JsonObject row;
    row.raw("name", connector["name"].json())
        .raw("kind", connector["kind"].json())
        .raw("status", status.json());
    row.add("alarms", std::ssize(status["alarms"].elements()))
        .add("advice", std::ssize(status["advice"].elements()));
    rows.push_back(row.str());
  }
  out.document(json_array(rows), {"",
                                  {{"NAME", "name"},
                                   {"KIND", "kind"},
                                   {"PHASE", "status.phase"},
                                   {"SLOT-LAG", "status.slotLagBytes", Unit::bytes},
                                   {"MESSAGES", "status.messages"},
                                   {"ERROR", "status.error.code"},
                                   {"REPAIRS", "status.repairs"},
                                   {"ALARMS", "alarms"},
                                   {"ADVICE", "advice"}}});
}

void print_connector(Output& out, JsonView connector) {
  if (out.format() != Format::table) {
    out.document(connector.json());
    return;
  }

  const JsonView status = connector["status"], connection = connector["connection"];
  const std::string since = status["since"].is_null() ? "" : " since " + status["since"].text();
  JsonObject facts;
  facts.text("Name", connector["name"].text()).text("Kind", connector["kind"].text());
  facts.text("Phase", connector["deleting"].is_true() ? "being deleted" : status["phase"].text() + since);
  if (connection.is_null())
    add_endpoint_facts(facts, connector["endpoint"]);
  else
    facts.text("Database",
               fmt::format("{} at {}:{}, as {}", connection["database"].text(), connection["host"].text(),
                           connection["port"].text(), connection["user"].text()));

  if (connector["kind"].text() == "source") {
    add_source_facts(facts, connector["source"], status);
  } else {
    add_sink_facts(facts, connector["sink"]);
  }
  add_connector_counts(facts, status);
  out.document(facts.str());
  print_connector_findings(out, connector["name"].text(), status);
}

Expected<std::string> request_connector_check(Invocation& in, const std::string& path, std::string document) {
  return in.call({.method = "POST", .path = path + "/check", .body = std::move(document)});
}

void note_connector_advice(Output& out, JsonView check) {
  for (const JsonView advice : check["advice"].elements()) out.note("advice: " + advice.text());
}

Outcome print_connector_check(Output& out, JsonView check) {
  if (out.format() == Format::table) note_connector_advice(out, check);
  if (check["ok"].is_true()) {
    out.result(check.json(), "The check found no problem");
    return {};
  }

  const auto problems = check["problems"].elements();
  if (out.format() == Format::table) {
    for (const JsonView problem : problems) print_connector_problem(out, problem);
  } else {
    out.document(check.json(), {.rows = "problems"});
  }
  return {Exit::user,
          fmt::format("the check found {} problem{}", problems.size(), problems.size() == 1 ? "" : "s")};
}

Outcome print_acknowledged_alarms(Output& out, JsonView response) {
  const auto alarms = response["acknowledged"].elements();
  if (alarms.empty()) {
    out.result(response.json(), "Nothing to do");
    return Exit::nothing;
  }

  if (out.format() == Format::table)
    for (const JsonView alarm : alarms) print_connector_alarm(out, alarm);
  out.result(response.json(),
             fmt::format("Acknowledged {} alarm{}", alarms.size(), alarms.size() == 1 ? "" : "s"));
  return {};
}

Expected<std::string> await_connector(Invocation& in, const std::string& path) {
  ConnectorPoll poll(in);
  Progress progress(in.out(), "Rows copied", Unit::none);
  while (true) {
    auto body = in.call({.path = path});
    if (!body) return body;
    const JsonView connector(*body), status = connector["status"], copy = status["snapshot"];
    const std::string name = connector["name"].text(), phase = status["phase"].text();

    if (connector["deleting"].is_true()) return Outcome(Exit::user, name + " is being deleted");
    if (!is_connector_enabled(connector))
      return Outcome(Exit::user, fmt::format("{} is disabled; run `{}`", name,
                                             queenctl_line("connector enable", {name})));
    if (phase == "running" || (phase == "streaming" && copy.is_null())) return body;

    // A connector keeps trying, so a caller who has set a limit waits through errors. The code `broker` also
    // stands for a change of the leader, which needs nobody's help.
    const bool gives_up = phase == "error" && !in.has("timeout") && status["error.code"].text() != "broker";
    if (!copy.is_null()) show_copy_progress(progress, copy);
    if (gives_up || !poll.pause()) return unfinished_wait(name, status);
  }
}

Outcome await_connector_deletion(Invocation& in, const std::string& path) {
  ConnectorPoll poll(in);
  while (true) {
    const auto response = in.send({.path = path});
    if (!response) return response.error();
    if (response->status == 404) return {};
    if (!response->ok()) return failure_of(*response);
    if (poll.pause()) continue;

    const JsonView error = JsonView(response->body)["status.error"];
    return {
        Exit::server,
        fmt::format("the slot is not dropped yet{}. The node keeps trying. If the database is gone for good, "
                    "repeat this with --keep-slot",
                    error.is_null() ? "" : " (" + connector_error_text(error) + ")")};
  }
}

}  // namespace queen::cli
