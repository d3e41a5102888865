#include "schema/decoder.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <google/protobuf/descriptor.pb.h>
#include <google/protobuf/dynamic_message.h>
#include <google/protobuf/json/json.h>

#include <boost/json.hpp>
#include <random>

#include "base/text.h"
#include "base/varint.h"
#include "schema/comparison.h"
#include "schema/detail/proto_files.h"

namespace queen::schema {
namespace {

using testing::HasSubstr;

std::string json_of(const Decoder& decoder, const std::string& body) {
  std::string out = "kept";
  const Decoded result = decoder.decode(std::string(kPrefixBytes, '\0') + body, out);
  if (result == Decoded::ok) return out.substr(4);
  EXPECT_EQ(out, "kept");
  return result == Decoded::damaged ? "damaged" : "too large";
}

std::string json_of(const Document& document, std::string hex) {
  std::erase(hex, ' ');
  const auto decoder = compile(document);
  return decoder ? json_of(**decoder, hex_decode(hex).value()) : decoder.error().what;
}

std::string columns_of(const Document& document) {
  std::string out;
  for (const auto& column : compile(document).value()->columns())
    out += fmt::format("{} {} {};", column.name, column.pointer, type_name(column));
  return out;
}

std::string times(int count, std::string_view text) {
  std::string out;
  while (count-- > 0) out += text;
  return out;
}

Document avro(std::string text) {
  return {Type::avro, std::move(text)};
}
Document logical(const char* type, const char* name) {
  return avro(fmt::format(
      R"({{"type":"{}","logicalType":"{}","precision":30,"scale":2,"name":"F","size":16}})", type, name));
}
Document proto3(const std::string& text) {
  return {Type::protobuf, "syntax = 'proto3'; " + text};
}
Document holding(const std::string& file, const std::string& type) {
  return proto3(fmt::format("import '{}.proto'; message M {{ {} v = 1; }}", file, type));
}

TEST(Framing, NeedsAZeroByteAndAnIdThatIsNotNegative) {
  EXPECT_EQ(framed_id(*hex_decode("0000000102")), 258U);
  for (const char* hex : {"", "00000001", "0100000001", "0080000000"})
    EXPECT_FALSE(framed_id(*hex_decode(hex)));
}

TEST(Avro, WritesEachTypeAndRejectsEveryOtherLength) {
  const std::tuple<Document, std::string, std::string> cases[] = {
      {avro(R"("long")"), "ffffffffffffffffff01", "-9223372036854775808"},
      {avro(R"("float")"), "cdcccc3d", "0.1"},
      {avro(R"("double")"), "000000000000f87f", R"("NaN")"},
      {avro(R"("bytes")"), "02ff", R"("/w==")"},
      {avro(R"(["null","string"])"), "02020a", R"("\n")"},
      {avro(R"({"type":"enum","name":"E","symbols":["A","B"]})"), "02", R"("B")"},
      {avro(R"({"type":"array","items":"boolean"})"), "03040100020100", "[true,false,true]"},
      {avro(R"({"type":"map","values":"int"})"), "0602620202610402620600", R"({"a":2,"b":3})"},
      {logical("bytes", "decimal"), "02ff", R"("-0.01")"},
      {logical("bytes", "decimal"), "040080", R"("1.28")"},
      {logical("fixed", "decimal"), times(8, "ff") + times(8, "00"), R"("-184467440737095516.16")"},
      {logical("bytes", "big-decimal"), "06020703", R"("700")"},
      {logical("fixed", "uuid"), times(16, "ab"), R"("abababab-abab-abab-abab-abababababab")"},
      {logical("int", "date"), "01", R"("1969-12-31")"},
      {logical("long", "time-micros"), "02", R"("00:00:00.000001")"},
      {logical("long", "timestamp-millis"), "01", R"("1969-12-31T23:59:59.999Z")"},
      {logical("long", "timestamp-millis"), "feffffffffffffffff01", "9223372036854775807"},
      {logical("long", "local-timestamp-nanos"), "02", R"("1970-01-01T00:00:00.000000001")"}};
  for (const auto& [document, hex, json] : cases) {
    EXPECT_EQ(json_of(document, hex), json);
    EXPECT_EQ(json_of(document, hex + "00"), "damaged") << json;
    for (std::size_t n = 0; n < hex.size(); n += 2)
      EXPECT_EQ(json_of(document, hex.substr(0, n)), "damaged") << json;
  }
  for (const char* hex : {"01", "06", "0202ff", "0201", "0402"})
    EXPECT_EQ(json_of(avro(R"(["null","string","boolean"])"), hex), "damaged") << hex;
}

TEST(Avro, ResolvesReferencesAndProposesColumns) {
  const Document order{
      Type::avro,
      R"({"type":"record","name":"O","fields":[{"name":"sum","type":"a-b.M"},
      {"name":"ts","type":["null","long"],"default":"wrong"},{"name":"next","type":["null","O"]}]})",
      {{"F", logical("fixed", "decimal").text},
       {"a-b.M", R"({"type":"record","name":"M","namespace":"a-b","fields":[{"name":"net","type":".F"}]})"}}};
  EXPECT_EQ(json_of(order, times(16, "00") + "0254 00"), R"({"sum":{"net":"0.00"},"ts":42,"next":null})");
  EXPECT_EQ(columns_of(order), "ts_2 /ts long;sum_net /sum/net decimal(30,2);");
  EXPECT_FALSE(compile(avro(order.text)));
}

