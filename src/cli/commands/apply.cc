// `queenctl apply`: makes queues and consumer groups match YAML manifests.
#include <fmt/ranges.h>

#include <algorithm>

#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/input.h"
#include "cli/framework/yaml.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// What a manifest needs. There is no request if the server already matches it.
struct Change {
  std::string_view action;
  std::string detail = {};
  std::optional<Request> request = {};
};

Status check_field_names(JsonView object, const std::vector<std::string_view>& known) {
  for (const auto& [name, value] : object.fields())
    if (std::ranges::find(known, name) == known.end())
      return Error{Errc::invalid, fmt::format("unknown field {}; expected {}", name, fmt::join(known, ", "))};
  return {};
}

Status check_queue_options(JsonView options) {
  if (!options.is_null() && options.kind() != JsonKind::object)
    return Error{Errc::invalid, "options must be a map"};
  std::vector<std::string_view> names;
  for (const Option& option : queue_options()) {
    const std::string_view name = names.emplace_back(option.field.substr(option.field.find('.') + 1));
    const JsonView value = options[name];
    const bool text = option.type == Type::text, flag = option.type == Type::flag;
    if (!value.is_null() && value.kind() != (text   ? JsonKind::string
                                             : flag ? JsonKind::boolean
                                                    : JsonKind::number))
      return Error{Errc::invalid, fmt::format("{} must be {}", name,
                                              text   ? "a string"
                                              : flag ? "true or false"
                                                     : "a number")};
  }
  for (const auto& [name, value] : options.fields())
    if (value.is_null()) return Error{Errc::invalid, name + " has no value"};
  return check_field_names(options, names);
}

Status check_manifest(JsonView manifest) {
  const std::string kind = manifest["kind"].text(), from = manifest["from"].text();
  if (kind != "Queue" && kind != "ConsumerGroup")
    return Error{Errc::invalid, "kind must be Queue or ConsumerGroup"};
  for (const std::string_view field : {"name", "queue"})
    if (manifest[field].kind() == JsonKind::array || manifest[field].kind() == JsonKind::object)
      return Error{Errc::invalid, fmt::format("{} must be a string", field)};
  if (manifest["name"].text().empty()) return Error{Errc::invalid, "name is missing"};
  if (kind == "Queue") {
    Status known = check_field_names(manifest, {"kind", "name", "options"});
    return known ? check_queue_options(manifest["options"]) : known;
  }
  if (manifest["queue"].text().empty()) return Error{Errc::invalid, "queue is missing"};
  if (from != "beginning" && from != "now") return Error{Errc::invalid, "from must be beginning or now"};
  return check_field_names(manifest, {"kind", "name", "queue", "from"});
}

// Returns an empty string for 404.
Expected<std::string> get_if_exists(Invocation& in, std::string path) {
  auto response = in.send({.path = std::move(path)});
  if (!response) return response.error();
  if (response->status == 404) return std::string();
  if (!response->ok()) return failure_of(*response);
  return std::move(response->body);
}

Expected<Change> plan_queue(Invocation& in, JsonView manifest) {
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
    } else if (current.text() != wanted.text()) {
      differences.push_back(fmt::format("{}: {} -> {}", option, current.json(), wanted.json()));
    }
  }
  if (!body->empty() && differences.empty()) return Change{"unchanged"};
  Request request{.method = "POST", .path = "/api/v1/configure", .retry = Retry::idempotent};
  add_field(request.body, "queue", json_string(name));
  if (!manifest["options"].is_null()) add_field(request.body, "options", manifest["options"].json());
  return Change{body->empty() ? "create" : "update", fmt::to_string(fmt::join(differences, ", ")), request};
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

