// Tests the parts of the sink that do no I/O: progress, parameters, and the statements for messages.
#include <gmock/gmock.h>

#include <set>

#include "postgres/pq/sink_statements.h"

namespace queen::postgres::sink_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;
using testing::StartsWith;
using Action = RowChange::Action;
using Kind = TargetColumn::Kind;

TEST(SinkProgress, OffsetSetAgreesWithAPlainSet) {
  SeededRandom random(1);
  OffsetSet offsets;
  std::set<std::uint64_t> model;

  for (int step = 0; step < 2'000; ++step) {
    const std::uint64_t offset = random.next() % 40;
    if (random.next() % 30 == 0) {
      offsets.cut(offset);
      model.erase(model.lower_bound(offset), model.end());
    } else if (random.next() % 4 == 0) {
      offsets.remove(offset);
      model.erase(offset);
    } else {
      offsets.add(offset);
      model.insert(offset);
    }

    for (std::uint64_t each = 0; each <= 40; ++each) ASSERT_EQ(offsets.contains(each), model.contains(each));
    ASSERT_EQ(offsets.last(), model.empty() ? std::nullopt : std::optional(*model.rbegin()));
    const auto next = model.lower_bound(offset);
    ASSERT_EQ(offsets.first_from(offset), next == model.end() ? std::nullopt : std::optional(*next));
    ASSERT_EQ(OffsetSet::parse(offsets.text()), offsets);
  }
}

TEST(SinkProgress, OnlyCanonicalMultirangesAreRead) {
  EXPECT_EQ(OffsetSet::parse("{[0,4),[5,9)}")->ranges(), 2U);
  for (const std::string_view text :
       {"", "{", "{}x", "{[0,)}", "{(,4)}", "{[-1,4)}", "{[4,4)}", "{[0,4),[4,9)}", "{[0,4)[5,9)}",
        "{[0,4),}", "{[0,9223372036854775808)}"})
    EXPECT_EQ(OffsetSet::parse(text), std::nullopt) << text;
}

// The offsets 0 to 4 were pushed at the time 100, and 2 has become a dead letter.
Progress progress_with_gap() {
  return {.applied = *OffsetSet::parse("{[0,2),[3,5)}"), .last_offset = 4, .newest_us = 100};
}

TEST(SinkProgress, ARepeatedMessageIsSkippedAndARedrivenOneIsNot) {
  Progress progress = progress_with_gap();
  EXPECT_FALSE(progress.admit(1, 100));
  EXPECT_EQ(progress, progress_with_gap());

  EXPECT_TRUE(progress.admit(2, 100));
  EXPECT_FALSE(progress.admit(2, 100));
  EXPECT_EQ(progress.applied.text(), "{[0,5)}");
  EXPECT_EQ(progress.last_offset, 4);
}

TEST(SinkProgress, ARestoredBrokerMayReuseOffsetsFromAGapOn) {
  Progress progress = progress_with_gap();
  EXPECT_TRUE(progress.admit(2, 200));
  EXPECT_TRUE(progress.admit(3, 200));
  EXPECT_FALSE(progress.admit(1, 100));
  EXPECT_EQ(progress.last_offset, 3);
}

TEST(SinkProgress, TheFirstMessageAfterARestoreMayBeRefusedAndRedriven) {
  Progress progress = progress_with_gap();
  progress.see(3, 200);
  EXPECT_TRUE(progress.admit(4, 200));
  EXPECT_TRUE(progress.admit(3, 200));
}

TEST(SinkProgress, TheTimeOfAFailureIsNotTakenForARestore) {
  Progress progress = progress_with_gap();
  EXPECT_TRUE(progress.admit_undated(2, 900));
  EXPECT_FALSE(progress.admit_undated(2, 950));
  EXPECT_FALSE(progress.admit(4, 100));

  EXPECT_TRUE(progress.admit_undated(5, 990));
  EXPECT_FALSE(progress.admit(5, 980));
}

const SinkPartition kPartition{.uuid = {}, .pid = 7, .name = "p"};

SinkMessage message_of(std::string_view payload) {
  return {.partition = &kPartition, .offset = 3, .created_us = 1, .transaction_id = "t", .payload = payload};
}

TEST(SinkParams, MalformedOnesAreRefused) {
  for (const std::string_view text :
       {"", "a", "$a", "$.", "$..a", "$[", "$[1", "$[a]", "$[01]", "$[1]a", "$.a]", "@id"})
    EXPECT_EQ(parse_param(text), std::nullopt) << text;
}

TEST(SinkParams, SelectPartsOfTheMessage) {
  std::vector<Param> params;
  for (const std::string_view text :
       {"$.a[1].b", "$.a[0]", "$.a", "$.a.0", "$.a[2]", "$.n", "@partitionId", "@createdAt"})
    params.push_back(parse_param(text).value());

  EXPECT_THAT(parameters_of(message_of(R"({"a":[1.50,{"b":"x\ny"}],"n":null})"), params).value(),
              ElementsAre("x\ny", "1.50", R"([1.50,{"b":"x\ny"}])", std::nullopt, std::nullopt, std::nullopt,
                          "7", "1970-01-01T00:00:00.000001Z"));
  EXPECT_THAT(parameters_of(message_of(R"({"a":["\u0000"]})"), params).error(), HasSubstr("$2"));
}

