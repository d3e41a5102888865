// Which rows of a latest table are findings, and on which history cannot decide.
#include "lake_verify/latest_comparison.h"

#include <gtest/gtest.h>

#include <set>

#include "latest_format/tests/samples.h"

namespace queen::lake_tools::latest_comparison_test {
namespace {

struct Message {
  std::int64_t ts = 0;
  std::string payload;
  std::string partition = "p";
};
using Messages = std::vector<Message>;

lake::Record record_of(const Message& message) {
  return {
      .partition = message.partition, .transaction_id = "t", .ts = message.ts, .payload = message.payload};
}

// `more` are further fields of the event, each after a comma.
Message event(std::int64_t ts, char op, int id, std::string_view body = R"("b")",
              std::string_view more = "") {
  const std::string after =
      body.empty() ? fmt::format(R"({{"id":{}}})", id) : fmt::format(R"({{"id":{},"body":{}}})", id, body);
  return {.ts = ts,
          .payload = fmt::format(R"({{"op":"{}","table":"t","key":{{"id":{}}},"after":{},"lsn":"0/{}"{}}})",
                                 op, id, after, ts, more),
          .partition = std::to_string(id)};
}

class LatestComparisonTest : public testing::Test {
 protected:
  // The table has a row for each of `rows`, which ascend. Returns the findings and the number of compared
  // rows.
  std::string compare(const Messages& rows, const Messages& messages) {
    const latest::RowLayout stored = latest::layout_of(file_shape),
                            layout = latest::layout_of(*version.shape);
    const auto writer = lake::PlainWriter::open(stored.schema()).value();
    latest::RowEncoder encoder(stored);
    latest::ChangeReader reader(version.definition, stored.kind());
    for (const Message& row : rows)
      reader.read(record_of(row),
                  [&](const latest::Change& change) { EXPECT_TRUE(writer->add(encoder.encode(change))); });
    version.files = {{.name = "file", .shape = file_shape.id}};

    LatestComparison comparison(version, layout);
    EXPECT_TRUE(comparison.add_file(0, writer->finish().value()));
    for (const Message& message : messages) comparison.add_message(record_of(message));
    if (comparison.needs_earlier_values())
      for (const Message& message : messages) comparison.add_message_again(record_of(message));

    constexpr const char* kKinds[] = {"missing", "surplus", "erased", "cells"};
    std::set<std::string> found;
    const std::uint64_t compared = comparison.finish(history, [&](const RowDifference& difference) {
      found.insert(fmt::format("{} at {}, ", kKinds[std::to_underlying(difference.kind)], difference.ts));
    });
    std::string text;
    for (const std::string& finding : found) text += finding;
    return fmt::format("{}{} compared", text, compared);
  }

  void key_by_pointer(const latest::Shape& shape) {
    version.definition = {.key = latest::KeyKind::pointers, .pointers = {"/id"}};
    version.shape = file_shape = shape;
  }

  latest::Shape file_shape = latest::source_shape({{"id", "int"}, {"body", "string"}}).shape;
  latest::Version version{.definition = {.table = "t"}, .shape = file_shape};
  KeptHistory history;
};

TEST_F(LatestComparisonTest, FindsEachKindOfDifferenceInAnyOrderOfMessages) {
  const Message first = event(1, 'c', 1), changed = event(2, 'u', 1, R"("c")"), other = event(3, 'c', 2);
  EXPECT_EQ(compare({changed, other}, {other, changed, first}), "2 compared");
  EXPECT_EQ(compare({first, other}, {other, changed, first}), "cells at 2, 2 compared");
  EXPECT_EQ(compare({changed}, {other, changed}), "missing at 3, 1 compared");
  EXPECT_EQ(compare({changed, other}, {changed, event(4, 'd', 1)}), "surplus at 3, surplus at 4, 2 compared");
}

TEST_F(LatestComparisonTest, LeavesOutRowsThatAreOlderThanHistoryUnlessAMarkerCoversThem) {
  history.from = 5;
  const Messages rows{event(4, 'c', 1), event(4, 'c', 2), event(7, 'r', 3, "null", R"(,"gen":9)")};
  EXPECT_EQ(compare(rows, {rows[2]}), "1 compared");

  const Message marker = event(8, 'd', 0, "", R"(,"sweep":{"below":9,"range":{"column":"id","from":2}})");
  EXPECT_EQ(compare(rows, {event(6, 'c', 4), rows[2], marker}), "surplus at 4, 2 compared");
}

TEST_F(LatestComparisonTest, TakesAnUnchangedValueFromTheLastMessageThatHasIt) {
  const auto unchanged = [](std::int64_t ts) { return event(ts, 'u', 1, "", R"(,"unchanged":["body"])"); };
  const Messages messages{unchanged(4), event(2, 'u', 1, R"("new")"), unchanged(3),
                          event(1, 'c', 1, R"("old")")};
  EXPECT_EQ(compare({event(4, 'u', 1, R"("new")")}, messages), "1 compared");
  EXPECT_EQ(compare({event(4, 'u', 1, R"("old")")}, messages), "cells at 4, 1 compared");
  EXPECT_EQ(compare({event(4, 'u', 1)}, {unchanged(4)}), "cells at 4, 1 compared");

  history.from = 3;
  EXPECT_EQ(compare({event(4, 'u', 1)}, {unchanged(4)}), "0 compared");
  EXPECT_EQ(compare({}, {unchanged(4)}), "missing at 4, 0 compared");
}

TEST_F(LatestComparisonTest, AnErasureMayReachEitherTableFirstButMustEndInBoth) {
  const Message erased = event(1, 'c', 1);
  history.erasures.before["1"] = history.running.before["1"] = 2;
  EXPECT_EQ(compare({}, {erased}), "0 compared");
  EXPECT_EQ(compare({erased}, {}), "0 compared");

  history.running = {};
  EXPECT_EQ(compare({erased}, {}), "erased at 1, 1 compared");
  EXPECT_EQ(compare({}, {event(1, 'c', 2), event(2, 'c', 1)}), "missing at 1, missing at 2, 0 compared");
}

TEST_F(LatestComparisonTest, AnErasureMayHaveTakenAKeyThatSpansPartitions) {
  key_by_pointer(latest::SampleHistory().add(R"({"id":1})").shape);
  history.erasures.before["gone"] = 5;
  EXPECT_EQ(compare({}, {{4, R"({"id":1})"}, {5, R"({"id":2})"}}), "missing at 5, 0 compared");
}

TEST_F(LatestComparisonTest, AFileOfAnEarlierShapeLacksNestedColumnsButNoValue) {
  latest::SampleHistory columns;
  const Message row{1, R"({"id":1,"items":[{"a":1},{"a":2}]})"}, wider{1, R"({"id":1,"items":[{"b":1}]})"};
  key_by_pointer(columns.add(row.payload).shape);
  version.shape = columns.add(wider.payload).shape;
  EXPECT_EQ(compare({row}, {row}), "1 compared");
  EXPECT_EQ(compare({wider}, {wider}), "cells at 1, 1 compared");
}

}  // namespace
}  // namespace queen::lake_tools::latest_comparison_test