// Only a pop or a position registers a group, and a pop would take a message.
Expected<Change> plan_group(Invocation& in, JsonView manifest) {
  const std::string name = manifest["name"].text(), queue = manifest["queue"].text();
  const auto body = get_if_exists(in, "/api/v1/consumer-groups/" + percent_encode_name(name));
  if (!body) return body.error();
  for (const auto& [existing, cursors] : JsonView(*body).fields())
    if (existing == queue) return Change{"unchanged"};
  const bool from_now = manifest["from"].text() == "now";
  const auto offset = from_now ? end_of_default_partition(in, queue) : Expected<std::int64_t>(0);
  if (!offset) return offset.error();
  JsonObject position;
  position.text("queue", queue).text("consumerGroup", name).add("offset", *offset);
  position.text("subscriptionMode", from_now ? "new" : "all");
  return Change{"create", fmt::format("on {} from {}", queue, manifest["from"].text()),
                Request{.method = "POST",
                        .path = "/api/v1/transaction",
                        .body = R"({"positions":[)" + position.str() + "]}"}};
}

Expected<Change> apply_manifest(Invocation& in, JsonView manifest) {
  auto change = manifest["kind"].text() == "Queue" ? plan_queue(in, manifest) : plan_group(in, manifest);
  if (!change || !change->request || in.flag("dry-run")) return change;
  const auto body = in.call(*change->request);
  if (!body) return body.error();
  const JsonView response(*body);
  if (response["success"].json() == "false") return Outcome(Exit::user, response["error"].text());
  return change;
}

Expected<std::vector<std::string>> read_manifests(const std::string& path) {
  const auto text = LineReader(path).rest();
  if (!text) return text.error();
  auto manifests = yaml_to_json(*text);
  if (!manifests) return Outcome(Exit::user, path + ": " + manifests.error().what);
  for (std::size_t i = 0; i < manifests->size(); ++i)
    if (const Status valid = check_manifest(JsonView((*manifests)[i])); !valid)
      return Outcome(Exit::user, fmt::format("{}: document {}: {}", path, i + 1, valid.error().what));
  // A group needs its queue.
  std::ranges::stable_partition(
      *manifests, [](const std::string& json) { return JsonView(json)["kind"].text() == "Queue"; });
  return *std::move(manifests);
}

Outcome run_apply(Invocation& in) {
  const auto manifests = read_manifests(in.text("file").value_or("-"));
  if (!manifests) return manifests.error();
  Outcome outcome = Exit::nothing;
  std::vector<std::string> rows;
  for (const std::string& json : *manifests) {
    const JsonView manifest(json);
    const std::string kind = manifest["kind"].text(), name = manifest["name"].text();
    const auto change = apply_manifest(in, manifest);
    if (!change) {
      outcome = {change.error().exit, fmt::format("{} {}: {}", kind, name, change.error().message)};
      break;
    }
    if (change->request) outcome = Exit::ok;
    JsonObject row;
    row.text("kind", kind).text("name", name).text("action", change->action).text("detail", change->detail);
    rows.push_back(row.str());
  }
  in.out().document(json_array(rows),
                    {"", {{"KIND", "kind"}, {"NAME", "name"}, {"ACTION", "action"}, {"DETAIL", "detail"}}});
  if (in.flag("dry-run") && outcome.ok()) in.out().note("Dry run: nothing was changed");
  return outcome;
}

}  // namespace

Command apply_command() {
  return {.name = "apply",
          .summary = "Create and update queues and consumer groups from YAML",
          .options = {{"-f,--file!", Type::file, "Manifests separated by ---; - for stdin"},
                      {"--dry-run", Type::flag, "Show the changes and make none"}},
          .examples = {"queenctl apply --file queues.yaml --dry-run",
                       "echo '{kind: Queue, name: orders, options: {leaseTime: 30}}' | queenctl apply -f -",
                       "echo '{kind: ConsumerGroup, name: billing, queue: orders, from: beginning}' | "
                       "queenctl apply -f -"},
          .run = run_apply,
          .details =
              "A Queue has name and options, with the names and units of the API; options that it "
              "omits keep their\n"
              "values. A ConsumerGroup has name, queue and from (beginning or now); one that "
              "exists is never moved, and\n"
              "creating one also creates the partition Default. Nothing is deleted. The status is "
              "4 if nothing differs."};
}

}  // namespace queen::cli
