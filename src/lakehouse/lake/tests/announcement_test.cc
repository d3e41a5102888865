// Tests the columns that follow from announced types.
#include "lake/announcement.h"

#include <gmock/gmock.h>

#include "lake/tests/tree_test_support.h"

namespace queen::lake::announcement_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using Documents = std::vector<std::string>;

std::string announcing(std::string_view payload) {
  return fmt::format(R"({{"payload":{}}})", payload);
}

// Returns the columns after a window with one message.
Columns after_announced(const Columns& current, const Documents& documents, BytesView payload = "{}",
                        BytesView key = {}) {
  Survey survey(parse_announcements(documents));
  survey.add(payload);
  survey.add(key, Survey::Part::key);
  return checked(current, infer_columns(current, survey));
}

// Returns an object with the fields c0, c1 and so on, which all have `value`.
std::string wide_object(int fields, std::string_view value) {
  std::vector<std::string> members;
  for (int i = 0; i < fields; ++i) members.push_back(fmt::format(R"("c{}":{})", i, value));
  return fmt::format("{{{}}}", fmt::join(members, ","));
}

TEST(Announcement, ItsTypesWinOverWhatTheValuesSuggest) {
  const Documents documents{announcing(R"x({"price":"decimal(10,2)","day":"date","note":"string",)x"
                                       R"("doc":"json","tags":["int"]})")};
  const std::string payload =
      R"({"price":9.50,"day":"2031-04-05","note":"2031-04-05T06:07:08Z","doc":{"a":1},"tags":[],"other":1})";

  const Columns columns = after_announced({}, documents, payload);

  EXPECT_EQ(text_of(columns),
            "price:decimal(10,2) day:date note:string doc:json tags:list<element:int> other:long");
  EXPECT_THAT(misfits_of(columns, payload), IsEmpty());
  EXPECT_EQ(after_announced(columns, documents, payload), columns);
}

TEST(Announcement, NamesAColumn) {
  const Columns columns =
      after_announced({}, {R"({"payload":{"ts":"timestamp"},"names":{"ts":"commit_ts"}})"});
  EXPECT_EQ(text_of(columns), "commit_ts:timestamp");
  EXPECT_EQ(columns.at(0).pointer, "/ts");
}

TEST(Announcement, AKeyThatIsInThePayloadGetsNoColumnAndIsNoMisfit) {
  const std::string payload = R"({"key":{"id":1}})";
  const Columns columns = after_announced({}, {R"({"payload":{"key":{"id":"int"}},"keyInPayload":true})"},
                                          payload, R"({"id":1})");

  EXPECT_EQ(text_of(columns), "key:struct<id:int>");
  EXPECT_THAT(misfits_of(columns, payload, R"({"id":1})"), IsEmpty());
  EXPECT_THAT(misfits_of(columns, payload, R"({"id":2})"), ElementsAre("#key"));
}

TEST(Announcement, AnyOtherKeyGetsAColumn) {
  const Columns columns = after_announced({}, {announcing(R"({"key":"int"})")}, "{}", R"({"id":1})");
  EXPECT_EQ(text_of(columns), "key:int key_2:struct<id:long>");
}

TEST(Announcement, AChangedTypeGivesAColumnThatHoldsTheOldAndTheNewValues) {
  struct Case {
    std::string_view from, to, result;
  };
  const Case cases[] = {
      {R"("int")", R"("long")", "long"},
      {R"("long")", R"("int")", "long"},
      {R"x("decimal(10,2)")x", R"x("decimal(6,4)")x", "decimal(12,4)"},
      {R"x("decimal(10,2)")x", R"("string")", "string"},
      {R"("timestamp_ntz")", R"("timestamp")", "string"},
      {R"("string")", R"("int")", "string"},
      {R"("string")", R"("json")", "json"},
      {R"("json")", R"(["int"])", "json"},
      {R"("string")", R"(["string"])", "json"},
      {R"(["int"])", R"("int")", "json"},
      {R"(["int"])", R"(["date"])", "list<element:string>"},
  };
  for (const auto& [from, to, result] : cases) {
    SCOPED_TRACE(fmt::format("{} to {}", from, to));
    const Documents changed{announcing(wide_object(1, to))};
    const Columns first = after_announced({}, {announcing(wide_object(1, from))});
    const Columns promoted = promote_all(after_announced(first, changed));

    EXPECT_EQ(text_of(promoted), fmt::format("c0:{}", result));
    EXPECT_EQ(after_announced(promoted, changed), promoted);
  }
}

TEST(Announcement, AnInferredColumnDoesNotBecomeText) {
  const Columns inferred = after({}, {R"({"total":1})"});
  EXPECT_EQ(text_of(after_announced(inferred, {announcing(R"({"total":"string"})")})), "total:long");
}

TEST(Announcement, SuccessorsBeyondTheLimitFollowOnceThereIsRoom) {
  constexpr int kFields = kSuccessorsMax + 4;
  const Documents changed{announcing(wide_object(kFields, R"("string")"))};
  const Columns first = after_announced({}, {announcing(wide_object(kFields, R"("int")"))});

  const Columns second = after_announced(first, changed);
  EXPECT_EQ(second.size(), kFields + kSuccessorsMax);

  const Columns third = promote_all(after_announced(promote_all(second), changed));
  EXPECT_EQ(text_of(third), text_of(after_announced({}, changed)));
}

TEST(Announcement, SeveralForOneQueueGiveTypesThatHoldAll) {
  const Columns columns =
      after_announced({}, {announcing(R"({"row":{"id":"int","a":"date","x":"int"}})"),
                           announcing(R"({"row":{"id":"long","b":"float","x":"date"}})")});
  EXPECT_EQ(text_of(columns), "row:struct<id:long a:date x:string b:float>");
}

TEST(Announcement, DeclarationsWin) {
  Columns declared = next_tree({});
  declared.overrides = {.ignored = {"/secret"},
                        .types = {{.name = "", .pointer = "/price", .type = ColumnType::float64}}};
  const Documents documents{announcing(R"({"price":"string","secret":"string"})")};

  const Columns columns = after_announced(declared, documents);

  EXPECT_EQ(text_of(columns), "price:double");
  EXPECT_EQ(after_announced(columns, documents), columns);
}

TEST(Announcement, ATableThatIsTooWideGetsItsFirstFieldsAndGuessesNone) {
  const std::string row = wide_object(1'600, R"("date")"), values = wide_object(1'600, R"("2031-04-05")");
  const Documents documents{announcing(fmt::format(R"({{"after":{0},"before":{0}}})", row))};
  const std::string payload = fmt::format(R"({{"after":{0},"before":{0}}})", values);

  const Columns columns = after_announced({}, documents, payload);

  ASSERT_EQ(columns.size(), 1U);
  EXPECT_EQ(std::ranges::count(columns[0].fields, ColumnType::date, &Column::type),
            std::ptrdiff_t{kLeavesMax});
  EXPECT_EQ(after_announced(columns, documents, payload), columns);
}

TEST(Announcement, WhatCannotBeUsedIsLeftToInference) {
  const Documents documents{"", "[]", R"({"payload":"int"})",
                            announcing(R"({"a":"variant","b":"struct","c":[],"d":{},"e":5,"f":"date"})")};
  EXPECT_EQ(text_of(after_announced({}, documents, R"({"a":1})")), "f:date a:long");
}

}  // namespace
}  // namespace queen::lake::announcement_test
