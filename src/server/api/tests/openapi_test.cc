// Tests that the OpenAPI document is consistent and matches the route table.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <simdjson.h>

#include <regex>
#include <set>
#include <string>

#include "api/route.h"

namespace queen::api::openapi_test {
namespace {

using simdjson::dom::element;

struct Document {
  simdjson::dom::parser parser;
  simdjson::padded_string text{openapi_document(api_routes(), "1.2.3")};
  element root = parser.parse(text);
};

std::string path_of(std::string_view pattern) {
  return std::regex_replace(std::string(pattern), std::regex("[:*]([A-Za-z]+)"), "{$1}");
}

TEST(OpenApi, HasEveryRouteOfTheTable) {
  Document document;
  for (const Route& route : api_routes()) {
    element path;
    ASSERT_EQ(document.root["paths"].at_key(path_of(route.pattern)).get(path), simdjson::SUCCESS)
        << route.pattern;
    bool found = false;
    for (const auto [method, operation] : simdjson::dom::object(path))
      found = found || std::string_view(operation["operationId"]) == route.doc.id;
    EXPECT_TRUE(found) << route.doc.id;
  }
}

TEST(OpenApi, NamesEachOperationOnce) {
  std::set<std::string_view> ids;
  for (const Route& route : api_routes()) EXPECT_TRUE(ids.insert(route.doc.id).second) << route.doc.id;
}

TEST(OpenApi, ResolvesEveryReferenceAndUsesEverySchema) {
  Document document;
  const std::string text(document.text);
  std::set<std::string> used;
  const std::regex reference(R"re("\$ref": ?"#/components/(schemas|responses)/([A-Za-z0-9]+)")re");
  for (std::sregex_iterator at(text.begin(), text.end(), reference), end; at != end; ++at) {
    used.insert((*at)[2]);
    element found;
    EXPECT_EQ(document.root["components"][(*at)[1].str()].at_key((*at)[2].str()).get(found),
              simdjson::SUCCESS)
        << (*at)[2];
  }
  for (const auto [name, schema] : simdjson::dom::object(document.root["components"]["schemas"]))
    EXPECT_TRUE(used.contains(std::string(name))) << name;
}

// A number would depend on the order of the routes.
TEST(OpenApi, NumbersNoSchema) {
  Document document;
  for (const auto [name, schema] : simdjson::dom::object(document.root["components"]["schemas"]))
    EXPECT_FALSE(is_digit(name.back())) << name << ": two structs have this name";
}

TEST(OpenApi, ReportsTheAccessLevelAndTheVersion) {
  Document document;
  EXPECT_EQ(std::string_view(document.root["info"]["version"]), "1.2.3");
  EXPECT_EQ(std::string_view(document.root["paths"]["/api/v1/push"]["post"]["x-queen-access"]), "write-only");
  EXPECT_EQ(std::string_view(
                document.root["paths"]["/api/v1/resources/queues/{queue}"]["delete"]["x-queen-access"]),
            "admin");
}

}  // namespace
}  // namespace queen::api::openapi_test