TEST(Avro, BoundsHostileValuesAndSchemas) {
  EXPECT_EQ(json_of(avro(R"({"type":"array","items":"null"})"), "808080808040 00"), "too large");
  EXPECT_EQ(json_of(avro(R"({"type":"record","name":"R","fields":[{"name":"r","type":"R"}]})"), ""),
            "too large");
  EXPECT_EQ(json_of(logical("bytes", "decimal"), "8208" + times(513, "11")), "too large");
  EXPECT_EQ(json_of(logical("bytes", "big-decimal"), "0e 0207 8080808008"), "too large");
  std::string doubling = R"({"type":"record","name":"R0","fields":[]})";
  for (int i = 0; i < 40; ++i)
    doubling = fmt::format(
        R"({{"type":"record","name":"R{}","fields":[{{"name":"a","type":{}}},{{"name":"b","type":"R{}"}}]}})",
        i + 1, doubling, i);
  EXPECT_EQ(json_of(avro(doubling), ""), "too large");
  EXPECT_EQ(columns_of(avro(doubling)), "");
  const auto nested = [](int levels, const std::string& item) {
    return avro(times(levels, R"({"type":"array","items":)") + item + times(levels, "}"));
  };
  EXPECT_EQ(json_of(nested(127, R"("int")"), "00"), "[]");
  EXPECT_THAT(json_of(nested(10'000, R"("int")"), "00"), HasSubstr("recursion limit"));
  EXPECT_THAT(json_of(nested(100, "[" + times(3000, "0,") + "0]"), "00"), HasSubstr("250000"));
}

TEST(Decoder, KeepsToTheCallersLimit) {
  const auto decoder = compile(avro(R"("string")")).value();
  const std::string value = *hex_decode("00000000010201");
  std::string out;
  EXPECT_EQ(decoder->decode(value, out, 7), Decoded::too_large);
  EXPECT_EQ(decoder->decode(value, out, 8), Decoded::ok);
}

// Fields of the message below in any order, with repetitions, wrong wire types and an unknown number.
std::string random_fields(std::mt19937_64& random, int depth) {
  const auto sized = [](int number, const std::string& bytes) {
    std::string out(1, static_cast<char>(number << 3 | 2));
    append_varint(out, bytes.size());
    return out + bytes;
  };
  std::string out;
  for (auto count = depth > 3 ? 0 : random() % 12; count > 0; --count) {
    const int number = static_cast<int>(1 + random() % 15);
    const std::string letter(1, static_cast<char>('a' + random() % 3));
    if (random() % 2 == 0) {
      out += static_cast<char>(number << 3);
      const auto shift = random() % 64;
      append_varint(out, random() >> shift);
    } else if (number <= 3) {
      out += sized(number, random_fields(random, depth + 1));
    } else {
      out += sized(number, number == 4 ? sized(2, random_fields(random, depth + 1)) + '\x08' + letter
                                       : times(4, letter));
    }
  }
  return out;
}

TEST(Protobuf, AgreesWithTheLibrary) {
  const Document document = proto3(R"(message M { uint64 n = 14; M a = 1; repeated M b = 2;
      oneof o { M c = 3; string e = 5; sint32 f = 6; } map<sint32, M> d = 4; repeated sint64 g = 7; bytes h = 8;
      optional bool i = 9; E j = 10; int32 k = 11; repeated sfixed32 l = 12; uint32 m = 13; enum E { X = 0; Y = 1; } })");
  pb::DescriptorPool pool;
  const pb::FileDescriptor* file = build_proto_files(document, pool).value().root;
  pb::FileDescriptorProto registered;
  file->CopyTo(&registered);
  const auto decoders = {compile(document).value(),
                         compile({Type::protobuf, base64(registered.SerializeAsString())}).value()};
  pb::DynamicMessageFactory factory;
  const std::unique_ptr<pb::Message> message(factory.GetPrototype(file->message_type(0))->New());
  pb::json::PrintOptions options;
  options.always_print_fields_with_no_presence = true;
  std::mt19937_64 random(1);
  for (int i = 0; i < 2000; ++i) {
    const std::string bytes = random_fields(random, 0);
    std::string expected;
    ASSERT_TRUE(message->ParseFromString(bytes));
    ASSERT_TRUE(pb::json::MessageToJsonString(*message, &expected, options).ok());
    for (const auto& decoder : decoders)
      ASSERT_EQ(boost::json::parse(json_of(*decoder, '\0' + bytes)), boost::json::parse(expected))
          << hex_lower(bytes);
  }
}

TEST(Protobuf, FollowsIndexesAndReferencesAndIgnoresCustomOptions) {
  Document document = proto3(R"(import "u.proto"; import "confluent/meta.proto";
      message A { U u = 1 [(confluent.field_meta) = {doc: "d"}]; } message B { message C { float f = 1; } }
      enum E { option allow_alias = true; X = 0; Y = 0; })");
  document.references = {{"u.proto", "message U { optional group G = 1 { required uint64 n = 2; } }"}};
  EXPECT_EQ(json_of(document, "00 0a04 0b 1007 0c"), R"({"u":{"g":{"n":"7"}}})");
  EXPECT_EQ(json_of(document, "040200 0dcdcccc3d"), R"({"f":0.1})");
  EXPECT_EQ(columns_of(document), "u_g_n /u/g/n decimal(20,0);");
  EXPECT_EQ(compile(document).value()->columns(*hex_decode("0000000001040200")).at(0).name, "f");
  for (const char* hex :
       {"", "01", "0204", "0201", "040202", "00 0a04", "00 0a010b", "00 0c", "00 0000", "00 0e"})
    EXPECT_EQ(json_of(document, hex), "damaged") << hex;
  EXPECT_EQ(
      json_of(
          {Type::protobuf,
           "edition = '2023'; message M { int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT]; }"},
          "00"),
      R"({"b":0})");
}

TEST(Protobuf, SuppliesTheWellKnownTypes) {
  Document time = holding("google/protobuf/timestamp", "google.protobuf.Timestamp");
  time.references = {{"google/protobuf/timestamp.proto", "package google.protobuf; message Timestamp {}"}};
  EXPECT_EQ(json_of(time, "00 0a05 0801 10e807"), R"({"v":"1970-01-01T00:00:01.000001Z"})");
  EXPECT_EQ(columns_of(time), "v /v timestamp;");
  EXPECT_EQ(json_of(holding("google/protobuf/duration", "google.protobuf.Duration"), "00 0a06 10ffffffff0f"),
            R"({"v":"-0.000000001s"})");
  EXPECT_EQ(json_of(holding("google/protobuf/wrappers", "google.protobuf.StringValue"), "00 0a00"),
            R"({"v":""})");
  EXPECT_EQ(json_of(holding("google/protobuf/struct", "google.protobuf.Struct"),
                    "00 0a0e 0a030a0162 0a070a016112022001"),
            R"({"v":{"a":true,"b":null}})");
  EXPECT_EQ(json_of(holding("confluent/types/decimal", "confluent.type.Decimal"), "00 0a05 0a0185 1801"),
            R"({"v":"-12.3"})");
  std::string imports;
  for (const char* name : {"api", "empty", "field_mask"})
    imports += fmt::format("import 'google/protobuf/{}.proto';", name);
  for (const char* name : {"calendar_period", "color", "date", "datetime", "dayofweek", "decimal", "expr",
                           "fraction", "interval", "latlng", "localized_text", "money", "month",
                           "phone_number", "postal_address", "quaternion", "timeofday"})
    imports += fmt::format("import 'google/type/{}.proto';", name);
  EXPECT_EQ(json_of(proto3(imports + "message M { google.type.Month m = 1; }"), "00 0805"), R"({"m":"MAY"})");
}

TEST(Protobuf, InterpretsOnlyKnownOptionsWithTheLibrarysDefinitions) {
  pb::FileDescriptorProto file;
  file.add_message_type()->set_name("M");
  auto& option = *file.mutable_options()->add_uninterpreted_option();
  option.set_identifier_value("true");
  for (int i = 0; i < 1000; ++i) {
    auto& part = *option.add_name();
    part.set_name_part("type");
    part.set_is_extension(false);
  }
  EXPECT_EQ(json_of({Type::protobuf, base64(file.SerializeAsString())}, "00"), "{}");
  for (const char* text : {"package google.protobuf; message FileOptions {}",
                           "message google { message protobuf { message FeatureSet {} } }"})
    EXPECT_THAT(json_of(proto3(text), "00"), HasSubstr("it defines google.protobuf"));
  EXPECT_EQ(
      json_of({Type::protobuf,
               "edition = '2023'; message FileOptions { int32 n = 1 [features.field_presence = IMPLICIT]; }"},
              "00"),
      R"({"n":0})");
}

TEST(Protobuf, BoundsHostileValuesAndSchemas) {
  std::string wide = "message M { repeated M m = 1;";
  for (int i = 2; i < 1000; ++i) wide += fmt::format("int32 f{0} = {0};", i);
  EXPECT_EQ(json_of(proto3(wide + "}"), "00" + times(100, "0a00")), "too large");
  const auto decoder = compile(proto3("message M { M m = 1; int32 n = 2; }")).value();
  EXPECT_EQ(json_of(*decoder, '\0' + times(100'000, "\x0b")), "too large");
  EXPECT_EQ(json_of(*decoder, '\0' + times((1 << 20) + 1, "\x10\x01")), "too large");
  std::string deep;
  for (int i = 0; i < 100; ++i) {
    std::string head = "\x0a";
    append_varint(head, deep.size());
    deep.insert(0, head);
  }
  EXPECT_EQ(json_of(*decoder, '\0' + deep), "too large");
  EXPECT_THAT(json_of({Type::protobuf, "message M {" + times(15'000, "optional group G = 1 {")}, "00"),
              HasSubstr("31 levels"));
  EXPECT_THAT(json_of(proto3("message " + times(600, "M") + " {}"), "00"), HasSubstr("512 bytes"));
  EXPECT_THAT(json_of(proto3("extend " + times(600, ".a") + " {}"), "00"), HasSubstr("512 bytes"));
  EXPECT_THAT(json_of(proto3("message M { extensions 1, 2 [a = 1]; }"), "00"), HasSubstr("own statement"));
  EXPECT_THAT(json_of(proto3("message M {" + times(2, "optional M f = 1;") + "}"), "00"), HasSubstr("twice"));
  EXPECT_THAT(json_of(proto3("enum E {" + times(10'001, "A = 0;") + "}"), "00"), HasSubstr("10000 members"));
  EXPECT_THAT(json_of(holding("missing", "Missing"), "00"), HasSubstr("not defined"));
}

TEST(JsonSchema, KeepsTheValueOnOneLineAndProposesColumns) {
  const Document document{Type::json,
                          R"({"properties":{"a/b":{"type":["null","integer"]},"self":{"$ref":"#"},
      "loop":{"$ref":"#/properties/loop"},"1":{"oneOf":[{"type":"null"},{"$ref":"t.json#/t"}]}}})",
                          {{"t.json", R"({"t":{"type":"string","format":"date-time"}})"}}};
  EXPECT_EQ(json_of(document, hex_lower(" [1,\n2.50]\n")), "[1, 2.50]");
  for (const char* text : {"", "1 2", "\"\xff\""}) EXPECT_EQ(json_of(document, hex_lower(text)), "damaged");
  EXPECT_EQ(columns_of(document), "a_b /a~1b long;value1 /1 timestamp;");
}

TEST(SchemaComparison, IgnoresWhatDecodingIgnores) {
  const auto alike = [](Type type, const char* one, const char* other) {
    return decodes_alike({type, one}, {type, other});
  };
  EXPECT_TRUE(alike(Type::avro, R"("long")", R"({ "doc": "a count", "type": "long" })"));
  EXPECT_FALSE(alike(Type::avro, R"("long")", R"({"type":"long","logicalType":"timestamp-millis"})"));
  EXPECT_FALSE(alike(Type::avro, R"("long")", "no schema"));
  EXPECT_TRUE(alike(Type::json, "{}", R"({"type":"object"})"));
  EXPECT_FALSE(decodes_alike({Type::json, R"("long")"}, {Type::avro, R"("long")"}));

  const char* proto = "syntax='proto3'; message M { int32 a=1; N b=2; } message N {}";
  EXPECT_TRUE(alike(Type::protobuf, proto, R"(syntax = "proto3"; option java_package = "x";  // a comment
      message M { .N b = 2 [deprecated = true]; int32 a = 1; } message N {})"));
  EXPECT_FALSE(alike(Type::protobuf, proto, "syntax='proto3'; message M { int32 c=1; N b=2; } message N {}"));
  EXPECT_FALSE(alike(Type::protobuf, proto, "syntax='proto3'; message N {} message M { int32 a=1; N b=2; }"));
}

}  // namespace
}  // namespace queen::schema
