// The decoder of each format. compile() has checked the size of the document.
#pragma once

#include "schema/decoder.h"
#include "schema/detail/description.h"
#include "schema/detail/output.h"

namespace queen::schema {

using Compiled = Result<std::shared_ptr<const Decoder>>;

Compiled compile_avro(const Document& document);
Compiled compile_protobuf(const Document& document);
Compiled compile_json_schema(const Document& document);

// These return the parts of a document that decoding uses, in a form that does not depend on its formatting.
// The form may change between releases, so do not store it. Errors: invalid.
Result<std::string> canonical_avro(const Document& document);
Result<std::string> canonical_protobuf(const Document& document);

}  // namespace queen::schema
