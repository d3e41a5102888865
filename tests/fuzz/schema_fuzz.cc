// Fuzzes schemas, their values, their automatic columns and the responses of a registry. The first byte
// selects Avro, Protobuf, JSON Schema, a Protobuf descriptor or a registry. The byte 0xFF ends the schema, or
// a response.
#include "base/invariant.h"
#include "base/text.h"
#include "fuzz/column_checks.h"
#include "json/reader.h"
#include "lake/writer_schema.h"
#include "schema/decoder.h"
#include "schema/tests/scripted_http.h"

namespace {

using namespace queen;

std::string take_part(std::string_view& in) {
  return std::string(fuzz::take_until(in, '\xFF'));
}

lake::Columns with_schema(const lake::Columns& current, lake::Column description) {
  lake::Survey survey;
  survey.add_schema(std::move(description), lake::Survey::Part::value);
  return fuzz::evolved(current, lake::infer_columns(current, survey));
}

// The columns of an earlier version, whose fields a schema can rename, widen or give another type.
lake::Columns earlier_columns() {
  using enum lake::ColumnType;
  std::vector<lake::Column> fields{lake::schema_field("a", lake::schema_leaf(int32)),
                                   lake::schema_field("b", lake::schema_list(lake::schema_leaf(float32))),
                                   lake::schema_field("d", lake::schema_decimal(4, 1))};
  return with_schema(fuzz::empty_automatic_tree(), lake::schema_struct(std::move(fields)));
}

void decode_as(const schema::Document& document, std::string_view body, schema::Form form) {
  const auto decoder = schema::compile(document);
  if (!decoder) return;
  const std::string value = std::string(schema::kPrefixBytes, '\0').append(body);
  std::string json, again;
  const schema::Decoded result = (*decoder)->decode(value, json, schema::kJsonBytesMax, form);
  INVARIANT(result == schema::Decoded::ok ? is_json(json) && is_utf8(json) : json.empty(), "wrote {}", json);

  const auto second = schema::compile(document).value();
  INVARIANT(second->decode(value, again, schema::kJsonBytesMax, form) == result && again == json,
            "not repeatable");
  INVARIANT(lake::validate_columns((*decoder)->columns(value, form)).has_value(), "invalid columns");

  const auto description = (*decoder)->describe(value, form);
  INVARIANT(second->describe(value, form) == description, "the description is not repeatable");
  if (!description) return;
  static const lake::Columns kEarlier = earlier_columns();
  const lake::Columns tree = with_schema(kEarlier, *description);
  if (!json.empty()) fuzz::rows_written_with(tree, std::array{std::string_view(json)});
}

// Only Avro has two forms.
void decode(const schema::Document& document, std::string_view body) {
  decode_as(document, body, schema::Form::plain);
  if (document.type == schema::Type::avro) decode_as(document, body, schema::Form::logical);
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
