#include "config/sources.h"

#include <fmt/format.h>
#include <unistd.h>
#include <yaml-cpp/emitfromevents.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <optional>
#include <sstream>
#include <system_error>

#include "base/strings.h"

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

}  // namespace

Variables process_environment() {
  Variables out;
  for (char** at = environ; *at != nullptr; ++at) {
    const std::string_view item = *at;
    if (const std::size_t equals = item.find('='); equals != item.npos)
      out.try_emplace(std::string(item.substr(0, equals)), item.substr(equals + 1));
  }
  return out;
}

Result<Variables> read_config_file(const std::string& path) {
  const auto invalid = [&path](const YAML::Mark& mark, std::string_view what) {
    return Error{Errc::invalid, fmt::format("{}, line {}: {}", path, mark.line + 1, what)};
  };
  std::string text;
  if (const Status read = read_small_file(path, kConfigFileBytesMax, text); !read)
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
    if (name.empty() || !is_alphanumeric_or(name, "_"))
      return invalid(entry.first.Mark(), "write each setting as NAME: value");
    const auto value = text_of(entry.second);
    if (!value)
      return invalid(entry.first.Mark(), name + " must be a value, or a list of values without commas");
    if (!out.emplace(name, *value).second) return invalid(entry.first.Mark(), name + " is set twice");
  }
  return out;
}

Status read_small_file(const std::string& path, std::size_t bytes_max, std::string& text) {
  text.resize(bytes_max + 1);
  std::ifstream file(path, std::ios::binary);
  file.read(text.data(), static_cast<std::streamsize>(text.size()));
  if (!file.is_open() || file.bad())
    return Error{Errc::invalid, "cannot be read: " + std::generic_category().message(errno)};
  text.resize(static_cast<std::size_t>(file.gcount()));
  if (text.size() > bytes_max) return Error{Errc::invalid, fmt::format("exceeds {} bytes", bytes_max)};
  return {};
}

}  // namespace queen::config
