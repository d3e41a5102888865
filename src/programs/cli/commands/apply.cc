// `queenctl apply`: makes queues, consumer groups, schedules and connectors match YAML manifests.
#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <ranges>
#include <set>

#include "cli/commands/configure.h"
#include "cli/commands/connector/document.h"
#include "cli/commands/connector/report.h"
#include "cli/commands/groups.h"
#include "cli/commands/timer.h"
#include "cli/framework/api_call.h"
#include "cli/framework/input.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/user_json.h"
#include "cli/framework/yaml.h"
#include "cli/lake/latest.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// What a manifest needs. There is no request if the server already matches it.
struct Change {
  std::string_view action;
  std::string detail = {};
  std::vector<Request> requests = {};
  // Turns on the latest table of a source, which a later manifest may create.
  std::optional<Request> after_connectors = {};

  bool is_needed() const { return !requests.empty() || after_connectors; }
};

// Returns the field `key` of the route for a Queue's field `latest`, or an empty string for `off`.
Result<std::string> latest_key_of(JsonView latest) {
  if (latest.text() == "off" || latest.json() == "false") return std::string();

  std::vector<std::string> parts;
  for (const JsonView part : latest.elements()) parts.push_back(part.text());
  if (parts.empty()) parts.push_back(latest.text());
  auto key = latest_key_json(parts);
  if (!key) return Error{Errc::invalid, "latest must be off or a key; " + key.error().what};
  return key;
}

Status check_options(std::string_view field, JsonView options, const std::vector<Option>& known) {
  if (!options.is_null() && options.kind() != JsonKind::object)
    return Error{Errc::invalid, fmt::format("{} must be a map", field)};
  std::vector<std::string_view> names;
  for (const Option& option : known) {
    const std::string_view name = names.emplace_back(option.field.substr(option.field.find('.') + 1));
    const auto [kind, expected] =
        option.type == Type::text   ? std::pair(JsonKind::string, "a string")
        : option.type == Type::flag ? std::pair(JsonKind::boolean, "true or false in lower case")
        : option.type == Type::rate ? std::pair(JsonKind::object, "a map of messages, seconds and burst")
                                    : std::pair(JsonKind::number, "a number");
    const JsonView value = options[name];
    if (!value.is_null() && value.kind() != kind)
      return Error{Errc::invalid, fmt::format("{} must be {}, not {}", name, expected, value.json())};
    if (Status parts = check_field_names(value, {"messages", "seconds", "burst"}); !parts) return parts;
  }
  return check_field_names(options, names);
}

Status check_manifest(JsonView manifest) {
  if (manifest.kind() != JsonKind::object)
    return Error{Errc::invalid, "must be a map with kind and name; put a line with --- between manifests"};
  constexpr std::array<std::string_view, 5> kRequired{"kind", "name", "queue", "from", "limits"};
  if (Status spelled = check_spellings(manifest, kRequired); !spelled) return spelled;

  const std::string kind = manifest["kind"].text(), from = manifest["from"].text();
  if (kind != "Queue" && kind != "ConsumerGroup" && kind != "Schedule" && kind != "Connector")
    return Error{Errc::invalid,
                 fmt::format("kind must be Queue, ConsumerGroup, Schedule or Connector, not {}",
                             manifest["kind"].json())};
  for (const std::string_view field : {"name", "queue"})
    if (manifest[field].kind() == JsonKind::array || manifest[field].kind() == JsonKind::object)
      return Error{Errc::invalid, fmt::format("{} must be a string", field)};
  if (manifest["name"].text().empty()) return Error{Errc::invalid, "name is missing"};

  // A template with an unset variable gives this, and the connector would then get every message.
  for (const auto& [name, value] : manifest["sink"].fields())
    if (name == "where" && value.is_null())
      return Error{Errc::invalid, "sink.where is empty; leave it out to deliver every message"};

  if (kind == "Connector")
    return check_field_names(
        manifest, {"kind", "name", "enabled", "engine", "connection", "endpoint", "source", "sink"});

  if (kind == "Queue") {
    for (const auto& [name, value] : manifest["options"].fields())
      if (value.is_null()) return Error{Errc::invalid, name + " has no value"};
    if (!manifest["latest"].is_null())
      if (const auto key = latest_key_of(manifest["latest"]); !key) return key.error();
    Status known = check_field_names(manifest, {"kind", "name", "options", "latest"});
    return known ? check_options("options", manifest["options"], queue_options()) : known;
  }

  if (manifest["queue"].text().empty()) return Error{Errc::invalid, "queue is missing"};
  if (kind == "Schedule") {
    const auto operation = schedule_from_manifest(manifest);
    return operation ? Status() : Status(operation.error());
  }

  if (from != "beginning" && from != "now" && (!from.empty() || manifest["limits"].is_null()))
    return Error{Errc::invalid, "from must be beginning or now"};
  Status known = check_field_names(manifest, {"kind", "name", "queue", "from", "limits"});
  return known ? check_options("limits", manifest["limits"], group_options()) : known;
}

