// A value is already JSON, so the schema is read only for its description.
#include <boost/json/parse.hpp>
#include <map>

#include "json/reader.h"
#include "schema/detail/formats.h"

namespace queen::schema {
namespace {

using Tree = boost::json::value;

const Tree& member(const Tree& tree, std::string_view name) {
  static const Tree absent;
  const Tree* found = tree.is_object() ? tree.get_object().if_contains(name) : nullptr;
  return found != nullptr ? *found : absent;
}

// Returns the only element of a list of types or schemas that is not the null type.
const Tree* only_choice(const Tree& list) {
  if (!list.is_array() || list.get_array().size() > 2) return nullptr;
  const Tree* only = nullptr;
  for (const Tree& choice : list.get_array())
    if (choice != "null" && member(choice, "type") != "null" && std::exchange(only, &choice)) return nullptr;
  return only;
}

// The parsed files of a schema. Its methods return nullopt where the schema does not settle the type, which
// is then inferred from the values.
class SchemaTrees {
 public:
  using Described = std::optional<lake::Column>;

  SchemaTrees(const Document& document, Description& limits) : limits_(limits) {
    parse("", document.text);
    for (const Reference& reference : document.references) parse(reference.name, reference.text);
  }
  Described describe_root() { return describe(files_[""], files_[""], 0); }

 private:
  static constexpr int kHopsMax = 8;

  void parse(const std::string& name, const std::string& text) {
    boost::system::error_code error;  // leaves a null, which has no columns
    boost::json::parse_options options;
    options.max_depth = kDepthMax;
    files_.emplace(name, boost::json::parse(text, error, {}, options));
  }

  Described follow(const Tree& file, std::string_view uri, int hops) {
    const std::string_view name = uri.substr(0, uri.find('#'));
    const auto named = files_.find(name);
    if (named == files_.end()) return std::nullopt;
    const Tree& root = name.empty() ? file : named->second;
    boost::system::error_code error;
    const Tree* target = root.find_pointer(uri.substr(std::min(name.size() + 1, uri.size())), error);
    return target != nullptr ? describe(root, *target, hops + 1) : std::nullopt;
  }

  Described describe(const Tree& file, const Tree& node, int hops) {
    constexpr std::size_t kUriBytesMax = 1024;
    if (hops > kHopsMax) return std::nullopt;
    if (const auto* uri = member(node, "$ref").if_string(); uri && uri->size() <= kUriBytesMax)
      return follow(file, *uri, hops);
    if (const auto* properties = member(node, "properties").if_object())
      return limits_.nested(&node, [&] { return object(file, *properties); });
    for (const char* keyword : {"oneOf", "anyOf", "allOf"})
      if (const Tree* only = only_choice(member(node, keyword))) return describe(file, *only, hops + 1);

    const Tree* only = only_choice(member(node, "type"));
    const Tree& type = only != nullptr ? *only : member(node, "type");
    if (type != "array") return scalar(type, member(node, "format"));
    return limits_.nested(&node, [&]() -> Described {
      auto items = describe(file, member(node, "items"), 0);
      return items ? Described(lake::schema_list(*std::move(items))) : std::nullopt;
    });
  }

  Described object(const Tree& file, const boost::json::object& properties) {
    std::vector<lake::Column> fields;
    for (const auto& property : properties) {
      if (!limits_.take_part()) break;
      if (auto field = describe(file, property.value(), 0))
        fields.push_back(lake::schema_field(property.key(), *std::move(field)));
    }
    return fields.empty() ? std::nullopt : Described(lake::schema_struct(std::move(fields)));
  }

  static Described scalar(const Tree& type, const Tree& format) {
    using enum lake::ColumnType;
    if (type == "boolean") return lake::schema_leaf(boolean);
    if (type == "integer") return lake::schema_leaf(int64);
    if (type == "number") return lake::schema_leaf(float64);
    if (type != "string") return std::nullopt;
    return lake::schema_leaf(format == "date-time" ? timestamp : format == "date" ? date : string);
  }

  Description& limits_;
  std::map<std::string, Tree, std::less<>> files_;
};

class JsonSchemaDecoder final : public Decoder {
 public:
  explicit JsonSchemaDecoder(const Document& document)
      : document_(document), bytes_(encode_document(document).size()) {}
  std::size_t memory_bytes() const override { return sizeof *this + bytes_; }
  bool is_open() const override { return true; }

 private:
  bool write(std::string_view body, Output& out) const override {
    JsonScanner scanner(body);
    JsonValue value;
    return scanner.value(value) && scanner.done() && is_utf8(value.text) && out.one_line(value.text);
  }
  std::optional<lake::Column> describe_body(std::string_view /*body*/, Description& limits) const override {
    return SchemaTrees(document_, limits).describe_root();
  }

  const Document document_;
  const std::size_t bytes_;
};

}  // namespace

Compiled compile_json_schema(const Document& document) {
  return std::make_shared<const JsonSchemaDecoder>(document);
}

}  // namespace queen::schema
