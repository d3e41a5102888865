// A schema with everything that it refers to, so that it can be stored and compiled without a registry.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace queen::schema {

// The number that a registry gives a schema, from 0 to 2^31 - 1.
using SchemaId = std::uint32_t;

enum class Type : std::uint8_t { avro, protobuf, json };

// `AVRO`, `PROTOBUF` or `JSON`, as registries spell them.
std::string_view type_name(Type type);
// Errors: invalid.
Result<Type> parse_type(std::string_view name);

struct Reference {
  std::string name;  // an Avro type's full name, a Protobuf import or the URL of a `$ref`
  std::string text;
  bool operator==(const Reference&) const = default;
};

struct Document {
  Type type = Type::avro;
  std::string text;
  std::vector<Reference> references = {};  // direct and indirect; each follows those that it refers to
  bool operator==(const Document&) const = default;
};

inline constexpr std::size_t kDocumentBytesMax = 512 << 10;  // of encode_document()
inline constexpr std::size_t kReferencesMax = 64;

// `{"type":"AVRO","text":"…","references":[{"name":"…","text":"…"}]}`. The strings must be UTF-8.
std::string encode_document(const Document& document);
// Parses untrusted JSON, but not the schemas in it. Errors: invalid.
Result<Document> parse_document(std::string_view json);

}  // namespace queen::schema