// A rate limit has several spellings. A queue reports one that is off as null.
bool has_value(JsonView current, JsonView wanted) {
  if (wanted.kind() != JsonKind::object) return current.text() == wanted.text();
  const auto parts = [](JsonView rate) {
    if (rate["messages"].integer() == 0) return std::array<std::int64_t, 3>{};
    return std::array<std::int64_t, 3>{rate["messages"].integer(),
                                       std::lround(rate["seconds"].number() * 1000),
                                       rate["burst"].is_null() ? 1 : rate["burst"].integer()};
  };
  return !wanted["messages"].is_null() && parts(current) == parts(wanted);
}

// Returns an empty string for 404.
Expected<std::string> get_if_exists(Invocation& in, std::string path) {
  auto response = in.send({.path = std::move(path)});
  if (!response) return response.error();
  if (response->status == 404) return std::string();
  if (!response->ok()) return failure_of(*response);
  return std::move(response->body);
}

Expected<Change> plan_queue_options(Invocation& in, JsonView manifest) {
  const std::string name = manifest["name"].text();
  const auto body = get_if_exists(in, "/api/v1/resources/queues/" + percent_encode_name(name));
  if (!body) return body.error();
  const JsonView queue(*body);
  std::vector<std::string> differences;
  for (const auto& [option, wanted] : manifest["options"].fields()) {
    const JsonView current =
        option == "namespace" || option == "task" ? queue[option] : queue["options"][option];
    if (body->empty()) {
      differences.push_back(fmt::format("{}: {}", option, wanted.json()));
    } else if (!has_value(current, wanted)) {
      differences.push_back(fmt::format("{}: {} -> {}", option, current.json(), wanted.json()));
    }
  }
  if (!body->empty() && differences.empty()) return Change{"unchanged"};
  Request request{.method = "POST", .path = "/api/v1/configure", .retry = Retry::idempotent};
  add_field(request.body, "queue", json_string(name));
  if (!manifest["options"].is_null()) add_field(request.body, "options", manifest["options"].json());
  return Change{body->empty() ? "create" : "update", fmt::to_string(fmt::join(differences, ", ")), {request}};
}

// Returns the present key in the form of latest_key_of(), or nullopt if the table is neither on nor turned
// off.
Expected<std::optional<std::string>> present_latest_key(Invocation& in, const std::string& path) {
  const auto table = get_if_exists(in, path);
  if (!table) return table.error();
  if (!table->empty()) {
    auto key = latest_key_of(JsonView(*table)["key"]);
    if (!key) return key.error();
    return std::optional(*std::move(key));
  }

  const auto trial = in.send({.method = "DELETE", .path = path + "?dryRun=true", .retry = Retry::idempotent});
  if (!trial) return trial.error();
  const bool is_off = trial->ok() && !JsonView(trial->body)["changed"].is_true();
  return is_off ? std::optional(std::string()) : std::nullopt;
}

Expected<Change> plan_queue(Invocation& in, JsonView manifest) {
  auto change = plan_queue_options(in, manifest);
  if (!change || manifest["latest"].is_null()) return change;

  const std::string path = "/api/v1/lake/queues/" + percent_encode_name(manifest["name"].text()) + "/latest";
  const std::string wanted = latest_key_of(manifest["latest"]).value();
  const auto present = present_latest_key(in, path);
  if (!present) return present.error();
  if (*present == wanted) return change;

  const auto shown = [](const std::string& key) { return key.empty() ? "off" : key; };
  if (!change->is_needed()) change->action = "update";
  change->detail += fmt::format("{}latest: {}{}", change->detail.empty() ? "" : ", ",
                                *present ? shown(**present) + " -> " : "", shown(wanted));

  Request request{.method = wanted.empty() ? "DELETE" : "PUT", .path = path, .retry = Retry::idempotent};
  if (!wanted.empty()) add_field(request.body, "key", wanted);
  if (wanted == json_string("source"))
    change->after_connectors = std::move(request);
  else
    change->requests.push_back(std::move(request));
  return change;
}

