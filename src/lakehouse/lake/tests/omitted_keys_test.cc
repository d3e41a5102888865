// Tests which new fields older rows may have had.
#include "lake/omitted_keys.h"

#include "lake/tests/tree_test_support.h"

namespace queen::lake::omitted_keys_test {
namespace {

std::string object_with(int keys) {
  std::vector<std::string> members;
  members.reserve(static_cast<std::size_t>(keys));
  for (int i = 0; i < keys; ++i) members.push_back(fmt::format(R"("k{}":1)", i));
  return fmt::format("{{{}}}", fmt::join(members, ","));
}

// Returns the columns after a window in which `m` is a struct in common use, and once has the value `stray`.
Columns with_stray(const std::string& stray) {
  Payloads payloads(200, R"({"m":{"a":1},"other":{"a":1}})");
  payloads.push_back(fmt::format(R"({{"m":{}}})", stray));
  return after(after({}, {payloads.front()}), payloads);
}

bool is_late(const Columns& former, const std::string& payload) {
  return has_late_fields(after(former, {payload}), former);
}

TEST(OmittedKeys, AKeyOfAStrayWithTooManyIsLate) {
  const Columns columns = with_stray(object_with(300));
  EXPECT_TRUE(is_late(columns, R"({"m":{"k299":1}})"));
  EXPECT_FALSE(is_late(columns, R"({"other":{"k299":1},"top":1})"));
}

TEST(OmittedKeys, AFieldWithAColumnIsSurveyedHoweverManyKeysComeFirst) {
  const Columns columns = after({}, {R"({"m":{"a":1}})"});
  std::string stray = object_with(300);
  stray.insert(stray.size() - 1, R"(,"a":7.5)");

  Survey survey;
  survey.expect(columns);
  survey.skip_rows(1'000);
  survey.add(fmt::format(R"({{"m":{}}})", stray));
  EXPECT_EQ(text_of(infer_columns(columns, survey)), "m:struct<a:long a__double:double>");
}

TEST(OmittedKeys, AStrayWithKeysOfDataMakesOnlySuchKeysLate) {
  const Columns columns = with_stray(R"({"2024":1})");
  EXPECT_TRUE(is_late(columns, R"({"m":{"a":1,"b":1,"2024":1}})"));
  EXPECT_FALSE(is_late(columns, R"({"m":{"b":1},"other":{"a":1,"b":1,"2024":1}})"));
}

TEST(OmittedKeys, OnlyATreeThatHasBeenFullHasLateFields) {
  EXPECT_FALSE(is_late(after({}, {object_with(900)}), R"({"new":1})"));

  const Columns full = after({}, {object_with(1'100)});
  EXPECT_TRUE(is_late(without_leaves(full, {full.front().id}), R"({"k1099":1})"));
}

}  // namespace
}  // namespace queen::lake::omitted_keys_test
