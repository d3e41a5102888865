// `queenctl config`.
#include <filesystem>

#include "cli/commands/groups.h"
#include "cli/framework/contexts.h"
#include "cli/framework/input.h"
#include "cli/framework/invocation.h"
#include "cli/framework/yaml.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr Option kContextArgument{"NAME", Type::text, "The context"};

using ContextsRun = Outcome(Invocation& in, Contexts& contexts);

std::function<Outcome(Invocation&)> with_contexts(ContextsRun* run) {
  return [run](Invocation& in) {
    auto contexts = Contexts::load(in.config_path());
    return contexts ? run(in, *contexts) : contexts.error();
  };
}

Outcome save_contexts(Invocation& in, const Contexts& contexts, std::string_view verb) {
  if (const Status saved = contexts.save(in.config_path()); !saved) return saved.error();
  in.out().note(fmt::format("{} context {}", verb, in.text("NAME").value_or("")));
  return {};
}

Outcome view_contexts(Invocation& in, Contexts& contexts) {
  const std::string json = contexts.to_json(Contexts::Secrets::hidden);
  in.out().format() == Format::table ? in.out().lines(json_to_yaml(JsonView(json))) : in.out().document(json);
  return {};
}

Outcome list_contexts(Invocation& in, Contexts& contexts) {
  std::vector<std::string> rows;
  for (auto& [name, values] : contexts.by_name) {
    JsonObject row;
    row.text("name", name).add("current", name == contexts.current);
    row.text_or_null("server", values["server"]).text_or_null("tenant", values["tenant"]);
    rows.push_back(row.str());
  }
  in.out().document(
      json_array(rows),
      {"", {{"NAME", "name"}, {"CURRENT", "current"}, {"SERVER", "server"}, {"TENANT", "tenant"}}});
  return {};
}

Outcome show_current_context(Invocation& in, Contexts& contexts) {
  if (contexts.current.empty()) return Exit::nothing;
  in.out().line(contexts.current);
  return {};
}

Outcome set_context(Invocation& in, Contexts& contexts) {
  const std::string name = in.text("NAME").value_or("");
  if (name.empty()) return {Exit::user, "NAME is empty"};
  ContextValues& values = contexts.by_name[name];
  for (const ContextField& field : kContextFields) {
    const std::string key(field.key);
    if (const auto value = in.text(key)) values[key] = *value;
    if (const auto path = in.text(key + "-file")) {
      const auto secret = read_secret(*path);
      if (!secret) return secret.error();
      values[key] = *secret;
    }
  }
  // The context is also used from other directories.
  std::error_code error;
  if (in.text("ca-file").value_or("") != "")
    values["ca-file"] = std::filesystem::absolute(values["ca-file"], error);
  std::erase_if(values, [](const auto& field) { return field.second.empty(); });
  if (values.contains("server"))
    if (const auto valid = validated({.url = values["server"]}); !valid) return valid.error();
  if (contexts.by_name.size() == 1) contexts.current = name;
  return save_contexts(in, contexts, "Saved");
}

Outcome use_context(Invocation& in, Contexts& contexts) {
  contexts.current = in.text("NAME").value_or("");
  if (const auto found = contexts.find(contexts.current); !found) return found.error();
  return save_contexts(in, contexts, "Switched to");
}

Outcome delete_context(Invocation& in, Contexts& contexts) {
  const std::string name = in.text("NAME").value_or("");
  if (const auto found = contexts.find(name); !found) return found.error();
  if (Outcome asked = in.confirm("Delete context " + name + " and its tokens"); !asked.ok()) return asked;
  contexts.by_name.erase(name);
  if (contexts.current == name) contexts.current.clear();
  return save_contexts(in, contexts, "Deleted");
}

}  // namespace

Group config_commands() {
  return {
      .name = "config",
      .summary = "Store servers and their credentials as named contexts",
      .commands = {
          {.name = "set-context",
           .summary = "Create or change a context",
           .options = {kContextArgument,
                       {"--token-file", Type::file, "Read the token from this file; - for stdin"},
                       {"--cp-token-file", Type::file,
                        "Read the control plane's token from this file; - for stdin"}},
           .examples = {"queenctl config set-context prod --server https://queen.example.com:6632 "
                        "--token-file token"},
           .run = with_contexts(set_context),
           .details =
               "It stores the global options --server, --token, --cp-token, --tenant, --ca-file and "
               "--insecure. "
               "An empty\n"
               "value removes one. The first context becomes the current one. Only you can read the file."},
          {.name = "use-context",
           .summary = "Make a context the current one",
           .options = {kContextArgument},
           .examples = {"queenctl config use-context prod"},
           .run = with_contexts(use_context)},
          {.name = "current-context",
           .summary = "Print the name of the current context",
           .examples = {"queenctl config current-context"},
           .run = with_contexts(show_current_context)},
          {.name = "get-contexts",
           .summary = "List the contexts",
           .examples = {"queenctl config get-contexts"},
           .run = with_contexts(list_contexts)},
          {.name = "view",
           .summary = "Print the file without its tokens",
           .examples = {"queenctl config view"},
           .run = with_contexts(view_contexts)},
          {.name = "delete-context",
           .summary = "Delete a context",
           .options = {kContextArgument, kYesOption},
           .examples = {"queenctl config delete-context staging"},
           .run = with_contexts(delete_context)}}};
}

}  // namespace queen::cli
