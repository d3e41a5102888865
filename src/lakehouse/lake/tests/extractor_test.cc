#include "lake/typed/extractor.h"

#include <fmt/format.h>
#include <gmock/gmock.h>

#include "base/text.h"

namespace queen::lake::extractor_test {
namespace {

using testing::ElementsAre;

// Returns each value as text, `NULL`, or `misfit` for a NULL that was counted.
std::vector<std::string> values_of(const Columns& columns, BytesView payload) {
  Extractor extractor(columns);
  std::vector<LeafCell> cells;
  extractor.extract(payload, cells);
  std::vector<std::string> values;
  for (const LeafCell& cell : cells) {
    const auto describe = [&]<class T>(const T& value) -> std::string {
      if constexpr (std::is_same_v<T, std::monostate>) {
        return extractor.misfits()[values.size()] == 0 ? "NULL" : "misfit";
      } else {
        return fmt::format("{}", value);
      }
    };
    values.push_back(std::visit(describe, cell.value));
  }
  return values;
}

void expect_conversions(const Column& column, const std::vector<std::pair<std::string, std::string>>& cases) {
  for (const auto& [json, expected] : cases)
    EXPECT_THAT(values_of({column}, R"({"v":)" + json + "}"), ElementsAre(expected)) << json.substr(0, 80);
  EXPECT_THAT(values_of({column}, R"({"v":null})"), ElementsAre("NULL"));
  EXPECT_THAT(values_of({column}, R"({"w":1})"), ElementsAre("NULL"));
  EXPECT_THAT(values_of({column}, R"({"v":{}})"), ElementsAre("misfit"));
  EXPECT_THAT(values_of({column}, R"({"v":[1]})"), ElementsAre("misfit"));
}

Columns longs_at(std::initializer_list<const char*> pointers) {
  Columns columns;
  for (const char* pointer : pointers)
    columns.push_back({fmt::format("c{}", columns.size()), pointer, ColumnType::int64});
  return columns;
}

TEST(Extractor, ConvertsBooleans) {
  expect_conversions(
      {"v", "/v", ColumnType::boolean},
      {{"true", "true"}, {"false", "false"}, {"1", "misfit"}, {R"("true")", "true"}, {R"("yes")", "misfit"}});
}

TEST(Extractor, ConvertsLongsExactly) {
  expect_conversions({"v", "/v", ColumnType::int64}, {{"9223372036854775807", "9223372036854775807"},
                                                      {"-9223372036854775808", "-9223372036854775808"},
                                                      {"9223372036854775808", "misfit"},
                                                      {"-9223372036854775809", "misfit"},
                                                      {"9007199254740993.0", "9007199254740993"},
                                                      {"3E+1", "30"},
                                                      {"1200e-2", "12"},
                                                      {"-0", "0"},
                                                      {"1.5", "misfit"},
                                                      {"1.00000000000000000001", "misfit"},
                                                      {R"("352")", "352"},
                                                      {R"(" 1")", "misfit"},
                                                      {R"("")", "misfit"},
                                                      {"1e99999999999999999999", "misfit"},
                                                      {"0e99999999999999999999", "0"},
                                                      {std::string(100'000, '9'), "misfit"},
                                                      {"1" + std::string(100'000, '0') + "e-100000", "1"}});
}

TEST(Extractor, ConvertsFiniteDoubles) {
  expect_conversions({"v", "/v", ColumnType::float64}, {{"0.1", "0.1"},
                                                        {"-7", "-7"},
                                                        {"1e308", "1e+308"},
                                                        {"1e309", "misfit"},
                                                        {"1e-999", "misfit"},
                                                        {R"("1.5")", "1.5"},
                                                        {R"("NaN")", "misfit"},
                                                        {std::string(100'000, '9'), "misfit"}});
}

TEST(Extractor, ConvertsStrings) {
  const std::string longest(kStringValueBytesMax, 'w');
  expect_conversions({"v", "/v", ColumnType::string}, {{R"("")", ""},
                                                       {R"("a\n\ud83d\ude00")", "a\n\xF0\x9F\x98\x80"},
                                                       {R"("\ud83d")", "misfit"},
                                                       {"\"\xFF\"", "misfit"},
                                                       {"42", "42"},
                                                       {"1.50 ", "1.50"},
                                                       {"true", "true"},
                                                       {"1x", "misfit"},
                                                       {'"' + longest + '"', longest},
                                                       {'"' + longest + "w\"", "misfit"},
                                                       {'"' + longest + "\\n\"", "misfit"}});
}

TEST(Extractor, ConvertsTimestampsWithAnOffset) {
  expect_conversions({"v", "/v", ColumnType::timestamp},
                     {{R"("1970-01-01T00:00:01.000002999Z")", "1000002"},
                      {R"("1970-01-01 00:00:00-01:00")", "3600000000"},
                      {R"("0001-01-01T00:00:00Z")", "-62135596800000000"},
                      {R"("9999-12-31T23:59:59.999999Z")", "253402300799999999"},
                      {R"("0001-01-01T00:00:00+00:01")", "misfit"},
                      {R"("9999-12-31T23:59:59-00:01")", "misfit"},
                      {R"("2026-11-07T09:04:50")", "misfit"},
                      {R"("2026-11-07")", "misfit"},
                      {R"("2026-02-30T09:04:50Z")", "misfit"},
                      {R"("2026-03-29 01:30:00+00")", "1774747800000000"},
                      {R"("2026-03-29 00:30:00.5-01")", "1774747800500000"},
                      {"1794042290", "misfit"}});
}

TEST(Extractor, TimestampWithAUnitAlsoAcceptsNumbers) {
  const auto in = [](EpochUnit unit) { return Column{"v", "/v", ColumnType::timestamp, 0, 0, unit}; };
  expect_conversions(in(EpochUnit::d),
                     {{"20541", "1774742400000000"}, {"1.5", "misfit"}, {"9e23", "misfit"}});
  expect_conversions(in(EpochUnit::s),
                     {{"1774747800.1234567", "1774747800123456"}, {"1774747800000", "misfit"}});
  expect_conversions(in(EpochUnit::ms), {{"1774747800000", "1774747800000000"},
                                         {R"("-1")", "-1000"},
                                         {R"("1970-01-01T00:00:01Z")", "1000000"}});
  expect_conversions(in(EpochUnit::us), {{"1774747800000001", "1774747800000001"}});
  expect_conversions(in(EpochUnit::ns), {{"1774747800000001999", "1774747800000001"}, {"-1", "-1"}});
}

TEST(Extractor, ConvertsDecimalsWithoutRounding) {
  expect_conversions({"v", "/v", ColumnType::decimal, 5, 2}, {{"12.5", "1250"},
                                                              {"-999.99", "-99999"},
                                                              {"0.0100", "1"},
                                                              {"1e2", "10000"},
                                                              {R"("12.50")", "1250"},
                                                              {"1000", "misfit"},
                                                              {"0.001", "misfit"},
                                                              {R"("")", "misfit"},
                                                              {R"(" 1")", "misfit"},
                                                              {R"("1,5")", "misfit"},
                                                              {R"("true")", "misfit"},
                                                              {"true", "misfit"}});
  expect_conversions({"v", "/v", ColumnType::decimal, 38, 0},
                     {{"-1", std::string(16, '\xFF')},
                      {std::string(38, '9'), *hex_decode("4b3b4ca85a86c47a098a223fffffffff")},
                      {"1e38", "misfit"}});
}

TEST(Extractor, FollowsPointersThroughObjectsAndArrays) {
  EXPECT_THAT(values_of(longs_at({"/a/1/b", "/a~1b", "/~0", "/", "/0", "/a/01", "/a/-", "/a", "/0/x", "/k"}),
                        R"({"a":[0,{"b":1}], "a/b":2, "~":3, "":4, "0":5, "\u006b":6, "\ud83d":7})"),
              ElementsAre("1", "2", "3", "4", "5", "NULL", "NULL", "misfit", "NULL", "6"));
  EXPECT_THAT(values_of(longs_at({"", "/a"}), " 42 "), ElementsAre("42", "NULL"));
}

TEST(Extractor, ComparesWholeKeys) {
  EXPECT_THAT(
      values_of(longs_at({"/abcdefg", "/abcdefgh", "/abcdefghi", "/abcdefghj", "/abcdef"}),
                R"({"abcdefghj":4,"abcdefghi":3,"abcdefgh":2,"abcdefg":1,"abcdefghk":0,"abcdefgx":0})"),
      ElementsAre("1", "2", "3", "4", "NULL"));
}

TEST(Extractor, TheLastDuplicateKeyWins) {
  EXPECT_THAT(values_of(longs_at({"/n", "/o/a", "/o/b"}), R"({"n":"x","o":{"a":1,"b":2},"n":3,"o":{"b":4}})"),
              ElementsAre("3", "NULL", "4"));
}

TEST(Extractor, KeepsNothingFromThePreviousPayload) {
  Extractor extractor(longs_at({"/o/a"}));
  std::vector<LeafCell> cells;
  for (const BytesView next : {"{}", "7", ""}) {
    extractor.extract(R"({"o":{"a":1}})", cells);
    extractor.extract(next, cells);
    EXPECT_TRUE(is_null(cells.back().value));
  }
  EXPECT_THAT(extractor.misfits(), ElementsAre(0));
}

TEST(Extractor, APayloadThatIsNotJsonFitsNoColumn) {
  for (const char* payload :
       {R"({"n":1)", R"({"n":1,})", R"({"n":1}x)", R"({"n":"})", "{\"n\":1,\"\xFF\":2}", " "})
    EXPECT_THAT(values_of(longs_at({"/n", "/m"}), payload), ElementsAre("misfit", "misfit")) << payload;
}

TEST(Extractor, UnusualValuesDoNotHideOthers) {
  const std::string deep = std::string(kNestingMax - 1, '[') + std::string(kNestingMax - 1, ']');
  for (const std::string& value :
       {deep, std::string(R"("\ud83d")"), std::string(1000, '9'), std::string("1e999")})
    EXPECT_THAT(values_of(longs_at({"/v", "/n"}), R"({"v":)" + value + R"(,"n":1})"),
                ElementsAre("misfit", "1"));
}

TEST(Extractor, APayloadAboveTheLimitFitsNoColumn) {
  const Columns columns = {{"text", "/text"}, {"n", "/n", ColumnType::int64}};
  std::string payload = R"({"n":1,"text":"\n)";
  payload += std::string(kParsedPayloadBytesMax - payload.size() - 2, 'w') + "\"}";
  EXPECT_THAT(values_of(columns, payload), ElementsAre("misfit", "1"));
  EXPECT_THAT(values_of(columns, payload + " "), ElementsAre("misfit", "misfit"));
}

// Every deletion and every replacement by a structural character, mostly malformed.
TEST(Extractor, SurvivesDamagedPayloads) {
  const Columns columns = longs_at({"", "/a/1/b", "/a/0", "/k", "/o/n"});
  const std::string payload = R"({"a":[7,{"b":1}],"\u006b":"x\n","o":{"n":-1.5e3},"z":[{}]})";
  for (std::size_t at = 0; at < payload.size(); ++at)
    for (const char* replacement : {"", "{", "}", "[", "]", ",", ":", "\"", "\\", " "})
      EXPECT_EQ(values_of(columns, std::string(payload).replace(at, 1, replacement)).front(), "misfit");
}

TEST(Extractor, ConvertsTheScalarsOfATree) {
  expect_conversions({"v", "/v", ColumnType::int32},
                     {{"-2147483648", "-2147483648"}, {"2147483648", "misfit"}});
  expect_conversions({"v", "/v", ColumnType::float32}, {{"0.1", "0.1"}, {"1e39", "misfit"}});
  expect_conversions({"v", "/v", ColumnType::binary},
                     {{R"("aGk=")", "hi"}, {R"("aGk")", "misfit"}, {"1", "misfit"}});
  expect_conversions({"v", "/v", ColumnType::date, 0, 0, EpochUnit::d},
                     {{"20513", "20513"},
                      {R"("1969-12-31")", "-1"},
                      {R"("2026-03-01T00:00:00")", "misfit"},
                      {R"("2026-02-30")", "misfit"}});
  expect_conversions({"v", "/v", ColumnType::timestamp_ntz, 0, 0, EpochUnit::ms},
                     {{"1", "1000"},
                      {R"("1970-01-01 00:00:01")", "1000000"},
                      {R"("1970-01-01T00:00:01Z")", "misfit"},
                      {R"("1970-01-01")", "misfit"}});
}

TEST(Extractor, AnInferredColumnHoldsOnlyWhatItCanGiveBackExactly) {
  const auto inferred = [](ColumnType type) {
    return Column{.name = "v", .pointer = "/v", .type = type, .inferred = Inferred()};
  };
  expect_conversions(inferred(ColumnType::int64), {{"1.0", "1"}, {"9.5", "misfit"}, {R"("1")", "misfit"}});
  expect_conversions(inferred(ColumnType::float64), {{"9007199254740992", "9007199254740992"},
                                                     {"9007199254740993", "misfit"},
                                                     {"0.30000000000000004", "0.30000000000000004"},
                                                     {"0.10000000000000001", "0.1"},
                                                     {"0.10000000000000002000001", "misfit"},
                                                     {"1e-999", "misfit"}});
  expect_conversions(inferred(ColumnType::timestamp), {{R"("1970-01-01T01:00:00.000001+01:00")", "1"},
                                                       {R"("1970-01-01T00:00:00.0000001Z")", "misfit"}});
}

// Returns "leaf:definition/repetition=value" for each cell.
std::vector<std::string> cells_of(std::string_view columns, BytesView payload) {
  Extractor extractor(
      parse_columns(fmt::format(R"({{"revision":1001,"lastId":200000,"columns":[{}]}})", columns)).value());
  std::vector<LeafCell> row;
  extractor.extract(payload, row);

  const auto describe = []<class T>(const T& value) -> std::string {
    if constexpr (std::is_same_v<T, std::monostate>) {
      return "";
    } else {
      return fmt::format("={}", value);
    }
  };
  std::vector<std::string> cells;
  for (const auto& [leaf, definition, repetition, value] : row)
    cells.push_back(fmt::format("{}:{}/{}{}", leaf, definition, repetition, std::visit(describe, value)));
  return cells;
}

constexpr std::string_view kListOfStructs =
    R"({"name":"items","pointer":"/items","type":"list","id":6,"fields":[
         {"name":"element","pointer":"","type":"struct","id":7,"fields":[
           {"name":"n","pointer":"/n","type":"long","id":8}]}]})";

TEST(Extractor, LevelsSayWhereAPathEnds) {
  EXPECT_THAT(cells_of(kListOfStructs, R"({"items":[{"n":1},{},null]})"),
              ElementsAre("0:4/0=1", "0:3/1", "0:2/1", "1:0/0"));
  EXPECT_THAT(cells_of(kListOfStructs, R"({"items":[]})"), ElementsAre("0:1/0", "1:0/0"));
  EXPECT_THAT(cells_of(kListOfStructs, "{}"), ElementsAre("0:0/0", "1:0/0"));
}

TEST(Extractor, NamesEachPathWithAMisfitOnce) {
  EXPECT_THAT(cells_of(kListOfStructs, R"({"items":[{"n":"x"},7,{"n":[]}]})"),
              ElementsAre("0:3/0", "0:2/1", "0:3/1", "1:3/0=/items/*", "1:3/1=/items/*/n"));
}

TEST(Extractor, AMapHasEachKeyOnceWithItsLastValue) {
  constexpr std::string_view kMap = R"({"name":"m","pointer":"","type":"map","id":6,"fields":[
      {"name":"key","pointer":"","type":"string","id":7},{"name":"value","pointer":"","type":"long","id":8}]})";
  EXPECT_THAT(cells_of(kMap, R"({"a":1,"b":null,"\u0061":3})"),
              ElementsAre("0:2/0=a", "1:3/0=3", "0:2/1=b", "1:2/1", "2:0/0"));
  EXPECT_THAT(cells_of(kMap, R"({"a":1,"\ud83d":2})"), ElementsAre("0:0/0", "1:0/0", "2:3/0="));
}

}  // namespace
}  // namespace queen::lake::extractor_test
