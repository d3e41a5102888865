#include "cli/commands/connector/document.h"

#include <fmt/format.h>

#include <algorithm>
#include <initializer_list>
#include <map>

#include "cli/framework/api_call.h"
#include "cli/framework/input.h"
#include "cli/framework/yaml.h"
#include "config/reader.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

JsonObject fields_except(JsonView object, std::initializer_list<std::string_view> omitted) {
  JsonObject copy;
  for (const auto& [name, value] : object.fields())
    if (std::ranges::find(omitted, name) == omitted.end()) copy.raw(name, value.json());
  return copy;
}

std::string array_of_strings(std::vector<std::string> texts) {
  for (std::string& text : texts) text = json_string(text);
  return json_array(texts);
}

// Whether the URL begins like `postgres://user:password@`.
bool url_has_password(std::string_view url) {
  const std::size_t scheme_end = url.find("://"), at = url.rfind('@');
  return scheme_end != url.npos && at != url.npos && url.find(':', scheme_end + 1) < at;
}

Expected<std::string> connection_from_options(const Invocation& in) {
  const std::string url = *in.text("URL");
  JsonObject connection;
  connection.text("url", url);

  // As in psql, a password in the URL wins over PGPASSWORD.
  const std::string inherited = environment_variable("PGPASSWORD").value_or("");
  if (const auto path = in.text("password-file")) {
    const auto password = read_secret(*path);
    if (!password) return password.error();
    connection.text("password", *password);
  } else if (!inherited.empty() && !url_has_password(url)) {
    connection.text("password", inherited);
  }

  if (const auto mode = in.text("ssl-mode")) connection.text("sslMode", *mode);
  if (in.flag("allow-weak-password")) connection.add("allowWeakPassword", true);
  if (const auto path = in.text("ssl-root-cert")) {
    const auto certificates = LineReader(*path).rest();
    if (!certificates) return certificates.error();
    connection.text("sslRootCert", *certificates);
  }
  return connection.str();
}

Expected<std::string> connector_with_settings(const Invocation& in, std::string_view kind,
                                              const JsonObject& settings) {
  const auto connection = connection_from_options(in);
  if (!connection) return connection.error();
  return JsonObject().text("kind", kind).raw("connection", *connection).raw(kind, settings.str()).str();
}

// `spelling` is TABLE or TABLE=QUEUE.
JsonObject source_table_of(const Invocation& in, const std::string& spelling) {
  const std::size_t equals = spelling.rfind('=');
  const std::string table = spelling.substr(0, equals);
  const std::string queue =
      equals == std::string::npos ? in.text("queue").value_or(table) : spelling.substr(equals + 1);
  return JsonObject().text("table", table).text("queue", queue);
}

// Returns the JSON of `partitionBy`, or nothing for the default.
std::optional<std::string> partition_by_of(const Invocation& in) {
  if (const auto partitions = in.integer("hash")) return JsonObject().add("hash", *partitions).str();

  const auto layout = in.text("partition-by");
  if (!layout) return std::nullopt;
  if (layout == "key" || layout == "single") return json_string(*layout);
  return array_of_strings(config::list_items(*layout));
}

// Returns the JSON array of an option that may be repeated, and whose values are separated by commas.
std::string names_of_option(const Invocation& in, std::string_view option) {
  std::vector<std::string> names;
  for (const std::string& value : in.list(option))
    std::ranges::move(config::list_items(value), std::back_inserter(names));
  return array_of_strings(std::move(names));
}

Outcome check_table_options(const Invocation& in) {
  for (const char* option : {"columns", "exclude", "where"})
    if (in.has(option) && !in.has("table"))
      return {Exit::user, fmt::format("--{} needs --table; each row of an outbox is a message", option)};

  // An unset variable of the shell must not publish what it was meant to leave out.
  for (const std::string& value : in.list("exclude"))
    if (config::list_items(value).empty()) return {Exit::user, "the value of --exclude is empty"};
  return {};
}

void add_table_selection(const Invocation& in, JsonObject& table) {
  for (const char* option : {"columns", "exclude"})
    if (in.has(option)) table.raw(option, names_of_option(in, option));
  if (const auto where = in.text("where")) table.text("where", *where);
}

