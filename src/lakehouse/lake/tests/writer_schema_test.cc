// Tests the columns that follow from writers' schemas, including those in Kafka Connect's envelope.
#include "lake/writer_schema.h"

#include <gmock/gmock.h>

#include "lake/connect_envelope.h"
#include "lake/tests/tree_test_support.h"

namespace queen::lake::writer_schema_test {
namespace {

using testing::IsEmpty;

Column field(std::string_view key, ColumnType type, const std::vector<std::string>& aliases = {}) {
  return schema_field(key, schema_leaf(type), aliases);
}

Column tagged(std::string_view key, std::string tag) {
  Column column = field(key, ColumnType::int64);
  column.inferred->tag = std::move(tag);
  return column;
}

Columns with_schema(const Columns& current, std::vector<Column> fields) {
  Survey survey;
  survey.add_schema(schema_struct(std::move(fields)), Survey::Part::value);
  return checked(current, infer_columns(current, survey));
}

TEST(WriterSchema, AnAliasRenamesTheColumnWhichThenReadsBothKeys) {
  const Columns first = with_schema({}, {field("amount", ColumnType::int64)});
  const Columns second = with_schema(first, {field("cents", ColumnType::int64, {"amount"})});
  EXPECT_EQ(text_of(second), "cents:long");
  EXPECT_EQ(second.field_id(0), first.field_id(0));
  EXPECT_THAT(misfits_of(second, R"({"amount":1})"), IsEmpty());
}

TEST(WriterSchema, AnOlderVersionDoesNotUndoARename) {
  const Columns renamed = with_schema(with_schema({}, {tagged("amount", "1")}), {tagged("cents", "1")});
  EXPECT_EQ(text_of(renamed), "cents:long");
  EXPECT_EQ(with_schema(renamed, {tagged("amount", "1")}), renamed);
}

TEST(WriterSchema, AFormerNameBesideTheNewOneIsAnotherField) {
  const Columns renamed = with_schema(with_schema({}, {tagged("amount", "1")}), {tagged("cents", "1")});
  const Columns both = with_schema(renamed, {tagged("cents", "1"), tagged("amount", "2")});
  EXPECT_EQ(text_of(both), "cents:long amount:long");
  EXPECT_THAT(both.at(0).inferred->aliases, testing::ElementsAre("/amount"));
  EXPECT_EQ(both.fill_before, renamed.fill_before);
}

TEST(WriterSchema, AnAliasDoesNotBringAnIgnoredFieldBack) {
  Columns columns = next_tree({});
  columns.overrides.ignored = {"/email"};
  columns = with_schema(columns, {field("mail", ColumnType::string, {"email"})});
  EXPECT_THAT(columns.at(0).inferred->aliases, IsEmpty());
}

TEST(WriterSchema, AWiderIntegerKeepsTheId) {
  const Columns first = with_schema({}, {field("n", ColumnType::int32)});
  const Columns second = with_schema(first, {field("n", ColumnType::int64)});
  EXPECT_EQ(text_of(second), "n:long");
  EXPECT_EQ(second.field_id(0), first.field_id(0));
}

TEST(WriterSchema, AnotherScaleMakesASuccessorThatHoldsBoth) {
  const Columns first = with_schema({}, {schema_field("price", schema_decimal(10, 2))});
  const Columns second = with_schema(first, {schema_field("price", schema_decimal(6, 4))});
  EXPECT_EQ(second.size(), 2U);
  EXPECT_EQ(text_of(promote_all(second)), "price:decimal(12,4)");
}

TEST(WriterSchema, NoDoubleReplacesAColumnThatHasHeldLargerIntegers) {
  const Columns ids = after({}, {R"({"id":9007199254740993})"});
  EXPECT_EQ(with_schema(ids, {field("id", ColumnType::float64)}), ids);
}

TEST(WriterSchema, BytesThatBecomeAStringAreNotDecodedAsBase64) {
  const Columns first = with_schema({}, {field("city", ColumnType::binary)});
  EXPECT_EQ(text_of(promote_all(with_schema(first, {field("city", ColumnType::string)}))), "city:string");
}

TEST(WriterSchema, AsManyFieldsChangeTheirTypeAsCanHaveASuccessor) {
  const auto fields_of = [](ColumnType type) {
    std::vector<Column> fields;
    for (std::size_t i = 0; i <= kSuccessorsMax; ++i) fields.push_back(field(fmt::format("f{}", i), type));
    return fields;
  };
  const Columns next =
      with_schema(with_schema({}, fields_of(ColumnType::int64)), fields_of(ColumnType::float64));
  EXPECT_EQ(std::ranges::count(next, ColumnType::float64, &Column::type), kSuccessorsMax);
}

TEST(WriterSchema, ANumberNeverBecomesText) {
  const Columns first = with_schema({}, {field("n", ColumnType::int64)});
  EXPECT_EQ(with_schema(first, {field("n", ColumnType::string)}), first);
}

TEST(WriterSchema, ASchemaBeyondTheLimitGivesTheLeavesThatFit) {
  std::vector<Column> fields;
  for (std::size_t i = 0; i < kLeavesMax + 500; ++i)
    fields.push_back(field(fmt::format("f{}", i), ColumnType::int64));
  EXPECT_EQ(count_leaves(with_schema({}, std::move(fields))), kLeavesMax);
}

std::string envelope(std::string_view type, std::string_view value) {
  return fmt::format(R"({{"schema":{{"type":"struct","optional":false,"fields":[)"
                     R"({{"field":"v","optional":true,{}}}]}},"payload":{{"v":{}}}}})",
                     type, value);
}

struct EnvelopeCase {
  std::string_view type, value, column, content;
};
constexpr EnvelopeCase kEnvelopeCases[] = {
    {R"("type":"int32","name":"io.debezium.time.Date")", "20513", "v:date", R"("2026-03-01")"},
    {R"("type":"int64","name":"io.debezium.time.MicroTimestamp")", "1000001", "v:timestamp_ntz",
     R"("1970-01-01T00:00:01.000001")"},
    {R"("type":"string","name":"io.debezium.time.ZonedTimestamp")", R"("2026-03-01T00:00:00Z")",
     "v:timestamp", R"("2026-03-01T00:00:00Z")"},
    {R"("type":"int64","name":"io.debezium.time.MicroTime")", "3600000000", "v:string",
     R"("01:00:00.000000")"},
    {R"("type":"struct","name":"io.debezium.data.VariableScaleDecimal")", R"({"scale":2,"value":"BOI="})",
     "v:decimal(38,9)", R"("12.50")"},
    {R"("type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"})",
     R"("+x4=")", "v:decimal(38,2)", R"("-12.50")"},
};

TEST(ConnectEnvelope, LogicalTypesBecomeTheirColumns) {
  for (const EnvelopeCase& one : kEnvelopeCases) {
    SCOPED_TRACE(one.type);
    const std::string json = envelope(one.type, one.value);
    ConnectEnvelope reader;
    ASSERT_TRUE(reader.open(json));
    EXPECT_EQ(reader.content(), fmt::format(R"({{"v":{}}})", one.content));

    const Columns columns = after({}, {json});
    EXPECT_EQ(text_of(columns), one.column);
    EXPECT_THAT(misfits_of(columns, json), IsEmpty());
  }
}

TEST(ConnectEnvelope, APointerOfAFlatListKeepsItsMeaningInATree) {
  Extractor extractor(next_tree({{"id", "/payload/id", ColumnType::int64}}));
  std::vector<LeafCell> row;
  extractor.extract(R"({"schema":{"type":"struct","optional":false,"fields":[{"field":"id","type":"int64"},)"
                    R"({"field":"payload","type":"struct","fields":[{"field":"id","type":"int64"}]}]},)"
                    R"("payload":{"id":1,"payload":{"id":2}}})",
                    row);
  EXPECT_EQ(std::get<std::int64_t>(row.at(0).value), 1);
}

TEST(ConnectEnvelope, AnotherDocumentWithTheSameKeysIsOrdinaryJson) {
  EXPECT_EQ(text_of(after({}, {R"({"schema":{"version":2},"payload":{"v":1}})"})),
            "schema:struct<version:long> payload_2:struct<v:long>");
}

}  // namespace
}  // namespace queen::lake::writer_schema_test
