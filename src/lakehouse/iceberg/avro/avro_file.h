// Avro object container files (https://avro.apache.org/docs/1.12.0/specification/). Records are exchanged as
// JSON objects, in which bytes are hex strings and a null may be left out. Thread-safe.
#pragma once

#include <functional>
#include <initializer_list>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::iceberg {

// Parts of a schema. `type` is JSON, and `id` is Iceberg's field id.
std::string avro_field(std::string_view name, int id, std::string_view type);
std::string avro_optional(std::string_view name, int id, std::string_view type);
std::string avro_record(std::string_view name, std::initializer_list<std::string> fields);

// `header` is a JSON object of strings, which includes `avro.schema`. Each distinct schema stays in memory.
// `records` are concatenated. The output is compressed with deflate, and depends only on the arguments.
// Errors: invalid.
Result<Bytes> encode_avro(std::string_view header, std::string_view records);

// Calls `read` for each record of an untrusted file, until it fails. Time and memory are bounded. Errors:
// corrupt.
Status decode_avro(BytesView file, const std::function<Status(std::string_view record)>& read);

}  // namespace queen::iceberg
