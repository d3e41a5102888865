#include "wire/json.h"

#include <gtest/gtest.h>

#include <map>

#include "wire/client_forms.h"

namespace queen::wire::json_test {
namespace {

BOOST_DEFINE_ENUM_CLASS(Start, new_, all, at_time)

struct Line {
  std::string sku;
  std::uint8_t count = 1;
  static constexpr std::string_view kNoun = "a line";
  static constexpr std::array kFields{field("sku").required().non_empty().reason("no_sku")};
};
BOOST_DESCRIBE_STRUCT(Line, (), (sku, count))

struct Labels {
  std::optional<std::string> namespace_;
  static constexpr std::array kFields{field("namespace_").alias("ns")};
};
BOOST_DESCRIBE_STRUCT(Labels, (), (namespace_))

struct Order : Labels {
  std::int32_t lease_seconds = 60;
  bool wait = false;
  Start start = Start::all;
  std::vector<Line> lines;
  Omitted<std::optional<std::uint64_t>> offset;
  Omitted<JsonValue> payload;
  Omitted<std::map<std::string, std::variant<bool, std::string>>> tags;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{field("lease_seconds").clamp(1, 100), field("lines").range(0, 2)};
};
BOOST_DESCRIBE_STRUCT(Order, (Labels), (lease_seconds, wait, start, lines, offset, payload, tags))

std::string rewritten(std::string_view json) {
  const auto order = from_json<Order>(json, "x");
  return order ? to_json(*order) : order.error().what;
}

TEST(DescribedJson, WritesWhatItHasRead) {
  constexpr std::string_view kAll =
      R"({"namespace":"a\"","leaseSeconds":7,"wait":true,"start":"new","lines":[{"sku":"s","count":255}],)"
      R"("offset":18446744073709551615,"payload":[ 1.50 ],"tags":{"a\n":true,"b":"c"}})";
  EXPECT_EQ(rewritten(kAll), kAll);
}

TEST(DescribedJson, TellsNullFromAbsentOnlyWhereTheTypeCan) {
  const std::string defaults = R"({"namespace":null,"leaseSeconds":60,"wait":false,"start":"all","lines":[])";
  EXPECT_EQ(rewritten(R"({"other":1})"), defaults + "}");
  EXPECT_EQ(rewritten(R"({"leaseSeconds":null,"offset":null,"payload":null,"tags":null})"),
            defaults + R"(,"offset":null,"payload":null})");
}

TEST(DescribedJson, ReadsAliasesEscapedNamesAndTheLastOfARepeatedField) {
  EXPECT_TRUE(rewritten(R"({"ns":"n","leaseSeconds":"x","le\u0061seSeconds":1e9})")
                  .starts_with(R"({"namespace":"n","leaseSeconds":100,)"));
}

TEST(DescribedJson, ReadsAnEmptyArrayAsAnEmptyObjectInARequest) {
  const auto request = []<class T>(T out, std::string_view text) {
    JsonValue json;
    JsonScanner(text).value(json);
    const auto error = read(json, out);
    return error ? error->error : to_json(out);
  };
  EXPECT_EQ(request(Order{}, "[ ]"), rewritten("{}"));
  EXPECT_EQ(request(Order{}, R"({"tags":[],"payload":[]})"), rewritten(R"({"tags":{},"payload":[]})"));
  EXPECT_EQ(request(Order{}, R"({"lines":[[]]})"), "sku must be a non-empty string");
  EXPECT_EQ(request(Order{}, R"({"wait":[]})"), "wait must be true or false");
  EXPECT_EQ(request(Order{}, "[{}]"), "the body must be an object");
  EXPECT_EQ(request(std::variant<bool, Labels>(), "[]"), R"({"namespace":null})");
  EXPECT_EQ(request(std::variant<Labels, std::vector<Line>>(), "[]"), "[]");
}

TEST(TraceId, IsAUuidWithOrWithoutItsHyphens) {
  const std::string uuid = "4bf92f35-77b3-4da6-a3ce-929d0e0e4736";
  EXPECT_EQ(parse_trace_id(uuid).value().str(), uuid);
  EXPECT_EQ(parse_trace_id("4bf92f3577b34da6a3ce929d0e0E4736").value().str(), uuid);
  for (const std::string& bad :
       {std::string(31, 'a'), std::string(33, 'a'), std::string(32, 'g'), uuid.substr(0, 32)})
    EXPECT_FALSE(parse_trace_id(bad)) << bad;
}

TEST(DescribedJson, NamesTheFieldAndWhatItExpects) {
  const std::map<std::string, std::string> cases{
      {"[]", "it must be an object"},
      {R"({"wait":1,"leaseSeconds":1.5})", "leaseSeconds must be an integer"},
      {R"({"start":"x"})", "start must be new, all or at_time"},
      {R"({"lines":[1,1,1]})", "lines must be at most 2"},
      {R"({"lines":[null]})", "a line must be an object"},
      {R"({"lines":[{"sku":""}]})", "sku must be a non-empty string"},
      {R"({"lines":[{"sku":"s","count":256}]})", "count must be a smaller integer"},
      {R"({"offset":-1})", "offset must be a larger integer"},
      {R"({"namespace":"\ud800"})", "namespace must be a string"}};
  for (const auto& [json, error] : cases) EXPECT_EQ(rewritten(json), "x is invalid: " + error);
  EXPECT_EQ(rewritten("{} x"), "x is not JSON");
}

TEST(DescribedJson, PassesOnTheCodeOfTheEnclosingStructAndTheReason) {
  Order order;
  const ReadError error = read({JsonKind::object, false, R"({"lines":[{}]})"}, order).value();
  EXPECT_EQ(error.code, ErrorCode::bad_request);
  EXPECT_EQ(error.fault, Fault::missing);
  EXPECT_EQ(error.reason, "no_sku");
}

TEST(DescribedParameters, AreConvertedByTheTypeOfTheirMember) {
  Order order;
  const auto read_all = [&](const Parameters& all) {
    return read_parameters(all, kShape<Order, Use::read>, &order);
  };
  EXPECT_FALSE(
      read_all({{"ns", "\"\xFF"}, {"wait", "1"}, {"wait", "x"}, {"leaseSeconds", "007"}, {"start", ""}}));
  EXPECT_EQ(order.namespace_, "\"\xFF");
  EXPECT_TRUE(order.wait);
  EXPECT_EQ(order.lease_seconds, 7);
  EXPECT_EQ(read_all({{"leaseSeconds", ""}}).value().error, "leaseSeconds must be an integer");
}

TEST(DescribedSchema, RequiresAllOfAnOutputAndGivesDefaultsForAnInput) {
  const auto definitions = [](const Shape& shape) {
    std::string text;
    JsonWriter out(text);
    SchemaWriter schemas(out, "#/");
    schemas.write(shape);
    schemas.write_definitions();
    return text;
  };
  EXPECT_EQ(
      definitions(kShape<Line, Use::read>),
      R"({"$ref":"#/Line"},{"Line":{"type":"object","properties":{"sku":{"type":"string","minLength":1},)"
      R"("count":{"type":"integer","default":1}},"required":["sku"]}})");
  EXPECT_TRUE(definitions(kShape<Line, Use::write>).ends_with(R"("required":["sku","count"]}})"));
}

}  // namespace
}  // namespace queen::wire::json_test
