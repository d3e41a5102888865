// Fuzzes the JSON of PostgreSQL's values. The input is the text of a value, and is tried with every type.
// Inside an event, the result must be one JSON value in UTF-8, so that no value can break the event or add a
// field.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "base/text.h"
#include "json/reader.h"
#include "postgres/source/type_oids.h"
#include "postgres/source/values.h"

namespace {

using namespace queen;

void check_value(const postgres::ValueType& type, std::string_view text) {
  std::string json;
  postgres::append_json_value(json, type, text);
  INVARIANT(is_utf8(json), "not UTF-8 with the type {}", type.oid);
  INVARIANT(is_json(json) && is_json(R"({"after":{"a":)" + json + "}}"), "not JSON: {}", json);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace postgres::type_oid;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (!is_utf8(text)) return 0;

  for (const postgres::Oid oid : {postgres::Oid{0}, kBool, kNumeric, kJson, kTimestamp, kTimestampTz}) {
    check_value({.oid = oid}, text);
    // A hostile server can name any byte as the delimiter.
    for (const char delimiter : {',', ';', '"', '{', '\xA9'})
      check_value({.oid = oid, .is_array = true, .delimiter = delimiter}, text);
  }
  return 0;
}
