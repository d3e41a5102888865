// `queenctl access`: the stored rules. The server validates the grants and decides by them.
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <ranges>

#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/input.h"
#include "cli/framework/yaml.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::string_view kSubjectRulesPath = "/api/v1/access/rules/{SUBJECT}";
constexpr Option kSubjectArgument{"SUBJECT", Type::text,
                                  "A JWT's sub, key:ID, user:EMAIL, or * for shared rules"};
constexpr Option kOpsArgument{"OPS", Type::text,
                              "Operations with commas between: produce, consume, read, write, manage"};

std::vector<Option> with_resource_options(std::vector<Option> options) {
  options.insert(options.end(),
                 {{"--queue", Type::text, "A queue", "queue"},
                  {"-p,--partition", Type::text, "Of --queue; all if absent", "partition"},
                  {"--cg", Type::text, "A consumer group of --queue; all if absent", "group"},
                  {"--kv", Type::text, "A KV namespace", "kv"},
                  {"--timers", Type::text, "The timers of a queue", "timers"},
                  {"--key", Type::text, "Of --kv or --timers; all if absent", "key"},
                  {"--kafka-group", Type::text, "A Kafka consumer group", "kafkaGroup"},
                  {"--transactional-id", Type::text, "A Kafka transactional id", "transactionalId"},
                  {"--namespace", Type::text, "A namespace, the label of queues", "namespace"},
                  {"--task", Type::text, "A task, the second label of queues", "task"},
                  {"--cluster", Type::flag, "The nodes, and the rules themselves"}});
  return options;
}

void add_cluster_field(const Invocation& in, std::string& body) {
  if (in.flag("cluster")) add_field(body, "cluster", json_string("*"));
}

std::map<std::string, std::string> resource_of_grant(JsonView grant) {
  std::map<std::string, std::string> resource;
  for (const auto& [name, value] : grant.fields())
    if (name != "ops") resource[name] = value.text();
  return resource;
}

// Shows grants one to a line, each beside its subject or source.
class GrantTable {
 public:
  void add(std::string_view owner, const std::vector<JsonView>& grants) {
    if (grants.empty()) rows_.push_back(JsonObject().text("owner", owner).text("ops", "none").str());
    for (const JsonView grant : grants) {
      std::vector<std::string> ops, resource;
      for (const JsonView op : grant["ops"].elements()) ops.push_back(op.text());
      for (const auto& [name, value] : grant.fields())
        if (name != "ops") resource.push_back(name + "=" + value.text());
      JsonObject row;
      row.text("owner", owner).text("ops", fmt::to_string(fmt::join(ops, ",")));
      rows_.push_back(row.text("resource", fmt::to_string(fmt::join(resource, " "))).str());
    }
  }

  // The other formats get `json` in place of the sentence and the table.
  void print(Output& out, std::string_view owner_title, std::string_view sentence, std::string_view json,
             const View& view = {}) const {
    if (out.format() != Format::table) {
      out.document(json, view);
      return;
    }
    if (!sentence.empty()) out.line(sentence);
    if (rows_.empty()) return;
    out.document(json_array(rows_), {"", {{owner_title, "owner"}, {"OPS", "ops"}, {"RESOURCE", "resource"}}});
  }

 private:
  std::vector<std::string> rows_;
};

Outcome print_rules(Invocation& in, const Expected<std::string>& body) {
  if (!body) return body.error();
  const JsonView rules(*body);
  if (rules["version"].is_nothing()) {
    in.out().result(*body, rules["subject"].text() + " has never had a rule");
    return Exit::nothing;
  }
  GrantTable table;
  table.add(rules["subject"].text(), rules["grants"].elements());
  table.print(in.out(), "SUBJECT", "", *body);
  return {};
}

