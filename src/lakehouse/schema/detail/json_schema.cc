// A value is already JSON, so the schema is read only to propose columns.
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

// The parsed files of a schema. It is shared, because the fields that a Proposal has yet to describe keep it
// alive.
class SchemaTrees : public std::enable_shared_from_this<SchemaTrees> {
 public:
  SchemaTrees(const Document& document, Proposal& proposal) : proposal_(proposal) {
    parse("", document.text);
    for (const Reference& reference : document.references) parse(reference.name, reference.text);
  }
  void describe_root() { describe(files_[""], files_[""], 0); }

 private:
  static constexpr int kHopsMax = 8;

  void parse(const std::string& name, const std::string& text) {
    boost::system::error_code error;  // leaves a null, which has no columns
    boost::json::parse_options options;
    options.max_depth = kDepthMax;
    files_.emplace(name, boost::json::parse(text, error, {}, options));
  }

  void follow(const Tree& file, std::string_view uri, int hops) {
    const std::string_view name = uri.substr(0, uri.find('#'));
    const auto named = files_.find(name);
    if (named == files_.end()) return;
    const Tree& root = name.empty() ? file : named->second;
    boost::system::error_code error;
    if (const Tree* target = root.find_pointer(uri.substr(std::min(name.size() + 1, uri.size())), error))
      describe(root, *target, hops + 1);
  }

  void describe(const Tree& file, const Tree& node, int hops) {
    constexpr std::size_t kUriBytesMax = 1024;
    if (hops > kHopsMax) return;
    if (const auto* uri = member(node, "$ref").if_string(); uri && uri->size() <= kUriBytesMax)
      return follow(file, *uri, hops);
    if (const auto* properties = member(node, "properties").if_object()) {
      for (const auto& property : *properties)
        proposal_.field(&node, property.key(), [self = shared_from_this(), &file, &property] {
          self->describe(file, property.value(), 0);
        });
      return;
    }
    for (const char* keyword : {"oneOf", "anyOf", "allOf"})
      if (const Tree* only = only_choice(member(node, keyword))) return describe(file, *only, hops + 1);
    const Tree* only = only_choice(member(node, "type"));
    const Tree& type = only != nullptr ? *only : member(node, "type");
    using lake::ColumnType;
    if (type == "boolean") proposal_.column(ColumnType::boolean);
    if (type == "integer") proposal_.column(ColumnType::int64);
    if (type == "number") proposal_.column(ColumnType::float64);
    if (type == "string")
      proposal_.column(member(node, "format") == "date-time" ? ColumnType::timestamp : ColumnType::string);
  }

  Proposal& proposal_;
  std::map<std::string, Tree, std::less<>> files_;
};

class JsonSchemaDecoder final : public Decoder {
 public:
  explicit JsonSchemaDecoder(const Document& document)
      : document_(document), bytes_(encode_document(document).size()) {}
  std::size_t memory_bytes() const override { return sizeof *this + bytes_; }

 private:
  bool write(std::string_view body, Output& out) const override {
    JsonScanner scanner(body);
    JsonValue value;
    return scanner.value(value) && scanner.done() && is_utf8(value.text) && out.one_line(value.text);
  }
  void propose(std::string_view /*body*/, Proposal& proposal) const override {
    std::make_shared<SchemaTrees>(document_, proposal)->describe_root();
  }

  const Document document_;
  const std::size_t bytes_;
};

}  // namespace

Compiled compile_json_schema(const Document& document) {
  return std::make_shared<const JsonSchemaDecoder>(document);
}

}  // namespace queen::schema