// The route refuses the key until the source has first checked its table.
Outcome send_once_source_runs(Invocation& in, const Request& request, bool may_be_starting) {
  constexpr int kSourceWaitsMax = 60, kSourceWaitMs = 500;
  for (int waits = 0;; ++waits) {
    const auto response = in.send(request);
    if (!response) return response.error();
    if (response->ok()) return {};
    if (response->status != 409 || !may_be_starting || waits == kSourceWaitsMax) return failure_of(*response);
    if (!sleep_ms(kSourceWaitMs)) return Exit::interrupted;
  }
}

Expected<std::int64_t> end_of_default_partition(Invocation& in, const std::string& queue) {
  const auto body =
      in.call({.method = "POST",
               .path = "/api/v1/fetch/offsets",
               .body = fmt::format(R"({{"entries":[{{"queue":{},"timestamp":0}}]}})", json_string(queue)),
               .retry = Retry::idempotent});
  if (!body) return body.error();
  const auto entries = JsonView(*body)["entries"].elements();
  return entries.empty() ? 0 : entries[0]["highWatermark"].integer();
}

Expected<Change> plan_group_limits(Invocation& in, JsonView manifest) {
  if (manifest["limits"].is_null()) return Change{"unchanged"};
  const std::string name = manifest["name"].text(), queue = percent_encode_name(manifest["queue"].text());
  const auto body = get_if_exists(in, "/api/v1/resources/queues/" + queue + "/limits");
  if (!body) return body.error();
  JsonView own;
  for (const JsonView group : JsonView(*body)["groups"].elements())
    if (group["consumerGroup"].text() == name) own = group;
  std::vector<std::string> differences;
  for (const auto& [option, wanted] : manifest["limits"].fields())
    if (own[option].is_null() != wanted.is_null() || !has_value(own[option], wanted))
      differences.push_back(fmt::format("{}: {} -> {}", option, own[option].json(), wanted.json()));
  if (differences.empty()) return Change{"unchanged"};
  return Change{
      "update",
      fmt::to_string(fmt::join(differences, ", ")),
      {{.method = "POST",
        .path = fmt::format("/api/v1/consumer-groups/{}/queues/{}/limits", percent_encode_name(name), queue),
        .body = std::string(manifest["limits"].json()),
        .retry = Retry::idempotent}}};
}

// Only a pop or a position registers a group, and a pop would take a message.
Expected<Change> plan_group(Invocation& in, JsonView manifest) {
  const std::string name = manifest["name"].text(), queue = manifest["queue"].text();
  auto change = plan_group_limits(in, manifest);
  if (!change || manifest["from"].is_null()) return change;
  const auto body = get_if_exists(in, "/api/v1/consumer-groups/" + percent_encode_name(name));
  if (!body) return body.error();
  for (const auto& [existing, cursors] : JsonView(*body).fields())
    if (existing == queue) return change;
  const bool from_now = manifest["from"].text() == "now";
  const auto offset = from_now ? end_of_default_partition(in, queue) : Expected<std::int64_t>(0);
  if (!offset) return offset.error();
  JsonObject position;
  position.text("queue", queue).text("consumerGroup", name).add("offset", *offset);
  position.text("subscriptionMode", from_now ? "new" : "all");
  change->action = "create";
  change->detail = fmt::format("on {} from {}{}{}", queue, manifest["from"].text(),
                               change->detail.empty() ? "" : ", ", change->detail);
  change->requests.push_back(
      {.method = "POST", .path = "/api/v1/transaction", .body = R"({"positions":[)" + position.str() + "]}"});
  return change;
}

// A database that is not ready does not stop `apply`: it may be set up by a later step of the same
// deployment, and the connector keeps trying. Only the PUT of an outbox then fails, since its rows could be
// lost.
Outcome warn_of_database_problems(Invocation& in, const std::string& name, const Request& put) {
  const auto check = request_connector_check(in, put.path, put.body);
  if (!check) return check.error();
  for (const JsonView problem : JsonView(*check)["problems"].elements())
    in.out().note(fmt::format("warning: Connector {}: {}", name, problem["message"].text()));
  note_connector_advice(in.out(), JsonView(*check));
  return {};
}

