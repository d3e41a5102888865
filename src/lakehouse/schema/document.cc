#include "schema/document.h"

#include "wire/json.h"

namespace queen::schema {

BOOST_DESCRIBE_STRUCT(Reference, (), (name, text))

namespace {

struct StoredDocument {
  std::string type;
  std::string text;
  std::vector<Reference> references;
};
BOOST_DESCRIBE_STRUCT(StoredDocument, (), (type, text, references))

}  // namespace

std::string_view type_name(Type type) {
  return type == Type::avro ? "AVRO" : type == Type::protobuf ? "PROTOBUF" : "JSON";
}

Result<Type> parse_type(std::string_view name) {
  for (const Type type : {Type::avro, Type::protobuf, Type::json})
    if (name == type_name(type)) return type;
  return Error{Errc::invalid, "the type of a schema must be AVRO, PROTOBUF or JSON"};
}

std::string encode_document(const Document& document) {
  return wire::to_json(
      StoredDocument{std::string(type_name(document.type)), document.text, document.references});
}

Result<Document> parse_document(std::string_view json) {
  auto stored = wire::from_json<StoredDocument>(json, "the schema document");
  if (!stored) return Error{Errc::invalid, stored.error().what};
  const auto type = parse_type(stored->type);
  if (!type) return type.error();
  return Document{*type, std::move(stored->text), std::move(stored->references)};
}

}  // namespace queen::schema
