// From changes to the cells of a file and back, and which columns a table has next.
#include <gtest/gtest.h>

#include <set>

#include "base/message_content.h"
#include "base/strings.h"
#include "base/text.h"
#include "latest_format/change_reader.h"
#include "latest_format/tests/samples.h"

namespace queen::latest::rows_test {
namespace {

// Has the leaves that are not NULL, as in `0:7 2:a 2:b`.
std::string text_of(std::vector<lake::LeafCell> row, std::size_t leaves = SIZE_MAX) {
  std::ranges::stable_sort(row, {}, &lake::LeafCell::leaf);
  std::string text;
  for (const lake::LeafCell& cell : row)
    std::visit(
        [&]<class Value>(const Value& value) {
          if constexpr (!std::is_same_v<Value, std::monostate>)
            if (cell.leaf < leaves) text += fmt::format("{}{}:{}", text.empty() ? "" : " ", cell.leaf, value);
        },
        cell.value);
  return text;
}

// A file with one row, and the change that it gives back.
class StoredRow {
 public:
  StoredRow(const Shape& shape, const Change& change) : layout_(layout_of(shape)) {
    RowEncoder encoder(layout_);
    const auto writer = lake::PlainWriter::open(layout_.schema()).value();
    EXPECT_TRUE(writer->add(encoder.encode(change)));
    file_ = writer->finish().value();

    decoded =
        decoder_.emplace(RowDecoder::open(layout_, file_, RowDecoder::Part::whole).value()).read(0).value();
    const std::string cells = text_of(encoder.encode(change));
    EXPECT_EQ(text_of(encoder.encode(decoded)), cells) << "from " << decoded.fields;
    visible = text_of(encoder.encode(change), lake::count_leaves(layout_.visible(true)));
  }

  Change decoded;
  std::string visible;  // see text_of()