Outcome list_rules(Invocation& in) {
  GrantTable table;
  std::vector<std::string> subjects;
  std::string after, fallback;
  do {
    const auto body = in.call(
        {.path = "/api/v1/access/rules" + (after.empty() ? "" : "?after=" + percent_encode_name(after))});
    if (!body) return body.error();
    const JsonView page(*body);
    for (const JsonView rules : page["subjects"].elements()) {
      subjects.emplace_back(rules.json());
      table.add(rules["subject"].text(), rules["grants"].elements());
    }
    fallback = page["default"].text();
    after = page["next"].text();
  } while (!after.empty());
  table.print(in.out(), "SUBJECT", "",
              fmt::format(R"({{"default":{},"subjects":{}}})", json_string(fallback), json_array(subjects)),
              {"subjects"});
  if (in.out().format() == Format::table) in.out().note("The default for other subjects is: " + fallback);
  return {};
}

enum class RuleEdit : bool { grant, revoke };

// Returns `grants` with the operations `named` added to or removed from `resource`, or nullopt if that
// changes nothing. Several grants on that resource become one.
std::optional<std::string> edited_grants(JsonView grants, std::string resource, std::string_view named,
                                         RuleEdit edit) {
  const auto wanted = resource_of_grant(JsonView(resource));
  std::vector<std::string> kept, ops;
  const auto add = [&ops](std::string_view op) {
    if (std::ranges::count(ops, op) == 0) ops.emplace_back(op);
  };
  for (const JsonView grant : grants.elements()) {
    if (resource_of_grant(grant) != wanted) {
      kept.emplace_back(grant.json());
      continue;
    }
    for (const JsonView op : grant["ops"].elements()) add(op.json());
  }
  const std::size_t count_before = ops.size();
  for (const auto part : std::views::split(named, ',')) {
    const std::string op = json_string(std::string_view(part.begin(), part.end()));
    if (edit == RuleEdit::grant) add(op);
    if (edit == RuleEdit::revoke) std::erase(ops, op);
  }
  if (ops.size() == count_before) return std::nullopt;
  add_field(resource, "ops", json_array(ops));
  if (!ops.empty()) kept.push_back(std::move(resource));
  return json_array(kept);
}

Outcome edit_rules(Invocation& in, RuleEdit edit) {
  constexpr int kAttemptsMax = 10;
  auto named = build_request(in, {.path = kSubjectRulesPath});
  if (!named) return named.error();
  add_cluster_field(in, named->body);
  const std::string ops = in.text("OPS").value_or("");
  if (named->body.empty() || ops.empty())
    return {Exit::user, "name operations and a resource, such as: read --queue orders"};
  Outcome conflict;
  std::string tried_version;
  for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
    const auto body = in.call({.path = named->path});
    if (!body) return body.error();
    const JsonView rules(*body), version = rules["version"];
    if (version.json() == tried_version) break;  // the conflict was not with another writer
    tried_version = version.json();
    if (edit == RuleEdit::revoke && version.is_nothing())
      return {Exit::user, "the subject has never had a rule; to limit it, grant what it needs"};
    const auto grants = edited_grants(rules["grants"], named->body, ops, edit);
    if (!grants) {
      in.out().result(*body, "Nothing was changed");
      return Exit::nothing;
    }
    const auto stored =
        in.send({.method = "PUT",
                 .path = named->path,
                 .body = fmt::format(R"({{"grants":{},"version":{}}})", *grants, tried_version)});
    if (!stored) return stored.error();
    if (stored->ok()) return print_rules(in, stored->body);
    conflict = failure_of(*stored);
    if (stored->status != 409) break;
  }
  return conflict;
}

Outcome set_rules(Invocation& in) {
  const std::string path = in.text("file").value_or("-");
  const auto text = LineReader(path).rest();
  if (!text) return text.error();
  const auto documents = yaml_to_json(*text);
  if (!documents) return {Exit::user, path + ": " + documents.error().what};
  if (documents->size() != 1 || JsonView(documents->front()).kind() != JsonKind::array)
    return {Exit::user, path + " must hold one list of grants; write [] to allow nothing"};
  const auto add_grants = [&](Request& request) { add_field(request.body, "grants", documents->front()); };
  return print_rules(in, fetch_json(in, {.method = "PUT", .path = kSubjectRulesPath}, add_grants));
}