Expected<Change> plan_connector(Invocation& in, JsonView manifest) {
  const std::string name = manifest["name"].text();
  const auto path = connector_path(name);
  if (!path) return path.error();
  const auto body = get_if_exists(in, *path);
  if (!body) return body.error();
  const JsonView stored(*body);

  // An operator or a restore may have disabled the connector. Only a manifest that says so undoes that.
  Request put{.method = "PUT",
              .path = *path,
              .body = std::string(manifest["document"].json()),
              .retry = Retry::idempotent};
  if (!body->empty() && manifest["document.enabled"].is_null())
    put.body = with_enabled(manifest["document"], is_connector_enabled(stored));

  // Only the node can fill in the defaults and compare the password.
  Request trial = put;
  trial.path += "?dryRun=true";
  const auto completed = in.call(trial);
  if (!completed) return completed.error();
  const JsonView wanted(*completed);
  const auto differences = connector_differences(stored, wanted);
  if (!body->empty() && differences.empty()) {
    // An earlier run may have stored it, and failed because its outbox did not start. The PUT waits for that.
    if (may_await_outbox(stored) && !in.flag("dry-run"))
      if (const auto started = in.call(put); !started) return started.error();
    return Change{"unchanged"};
  }

  // Even a PUT that disables it would let this copy of the broker drop the slot of the original.
  if (is_connector_restored(stored) && !wanted["enabled"].is_true())
    return Outcome(Exit::user,
                   "it is from a restored backup. If this broker has replaced the original, first run "
                   "`queenctl connector enable`, or set `enabled: true`");

  if (wanted["enabled"].is_true())
    if (Outcome checked = warn_of_database_problems(in, name, put); !checked.ok()) return checked;
  if (body->empty()) return Change{.action = "create", .detail = wanted["kind"].text(), .requests = {put}};
  return Change{
      .action = "update", .detail = fmt::to_string(fmt::join(differences, ", ")), .requests = {put}};
}

Expected<Change> plan_schedule(Invocation& in, JsonView manifest) {
  const std::string operation = schedule_from_manifest(manifest).value();
  const auto body =
      in.call({.path = fmt::format("/api/v1/timers/{}/{}", percent_encode_name(manifest["queue"].text()),
                                   percent_encode_name(manifest["name"].text()))});
  if (!body) return body.error();

  const Request set{.method = "POST",
                    .path = "/api/v1/timers",
                    .body = json_array({operation}),
                    .retry = Retry::idempotent};
  const JsonView pending(*body);
  if (!pending["found"].is_true()) return Change{"create", "on " + manifest["queue"].text(), {set}};

  const auto differences = schedule_differences(pending, JsonView(operation));
  if (differences.empty()) return Change{"unchanged"};
  return Change{"update", fmt::to_string(fmt::join(differences, ", ")), {set}};
}

Expected<Change> plan_manifest(Invocation& in, JsonView manifest) {
  const std::string kind = manifest["kind"].text();
  if (kind == "Schedule") return plan_schedule(in, manifest);
  if (kind == "Connector") return plan_connector(in, manifest);
  return kind == "Queue" ? plan_queue(in, manifest) : plan_group(in, manifest);
}

Expected<Change> apply_manifest(Invocation& in, JsonView manifest) {
  auto change = plan_manifest(in, manifest);
  if (change && !change->requests.empty() && manifest["kind"].text() == "Queue")
    if (Outcome confirmed = confirm_retention(in, manifest["name"].text(), manifest["options"]);
        !confirmed.ok())
      return confirmed;
  if (!change || in.flag("dry-run")) return change;

  for (const Request& request : change->requests) {
    const auto body = in.call(request);
    if (!body) return body.error();
    const JsonView response(*body);
    for (const JsonView warning : response["warnings"].elements())
      in.out().note("warning: " + warning.text());
    if (response["success"].json() == "false") return Outcome(Exit::user, response["error"].text());
  }
  return change;
}

// Checks a manifest. A Connector gets the field `document`, which has its password, so that a missing
// password is found before anything is changed.
Outcome prepare_manifest(std::string& json) {
  const JsonView manifest(json);
  if (const Status valid = check_manifest(manifest); !valid) return valid.error();
  if (manifest["kind"].text() != "Connector") return {};

  const auto document = connector_from_manifest(manifest);
  if (!document) return document.error();
  add_field(json, "document", *document);
  return {};
}