// Returns the JSON of `outbox`, or nothing if no option names a column.
std::optional<std::string> outbox_columns_of(const Invocation& in) {
  JsonObject columns;
  for (const auto& [option, field] : {std::pair{"outbox-partition", "partition"},
                                      {"outbox-payload", "payload"},
                                      {"outbox-headers", "headers"},
                                      {"outbox-transaction-id", "transactionId"},
                                      {"outbox-queue", "queue"}})
    if (const auto column = in.text(option)) columns.text(field, *column);
  for (const auto& [option, field] :
       {std::pair{"outbox-header-columns", "headerColumns"}, {"outbox-queues", "queues"}})
    if (in.has(option)) columns.raw(field, names_of_option(in, option));

  std::string json = columns.str();
  return json != "{}" ? std::optional(std::move(json)) : std::nullopt;
}

Expected<std::string> connection_from_manifest(JsonView given) {
  if (given.kind() != JsonKind::object) return Outcome(Exit::user, "connection must be a map");
  const JsonView variable = given["passwordEnv"], file = given["passwordFile"];
  const auto is_given = [](JsonView value) { return !value.is_null(); };
  if (std::ranges::count_if(std::initializer_list<JsonView>{given["password"], variable, file}, is_given) > 1)
    return Outcome(Exit::user, "connection takes only one of password, passwordEnv and passwordFile");

  JsonObject connection = fields_except(given, {"passwordEnv", "passwordFile"});
  if (is_given(variable)) {
    // An empty password would remove the stored one, and is more likely a secret that a pipeline lacks.
    const std::string password = environment_variable(variable.text()).value_or("");
    if (password.empty())
      return Outcome(Exit::user, "the variable that connection.passwordEnv names is not set, or is empty");
    connection.text("password", password);
  } else if (is_given(file)) {
    const auto password = read_secret(file.text());
    if (!password) return password.error();
    connection.text("password", *password);
  }
  return connection.str();
}

// The JSON of each setting by its path. The tables of a source are found by name, so that adding one does not
// show the others as changed.
using ConnectorSettings = std::map<std::string, std::string>;

void collect_settings(JsonView value, const std::string& path, ConnectorSettings& settings) {
  if (path == "source.tables") {
    for (const JsonView table : value.elements())
      settings["table " + table["table"].text()] = fields_except(table, {"table"}).str();
  } else if (value.kind() == JsonKind::object) {
    for (const auto& [name, field] : value.fields())
      collect_settings(field, fmt::format("{}.{}", path, name), settings);
  } else {
    settings[path] = value.json();
  }
}

ConnectorSettings connector_settings_of(JsonView document) {
  ConnectorSettings settings;
  for (const char* part : {"enabled", "connection", "endpoint", "source", "sink"})
    collect_settings(document[part], part, settings);
  settings.erase("connection.passwordSet");
  return settings;
}

}  // namespace

Expected<std::string> source_from_options(const Invocation& in) {
  if (!in.has("table") && !in.has("outbox"))
    return Outcome(Exit::user, "name at least one table with --table or --outbox");
  if (in.has("hash") && in.has("partition-by"))
    return Outcome(Exit::user, "--hash and --partition-by exclude each other");
  const auto partition_by = partition_by_of(in);
  if (partition_by && !in.has("table"))
    return Outcome(Exit::user, "--hash and --partition-by need --table; an outbox row names its partition");
  if (Outcome checked = check_table_options(in); !checked.ok()) return checked;
  const auto outbox_columns = outbox_columns_of(in);
  if (outbox_columns && !in.has("outbox"))
    return Outcome(Exit::user, "the columns of an outbox need --outbox");

  std::vector<std::string> tables;
  for (const std::string& spelling : in.list("table")) {
    JsonObject table = source_table_of(in, spelling);
    if (partition_by) table.raw("partitionBy", *partition_by);
    add_table_selection(in, table);
    tables.push_back(table.str());
  }
  for (const std::string& spelling : in.list("outbox"))
    tables.push_back(source_table_of(in, spelling).raw("outbox", outbox_columns.value_or("true")).str());

  JsonObject source;
  source.raw("tables", json_array(tables));
  if (const auto snapshot = in.text("snapshot")) source.text("snapshot", *snapshot);
  if (in.has("repair")) source.add("repair", in.flag("repair"));
  if (in.has("fill-unchanged")) source.add("fillUnchanged", in.flag("fill-unchanged"));
  return connector_with_settings(in, "source", source);
}

