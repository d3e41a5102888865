#include "json/pointer.h"

#include <gtest/gtest.h>

namespace queen::pointer_test {
namespace {

std::string_view at(std::string_view json, std::string_view pointer) {
  const auto found = value_at_pointer(json, parse_json_pointer(pointer).value());
  return found ? found->text : "none";
}

TEST(JsonPointer, SelectsFieldsAndElements) {
  constexpr std::string_view kJson = R"({"e":{},"a":[[], {"b/~":null}, 7],"\u0063":{"0":1},"":2})";
  EXPECT_EQ(at(kJson, ""), kJson);
  EXPECT_EQ(at(kJson, "/"), "2");
  EXPECT_EQ(at(kJson, "/a/1/b~1~0"), "null");
  EXPECT_EQ(at(kJson, "/a/2"), "7");
  EXPECT_EQ(at(kJson, "/c/0"), "1");
  for (const char* missing : {"/x", "/e/x", "/a/3", "/a/02", "/a/-", "/a/2/0"})
    EXPECT_EQ(at(kJson, missing), "none") << missing;
}

TEST(JsonPointer, TheLastOfRepeatedNamesCounts) {
  EXPECT_EQ(at(R"({"a":{},"a":{"b":2}})", "/a/b"), "2");
  EXPECT_EQ(at(R"({"a":{"b":1},"a":{}})", "/a/b"), "none");
}

TEST(JsonPointer, FindsNothingInMalformedText) {
  EXPECT_EQ(at(R"({"a":1,)", "/a"), "none");
}

}  // namespace
}  // namespace queen::pointer_test
