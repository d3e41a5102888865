// Tests the columns for values that disagree with a writer's schema.
#include "lake/schema_misfits.h"

#include <gmock/gmock.h>

#include "lake/tests/tree_test_support.h"
#include "lake/typed/extractor.h"
#include "lake/writer_schema.h"

namespace queen::lake::schema_misfits_test {
namespace {

struct Window {
  std::optional<Column> schema = {};  // the type of the field `v`
  Payloads plain = {}, decoded = {};
  int trials = 0;

  Columns columns_after(const Columns& current) {
    Survey survey;
    survey.expect(current);
    for (const std::string& payload : plain) survey.add(payload);
    if (schema) survey.add_schema(schema_struct({schema_field("v", *schema)}), Survey::Part::value);

    const auto convert_window = [this](Extractor& extractor) {
      ++trials;
      std::vector<LeafCell> cells;
      for (const std::string& payload : plain) extractor.extract(payload, cells);
      for (const std::string& payload : decoded) extractor.extract(payload, cells, {}, {.value = 1});
    };
    return checked(current,
                   with_room_for_misfits(current, infer_columns(current, survey), survey, convert_window));
  }
};

Columns typed(Column type) {
  return Window{.schema = std::move(type)}.columns_after({});
}

std::string with_value(std::string_view json) {
  return fmt::format(R"({{"v":{}}})", json);
}

TEST(SchemaMisfits, APlainValueGetsAWiderTypeOrATextSibling) {
  using enum ColumnType;
  const std::tuple<Column, std::string_view, std::string_view> cases[] = {
      {schema_leaf(int32), "3000000000", "v:long"},
      {schema_leaf(int32), "7.5", "v:int v__double:double"},
      {schema_leaf(float32), "0.123456789", "v:float v__double:double"},
      {schema_leaf(int64), "7.5", "v:long v__decimal:decimal(28,9)"},
      {schema_decimal(4, 1), "1234.5", "v:decimal(5,1)"},
      {schema_decimal(4, 1), "0.25", "v:decimal(4,1) v__decimal:decimal(12,9)"},
      {schema_leaf(int64), "1e-30", "v:long v__text:string"},
      {schema_leaf(int64), R"("many")", "v:long v__text:string"},
      {schema_leaf(int64), "[1]", "v:long v__text:string"},
      {schema_list(schema_leaf(int32)), "[1,7.5]", "v:list<element:int> v__list:list<element:double>"},
      {schema_map(schema_leaf(int32)), R"({"a":"many"})", "v:map<key:string value:int> v__text:string"}};

  for (const auto& [type, value, expected] : cases)
    EXPECT_EQ(text_of(Window{.plain = {with_value(value)}}.columns_after(typed(type))), expected) << value;
}

TEST(SchemaMisfits, AColumnOfTheSameWindowGetsTheWiderTypeAtOnce) {
  Window window{.schema = schema_leaf(ColumnType::int32), .plain = {with_value("7.5"), with_value("true")}};
  EXPECT_EQ(text_of(window.columns_after({})), "v:double v__text:string");
}

TEST(SchemaMisfits, AnotherSchemasValueGetsATextSibling) {
  Window window{.schema = schema_leaf(ColumnType::string), .decoded = {with_value(R"("many")")}};
  EXPECT_EQ(text_of(window.columns_after(typed(schema_leaf(ColumnType::int64)))), "v:long v__text:string");
  EXPECT_EQ(text_of(window.columns_after(after({}, {with_value("1")}))), "v:long v__text:string");
}

TEST(SchemaMisfits, AWindowWhoseValuesFitIsNotConvertedTwice) {
  const Columns columns = typed(schema_decimal(4, 1));
  Window window{.schema = schema_decimal(3, 1), .plain = {with_value("12.5"), with_value(R"("1.5")")}};
  EXPECT_EQ(window.columns_after(columns), columns);
  EXPECT_EQ(window.trials, 0);
}

Columns after_older_rows(const Columns& current, const Payloads& payloads) {
  Trial trial;
  Extractor extractor(current);
  trial.observe(extractor);
  std::vector<LeafCell> cells;
  for (const std::string& payload : payloads) extractor.extract(payload, cells);
  return checked(current, with_room_for_older_rows(current, trial));
}

TEST(SchemaMisfits, AGuessedDoubleIsWidenedOnlyIfItCanHaveNoFraction) {
  const Payloads large{with_value("9007199254740993")};
  const Columns whole = after({}, {with_value("1.0")});
  EXPECT_EQ(text_of(after_older_rows(whole, large)), "v:double v__long:long");

  const Columns shared = Window{.schema = schema_leaf(ColumnType::float64)}.columns_after(whole);
  EXPECT_EQ(text_of(after_older_rows(shared, large)), "v:double v__text:string");
  EXPECT_EQ(text_of(after(shared, large)), "v:double v__text:string");
}

TEST(SchemaMisfits, TheSuccessorOfAGuessedLongHoldsWhatASchemaHasPutInIt) {
  const Columns shared =
      Window{.schema = schema_leaf(ColumnType::int64)}.columns_after(after({}, {with_value("1")}));
  EXPECT_EQ(text_of(Window{.plain = {with_value("7.5")}}.columns_after(shared)),
            "v:long v__decimal:decimal(28,9)");
}

TEST(SchemaMisfits, ANewColumnHoldsTheValueThatAWideObjectHasHiddenFromTheSurvey) {
  std::string wide;
  for (std::size_t i = 0; i < kStructKeysMax; ++i) wide += fmt::format(R"("k{}":1,)", i);
  Window window{.plain = Payloads(200, with_value(R"({"late":1})"))};
  window.plain.front() = with_value("{" + wide + R"("late":7.5})");
  EXPECT_EQ(text_of(window.columns_after({})), "v:struct<late:double>");
}

std::string one_more_field_than_successors(std::string_view value) {
  std::vector<std::string> members;
  for (std::size_t i = 0; i <= kSuccessorsMax; ++i) members.push_back(fmt::format(R"("a{}":{})", i, value));
  return fmt::format("{{{}}}", fmt::join(members, ","));
}

TEST(SchemaMisfits, AColumnWithoutRoomForItsSuccessorIsHiddenUntilItHasOne) {
  const std::string fractions = one_more_field_than_successors("7.5");
  const Columns first = after({}, {one_more_field_than_successors("1")});
  const auto last_name = [](const Columns& columns) {
    return with_table_names(columns)[kSuccessorsMax].name;
  };
  EXPECT_EQ(last_name(after_older_rows(first, {fractions})), "a16__long");

  Columns columns = after(first, {fractions});
  EXPECT_TRUE(mark_columns_without_room(columns, [&](Extractor& extractor) {
    std::vector<LeafCell> cells;
    extractor.extract(fractions, cells);
  }));

  // A pass of maintenance that began before the window finds the column itself filled.
  const auto is_older = [&first](const Column& one) { return one.since <= first.revision; };
  EXPECT_EQ(last_name(promote_successors(columns, is_older)), "a16__long");
  columns = promote_all(columns);
  EXPECT_EQ(last_name(columns), "a16__long");

  columns = promote_all(after_older_rows(columns, {fractions}));
  EXPECT_EQ(last_name(columns), "a16");
  EXPECT_THAT(misfits_of(columns, fractions), testing::IsEmpty());
}

TEST(SchemaMisfits, TheTextOfAJsonSchemaIsNotBase64) {
  const auto fits = [](const std::string& body) {
    Extractor extractor(typed(schema_leaf(ColumnType::binary)));
    std::vector<LeafCell> cells;
    const std::string framed = std::string(5, '\0') + body;
    extractor.extract(R"({"v":"Anna"})", cells, {}, RowSchemas::of(framed, ""));
    return !is_null(cells.at(0).value);
  };
  EXPECT_TRUE(fits("\x06\x02\x79\xDA"));
  EXPECT_FALSE(fits("{\n\"v\": \"Anna\"}"));
}

TEST(SchemaMisfits, BytesThatBecomeAnotherTypeLoseTheirNameUntilTheyAreText) {
  Columns columns =
      Window{.schema = schema_decimal(4, 0)}.columns_after(typed(schema_leaf(ColumnType::binary)));
  const auto none = [](int) -> std::uint64_t { return 0; };
  EXPECT_TRUE(mark_lacking_columns(columns, none, none));
  EXPECT_EQ(text_of(with_table_names(columns)), "v__binary:binary v__string:string");
}

}  // namespace
}  // namespace queen::lake::schema_misfits_test
