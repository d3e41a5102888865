#include <fmt/format.h>
#include <gmock/gmock.h>

#include <map>

#include "schema/tests/scripted_http.h"

namespace queen::schema {
namespace {

s3::HttpReply registered(const std::string& text, const std::vector<std::string>& names = {}) {
  std::string links;
  for (const auto& name : names)
    links +=
        fmt::format(R"({0}{{"name":"{1}","subject":"s/{1}","version":2}})", links.empty() ? "" : ",", name);
  return {200, fmt::format(R"({{"schemaType":"PROTOBUF","schema":"{}","references":[{}]}})", text, links)};
}

TEST(Registry, FetchesEachReferenceOnceAndPutsItBeforeItsUsers) {
  const std::map<std::string, s3::HttpReply> replies = {
      {"http://r/api/schemas/ids/7", registered("root", {"a", "b"})},
      {"http://r/api/subjects/s%2Fa/versions/2?deleted=true", registered("A", {"b"})},
      {"http://r/api/subjects/s%2Fb/versions/2?deleted=true", registered("B")}};
  const Document found = fetch_from([&](const std::string& url) { return replies.at(url); }).value();
  EXPECT_EQ(
      encode_document(found),
      R"({"type":"PROTOBUF","text":"root","references":[{"name":"b","text":"B"},{"name":"a","text":"A"}]})");
  EXPECT_EQ(parse_document(encode_document(found)).value(), found);
}

TEST(Registry, TakesASchemaWithoutATypeForAvro) {
  EXPECT_EQ(
      fetch_from([](auto&) { return s3::HttpReply{200, R"({"schema":"x","references":null})"}; }).value(),
      (Document{Type::avro, "x"}));
}

TEST(Registry, TellsAnUnknownIdFromOtherFailuresAndQuotesNoResponse) {
  const std::pair<s3::HttpReply, Errc> cases[] = {
      {{404, R"({"error_code":40403,"message":"secret"})"}, Errc::not_found},
      {{404, R"({"error_code":404,"message":"secret"})"}, Errc::unavailable},
      {{404, "secret"}, Errc::unavailable},
      {{401, R"({"error_code":40403})"}, Errc::unavailable},
      {{302, "secret"}, Errc::unavailable},
      {{200, R"({"schema":["secret"]})"}, Errc::unavailable},
      {{200, "<html>secret", true}, Errc::unavailable},
      {{200, R"({"schema":"secret)", true}, Errc::invalid},
      {{200, R"({"schema":"","schemaType":"secret"})"}, Errc::invalid},
      {registered(std::string(kDocumentBytesMax, 'x')), Errc::invalid},
      {registered("circular", {"secret"}), Errc::invalid}};
  for (const auto& one : cases) {
    const auto found = fetch_from([&](auto&) { return one.first; });
    ASSERT_FALSE(found);
    EXPECT_EQ(found.error().code, one.second) << one.first.body.substr(0, 80);
    EXPECT_THAT(found.error().what, testing::Not(testing::HasSubstr("secret")));
  }
}

TEST(Registry, StopsFollowingEndlessReferences) {
  std::size_t requests = 0;
  EXPECT_FALSE(fetch_from([&](auto&) { return registered("", {std::to_string(++requests)}); }));
  EXPECT_EQ(requests, 1 + kReferencesMax);
}

TEST(Registry, ChecksItsUrl) {
  EXPECT_TRUE(check_registry_url("https://r:8081/apis/ccompat/v7", true));
  EXPECT_TRUE(check_registry_url("http://169.254.169.254", false));
  for (const char* url : {"r:8081", "file:///x", "http://u:p@r", "http://r/?", "http://r/#", "http://r:99999",
                          "http://169.254.169.254", "http://[fe80::1]"})
    EXPECT_FALSE(check_registry_url(url, true)) << url;
}

}  // namespace
}  // namespace queen::schema
