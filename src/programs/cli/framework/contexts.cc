#include "cli/framework/contexts.h"

#include <fmt/ranges.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <ranges>

#include "cli/framework/input.h"
#include "cli/framework/user_json.h"
#include "cli/framework/yaml.h"
#include "disk/disk.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

Result<Contexts> contexts_from(JsonView file) {
  if (file.kind() != JsonKind::object) return Error{Errc::invalid, "expected current-context and contexts"};
  if (Status known = check_field_names(file, {"current-context", "contexts"}); !known) return known.error();
  if (!file["contexts"].is_null() && file["contexts"].kind() != JsonKind::array)
    return Error{Errc::invalid, "contexts must be a list"};

  std::vector<std::string_view> keys{"name"};
  for (const ContextField& field : kContextFields) keys.push_back(field.key);
  Contexts contexts;
  contexts.current = file["current-context"].text();
  for (const JsonView entry : file["contexts"].elements()) {
    const std::string name = entry["name"].text();
    const auto [context, is_new] = contexts.by_name.try_emplace(name);
    if (!is_new) return Error{Errc::invalid, fmt::format("there are two contexts named {}", name)};
    if (Status known = check_field_names(entry, keys); !known)
      return Error{Errc::invalid, fmt::format("context {}: {}", name, known.error().what)};
    for (const auto& [key, value] : entry.fields())
      if (key != "name") context->second[key] = value.text();
  }
  return contexts;
}

}  // namespace

Expected<Contexts> Contexts::load(const std::string& path) {
  if (access(path.c_str(), F_OK) != 0) return Contexts();
  const auto text = LineReader(path).rest();
  if (!text) return text.error();
  const auto documents = yaml_to_json(*text);
  if (documents && documents->empty()) return Contexts();
  if (documents && documents->size() > 1) return Outcome(Exit::user, path + " must be one YAML document");
  auto contexts =
      documents ? contexts_from(JsonView(documents->front())) : Result<Contexts>(documents.error());
  if (!contexts) return Outcome(Exit::user, path + ": " + contexts.error().what);
  return *std::move(contexts);
}

Status Contexts::save(const std::string& path) const {
  const std::string json = to_json(Secrets::shown);
  return write_private_file(path, json_to_yaml(JsonView(json)) + "\n");
}

Status write_private_file(const std::string& path, const std::string& text) {
  std::error_code error;
  const std::filesystem::path target =
      std::filesystem::weakly_canonical(std::filesystem::absolute(path, error), error);
  if (error) return Error{Errc::invalid, fmt::format("cannot write {}: {}", path, error.message())};
  const auto disk = disk::make_posix_disk();
  const mode_t previous = umask(077);
  Status saved = disk->make_dirs(target.parent_path());
  if (saved) saved = disk::replace_file(*disk, target, text);
  umask(previous);
  if (!saved) return Error{Errc::invalid, saved.error().what};
  return {};
}

Result<ContextValues> Contexts::find(std::string_view name) const {
  if (const auto found = by_name.find(name); found != by_name.end()) return found->second;
  return Error{Errc::not_found, fmt::format("there is no context {}; the contexts are [{}]", name,
                                            fmt::join(std::views::keys(by_name), ", "))};
}

std::string Contexts::to_json(Secrets secrets) const {
  std::string json;
  JsonWriter out(json);
  out.open('{').name("current-context").text(current).name("contexts").open('[');
  for (const auto& [name, values] : by_name) {
    out.open('{').name("name").text(name);
    for (const ContextField& field : kContextFields) {
      const auto value = values.find(field.key);
      if (value == values.end()) continue;
      out.name(field.key).text(field.secret && secrets == Secrets::hidden ? "(hidden)" : value->second);
    }
    out.close('}');
  }
  out.close(']').close('}');
  return json;
}

}  // namespace queen::cli
