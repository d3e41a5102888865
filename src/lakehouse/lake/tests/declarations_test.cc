// Tests how a tree of columns follows what an operator declares.
#include "lake/declarations.h"

#include <gmock/gmock.h>

#include "lake/tests/tree_test_support.h"

namespace queen::lake::declarations_test {
namespace {

using testing::HasSubstr;
using testing::IsEmpty;

const std::string kOrder = R"({"total":1,"debug":"x","items":[{"price":2}]})";

// Applies the declarations twice, since the owner of a queue applies them before every window.
Columns declared(const Columns& current, std::string_view json) {
  const Declarations declarations = parse_declarations(json).value();
  const Columns next = checked(current, declare_columns(current, declarations, true).value());
  EXPECT_EQ(declare_columns(next, declarations, true).value(), next);
  return next;
}

TEST(Declarations, AFlatListBecomesATreeWithItsIds) {
  const Columns flat{{"n", "/n", ColumnType::int64}};
  const Columns tree = declare_columns(flat, declarations_of(flat), true).value();
  EXPECT_TRUE(tree.is_tree());
  EXPECT_EQ(tree.field_id(0), flat.field_id(0));
  EXPECT_EQ(tree.fill_before, tree.revision);
}

TEST(Declarations, ANewColumnAsksForOlderObjectsToBeFilled) {
  const Columns before = after({}, {kOrder});
  const Columns next = declared(before, R"({"columns":[{"name":"day","pointer":"/at","type":"date"}]})");
  EXPECT_THAT(text_of(next), testing::EndsWith("day:date"));
  EXPECT_GT(next.fill_before, before.revision);
}

TEST(Declarations, ARenameKeepsTheIdAndFillsNothing) {
  const Columns before = declared({}, R"({"columns":[{"name":"day","pointer":"/at","type":"date"}]})");
  const Columns next = declared(before, R"({"columns":[{"name":"due","pointer":"/at","type":"date"}]})");
  EXPECT_EQ(text_of(next), "due:date");
  EXPECT_EQ(next.field_id(0), before.field_id(0));
  EXPECT_EQ(next.fill_before, before.fill_before);
}

TEST(Declarations, AnAutomaticColumnGivesUpANameThatIsDeclared) {
  const Columns next = declared(after({}, {R"({"total":1})"}),
                                R"({"columns":[{"name":"total","pointer":"/sum","type":"double"}]})");
  EXPECT_EQ(text_of(next), "total_2:long total:double");
}

TEST(Declarations, AnIgnoredFieldStaysAwayAndIsNoMisfit) {
  const Columns dropped = declared(after({}, {kOrder}), R"({"columns":[],"ignored":["/debug"]})");
  EXPECT_EQ(text_of(dropped), "total:long items:list<element:struct<price:long>>");
  EXPECT_EQ(after(dropped, {kOrder}), dropped);
  EXPECT_THAT(misfits_of(dropped, kOrder), IsEmpty());
}

TEST(Declarations, AFieldThatIsNoLongerIgnoredReturnsWithANewIdAndAFill) {
  const Columns first = after({}, {R"({"debug":"x","n":1})"});
  const Columns dropped = declared(first, R"({"columns":[],"ignored":["/debug"]})");
  const Columns waiting = after(declared(dropped, R"({"columns":[]})"), {R"({"n":2})"});
  EXPECT_EQ(waiting.fill_before, dropped.fill_before);

  const Columns back = after(waiting, {R"({"debug":"x"})"});
  EXPECT_EQ(text_of(back), "n:long debug:string");
  EXPECT_GT(back.field_id(1), first.last_id);
  EXPECT_EQ(back.fill_before, back.revision);
}

TEST(Declarations, AnObjectWithOnlyIgnoredFieldsIsNoMisfit) {
  const std::string payload = R"({"n":1,"user":{"email":"a"},"items":[{"note":"b"}]})";
  const Columns dropped =
      declared(after({}, {payload}), R"({"columns":[],"ignored":["/user/email","/items/*/note"]})");
  EXPECT_EQ(text_of(dropped), "n:long");
  EXPECT_THAT(misfits_of(dropped, payload), IsEmpty());
  EXPECT_THAT(misfits_of(dropped, R"({"items":[{"note":"b","sku":"c"}]})"), testing::ElementsAre("/?"));
}

TEST(Declarations, AnotherTypeForANestedFieldMakesASuccessor) {
  const Columns next =
      declared(after({}, {R"({"items":[{"price":2}]})"}),
               R"j({"columns":[],"types":[{"pointer":"/items/*/price","type":"decimal(9,2)"}]})j");
  EXPECT_EQ(text_of(promote_all(next)), "items:list<element:struct<price:decimal(9,2)>>");
  EXPECT_EQ(count_leaves(next), 2U);
}

TEST(Declarations, ADeclaredTypeIsNotRepaired) {
  const Columns tree =
      after(declared({}, R"({"columns":[],"types":[{"pointer":"/v","type":"long"}]})"), {R"({"v":1})"});
  EXPECT_EQ(text_of(after(tree, {R"({"v":9.5})"})), "v:long");
  EXPECT_THAT(misfits_of(tree, R"({"v":9.5})"), testing::ElementsAre("/v"));
}

TEST(Declarations, AnErrorNamesTheEntry) {
  const auto parsed = parse_declarations(R"({"columns":[{"name":"at","pointer":"/at","type":"time"}]})");
  ASSERT_FALSE(parsed);
  EXPECT_THAT(parsed.error().what, HasSubstr("type"));
}

}  // namespace
}  // namespace queen::lake::declarations_test