 private:
  const RowLayout layout_;
  Bytes file_;
  std::optional<RowDecoder> decoder_;
};

struct TypeCase {
  const char* type;
  std::vector<std::string> values;
};

TEST(SourceRows, EveryValueComesBackFromItsCellAlone) {
  const TypeCase cases[] = {
      {"boolean", {"true", "false", "null"}},
      {"int", {"-2147483648", "2147483647"}},
      {"long", {"-9223372036854775808", "9007199254740993"}},
      {"float",
       {"1.1", "-0", "1e-45", "3.4028235e+38", "7.038531e-26", R"("NaN")", R"("Infinity")",
        R"("-Infinity")"}},
      {"double", {"0.1", "-0", "5e-324", "1.7976931348623157e+308", R"("NaN")", R"("-Infinity")"}},
      {"decimal(9,2)", {"0.00", "-0.05", "9999999.99"}},
      {"decimal(18,0)", {"0", "-999999999999999999"}},
      {"decimal(20,20)", {"-0.00000000000000000001"}},
      {"decimal(38,9)", {"0.000000000", "-99999999999999999999999999999.999999999"}},
      {"date", {R"("0001-01-01")", R"("1969-12-31")", R"("9999-12-31")"}},
      {"timestamp", {R"("0001-01-01T00:00:00.000000Z")", R"("1969-12-31T23:59:59.999999Z")"}},
      {"timestamp_ntz", {R"("9999-12-31T23:59:59.999999")"}},
      {"string", {R"("")", R"("a\"\né")", json_string(std::string(100'000, 'x'))}},
      {"json", {R"({"a":[1.50,null]})", R"("text")", "1e400"}}};

  for (const TypeCase& one : cases) {
    const Shape shape = source_shape({{"v", one.type}, {"list", one.type, true}}).shape;
    for (const std::string& value : one.values) {
      const std::string fields = fmt::format(R"({{"v":{0},"list":[{0},null,{0}]}})", value);
      const StoredRow row(shape, {.key = "k", .fields = fields});
      EXPECT_EQ(row.decoded.fields, fields) << one.type;
      EXPECT_FALSE(row.visible.contains("2:/")) << "a misfit in " << one.type << ": " << row.visible;
    }
  }
}

TEST(SourceRows, KeepTheirLabelsAndTellEmptyListsFromNull) {
  const Shape shape = source_shape({{"a", "int", true}, {"b", "int", true}, {"c", "int", true}}).shape;
  const StoredRow row(shape,
                      {.key = "k", .partition = "p", .ts = 5, .gen = 6, .fields = R"({"b":[],"c":[null]})"});
  EXPECT_EQ(row.decoded.fields, R"({"a":null,"b":[],"c":[null]})");
  EXPECT_EQ(std::tuple(row.decoded.key, row.decoded.partition, row.decoded.ts, row.decoded.gen),
            std::tuple("k", "p", 5, 6U));
}

TEST(SourceRows, KeepTheJsonOfMisfitsAndOfJsonNulls) {
  const Shape shape = source_shape({{"day", "date"}, {"price", "decimal(9,2)"}, {"doc", "json"}}).shape;
  for (const auto& [fields, cells] :
       {std::pair(R"({"day":"-infinity","price":"NaN","doc":null})", "3:/day 3:/price"),
        {R"({"":["doc","day","none"],"day":null,"price":1,"doc":null})", "1:100 2:null"}}) {
    const StoredRow row(shape, {.key = "k", .fields = fields});
    EXPECT_EQ(row.visible, cells);
    EXPECT_EQ(row.decoded.fields, fields);
  }
}

TEST(SourceRows, KeepAPartitionThatIsNamedAfterTheirKey) {
  const Bytes key = key_of("42");
  for (const BytesView partition : {"42", "042"}) {
    const StoredRow row(source_shape({{"a", "int"}}).shape,
                        {.key = key, .partition = partition, .fields = "{}"});
    EXPECT_EQ(row.decoded.partition, partition);
  }
}

TEST(SourceRows, AreNoEnvelopesWhateverTheirColumnsAreCalled) {
  const Shape shape = source_shape({{"schema", "json"}, {"payload", "int"}, {"a/b", "int"}}).shape;
  const BytesView fields = R"({"schema":{"type":"int32","optional":false},"payload":7})";
  EXPECT_EQ(StoredRow(shape, {.key = "k", .fields = fields}).visible,
            R"(0:{"type":"int32","optional":false} 1:7)");
  EXPECT_EQ(StoredRow(shape, {.key = "k", .fields = R"({"a/b":1})"}).visible, "2:1");
}

TEST(MessageRows, EveryPartOfTheContentComesBack) {
  SampleHistory history;
  history.committed.message_columns = true;
  const Shape shape = history.add(R"({"n":1})").shape;

  Bytes headers;
  for (const MessageHeader& header : {MessageHeader{"a", {}}, {"a", ""}, {"b", "\xFF"}})
    append_header(headers, header);
  const MessageContent contents[] = {{.value = R"({"n": 7})"},
                                     {.value = "[]", .key = "", .timestamp_ms = 0},
                                     {.value = "", .binary = true},
                                     {.value = "null",
                                      .binary = true,
                                      .key = "k",
                                      .timestamp_ms = kMessageTimestampMsMax,
                                      .headers = {headers}}};
  for (const MessageContent& content : contents) {
    const Bytes payload = content.encode();
    const StoredRow row(
        shape,
        {.key = "k", .partition = "p", .ts = 5, .offset = 6, .transaction_id = "t", .payload = payload});
    EXPECT_EQ(row.decoded.payload, payload);
    EXPECT_TRUE(row.visible.starts_with("0:p 1:6 2:t 3:5")) << row.visible;
  }

  const Bytes avro = MessageContent{.value = "x", .binary = true, .key = "y"}.encode();
  const StoredRow row(shape, {.key = "k", .fields = R"({"n":7})", .payload = avro, .decoded_key = "8"});
  EXPECT_EQ(std::tuple(row.decoded.fields, row.decoded.payload, row.decoded.decoded_key),
            std::tuple(R"({"n":7})", avro, "8"));
}

constexpr BytesView kDebeziumEvent = R"({"op":"c","source":{"connector":"d"},"after":{"id":1,"ts":"x"}})";

TEST(DebeziumRows, HaveTheFieldsOfAfter) {
  const Shape shape = SampleHistory().add(kDebeziumEvent).shape;
  EXPECT_EQ(columns_of(shape), "id long, ts string");

  const StoredRow row(shape, {.key = "k", .fields = R"({"id":7,"new":1})", .schema = 3});
  EXPECT_EQ(row.visible, "0:7 2:/?");
  EXPECT_EQ(std::pair(row.decoded.fields, row.decoded.schema),
            std::pair(BytesView(R"({"id":7,"new":1})"), std::optional(3U)));
}

TEST(DebeziumRows, NameAPlaceholderThatNoOldRowHasFilledAsAMisfit) {
  const Shape shape = SampleHistory().add(kDebeziumEvent).shape;
  const auto visible = [&shape](BytesView fields) {
    return StoredRow(shape, {.key = "k", .fields = fields}).visible;
  };
  EXPECT_EQ(visible(R"({"":["ts"],"id":7})"), "0:7 2:/ts");
  EXPECT_EQ(visible(R"({"":["ts"],"id":7,"ts":null})"), "0:7");
  EXPECT_EQ(visible(R"({"":["ts"],"id":7,"new":1})"), "0:7 2:/? 2:/ts");
  EXPECT_EQ(visible(R"({"":["id","ts"]})"), "2:/id 2:/ts");
}

TEST(Shapes, OnlyTheMessagesKeyMakesDebeziumsRowsAndRowsKeepTheirKind) {
  EXPECT_EQ(SampleHistory().add(kDebeziumEvent, KeyKind::partition).shape.kind, RowKind::message);
  for (const BytesView other : {R"({"op":"add","source":{"app":"web"},"after":{"id":1}})",
                                R"({"op":"c","source":{"connector":"mongodb"},"after":"{}"})"})
    EXPECT_EQ(SampleHistory().add(other).shape.kind, RowKind::message) << other;

  SampleHistory history;
  history.add(R"({"n":1})");
  EXPECT_EQ(history.add(kDebeziumEvent).shape.kind, RowKind::message);
}

TEST(Shapes, FollowTheHistoryTable) {
  SampleHistory history;
  const Shape first = history.add(R"({"n":1})").shape;
  const std::uint64_t basis = basis_of({.history = &history.committed});
  EXPECT_EQ(history.add(R"({"n":2})").shape, first);

  EXPECT_EQ(history.add(R"({"n":2,"note":"x"})").reshaping, Reshaping::files_with_misfits);
  EXPECT_NE(basis_of({.history = &history.committed}), basis);

  const NextShape widened = history.add(R"({"n":2.5})");
  EXPECT_EQ(widened.reshaping, Reshaping::all_files);
  EXPECT_EQ(widened.shape.id, 3);
  EXPECT_TRUE(columns_of(widened.shape).contains("payload json, n double, note string, _misfits"))
      << columns_of(widened.shape);
}

TEST(Shapes, AColumnOfASourceKeepsItsIdWhileItKeepsItsNameAndType) {
  const Shape first = source_shape({{"id", "int"}, {"tags", "string", true}}).shape;
  EXPECT_EQ(source_shape({{"id", "int"}, {"tags", "string", true}}, first).shape, first);

  const NextShape added = source_shape({{"id", "int"}, {"tags", "string", true}, {"n", "int"}}, first);
  EXPECT_EQ(added.reshaping, Reshaping::none);
  const NextShape dropped = source_shape({{"id", "int"}, {"tags", "string", true}}, added.shape);
  EXPECT_EQ(dropped.reshaping, Reshaping::all_files);
  const NextShape changed =
      source_shape({{"id", "long"}, {"tags", "string", true}, {"n", "int"}}, dropped.shape);
  EXPECT_EQ(changed.reshaping, Reshaping::all_files);

  const auto ids_of = [](const Shape& shape) {
    std::vector<int> ids;
    lake::each_column(layout_of(shape).typed(),
                      [&ids](const lake::Column& column) { ids.push_back(column.id); });
    return ids;
  };
  EXPECT_EQ(ids_of(added.shape), (std::vector{1000, 1002, 1003, 1004}));
  EXPECT_EQ(ids_of(changed.shape), (std::vector{1006, 1002, 1003, 1008}));
}

TEST(Shapes, AnOpenDecimalGainsTheDigitsThatItsRowsNeed) {
  const std::vector<machine::CheckedColumn> columns{{"a", "decimal"}, {"b", "decimal", true}};
  const Shape first = source_shape(columns, {}, {R"({"a":9.5,"b":[100]})"}).shape;
  EXPECT_EQ(first.columns[0].type + first.columns[1].type, "decimal(2,1)decimal(3,0)");
  EXPECT_EQ(source_shape(columns, first, {R"({"a":1,"b":[7]})"}).shape, first);

  const NextShape next = source_shape(columns, first, {R"({"a":10.25})"});
  EXPECT_EQ(next.shape.columns[0].type + next.shape.columns[1].type, "decimal(4,2)decimal(3,0)");
  EXPECT_EQ(next.reshaping, Reshaping::all_files);
}

TEST(Shapes, NamesThatAReaderCannotUseGetAnotherSpelling) {
  std::vector<machine::CheckedColumn> columns;
  for (const char* name : {"two words", "two_words", "Id", "id", "offset", "_queen_key", "_QUEEN_TS",
                           "_misfits", "_file", "1st"})
    columns.push_back({name, "int"});
  const RowLayout layout = layout_of(source_shape(columns).shape);

  std::set<std::string> names;
  for (const lake::Column& column : layout.schema().columns)
    EXPECT_TRUE(names.insert(lower_ascii(column.name)).second) << column.name;
  for (const std::size_t kept : {1U, 2U, 4U}) EXPECT_EQ(layout.typed()[kept].name, columns[kept].name);
  EXPECT_FALSE(names.contains("_file") || names.contains("1st") || names.contains("two words"));
}

TEST(Shapes, MisfitsAreShownOnlyOnceThereAreSome) {
  const Shape shape = source_shape({{"id", "int"}}).shape;
  EXPECT_EQ(columns_of(shape), "id int");
  EXPECT_EQ(columns_of(shape, true), "id int, _misfits list");
  EXPECT_EQ(RowLayout::of({.tree = "{"}, lake::Codec::zstd).error().code, Errc::corrupt);
}

}  // namespace
}  // namespace queen::latest::rows_test
