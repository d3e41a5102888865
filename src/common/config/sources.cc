#include "config/sources.h"

#include <fmt/format.h>
#include <unistd.h>
#include <yaml-cpp/emitfromevents.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <optional>
#include <sstream>
#include <vector>

#include "base/strings.h"
#include "config/user_text.h"

namespace queen::config {
namespace {

constexpr std::size_t kConfigFileBytesMax = 1 << 20;

std::optional<std::string> text_of(const YAML::Node& value) {
  if (value.IsMap()) return std::nullopt;
  if (value.IsScalar()) return value.Scalar();
  std::string list;
  for (const auto& item : value) {
    if (!item.IsScalar() || item.Scalar().find(',') != std::string::npos) return std::nullopt;
    list += (list.empty() ? "" : ",") + item.Scalar();
  }
  return list;
}

// An unquoted secret that starts with `!` or `&` would be read as an empty value with a tag or an anchor, and
// aliases can expand a small file without limit.
struct RejectTagsAndAnchors : YAML::EmitFromEvents {
  using EmitFromEvents::EmitFromEvents;
  void OnAnchor(const YAML::Mark& mark, const std::string&) override {
    throw YAML::Exception(mark, "anchor");
  }
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t,
                const std::string& text) override {
    if ((tag != "?" && tag != "!") || text.find('\0') != text.npos) throw YAML::Exception(mark, "tag or NUL");
    EmitFromEvents::OnScalar(mark, tag, YAML::NullAnchor, text);
  }
};

// YAML::Load() would ignore it, and YAML::LoadAll() does not return on some invalid input. Throws as they do.
bool has_second_document(const std::string& text) {
  std::istringstream stream(text);
  YAML::Parser parser(stream);
  YAML::Emitter discarded;
  RejectTagsAndAnchors handler(discarded);
  parser.HandleNextDocument(handler);
  return static_cast<bool>(parser);
}

// A service NAME has NAME_SERVICE_HOST, NAME_SERVICE_PORT..., NAME_PORT_80_TCP... and NAME_PORT, which
// repeats one of the latter.
bool is_service_link(const Variables& environment, const std::string& name, std::string_view value) {
  constexpr std::string_view kPort = "_PORT_";
  if (name.ends_with("_SERVICE_HOST") || name.find("_SERVICE_PORT") != name.npos) return true;
  if (const std::size_t at = name.find(kPort); at != name.npos) return is_digit(name[at + kPort.size()]);
  return value.starts_with("tcp://") &&
         environment.contains(fmt::format("{}_{}_TCP", name, value.substr(value.rfind(':') + 1)));
}

}  // namespace

Variables process_environment() {
  Variables out;
  for (char** at = environ; *at != nullptr; ++at) {
    const std::string_view item = *at;
    if (const std::size_t equals = item.find('='); equals != item.npos)
      out.try_emplace(std::string(item.substr(0, equals)), item.substr(equals + 1));
  }

  std::vector<std::string> links;
  for (const auto& [name, value] : out)
    if (is_service_link(out, name, value)) links.push_back(name);
  for (const std::string& name : links) out.erase(name);
  return out;
}

Result<Variables> read_config_file(const std::string& path) {
  std::string text;
  const auto invalid = [&](const YAML::Mark& mark, std::string_view what) {
    return Error{Errc::invalid, fmt::format("{}, line {}: {}{}", path, mark.line + 1, what, yaml_hint(text))};
  };
  if (const Status read = read_text_file(path, kConfigFileBytesMax, text); !read)
    return Error{Errc::invalid, fmt::format("the configuration file {} {}", path, read.error().what)};
  YAML::Node document;
  try {
    document = YAML::Load(text);
    if (has_second_document(text)) return invalid(document.Mark(), "the file must be one YAML document");
  } catch (const YAML::Exception& error) {  // its message may quote part of a secret
    return invalid(error.mark, "invalid YAML; quote a value that has special characters, such as \"*\"");
  }
  Variables out;
  if (!document.IsMap() && !document.IsNull())
    return invalid(document.Mark(), "write each setting as NAME: value");
  for (const auto& entry : document) {
    const std::string name = entry.first.Scalar();
    // A malformed name may contain its value, so it is not repeated.
    if (name.empty() || !is_alphanumeric_or(name, "_-."))
      return invalid(entry.first.Mark(), "write each setting as NAME: value");
    const auto value = text_of(entry.second);
    if (!value)
      return invalid(entry.first.Mark(), name + " must be a value, or a list of values without commas");
    if (!out.emplace(name, *value).second) return invalid(entry.first.Mark(), name + " is set twice");
  }
  return out;
}

}  // namespace queen::config