Expected<std::string> sink_from_options(const Invocation& in) {
  JsonObject sink;
  for (const char* name : {"queue", "table", "statement", "where"})
    if (const auto value = in.text(name)) sink.text(name, *value);
  sink.text("mode", in.text("mode").value_or(in.has("statement") ? "sql" : "append"));
  if (const auto key = in.text("key")) sink.raw("key", array_of_strings(config::list_items(*key)));
  if (in.has("param")) sink.raw("params", array_of_strings(in.list("param")));
  if (const auto workers = in.integer("workers")) sink.add("workers", *workers);
  if (in.has("sweep")) sink.add("sweep", in.flag("sweep"));

  return connector_with_settings(in, "sink", sink);
}

Expected<std::string> connector_from_manifest(JsonView manifest) {
  if (manifest["source"].is_null() == manifest["sink"].is_null())
    return Outcome(Exit::user, "a connector needs either source or sink");
  if (!manifest["endpoint"].is_null()) {
    const auto endpoint = endpoint_from_manifest(manifest["endpoint"]);
    if (!endpoint) return endpoint;
    JsonObject document = fields_except(manifest, {"kind", "name", "endpoint"});
    if (manifest["engine"].is_null()) document.text("engine", "http");
    return document.raw("endpoint", *endpoint).str();
  }

  const auto connection = connection_from_manifest(manifest["connection"]);
  if (!connection) return connection.error();

  std::string kind = manifest["kind"].text();
  if (kind.empty() || kind == "Connector") kind = manifest["source"].is_null() ? "sink" : "source";
  return fields_except(manifest, {"kind", "name", "connection"})
      .text("kind", kind)
      .raw("connection", *connection)
      .str();
}

Expected<std::string> connector_from_file(const std::string& path) {
  const auto text = LineReader(path).rest();
  if (!text) return text.error();
  const auto documents = yaml_to_json(*text);
  if (!documents) return Outcome(Exit::user, path + ": " + documents.error().what);
  if (documents->size() != 1)
    return Outcome(Exit::user, path + " must have exactly one document; `queenctl apply` takes several");

  auto document = connector_from_manifest(JsonView(documents->front()));
  if (!document) return Outcome(Exit::user, path + ": " + document.error().message);
  return document;
}

bool is_connector_restored(JsonView connector) {
  return connector["status.error.code"].text() == "restored";
}

bool is_connector_enabled(JsonView connector) {
  return connector["enabled"].is_true() && !is_connector_restored(connector);
}

bool may_await_outbox(JsonView connector) {
  const auto is_outbox = [](JsonView table) { return !table["outbox"].is_nothing(); };
  const bool streams =
      connector["status.phase"].text() == "streaming" && connector["status.snapshot"].is_null();
  return is_connector_enabled(connector) && !streams &&
         std::ranges::any_of(connector["source.tables"].elements(), is_outbox);
}

std::string with_enabled(JsonView document, bool enabled) {
  return fields_except(document, {"enabled"}).add("enabled", enabled).str();
}

std::vector<std::string> connector_differences(JsonView stored, JsonView wanted) {
  ConnectorSettings before = connector_settings_of(stored), after = connector_settings_of(wanted);
  before["enabled"] = fmt::to_string(is_connector_enabled(stored));
  for (const auto& [path, json] : before) after.try_emplace(path, "null");

  std::vector<std::string> differences;
  for (const auto& [path, json] : after) {
    const std::string& former = before.try_emplace(path, "null").first->second;
    if (former == json) continue;
    const bool is_long = path == "connection.sslRootCert" || path == "endpoint.caCert";
    differences.push_back(is_long ? path + " changes" : fmt::format("{}: {} -> {}", path, former, json));
  }
  if (wanted["passwordChanged"].is_true()) differences.emplace_back("connection.password changes");
  if (wanted["secretChanged"].is_true())
    differences.emplace_back("endpoint.secrets or endpoint.headers change");
  return differences;
}

Expected<std::string> connector_path(std::string_view name) {
  if (name.empty()) return Outcome(Exit::user, "the value of NAME is empty");
  if (name.find("://") != name.npos)
    return Outcome(Exit::user, "NAME is a URL; give the connector a name first");
  return "/api/v1/connectors/" + percent_encode_name(name);
}

}  // namespace queen::cli
