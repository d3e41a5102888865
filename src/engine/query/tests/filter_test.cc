#include "query/filter/filter.h"

#include <gtest/gtest.h>

namespace queen::query {
namespace {

bool filter_matches(std::string_view where, const MessageContent& content) {
  const auto filter = Filter::parse(where);
  EXPECT_TRUE(filter) << where << ": " << (filter ? "" : filter.error().error);
  return filter && filter->matches_place("orders", "ada") && filter->matches_message("o-1", content);
}

TEST(Filter, BothSpellingsAreStoredAlikeAndReadBack) {
  const std::string_view stored =
      R"([{"field":"data.total","op":">=","value":50},{"field":"headers.kind","op":"in","value":["paid","it's"]},)"
      R"({"field":"data.a","op":"exists"},{"field":"partition","op":"!=","value":"x"}])";
  for (
      const std::string_view where :
      {std::string_view("data.total>=50.0 AND headers.kind In(\"paid\",'it''s')\r\n and data.a EXISTS and "
                        "partition <> 'x' "),
       std::string_view(
           R"( [{"value":5e1,"op":">=","field":"data.total"},["headers.kind","IN",["p\u0061id","it's"]],["data.a","exists"],["partition","<>","x"]])"),
       stored})
    EXPECT_EQ(Filter::parse(where).value().json(), stored) << where;
}

TEST(Filter, ComparesWithoutConverting) {
  const MessageContent order{
      .value = R"({"n":50,"s":"50","big":9007199254740993,"f":0.10,"huge":1e999,"null":null,)"
               R"("list":[1,{"b":"\u00e9","a":2.0}],"t":true})"};
  for (const char* where :
       {"data.n = 5e1", "data.n != '50'", "data.s = '50'", "data.s < '6'", "data.big > 9007199254740992",
        "data.f = 0.1", "data.f < 1", "data.huge > 1e300", "data.null = null", "data.null exists",
        "data.list.1.b = 'é'", "data.t = TRUE", "data.s prefix '5'", "data.s !prefix '6'",
        "data.n in (1, 50)", "queue = 'orders' and partition prefix 'a' and transactionId = 'o-1'",
        R"([["data.list","=",[1,{"a":2,"b":"é"}]]])"})
    EXPECT_TRUE(filter_matches(where, order)) << where;

  for (const char* where :
       {"data.n = '50'", "data.s >= 50", "data.big = 9007199254740992", "data.missing != 1",
        "data.missing !prefix 'a'", "data.n !prefix '6'", "data.null < 1", "data.list.01 exists",
        "headers.kind != 'a'", "partition = 'bob' and data.n = 50", R"([["data.list","=",[1]]])",
        R"([["data.list.1","=",{"a":2}]])"})
    EXPECT_FALSE(filter_matches(where, order)) << where;
}

TEST(Filter, SeesTheHeaderThatAResponseShowsAndNoBinaryData) {
  Bytes headers;
  for (const auto value : {std::optional<BytesView>("first"), {"last"}, {"\xff"}, {}})
    append_header(headers, {"a.b", value});
  const MessageContent binary{.value = "1", .binary = true, .headers = {headers}};

  EXPECT_TRUE(filter_matches("headers.a.b = 'last'", binary));
  EXPECT_FALSE(filter_matches("data exists", binary));
  EXPECT_TRUE(filter_matches("data = null", {}));
}

TEST(Filter, SaysWhatIsWrong) {
  std::string many = "data exists", values = "data in (0";
  for (int i = 0; i < 16; ++i) many += " and data exists";
  for (int i = 0; i < 64; ++i) values += ",0";

  const std::vector<std::pair<std::string, std::string_view>> cases{
      {"data.a = 1 or data.b = 2", "alone joins"},
      {"data.kind = paid", "text in ' or"},
      {"data.kind = ‘paid’", "text in ' or"},
      {"data.kind = 'paid", "closing '"},
      {"total > 5", "data.NAME"},
      {"data..a exists", "a dot before each"},
      {"data.a like 'x'", "operator"},
      {"data.a in ()", "text in ' or"},
      {"headers.n > 5", "text in quotes"},
      {"data.a < true", "a number or text"},
      {"data.a = 1e999", "too large"},
      {"", "a field"},
      {"[]", "1 to 16"},
      {"[1", "not valid JSON"},
      {R"([{"field":"data","op":"=","valeu":1}])", "condition 1"},
      {R"([["data","="]])", "needs a value"},
      {many, "1 to 16"},
      {values + ")", "1 to 64"},
      {"data = '" + std::string(8'200, 'x') + "'", "8192"},
      {"data = '\xff'", "UTF-8"}};
  for (const auto& [where, expected] : cases) {
    const auto filter = Filter::parse(where);
    ASSERT_FALSE(filter) << where;
    EXPECT_EQ(filter.error().code, ErrorCode::bad_where);
    EXPECT_TRUE(filter.error().error.contains(expected)) << filter.error().error;
  }
}

}  // namespace
}  // namespace queen::query
