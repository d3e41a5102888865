#include "wire/content.h"

#include <gtest/gtest.h>

namespace queen::wire::content_test {
namespace {

RequestResult<Bytes> payload_of(const std::string& fields, std::string_view json = {}) {
  const std::string text = "{" + fields + "}";
  return ContentInput::of(JsonFields::of({JsonKind::object, false, text}).value()).encode(json);
}

TEST(MessageContent, EncodesTheDocumentedExample) {
  const auto payload = payload_of(R"("key":"k","timestamp":300,"headers":{"a":"b","n":null})", "42");
  EXPECT_EQ(hex_lower(payload.value()), "020e016bac020701610262016e003432");
}

TEST(MessageContent, AJsonValueAloneIsItsOwnPayload) {
  EXPECT_EQ(payload_of(R"("key":null,"headers":{})", "[1, 2]").value(), "[1, 2]");
  EXPECT_EQ(payload_of(R"("headers":[])", "null").value(), "");
}

TEST(MessageContent, AResponseTakesNoMoreThanTheRenderedBytesOfThePayload) {
  std::string quotes;
  for (int i = 0; i < 200; ++i) quotes += R"(\")";

  for (const std::string& fields :
       {fmt::format(R"("key":"{}","timestamp":253402300799999)", quotes),
        fmt::format(R"("headers":[{{"name":"{0}","value":"{0}"}},{{"name":"n","value":null}}])", quotes),
        std::string(
            R"("payloadBase64":"AA==","keyBase64":"/w==","headers":[{"name":"","valueBase64":"/w=="}])")}) {
    const Bytes payload = payload_of(fields).value();
    const MessageContent content = MessageContent::of(payload);
    std::string written(content.json());
    append_response_fields(written, content);

    EXPECT_LE(written.size(), rendered_payload_bytes(payload)) << fields;
  }
}

TEST(MessageContent, FieldsAreWrittenAsTheyWereRead) {
  for (
      const std::string fields :
      {R"("payloadBase64":"")", R"("payloadBase64":"bnVsbA==")", R"("key":"")", R"("keyBase64":"AA==")",
       R"("timestamp":0)", R"("key":"a\nü","timestamp":253402300799999)",
       R"("headers":[{"name":"a","value":""},{"name":"","value":null},{"name":"a","valueBase64":"/w=="}])"}) {
    std::string written;
    append_content_fields(written, MessageContent::of(payload_of(fields).value()));
    EXPECT_EQ(written, "," + fields);
  }
}

TEST(MessageContent, AResponseHasAHeaderListOnlyIfItsObjectLosesSomething) {
  struct Case {
    std::string list, object;
    bool is_complete = false;
  };
  for (const Case& one :
       {Case{R"([{"name":"b","value":"1"},{"name":"a\"","value":""}])", R"({"b":"1","a\"":""})", true},
        Case{R"([{"name":"a","value":"1"},{"name":"b","value":"2"},{"name":"a","value":"3"}])",
             R"({"a":"3","b":"2"})"},
        Case{R"([{"name":"a","value":"1"},{"name":"a","valueBase64":"/w=="}])", R"({"a":"1"})"},
        Case{R"([{"name":"a","value":null}])", "{}"}}) {
    const Bytes payload = payload_of(R"("headerList":)" + one.list).value();
    std::string written;
    append_response_fields(written, MessageContent::of(payload));
    EXPECT_EQ(written,
              R"(,"headers":)" + one.object + (one.is_complete ? "" : R"(,"headerList":)" + one.list));
    EXPECT_EQ(payload_of(written.substr(1)).value(), payload);
  }
}

TEST(MessageContent, HeadersBesideAHeaderListMustAgreeWithIt) {
  const std::string list =
      R"("headerList":[{"name":"a","value":"1"},{"name":"b","value":"2"},{"name":"c","value":null}],"headers":)";
  EXPECT_TRUE(payload_of(list + R"({"b":"2","a":"1"})"));
  for (const char* changed :
       {"{}", R"({"a":"1","b":"3"})", R"({"a":"1","b":"2","d":"4"})", R"({"a":"1","b":"2","d":null})"})
    EXPECT_FALSE(payload_of(list + changed)) << changed;
  EXPECT_FALSE(payload_of(R"("headerList":{"a":"1"})"));
}

TEST(MessageContent, AMalformedPayloadIsReadAsABinaryValue) {
  const Bytes whole = payload_of(R"("key":"k","timestamp":300,"headers":{"a":"b"})").value();
  std::vector<Bytes> malformed;
  // No flag, an unknown flag, no header, half a header, a name that is not UTF-8, a time out of range.
  for (const char* hex : {"0200", "0211", "020800", "0208020161", "02080301ff00", "0204ffffffffffffff7f"})
    malformed.push_back(hex_decode(hex).value());
  for (std::size_t size = 1; size < whole.size(); ++size) malformed.push_back(whole.substr(0, size));
  for (const Bytes& payload : malformed) {
    EXPECT_FALSE(MessageContent::decode(payload)) << hex_lower(payload);
    EXPECT_TRUE((MessageContent::of(payload) == MessageContent{.value = payload, .binary = true}));
  }
}

TEST(MessageContent, OneReplayHeaderIsExemptFromTheLimits) {
  const std::string replay = "," + json_string(kReplayHeader) + R"(:"t")";
  std::string many = R"("a":"")";
  for (std::size_t i = 1; i < kMessageHeadersMax; ++i) many += R"(,"a":"")";
  const std::string large = R"("a":)" + json_string(std::string(kMessageHeaderBytesMax - 1, 'x'));
  for (const std::string& full : {R"("headers":{)" + many, R"("headers":{)" + large}) {
    EXPECT_TRUE(payload_of(full + replay + "}"));
    EXPECT_FALSE(payload_of(full + replay + replay + "}"));
    EXPECT_FALSE(payload_of(full + R"(,"b":""})"));
  }
}

}  // namespace
}  // namespace queen::wire::content_test
