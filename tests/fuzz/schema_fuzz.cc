// Fuzzes schemas, their values and the responses of a registry. The first byte selects Avro, Protobuf, JSON
// Schema, a Protobuf descriptor or a registry. The byte 0xFF ends the schema, or a response.
#include "base/invariant.h"
#include "base/text.h"
#include "json/reader.h"
#include "schema/decoder.h"
#include "schema/tests/scripted_http.h"

namespace {

using namespace queen;

std::string take_part(std::string_view& in) {
  const std::string part(in.substr(0, in.find('\xFF')));
  in.remove_prefix(std::min(in.size(), part.size() + 1));
  return part;
}

void decode(const schema::Document& document, std::string_view body) {
  const auto decoder = schema::compile(document);
  if (!decoder) return;
  const std::string value = std::string(schema::kPrefixBytes, '\0').append(body);
  std::string json, again;
  const schema::Decoded result = (*decoder)->decode(value, json);
  INVARIANT(result == schema::Decoded::ok ? is_json(json) && is_utf8(json) : json.empty(), "wrote {}", json);
  INVARIANT(schema::compile(document).value()->decode(value, again) == result && again == json,
            "not repeatable");
  INVARIANT(lake::validate_columns((*decoder)->columns(value)).has_value(), "invalid columns");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  std::string_view in(reinterpret_cast<const char*>(data + 1), size - 1);
  const int mode = data[0] % 5;
  if (mode < 4) {
    const std::string text = take_part(in);
    decode(mode == 3 ? schema::Document{schema::Type::protobuf, base64(text)}
                     : schema::Document{static_cast<schema::Type>(mode), text},
           in);
    return 0;
  }
  const auto document = schema::fetch_from(
      [&](const std::string&) { return s3::HttpReply{data[0] < 128 ? 200 : 404, take_part(in)}; });
  if (!document) return 0;
  INVARIANT(schema::parse_document(encode_document(*document)).value() == *document, "changed by storing it");
  decode(*document, in);
  return 0;
}