Outcome check_subject(Invocation& in) {
  const ApiCall call{.method = "POST", .path = "/api/v1/access/check", .retry = Retry::brief};
  const auto body = fetch_json(in, call, [&](Request& request) { add_cluster_field(in, request.body); });
  if (!body) return body.error();
  const JsonView verdict(*body);
  GrantTable table;
  for (const JsonView by : verdict["by"].elements())
    table.add(by["source"].text(),
              by["grant"].is_null() ? std::vector<JsonView>() : std::vector{by["grant"]});
  const bool allowed = verdict["allowed"].is_true();
  table.print(in.out(), "SOURCE", (allowed ? "Allowed: " : "Refused: ") + verdict["reason"].text(), *body);
  return allowed ? Exit::ok : Exit::nothing;
}

Outcome show_own_grants(Invocation& in) {
  const auto body = fetch_json(in, {.path = "/api/v1/access/self"});
  if (!body) return body.error();
  const JsonView self(*body);
  GrantTable table;
  for (const auto& [source, grants] : self["grants"].fields()) table.add(source, grants.elements());
  const std::string subject = self["subject"].text();
  const auto sentence = fmt::format(
      "{} {}", subject.empty() ? "This caller" : subject,
      self["restricted"].is_true() ? "needs a grant from each of these sources" : "is not limited by grants");
  table.print(in.out(), "SOURCE", sentence, *body);
  return {};
}

}  // namespace

Group access_commands() {
  Option checked_subject = kSubjectArgument;
  checked_subject.field = "subject";
  return {
      .name = "access",
      .summary = "Decide which queues, partitions and keys a subject may use",
      .commands = {
          {.name = "list",
           .summary = "List the rules of all subjects",
           .examples = {"queenctl access list"},
           .run = list_rules},
          {.name = "show",
           .summary = "Show the rules of a subject",
           .options = {kSubjectArgument},
           .examples = {"queenctl access show billing"},
           .run = [](Invocation& in) { return print_rules(in, fetch_json(in, {.path = kSubjectRulesPath})); },
           .details = "The status is 4 if the subject has never had a rule."},
          {.name = "grant",
           .summary = "Allow a subject operations on a resource",
           .options = with_resource_options({kSubjectArgument, kOpsArgument}),
           .examples = {"queenctl access grant billing consume,read --queue 'orders.*' --cg billing"},
           .run = [](Invocation& in) { return edit_rules(in, RuleEdit::grant); },
           .details = "From its first rule on, a subject may do only what is granted. A name may end with *\n"
                      "and contain {sub}. The status is 4 if the rule exists."},
          {.name = "revoke",
           .summary = "Take back operations that were granted",
           .options = with_resource_options({kSubjectArgument, kOpsArgument}),
           .examples = {"queenctl access revoke billing read --queue 'orders.*' --cg billing"},
           .run = [](Invocation& in) { return edit_rules(in, RuleEdit::revoke); },
           .details = "Name the resource exactly as in the rule; the status is 4 if there is no such rule.\n"
                      "Removing the last rule does not give the subject its whole role back."},
          {.name = "set",
           .summary = "Replace the rules of a subject",
           .options = {kSubjectArgument,
                       {"-f,--file!", Type::file, "A list of grants in YAML or JSON; - for stdin"},
                       {"--expect", Type::integer, "Only if the rules have this version", "version"}},
           .examples = {"echo '[{queue: orders, ops: [produce]}]' | queenctl access set shop -f -"},
           .run = set_rules},
          {.name = "check",
           .summary = "Show whether a subject may do something, and by which grant",
           .options = with_resource_options(
               {checked_subject,
                {"OP", Type::text, "The operation", "op"},
                {"--grants", Type::json, "The grants that its JWT carries", "grants"},
                {"--sub", Type::text, "The value of {sub}, such as a client token's", "sub"}}),
           .examples = {"queenctl access check billing consume --queue orders.eu --cg billing"},
           .run = check_subject,
           .details =
               "The status is 0 if the grants allow it and 4 if not. Roles and scopes are not checked."},
          {.name = "whoami",
           .summary = "Show your own subject and grants",
           .examples = {"queenctl access whoami"},
           .run = show_own_grants},
          mint_token_command()}};
}

}  // namespace queen::cli
