#include "cli/framework/yaml.h"

#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <set>
#include <sstream>
#include <utility>

#include "cli/framework/output.h"
#include "config/user_text.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr int kYamlDepthMax = 64;
constexpr std::size_t kYamlBytesMax = 16 << 20;

// Without quotes, readers of YAML 1.1 take some words for booleans, and text with a leading digit for a
// number or a date.
void emit_string(YAML::Emitter& out, const std::string& text) {
  constexpr std::array<std::string_view, 9> kWords = {"true", "false", "null", "yes", "no",
                                                      "on",   "off",   "y",    "n"};
  const bool plain = !text.empty() && std::isalpha(static_cast<unsigned char>(text[0])) != 0 &&
                     std::ranges::find(kWords, lower_ascii(text)) == kWords.end() && printable(text) == text;
  if (!plain) out << YAML::DoubleQuoted;
  out << text;
}

void emit_value(YAML::Emitter& out, JsonView value) {
  if (value.kind() == JsonKind::object) {
    out << YAML::BeginMap;
    for (const auto& [name, field] : value.fields()) {
      emit_string(out, name);
      emit_value(out, field);
    }
    out << YAML::EndMap;
  } else if (value.kind() == JsonKind::array) {
    out << YAML::BeginSeq;
    for (const JsonView element : value.elements()) emit_value(out, element);
    out << YAML::EndSeq;
  } else if (value.kind() == JsonKind::string) {
    emit_string(out, value.text());
  } else if (value.is_null()) {
    out << YAML::Null;
  } else {
    out << value.text();
  }
}

// At some misplaced tokens, such as a leading comma, yaml-cpp yields empty documents without end. This
// handler throws when a document starts where the previous one did.
class StallDetector final : public YAML::EventHandler {
 public:
  void OnDocumentStart(const YAML::Mark& mark) override {
    if (std::exchange(position_, mark.pos) == mark.pos)
      throw YAML::ParserException(mark, "unexpected character");
  }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark&, YAML::anchor_t) override {}
  void OnAlias(const YAML::Mark&, YAML::anchor_t) override {}
  void OnScalar(const YAML::Mark&, const std::string&, YAML::anchor_t, const std::string&) override {}
  void OnSequenceStart(const YAML::Mark&, const std::string&, YAML::anchor_t,
                       YAML::EmitterStyle::value) override {}
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark&, const std::string&, YAML::anchor_t, YAML::EmitterStyle::value) override {
  }
  void OnMapEnd() override {}

 private:
  int position_ = -1;
};

// Throws YAML::Exception.
std::vector<YAML::Node> load_documents(const std::string& yaml) {
  std::istringstream stream(yaml);
  YAML::Parser parser(stream);
  for (StallDetector detector; parser.HandleNextDocument(detector);) {
  }
  return YAML::LoadAll(yaml);
}

// yaml-cpp keeps every copy of a repeated key, which YAML forbids. Throws YAML::Exception.
void check_keys(const YAML::Node& map, int depth) {
  std::set<std::string> seen;
  for (const auto& field : map) {
    const YAML::Node& key = field.first;
    if (key.IsMap() || key.IsSequence())
      throw YAML::ParserException(key.Mark(), "a key must be a name; quote a value that starts with {{");
    if (!seen.insert(key.Scalar()).second)
      throw YAML::ParserException(
          key.Mark(), fmt::format("{} is set twice; keep one{}", key.Scalar(),
                                  depth == 0 ? ", or put a line with --- between two documents" : ""));
  }
}

// Returns false if a limit is exceeded. Throws YAML::Exception.
bool write_node(JsonWriter& out, const YAML::Node& node, int depth, std::size_t& bytes) {
  bytes += 1 + node.Scalar().size();
  if (depth > kYamlDepthMax || bytes > kYamlBytesMax) return false;
  if (node.IsMap()) {
    check_keys(node, depth);
    out.open('{');
    for (const auto& field : node) {
      bytes += field.first.Scalar().size();
      if (!write_node(out.key(field.first.Scalar()), field.second, depth + 1, bytes)) return false;
    }
    out.close('}');
  } else if (node.IsSequence()) {
    out.open('[');
    for (const YAML::Node& element : node)
      if (!write_node(out, element, depth + 1, bytes)) return false;
    out.close(']');
  } else if (node.IsScalar()) {
    const JsonKind kind = JsonView(node.Scalar()).kind();
    const bool typed = node.Tag() == "?" && (kind == JsonKind::number || kind == JsonKind::boolean);
    out.raw(typed ? node.Scalar() : json_string(node.Scalar()));
  } else {
    out.null();
  }
  return true;
}

}  // namespace

std::string json_to_yaml(JsonView value) {
  YAML::Emitter out;
  out.SetNullFormat(YAML::LowerNull);
  emit_value(out, value);
  // yaml-cpp leaves DEL unescaped, which YAML forbids. It is within double quotes, where \u007f is valid.
  return printable({out.c_str(), out.size()}, Newlines::keep);
}

Result<std::vector<std::string>> yaml_to_json(const std::string& yaml) {
  std::vector<std::string> documents;
  std::size_t bytes = 0;
  try {
    for (const YAML::Node& node : load_documents(yaml)) {
      if (node.IsNull()) continue;
      JsonWriter out(documents.emplace_back());
      if (!write_node(out, node, 0, bytes))
        return Error{Errc::invalid, "more than 64 levels or 16 MiB once the aliases are expanded"};
    }
  } catch (const YAML::Exception& error) {
    return Error{Errc::invalid,
                 fmt::format("line {}: {}{}", error.mark.line + 1, error.msg, config::yaml_hint(yaml))};
  }
  return documents;
}

}  // namespace queen::cli