TargetTable table_of(SinkMode mode) {
  TargetTable table;
  table.name = {.schema = "public", .name = "t"};
  const std::vector<TargetColumn> columns{
      {.name = "id", .type = "integer"},
      {.name = "s", .type = "text"},
      {.name = "j", .type = "json", .kind = Kind::json},
      {.name = "boxes", .type = "box[]", .is_array = true, .delimiter = ';'}};
  for (const TargetColumn& column : columns) table.add_column(column);
  if (mode != SinkMode::append) table.key = {0};
  return table;
}

Usable<RowChange> change_for(SinkMode mode, std::string_view payload) {
  return change_of(message_of(payload), mode, table_of(mode));
}

TEST(SinkRows, ValuesBecomeText) {
  const auto change = change_for(
      SinkMode::append, R"({"id":-0,"\u0073":"a\"","j":{"k": "\u0000"},"boxes":[["\\",null]],"other":1})");
  const ColumnValues expected{{0, "-0"}, {1, "a\""}, {2, R"({"k": "\u0000"})"}, {3, R"({{"\\";NULL}})"}};
  EXPECT_EQ(change.value().values, expected);
}

TEST(SinkRows, UnusablePayloadsAreExplainedWithoutTheirValues) {
  for (const std::string_view payload :
       {R"("secret")", R"({"secret":1})", R"({"s":"secret"})", R"({"id":null})",
        R"({"id":1,"s":"secret\u0000"})", R"({"id":1,"s":"secret\ud800"})",
        R"({"id":1,"boxes":[[[[[[["secret"]]]]]]]})"}) {
    const auto change = change_for(SinkMode::upsert, payload);
    ASSERT_FALSE(change) << payload;
    EXPECT_THAT(change.error(), Not(HasSubstr("secret")));
  }
}

TEST(SinkRows, EventsNeedATableAnOperationAndTheKey) {
  for (const std::string_view payload :
       {"null", R"({"op":"c","after":{"id":1}})", R"({"op":"x","table":"a.b","after":{"id":1}})",
        R"({"op":"c","table":"a.b","key":{"id":1}})", R"({"op":"d","table":"a.b","key":{"s":"k"}})",
        R"({"op":"u","table":"a.b","key":{"s":"k"},"after":{"id":1,"s":"k"}})"})
    EXPECT_FALSE(change_for(SinkMode::cdc, payload)) << payload;
}

TEST(SinkRows, AnOldRowWithTheSameKeyIsNoKeyChange) {
  const auto change =
      change_for(SinkMode::cdc, R"({"op":"u","table":"a.b","key":{"id":1},"before":{"id":1,"s":"a"},
                                                    "after":{"id":1,"s":null,"j":null},"jsonNull":["j"]})");
  const ColumnValues expected{{0, "1"}, {1, std::nullopt}, {2, "null"}};
  EXPECT_EQ(change.value().values, expected);
  EXPECT_TRUE(change->old_key.empty());
}

TEST(SinkStatements, ASetEndsAtARepeatedKeyAnotherActionOrOtherColumnsOfAnUpdate) {
  const TargetTable table = table_of(SinkMode::cdc);
  ChangeStatements statements(table);
  statements.add({.action = Action::upsert, .values = {{0, "1"}, {1, "a"}}});
  statements.add({.action = Action::upsert, .values = {{0, "2"}, {1, std::nullopt}}});
  statements.add({.action = Action::upsert, .values = {{0, "1"}, {1, "b"}}});
  statements.add({.action = Action::upsert, .values = {{0, "3"}}});
  statements.add({.action = Action::update, .values = {{0, "4"}}});
  statements.add({.action = Action::update, .values = {{0, "6"}, {1, "c"}}});
  statements.add({.action = Action::remove, .values = {{0, "5"}}});

  const std::vector<Statement> made = statements.finish();
  ASSERT_EQ(made.size(), 5U);
  EXPECT_THAT(made[0].parameters, ElementsAre(R"({"1","2"})", R"({"a",NULL})"));
  EXPECT_THAT(made[1].parameters, ElementsAre(R"({"1","3"})", R"({"b",NULL})", R"({"0","1"})"));
  EXPECT_THAT(made[1].sql, HasSubstr("WHEN MATCHED AND s.shape = 1 THEN DO NOTHING"));
  EXPECT_THAT(made[2].sql, Not(HasSubstr("INSERT")));
  EXPECT_THAT(made[3].sql, StartsWith("UPDATE"));
  EXPECT_THAT(made[4].sql, StartsWith("DELETE"));
}

}  // namespace
}  // namespace queen::postgres::sink_test
