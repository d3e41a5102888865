#include "latest_format/row_key.h"

#include <gtest/gtest.h>

#include <set>

#include "base/text.h"
#include "latest_format/tests/samples.h"

namespace queen::latest::row_key_test {
namespace {

constexpr const char* kUuid = R"("00010203-0405-0607-0809-0a0b0c0d0eff")";

void expect_ascending(const std::vector<std::string>& values, Bytes (*order_of)(std::string_view)) {
  for (std::size_t i = 1; i < values.size(); ++i)
    EXPECT_LT(order_of(values[i - 1]), order_of(values[i])) << values[i - 1] << " and " << values[i];
}

// Files are sorted by these bytes, so they must never change.
TEST(RowKey, HasItsStoredForm) {
  EXPECT_EQ(hex_lower(key_of(R"(null,false,true,-1,-1.50,"a\u0000\u0001")")),
            "101112"
            "207fffffffffffffff"
            "302d3135652d3100"
            "40610101010200");
  EXPECT_EQ(key_of(json_string(std::string(97, 'a'))),
            "\x40" + std::string(64, 'a') + "2a2c60fe96afac9151d4bd932fdb45be2c7e175e" + '\0');
  EXPECT_EQ(hex_lower(key_of(kUuid)), "41000102030405060708090a0b0c0d0eff");
  EXPECT_EQ(key_of("[true]"), std::string("\x50") + "25be74521a7172b849842cb7a27038b917c56b95" + '\0');
}

TEST(RowKey, IsEqualOnlyForEqualValues) {
  const std::string long_text(200, 'x');
  const std::vector<std::vector<std::string>> classes{{"7", "7.0", "7e0", "70E-1", "0.7e+1"},
                                                      {"0", "-0", "0.000", "0e9"},
                                                      {"1.5", "1.50", "15e-1", "0.015e2"},
                                                      {"-1.5"},
                                                      {"7.0000000000000000001"},
                                                      {"-9223372036854775808", "-9223372036854775808.0"},
                                                      {"10000000000000000000", "1e19"},
                                                      {"9223372036854775807"},
                                                      {"9223372036854775808", "9223372036854775808.0"},
                                                      {"9007199254740993", "9007199254740993.0"},
                                                      {"9007199254740992"},
                                                      {"1e400", "10e399"},
                                                      {"1e99999999999"},
                                                      {R"("7")", R"("\u0037")"},
                                                      {R"("")"},
                                                      {kUuid},
                                                      {R"("00010203-0405-0607-0809-0A0B0C0D0EFF")"},
                                                      {"null"},
                                                      {R"("null")"},
                                                      {R"("\ud800")"},
                                                      {R"("\ud801")"},
                                                      {R"("infinity")"},
                                                      {R"("-infinity")"},
                                                      {json_string(long_text + "a")},
                                                      {json_string(long_text + "b")},
                                                      {R"("a","b")"},
                                                      {R"("ab","")"},
                                                      {R"("a\u0000@b")"},
                                                      {R"(["a","b"])", R"([ "a" , "b" ])"},
                                                      {R"({"a":"b"})"},
                                                      {"[[1],2]", "[[1.0],2]"},
                                                      {"[[1,2]]"}};

  std::set<Bytes> seen;
  for (const std::vector<std::string>& values : classes) {
    EXPECT_TRUE(seen.insert(key_of(values[0])).second) << values[0];
    for (const std::string& value : values) EXPECT_EQ(key_of(value), key_of(values[0])) << value;
  }
}

TEST(RowKey, SortsIntegersAndStringsInTheirOrder) {
  expect_ascending(
      {"-9223372036854775808", "-256", "-1", "0", "1", "1,-5", "1,0", "255", "256", "9223372036854775807"},
      key_of);
  expect_ascending(
      {R"("")", R"("\u0000")", R"("\u0001")", R"("\u0002")", R"("a")", R"("a",9)", R"("ab")", R"("é")"},
      key_of);
}

TEST(RowKey, SplitsIntoItsParts) {
  const std::vector<std::string> parts{
      "0", R"("a\u0000")", "null", kUuid, "1.5", "[1]", json_string(std::string(99, 'x')), "true"};
  Bytes key;
  for (const std::string& part : parts) key += key_of(part);

  for (std::size_t i = 0; i < parts.size(); ++i) EXPECT_EQ(key_part(key, i), key_of(parts[i]));
  EXPECT_EQ(key_part(key, parts.size()), "");
}

TEST(RowKey, GivesItsOnlyValueAsText) {
  Bytes storage;
  for (const std::string json : {"-9223372036854775808", "0", "42", R"("a b")", kUuid})
    EXPECT_EQ(Bytes(text_of_key(key_of(json), storage)),
              json.starts_with('"') ? json.substr(1, json.size() - 2) : json);
  for (const std::string& json : std::vector<std::string>{"1,2", "1.5", "true", "[1]", R"("\u0000")",
                                                          json_string(std::string(97, 'a'))})
    EXPECT_EQ(Bytes(text_of_key(key_of(json), storage)), "") << json;
}

TEST(RowKey, OrdinalsSortLikePostgres) {
  const auto of_text = [](std::string_view text) { return ordinal_of(key_of(json_string(text))); };
  expect_ascending({"-10", "-9", "0", "9", "10"},
                   [](std::string_view json) { return ordinal_of(key_of(json)); });
  expect_ascending({"-infinity", "4713-01-01 BC", "0044-03-15 BC", "0044-03-16 BC", "0001-12-31 BC",
                    "0001-01-01", "9999-12-31", "10000-01-01", "5874897-12-31", "infinity"},
                   of_text);
  expect_ascending({"0001-12-31 23:59:59+00 BC", "2031-04-05T06:07:08Z", "2031-04-05T06:07:08.000001Z",
                    "2031-04-05T06:07:08.5Z", "2031-04-05T06:07:09Z", "10000-01-01 00:00:00+00"},
                   of_text);
}

}  // namespace
}  // namespace queen::latest::row_key_test