Expected<std::vector<std::string>> read_manifests(const std::string& path) {
  const auto text = LineReader(path).rest();
  if (!text) return text.error();
  auto manifests = yaml_to_json(*text);
  if (!manifests) return Outcome(Exit::user, path + ": " + manifests.error().what);
  for (std::size_t i = 0; i < manifests->size(); ++i)
    if (const Outcome valid = prepare_manifest((*manifests)[i]); !valid.ok())
      return Outcome(Exit::user, fmt::format("{}: document {}: {}", path, i + 1, valid.message));

  std::set<std::pair<std::string, std::string>> schedules;
  for (const JsonView manifest :
       *manifests | std::views::transform([](const std::string& json) { return JsonView(json); }))
    if (manifest["kind"].text() == "Schedule" &&
        !schedules.emplace(manifest["queue"].text(), manifest["name"].text()).second)
      return Outcome(Exit::user,
                     fmt::format("{}: the Schedule {} is there twice", path, manifest["name"].json()));

  // A group needs its queue, and a source should find its queue configured.
  std::ranges::stable_partition(
      *manifests, [](const std::string& json) { return JsonView(json)["kind"].text() == "Queue"; });
  return *std::move(manifests);
}

Outcome run_apply(Invocation& in) {
  const auto manifests = read_manifests(in.text("file").value_or("-"));
  if (!manifests) return manifests.error();
  Outcome outcome = Exit::nothing;
  std::vector<std::string> rows;
  std::vector<std::pair<std::string, Request>> after_connectors;  // by queue
  bool has_changed_connector = false;
  for (const std::string& json : *manifests) {
    const JsonView manifest(json);
    const std::string kind = manifest["kind"].text(), name = manifest["name"].text();
    const auto change = apply_manifest(in, manifest);
    if (!change) {
      outcome = {change.error().exit, fmt::format("{} {}: {}", kind, name, change.error().message)};
      break;
    }
    if (change->is_needed()) outcome = Exit::ok;
    if (change->after_connectors) after_connectors.emplace_back(name, *change->after_connectors);
    has_changed_connector = has_changed_connector || (kind == "Connector" && change->is_needed());
    JsonObject row;
    row.text("kind", kind).text("name", name).text("action", change->action).text("detail", change->detail);
    rows.push_back(row.str());
  }

  for (const auto& [queue, request] : after_connectors) {
    if (!outcome.ok() || in.flag("dry-run")) break;
    if (const Outcome sent = send_once_source_runs(in, request, has_changed_connector); !sent.ok())
      outcome = {sent.exit, fmt::format("Queue {}: {}", queue, sent.message)};
  }

  in.out().document(json_array(rows),
                    {"", {{"KIND", "kind"}, {"NAME", "name"}, {"ACTION", "action"}, {"DETAIL", "detail"}}});
  if (in.flag("dry-run") && outcome.ok()) in.out().note("Dry run: nothing was changed");
  return outcome;
}

}  // namespace

Command apply_command() {
  return {
      .name = "apply",
      .summary = "Create and update queues, consumer groups, schedules and connectors from YAML",
      .options = {{"-f,--file!", Type::file, "Manifests separated by ---; - for stdin"},
                  {"--dry-run", Type::flag, "Show the changes and make none"},
                  kYesOption},
      .examples = {"queenctl apply --file queues.yaml --dry-run",
                   "echo '{kind: Queue, name: orders, options: {leaseTime: 30}}' | queenctl apply -f -",
                   "echo '{kind: ConsumerGroup, name: billing, queue: orders, from: beginning}' | "
                   "queenctl apply -f -"},
      .run = run_apply,
      .details =
          "A Queue has name and options, with the names and units of the API; options that it "
          "omits keep their\n"
          "values. Its field latest is the key of its table of latest rows (partition, key, source or a list "
          "of JSON\n"
          "pointers), or off.\n"
          "A ConsumerGroup has name, queue, and from (beginning or now) or limits or both; one "
          "that exists is\n"
          "never moved, and creating one also creates the partition Default. A limit of null is "
          "inherited.\n"
          "A Connector has name, connection, and source or sink, as in the API. Its connection can have "
          "passwordEnv or\n"
          "passwordFile in place of password. Settings that it omits get their defaults, but enabled, sweep "
          "and\n"
          "the password keep their values. What its database lacks is a warning, unless that keeps an outbox "
          "from starting.\n"
          "An HTTP delivery has endpoint in place of connection, with secretsEnv and headersEnv for its "
          "credentials.\n"
          "A Schedule has name (its key), queue, cron with timeZone or else every, and perhaps partition and "
          "data.\n"
          "Nothing is deleted. A lower retention is confirmed as by `queue configure`.\n"
          "The status is 4 if nothing differs."};
}

}  // namespace queen::cli
