// The decoder of each format. compile() has checked the size of the document.
#pragma once

#include "schema/decoder.h"
#include "schema/detail/output.h"
#include "schema/detail/proposal.h"

namespace queen::schema {

using Compiled = Result<std::shared_ptr<const Decoder>>;

Compiled compile_avro(const Document& document);
Compiled compile_protobuf(const Document& document);
Compiled compile_json_schema(const Document& document);

}  // namespace queen::schema
